//! What a hub adds to a replica: the shared port, the public certificate, the gateway and the relay.

use std::path::PathBuf;
use std::{fs, io};

use axum::Router;
use zephyrfs_cli::cluster::{GATEWAY_KEY, Host};
use zephyrfs_gateway::embedded;
use zephyrfs_hub::{
    Apis, CertificateFolder, CertificateSource, Challenge, PublicCertificate, STATUS_PAGE, SharedPort, site,
};
use zephyrfs_server::http::{self, ServerOptions};
use zephyrfs_server::{Listener, Tasks};
use zephyrfs_tls::{Acceptor, Port, dns};

use super::error::AppError;
use super::listeners::{ApiListeners, Listeners};
use super::settings::DRAIN_TIMEOUT;

/// The choices of `coordinator hub`.
pub(crate) struct HubOptions {
    pub(crate) host: Host,
    pub(crate) certificate: CertificateSource,
    /// The replica's folder.
    pub(crate) folder: PathBuf,
    /// A file that lets a new hub start without data. It is deleted before the first request.
    pub(crate) new_marker: PathBuf,
}

/// A hub whose port is open.
pub(super) struct Hub {
    pub(super) certificate: PublicCertificate,
    gateway: embedded::Options,
    new_marker: PathBuf,
    public: Listener,
    relay: Listener,
    /// They run until the process ends, because requests need them while they finish.
    tasks: Tasks,
}

impl Hub {
    /// Opens the port, and returns the listeners of the replica.
    pub(super) fn open(options: &HubOptions) -> Result<(Self, Listeners), AppError> {
        let HubOptions { host, folder, .. } = options;
        let port = host.grpc_port();
        let challenge = Challenge::default();
        let (shared, listeners) = SharedPort::bind(port, challenge.clone()).map_err(|source| {
            let key = "the hub's port";
            AppError::Listen { key, port, source }
        })?;
        let source = options.certificate.clone();
        let certificate = PublicCertificate::open(&host.host, source, CertificateFolder(folder.clone()))?;
        dns::set_own_host(&host.host);

        let tasks = Tasks::default();
        tasks.spawn(shared.serve());
        let renewed = certificate.clone();
        tasks.supervise("public certificate", move || renewed.keep_current(challenge));
        let hub = Self {
            certificate,
            gateway: embedded::Options {
                host: host.host.clone(),
                url: host.url(),
                status_url: format!("{}{STATUS_PAGE}", host.url()),
                ca_file: folder.join("ca.crt"),
                gateway_key: folder.join(GATEWAY_KEY),
            },
            new_marker: options.new_marker.clone(),
            public: listeners.public,
            relay: listeners.relay,
            tasks,
        };
        let of_replica = Listeners {
            apis: ApiListeners {
                grpc: listeners.grpc,
                rest: Some(listeners.private),
            },
            health: None,
            peers: Some(listeners.peers),
        };
        Ok((hub, of_replica))
    }

    /// Starts the gateway and the relay, and serves all HTTP APIs to browsers. Returns the same routes for our own programs.
    pub(super) fn serve(self, rest: Router, probes: Router, servers: &Tasks) -> Result<Router, AppError> {
        if let Err(source) = fs::remove_file(&self.new_marker)
            && source.kind() != io::ErrorKind::NotFound
        {
            let path = self.new_marker;
            return Err(AppError::Marker { path, source });
        }
        let gateway = embedded::start(&self.gateway, self.relay, &self.tasks)?;
        let site = site(Apis {
            rest,
            probes,
            files: gateway.files,
            s3: gateway.s3,
        });
        let tls = Acceptor::encrypted(Port::Http, self.certificate.certificates(), false);
        let options = ServerOptions {
            drain_timeout: DRAIN_TIMEOUT,
            ..embedded::server_options(tls)
        };
        let stop = servers.stop_token();
        servers.spawn(http::serve(self.public, site.clone(), options, stop));
        Ok(site)
    }
}

//! Uses new certificates when their files change, and reports those that expire.

use axum::http::Uri;
use tokio::sync::watch;
use zephyrfs_agent::{Links, SharedLinks};
use zephyrfs_proto::capability;
use zephyrfs_server::CertificateReloader;
use zephyrfs_tls::{Certificates, Credentials};

use crate::USER_AGENT;
use crate::node::Profile;

/// The certificates of the node, and everything that depends on them.
#[derive(Clone)]
pub(super) struct Renewal {
    pub(super) certificates: Certificates,
    pub(super) credentials: Credentials,
    pub(super) links: SharedLinks,
    pub(super) profile: watch::Sender<Profile>,
    /// The node has joined by invitation, so its certificate names no host.
    pub(super) has_joined: bool,
}

impl Renewal {
    pub(super) async fn run(self) {
        self.check_host();
        let mut reloader = CertificateReloader::new(self.certificates.clone());
        loop {
            reloader.tick().await;
            self.report_expiry();
            if reloader.reload().await {
                self.reconnect();
            }
        }
    }

    fn check_host(&self) {
        let url = self
            .profile
            .borrow()
            .first_address()
            .parse::<Uri>()
            .unwrap_or_default();
        if !self.has_joined
            && let Some(host) = url.host()
            && !self.certificates.is_for(host)
        {
            tracing::warn!(
                host,
                "The certificate does not name the advertised host, so clients will refuse it; correct --advertise, or renew it with --host"
            );
        }
    }

    /// The coordinator learns about an expiry from the capabilities of the node.
    fn report_expiry(&self) {
        let warning = self.certificates.expiry().warning();
        self.profile.send_modify(|Profile { capabilities, .. }| {
            let known = capabilities.remove(capability::CERTIFICATE_EXPIRY);
            if warning.is_some() && warning != known {
                tracing::warn!(warning, "A certificate expires soon, or has expired");
            }
            if let Some(warning) = warning {
                capabilities.insert(capability::CERTIFICATE_EXPIRY.to_owned(), warning);
            }
        });
    }

    /// Uses the new certificates for the node's own requests too.
    fn reconnect(&self) {
        match Links::new(
            USER_AGENT,
            &self.links.get().coordinators.uris(),
            &self.credentials,
        ) {
            Ok(renewed) => {
                self.links.replace(renewed);
                self.check_host();
                tracing::info!("New certificates are in use");
            }
            Err(error) => tracing::warn!(%error, "New certificates cannot be used for requests"),
        }
    }
}

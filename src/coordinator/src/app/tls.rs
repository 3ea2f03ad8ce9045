//! The certificates of this replica, and the connections that each port accepts.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use zephyrfs_api::auth::Gate;
use zephyrfs_api::metrics::CertificateMetrics;
use zephyrfs_hub::PublicCertificate;
use zephyrfs_runtime::UtcTime;
use zephyrfs_runtime::{Throttle, clock};
use zephyrfs_server::CertificateReloader;
use zephyrfs_service::{Joining, OwnAddresses, Service};
use zephyrfs_tls::joined::NodeAuthority;
use zephyrfs_tls::{
    Acceptor, Certificates, Connector, Expiry, Failures, Port, TlsError, TlsFiles, Usage, Validity,
    read_certificates,
};

use super::error::AppError;
use crate::config::{Config, TlsMode};

/// Interval at which revocations are looked up.
const REVOCATION_INTERVAL: Duration = Duration::from_secs(1);

/// Number of failed handshakes after which an address is refused for a moment. A client that cannot connect retries once or
/// twice a second, and must not lock out others that share its address.
const MAX_FAILURES: u32 = 100;

/// Interval of reports about certificates that should have been replaced.
const WARN_INTERVAL: Duration = Duration::from_hours(24);

/// Encryption of this replica.
#[derive(Clone)]
pub(crate) struct Tls {
    /// `None` if all connections are plain.
    certificates: Option<Certificates>,
    accepts_plain: bool,
    health: bool,
    failures: Arc<Failures>,
    config: Arc<Config>,
}

impl Tls {
    /// Loads the configured certificates.
    pub(crate) fn load(config: &Config) -> Result<Self, AppError> {
        let tls = &config.tls;
        let certificates = match (&tls.cert_file, &tls.key_file) {
            (Some(certificate), Some(key)) if tls.mode != TlsMode::Off => {
                Some(Certificates::load(TlsFiles {
                    certificate: certificate.clone(),
                    key: key.clone(),
                    ca: tls.ca_file.clone(),
                    peer: tls.peer_cert_file.clone().zip(tls.peer_key_file.clone()),
                    usage: if config.has_peers() {
                        Usage::Replica
                    } else {
                        Usage::Server
                    },
                })?)
            }
            _ => None,
        };
        read_joining(config)?;
        Ok(Self {
            certificates,
            config: Arc::new(config.clone()),
            accepts_plain: tls.mode != TlsMode::Required,
            health: config.health.tls,
            failures: Arc::new(Failures::at_most(MAX_FAILURES).except(config.http.trusted_proxies.clone())),
        })
    }

    /// Returns true if any connection may be encrypted.
    pub(super) const fn is_used(&self) -> bool {
        self.certificates.is_some()
    }

    /// Returns what accepts the connections of a port.
    pub(crate) fn acceptor(&self, port: Port) -> Acceptor {
        match &self.certificates {
            Some(certificates) => Acceptor::encrypted(port, certificates.clone(), self.accepts_plain)
                .limited(Arc::clone(&self.failures)),
            None => Acceptor::plain(port),
        }
    }

    /// Does the same for the port of health checks, which has its own setting. No failures of others may stop a probe.
    pub(super) fn health_acceptor(&self) -> Acceptor {
        match &self.certificates {
            Some(certificates) if self.health => Acceptor::encrypted(Port::Http, certificates.clone(), false),
            Some(_) | None => Acceptor::plain(Port::Http),
        }
    }

    /// Returns what encrypts connections to other replicas; `None` if they are plain.
    pub(super) fn connector(&self) -> Option<Connector> {
        let certificates = self.certificates.clone()?;
        Some(Connector::new(certificates, self.accepts_plain))
    }

    /// Refuses the certificates that the state lists as revoked. While it cannot be read, the last list applies, and the
    /// result is false.
    pub(super) async fn update_revocations(&self, service: &Service) -> bool {
        let Some(certificates) = &self.certificates else {
            return true;
        };
        let serials = service.access.revoked_certificates().await;
        serials
            .map(|serials| certificates.revoke(serials))
            .inspect_err(|error| tracing::debug!(%error, "Cannot read the revoked certificates"))
            .is_ok()
    }

    /// Keeps the CA of joined nodes, the announcement of this replica and the warnings about certificates current, for ever.
    pub(super) async fn follow_certificates(
        &self,
        service: &Service,
        addresses: &OwnAddresses,
        of_hub: Option<&PublicCertificate>,
    ) {
        let mut node_ca: Option<Validity> = None;
        let log_throttle = Throttle::new(Duration::from_mins(10));
        while let Some(certificates) = &self.certificates {
            match read_joining(&self.config) {
                Ok(Some(joining)) => {
                    node_ca = Some(joining.authority.validity);
                    service.access.set_joining(joining);
                }
                Err(error) if log_throttle.allows(clock::now()) => {
                    tracing::warn!(%error, "The new CA of joined nodes cannot be used; the previous one stays in use")
                }
                Ok(None) | Err(_) => {}
            }
            service.directory.describe_replica(addresses, certificates);
            let warning = certificates
                .expiry()
                .warning()
                .or_else(|| node_ca?.warning("CA of joined nodes"))
                .or_else(|| of_hub?.warning());
            if let Err(error) = service
                .access
                .report_expiry(&self.config.cluster.name, warning)
                .await
            {
                tracing::debug!(%error, "Cannot share the expiry of certificates");
            }
            tokio::time::sleep(CertificateReloader::INTERVAL).await;
        }
    }

    /// Updates the revocations for ever, and tells the gate while they are complete.
    pub(super) async fn follow_revocations(&self, service: &Service, gate: &Gate) {
        loop {
            let began = clock::now();
            let is_current = gate.is_enforced() && {
                let learned = service
                    .access
                    .learn_revocations(began + REVOCATION_INTERVAL)
                    .await;
                learned
                    .inspect_err(|error| tracing::debug!(%error, "Cannot confirm the revocations"))
                    .is_ok()
            };
            if self.update_revocations(service).await && is_current {
                gate.confirm_revocations(began);
            }
            tokio::time::sleep(REVOCATION_INTERVAL).await;
        }
    }

    /// Uses new files when they appear, for ever.
    pub(super) async fn watch(self, metrics: CertificateMetrics) {
        let Some(certificates) = self.certificates else {
            return;
        };
        let mut reloader = CertificateReloader::new(certificates.clone()).without_repeated_warnings();
        let mut warned_at = None;
        loop {
            let expiry = certificates.expiry();
            metrics.observe(expiry, reloader.has_unusable_files());
            warn_before_end(expiry, &mut warned_at);
            reloader.tick().await;
            if reloader.reload().await {
                warned_at = None;
                tracing::info!("New certificates are in use for new connections");
            }
        }
    }
}

fn read_joining(Config { tls, grpc, .. }: &Config) -> Result<Option<Joining>, TlsError> {
    let Some((certificate, key)) = tls.node_ca_file.as_ref().zip(tls.node_ca_key_file.as_ref()) else {
        return Ok(None);
    };
    let trusted = tls
        .ca_file
        .as_deref()
        .map(read_certificates)
        .transpose()?
        .unwrap_or_default();
    Ok(Some(Joining {
        authority: NodeAuthority::load(certificate, key, &trusted)?,
        valid_for: tls.node_cert_validity,
        trusted,
        addresses: grpc.public_addresses.iter().map(ToString::to_string).collect(),
        port: grpc.port,
    }))
}

fn warn_before_end(Expiry { certificate, ca }: Expiry, warned_at: &mut Option<SystemTime>) {
    let now = SystemTime::now();
    let is_recent = |warned: SystemTime| {
        now.duration_since(warned)
            .is_ok_and(|since| since < WARN_INTERVAL)
    };
    let (file, Validity { end, renew_by }) = match ca {
        Some(ca) if ca.end < certificate.end => ("tls.ca_file", ca),
        Some(_) | None => ("tls.cert_file", certificate),
    };
    if renew_by > now || warned_at.is_some_and(is_recent) {
        return;
    }
    *warned_at = Some(now);
    let date = UtcTime::from(end).rfc3339_seconds();
    if end <= now {
        tracing::error!(%date, file, "A certificate has expired, so connections fail; replace the file, or run `coordinator cluster renew`");
    } else {
        tracing::warn!(%date, file, "A certificate expires soon; replace the file, or run `coordinator cluster renew`");
    }
}

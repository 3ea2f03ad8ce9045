//! Metrics of the certificates in use.

use std::time::SystemTime;

use prometheus::{IntGauge, IntGaugeVec, Opts, Registry};
use zephyrfs_tls::Expiry;

/// Metrics of the certificates in use. Clones share them.
#[derive(Debug, Clone)]
pub struct CertificateMetrics {
    expires: IntGaugeVec,
    unusable: IntGauge,
}

impl CertificateMetrics {
    pub(super) fn register(registry: &Registry) -> prometheus::Result<Self> {
        let metrics = Self {
            expires: IntGaugeVec::new(
                Opts::new(
                    "coordinator_tls_expires_timestamp_seconds",
                    "Time at which the certificate of this replica, or the first trusted authority, expires.",
                ),
                &["file"],
            )?,
            unusable: IntGauge::new(
                "coordinator_tls_files_unusable",
                "1 if the certificate files have changed and cannot be used, so that the previous ones stay in use.",
            )?,
        };
        registry.register(Box::new(metrics.expires.clone()))?;
        registry.register(Box::new(metrics.unusable.clone()))?;
        Ok(metrics)
    }

    /// Shows the state of the certificates.
    pub fn observe(&self, Expiry { certificate, ca }: Expiry, unusable: bool) {
        let seconds = |time: SystemTime| {
            let since_epoch = time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
            i64::try_from(since_epoch.as_secs()).unwrap_or(i64::MAX)
        };
        self.expires
            .with_label_values(&["cert_file"])
            .set(seconds(certificate.end));
        if let Some(ca) = ca {
            self.expires.with_label_values(&["ca_file"]).set(seconds(ca.end));
        }
        self.unusable.set(unusable.into());
    }
}

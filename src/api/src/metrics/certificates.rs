//! Metrics of the certificates in use.

use std::time::SystemTime;

use prometheus::{IntGauge, IntGaugeVec};
use zephyrfs_tls::Expiry;

use super::declare::{Declarations, Group};

/// Metrics of the certificates in use. Clones share them.
#[derive(Debug, Clone)]
pub struct CertificateMetrics {
    expires: IntGaugeVec,
    unusable: IntGauge,
}

impl Group for CertificateMetrics {
    fn declare(declare: &Declarations) -> prometheus::Result<Self> {
        Ok(Self {
            expires: declare.gauges(
                "coordinator_tls_expires_timestamp_seconds",
                "Time at which the certificate of this replica, or the first trusted CA, expires.",
                &["file"],
            )?,
            unusable: declare.gauge(
                "coordinator_tls_files_unusable",
                "1 if the certificate files have changed and cannot be used, so that the previous ones stay \
         in use.",
            )?,
        })
    }
}

impl CertificateMetrics {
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

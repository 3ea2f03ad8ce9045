//! Metrics of the protection of the API.

use prometheus::{IntCounterVec, IntGauge};

use super::declare::{Declarations, Group};

/// Metrics of the protection of the API. Clones share them.
#[derive(Debug, Clone)]
pub struct AccessMetrics {
    denied: IntCounterVec,
    is_open: IntGauge,
}

impl Group for AccessMetrics {
    fn declare(declare: &Declarations) -> prometheus::Result<Self> {
        Ok(Self {
            denied: declare.counters(
                "coordinator_denied_requests_total",
                "Number of requests without the necessary permission, by result: `denied`, or `would be \
         denied` in the mode `log`.",
                &["result"],
            )?,
            is_open: declare.gauge(
                "coordinator_open_access",
                "1 if everybody who can reach the API can change data.",
            )?,
        })
    }
}

impl AccessMetrics {
    /// Shows whether the API is open for everybody.
    pub fn set_open(&self, is_open: bool) {
        self.is_open.set(is_open.into());
    }

    /// Counts a request without permission.
    pub fn denied(&self, result: &str) {
        self.denied.with_label_values(&[result]).inc();
    }
}

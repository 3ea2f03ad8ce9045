//! Free and used space for the data.

use prometheus::{IntGauge, IntGaugeVec};

use super::declare::{Declarations, Group};
use super::registry::gauge_value;

/// Free and used space for the data. Clones share the metrics.
#[derive(Debug, Clone)]
pub struct DiskMetrics {
    available: IntGauge,
    used: IntGaugeVec,
}

impl Group for DiskMetrics {
    fn declare(declare: &Declarations) -> prometheus::Result<Self> {
        Ok(Self {
            available: declare.gauge(
                "coordinator_disk_available_bytes",
                "Free space of the disk with the data. Below a reserve of 5 %, at least 64 MiB and at most 1 \
         GiB, no files can be registered.",
            )?,
            used: declare.gauges(
                "coordinator_disk_used_bytes",
                "Size of the data of this replica on disk, by content: the Raft log, or the state.",
                &["content"],
            )?,
        })
    }
}

impl DiskMetrics {
    /// Sets the free space.
    pub fn set_available(&self, bytes: u64) {
        self.available.set(gauge_value(bytes));
    }

    /// Sets the size of the log and of the state.
    pub fn set_used(&self, log: u64, state: u64) {
        for (content, bytes) in [("log", log), ("state", state)] {
            self.used.with_label_values(&[content]).set(gauge_value(bytes));
        }
    }
}

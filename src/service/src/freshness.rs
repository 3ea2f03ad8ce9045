//! Freshness of the service's internal reads, which do not use the client's setting.

use zephyrfs_core::engine::{Consistency, Freshness};
use zephyrfs_core::units::AppliedIndex;

/// Reads this replica's current state.
pub(crate) const fn local() -> Freshness {
    Freshness {
        consistency: Consistency::Local,
        at_least: None,
        max_staleness: None,
    }
}

/// Reads this replica's state at `index` or later. Used for further reads of a response whose first read was at that
/// index.
pub(crate) const fn local_at(index: AppliedIndex) -> Freshness {
    Freshness {
        consistency: Consistency::Local,
        at_least: Some(index),
        max_staleness: None,
    }
}

//! Takes nodes out of service. Repair moves their copies.

mod missing;
mod progress;
mod states;
mod stop_check;
mod validate;

use std::sync::Arc;

use crate::base::Base;
use crate::placement::Placer;
use crate::repair::Repairer;

pub use progress::{DrainStatus, LeftChunk, MAX_NAMED_CHUNKS};
pub use states::{NodeStateRequest, NodeStateSet, TooFewNodes};
pub use stop_check::StopCheck;

/// Drains, maintenance, and the check before a stop.
pub struct Drains {
    base: Arc<Base>,
    placement: Arc<Placer>,
    repair: Arc<Repairer>,
    slow_counts: missing::SlowCounts,
}

impl Drains {
    pub(crate) fn new(base: &Arc<Base>, placement: &Arc<Placer>, repair: &Arc<Repairer>) -> Arc<Self> {
        Arc::new(Self {
            base: Arc::clone(base),
            placement: Arc::clone(placement),
            repair: Arc::clone(repair),
            slow_counts: missing::SlowCounts::default(),
        })
    }
}

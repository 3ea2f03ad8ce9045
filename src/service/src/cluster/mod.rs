//! The coordinators themselves, and the upkeep of their database.

mod database;
mod housekeeping;
mod jobs;
mod members;
mod retention;
mod validate;

use std::sync::Arc;

use crate::access::Access;
use crate::base::Base;
use crate::nodes::Nodes;
use crate::repair::Repairer;

pub use database::DatabaseStats;
pub use housekeeping::HousekeepingResult;
pub use jobs::{Housekeeping, Releases};

/// Members, shared settings, and housekeeping.
pub struct Cluster {
    base: Arc<Base>,
    access: Arc<Access>,
    nodes: Arc<Nodes>,
    repair: Arc<Repairer>,
}

impl Cluster {
    pub(crate) fn new(
        base: &Arc<Base>,
        access: &Arc<Access>,
        nodes: &Arc<Nodes>,
        repair: &Arc<Repairer>,
    ) -> Arc<Self> {
        Arc::new(Self {
            base: Arc::clone(base),
            access: Arc::clone(access),
            nodes: Arc::clone(nodes),
            repair: Arc::clone(repair),
        })
    }
}

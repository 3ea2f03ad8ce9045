//! Where chunks can go: a cached map of the nodes, and the space that is reserved on them.

mod node_map;
mod node_memory;
mod reservations;
mod selection;
mod task_space;

use std::sync::Arc;

use zephyrfs_core::repair::BrakePolicy;

use crate::base::Base;
use node_map::NodeMapCache;
use reservations::Reservations;

pub(crate) use node_memory::{admit, node_bytes};
pub(crate) use selection::ReservedPlan;

/// Selects nodes for uploads and repair, so that they never count on the same space.
pub(crate) struct Placer {
    base: Arc<Base>,
    node_map_cache: NodeMapCache,
    reservations: Reservations,
    brake_policy: BrakePolicy,
}

impl Placer {
    pub(crate) fn new(base: &Arc<Base>) -> Arc<Self> {
        Arc::new(Self {
            base: Arc::clone(base),
            node_map_cache: NodeMapCache::default(),
            reservations: Reservations::default(),
            brake_policy: base.configured.brake(),
        })
    }
}

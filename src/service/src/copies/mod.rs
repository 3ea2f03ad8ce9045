//! The copies of chunks: where they are, what nodes report about them, and the tasks that nodes get.

mod chunks;
mod deletions;
mod inventory;
mod reports;
mod request;
mod tasks;
mod validate;

use std::sync::Arc;

use crate::base::Base;
use crate::placement::Placer;
use inventory::InventorySlots;

pub use chunks::{
    ChunkDetails, ChunkExplanation, ChunkLocation, ExplainedCandidate, ExplainedCopy, FoundChunks,
};
pub use deletions::{DeletionDecision, DeletionStatus};
pub use inventory::{Inventory, InventoryResult};
pub use reports::{ChangeReport, RejectedCopies};
pub use request::{LocationsQuery, TaskListQuery};
pub use tasks::TaskDetails;

pub(crate) use deletions::is_waiting;

/// Lookups, reports, inventories and tasks.
pub struct Copies {
    base: Arc<Base>,
    placement: Arc<Placer>,
    inventory_slots: Arc<InventorySlots>,
}

impl Copies {
    pub(crate) fn new(base: &Arc<Base>, placement: &Arc<Placer>) -> Arc<Self> {
        Arc::new(Self {
            base: Arc::clone(base),
            placement: Arc::clone(placement),
            inventory_slots: Arc::default(),
        })
    }
}

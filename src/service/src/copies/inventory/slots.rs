//! Limits concurrent inventories, to one per node and few in total.

use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use tokio_util::sync::CancellationToken;
use zephyrfs_core::id::NodeId;

/// Maximum number of concurrent inventories.
const MAX_INVENTORIES: usize = 2;

/// Nodes whose inventories are in progress.
#[derive(Debug, Default)]
pub(crate) struct InventorySlots(Mutex<Vec<(NodeId, CancellationToken)>>);

/// Slot of an inventory until it is dropped, or until a newer inventory of the same node replaces it.
#[derive(Debug)]
pub(super) struct InventorySlot {
    slots: Arc<InventorySlots>,
    pub(super) node: NodeId,
    /// Cancelled when a newer inventory of the node begins.
    pub(super) replaced: CancellationToken,
}

impl InventorySlots {
    /// Takes a slot for an inventory. Replaces an older inventory of the same node, since its sender has started again
    /// or is gone. Returns `None` if other nodes use all slots.
    pub(super) fn take(self: &Arc<Self>, node: NodeId) -> Option<InventorySlot> {
        let mut nodes = self.nodes();
        if let Some(older) = nodes.iter().position(|(other, _)| *other == node) {
            nodes.swap_remove(older).1.cancel();
        }
        if nodes.len() >= MAX_INVENTORIES {
            return None;
        }
        let replaced = CancellationToken::new();
        nodes.push((node.clone(), replaced.clone()));
        Some(InventorySlot {
            slots: Arc::clone(self),
            node,
            replaced,
        })
    }

    fn nodes(&self) -> MutexGuard<'_, Vec<(NodeId, CancellationToken)>> {
        self.0.lock()
    }
}

impl Drop for InventorySlot {
    fn drop(&mut self) {
        let mut nodes = self.slots.nodes();
        // If it was replaced, the entry of the node belongs to the newer inventory.
        if !self.replaced.is_cancelled() {
            nodes.retain(|(node, _)| *node != self.node);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use zephyrfs_core::id::NodeId;

    use super::InventorySlots;

    #[test]
    fn newer_inventory_replaces_the_older_one_of_the_same_node() {
        let slots = Arc::new(InventorySlots::default());
        let take = |node: &str| slots.take(NodeId::from(node));
        let (older, other) = (take("a").unwrap(), take("b").unwrap());
        assert!(take("c").is_none());
        let newer = take("a").unwrap();
        assert!(older.replaced.is_cancelled() && !newer.replaced.is_cancelled());
        drop(older);
        assert!(take("c").is_none(), "the newer inventory has the slot");
        drop(other);
        let third = take("c").unwrap();
        drop(newer);
        assert!(take("d").is_some());
        assert!(!third.replaced.is_cancelled());
    }
}

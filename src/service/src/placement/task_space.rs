//! Space reserved for the copies that repair has assigned.
//!
//! Growth of a node's used space does not show that such a copy has arrived: a conversion deletes as much as it writes. So the
//! reservation ends with the first heartbeat after the task, which includes the copy if there is one.

use std::collections::{BTreeMap, HashMap};

use zephyrfs_core::id::{ChunkId, NodeId};
use zephyrfs_core::units::{ByteSize, Millis, Timestamp};

/// A reservation lasts this long after its task was last seen. That covers a leader that loses its role, and reads no more tasks.
const LEASE: Millis = Millis::from_seconds(30);

/// Reservations by node and chunk.
#[derive(Debug, Default, Clone)]
pub(super) struct TaskSpace(HashMap<NodeId, BTreeMap<ChunkId, Reserved>>);

#[derive(Debug, Clone, Copy)]
struct Reserved {
    bytes: ByteSize,
    /// A later heartbeat ends the reservation.
    until: Timestamp,
}

impl TaskSpace {
    pub(super) fn reserve(&mut self, node: &NodeId, chunk: &ChunkId, bytes: ByteSize, now: Timestamp) {
        let until = now.plus(LEASE);
        let of_node = self.0.entry(node.clone()).or_default();
        of_node.insert(chunk.clone(), Reserved { bytes, until });
    }

    /// Renews the reservations of open tasks. All others have ended, or were never created.
    pub(super) fn follow(&mut self, is_open: impl Fn(&NodeId, &ChunkId) -> bool, now: Timestamp) {
        for (node, of_node) in &mut self.0 {
            for (chunk, reserved) in of_node {
                reserved.until = if is_open(node, chunk) {
                    now.plus(LEASE)
                } else {
                    reserved.until.min(now)
                };
            }
        }
    }

    /// Drops the reservations that heartbeats have replaced. `heard_at` returns `None` for a node that no longer exists.
    pub(super) fn release_reported(&mut self, heard_at: impl Fn(&NodeId) -> Option<Timestamp>) {
        self.0.retain(|node, of_node| {
            let heard_at = heard_at(node);
            of_node.retain(|_, reserved| heard_at.is_some_and(|at| at <= reserved.until));
            !of_node.is_empty()
        });
    }

    pub(super) fn bytes_on(&self, node: &NodeId) -> ByteSize {
        let all = self.0.get(node).into_iter().flat_map(BTreeMap::values);
        all.fold(ByteSize::ZERO, |sum, reserved| sum.plus(reserved.bytes))
    }
}

#[cfg(test)]
mod tests {
    use zephyrfs_core::id::NodeId;
    use zephyrfs_core::units::{ByteSize, Millis, Timestamp};

    use super::TaskSpace;

    fn at(seconds: u64) -> Timestamp {
        Timestamp::EPOCH.plus(Millis::from_seconds(seconds))
    }

    #[test]
    fn space_is_reserved_until_the_first_heartbeat_after_its_task() {
        let node = NodeId::from("n");
        let mut space = TaskSpace::default();
        space.reserve(&node, &"ended".into(), ByteSize::new(1), at(0));
        space.reserve(&node, &"slow".into(), ByteSize::new(10), at(0));
        space.follow(|_, chunk| chunk.as_str() == "slow", at(5));
        let left_after = |space: &mut TaskSpace, seconds| {
            space.release_reported(|_| Some(at(seconds)));
            space.bytes_on(&node).get()
        };
        assert_eq!(left_after(&mut space, 4), 11);
        assert_eq!(left_after(&mut space, 6), 10);
        space.follow(|_, _| true, at(1_000));
        assert_eq!(left_after(&mut space, 1_001), 10);
        assert_eq!(left_after(&mut space, 1_031), 0, "this replica no longer leads");
    }
}

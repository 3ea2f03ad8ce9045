//! Recent changes in memory, for watchers.
//!
//! Changes are added as entries are applied, also when entries are applied again after a start. Every replica therefore
//! has the same changes for an index. If there are too many changes or bytes, the oldest index is removed with all its
//! changes. The last index always stays, however large it is, because nothing else reports its changes.

use std::collections::VecDeque;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use zephyrfs_core::engine::Events;
use zephyrfs_core::event::{Change, EventGroup};
use zephyrfs_core::units::{AppliedIndex, Timestamp};

/// Capacity, not counting the last index.
#[derive(Debug, Clone, Copy)]
pub(super) struct Bounds {
    changes: usize,
    bytes: usize,
}

const BOUNDS: Bounds = Bounds {
    changes: 65_536,
    bytes: 16 << 20,
};

/// Buffer of the latest changes.
pub(super) struct EventBuffer {
    bounds: Bounds,
    inner: Mutex<Inner>,
}

#[derive(Default)]
struct Inner {
    /// Groups by ascending index. An index without changes has no group.
    groups: VecDeque<Arc<EventGroup>>,
    changes: usize,
    bytes: usize,
    /// The buffer has all changes after this index.
    complete_after: u64,
    /// Last applied index.
    through: u64,
}

/// Some of the requested changes are no longer in the buffer.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct TooOld {
    /// Lowest index after which all changes are available.
    pub(super) oldest: AppliedIndex,
}

impl EventBuffer {
    /// Creates an empty buffer for a state at `index`.
    pub(super) fn starting_at(index: u64) -> Self {
        Self::bounded(BOUNDS, index)
    }

    fn bounded(bounds: Bounds, index: u64) -> Self {
        let buffer = Self {
            bounds,
            inner: Mutex::default(),
        };
        buffer.start_at(index);
        buffer
    }

    /// Clears the buffer, because the state was replaced by one at `index`.
    pub(super) fn start_at(&self, index: u64) {
        *self.inner() = Inner {
            complete_after: index,
            through: index,
            ..Inner::default()
        };
    }

    /// Adds the changes of an applied entry. Indexes must ascend.
    pub(super) fn add(&self, index: u64, at: Timestamp, changes: Vec<Change>) {
        let mut guard = self.inner();
        let inner = &mut *guard;
        inner.through = index;
        if changes.is_empty() {
            return;
        }
        let group = Arc::new(EventGroup {
            index: AppliedIndex::new(index),
            at,
            changes: changes.into(),
        });
        inner.changes += group.changes.len();
        inner.bytes += group.bytes();
        inner.groups.push_back(group);
        while inner.groups.len() > 1
            && (inner.changes > self.bounds.changes || inner.bytes > self.bounds.bytes)
            && let Some(oldest) = inner.groups.pop_front()
        {
            inner.changes -= oldest.changes.len();
            inner.bytes -= oldest.bytes();
            inner.complete_after = oldest.index.get();
        }
    }

    /// Returns about `limit` changes after an index.
    pub(super) fn after(&self, after: AppliedIndex, limit: usize) -> Result<Events, TooOld> {
        let inner = self.inner();
        if after.get() < inner.complete_after {
            return Err(TooOld {
                oldest: AppliedIndex::new(inner.complete_after),
            });
        }
        let first = inner.groups.partition_point(|group| group.index <= after);
        let mut taken = 0;
        let mut groups = Vec::new();
        for group in inner.groups.range(first..) {
            if taken >= limit.max(1) {
                break;
            }
            taken += group.changes.len();
            groups.push(Arc::clone(group));
        }
        let is_all = first + groups.len() == inner.groups.len();
        let through = match groups.last() {
            Some(last) if !is_all => last.index,
            Some(_) | None => after.max(AppliedIndex::new(inner.through)),
        };
        Ok(Events { groups, through })
    }

    fn inner(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock()
    }
}

#[cfg(test)]
mod tests {
    use zephyrfs_core::engine::Events;
    use zephyrfs_core::event::{Change, ClusterChanged, NodeChanged};
    use zephyrfs_core::id::NodeId;
    use zephyrfs_core::units::{AppliedIndex, Timestamp};

    use super::{Bounds, EventBuffer, TooOld};

    const PLENTY: Bounds = Bounds {
        changes: 1_000,
        bytes: 1 << 20,
    };

    fn change(term: u64) -> Change {
        Change::Cluster(ClusterChanged::TermBegan { term })
    }

    /// A buffer after ten indexes. Each even one has two changes.
    fn buffer(bounds: Bounds) -> EventBuffer {
        let buffer = EventBuffer::bounded(bounds, 0);
        for index in 1..=10 {
            let changes = if index % 2 == 0 {
                vec![change(index), change(index)]
            } else {
                Vec::new()
            };
            buffer.add(index, Timestamp::EPOCH, changes);
        }
        buffer
    }

    fn indexes(events: &Events) -> (Vec<u64>, u64) {
        let groups = events.groups.iter().map(|group| group.index.get());
        (groups.collect(), events.through.get())
    }

    fn after(buffer: &EventBuffer, index: u64, limit: usize) -> Result<(Vec<u64>, u64), u64> {
        let events = buffer.after(AppliedIndex::new(index), limit);
        events
            .map(|events| indexes(&events))
            .map_err(|TooOld { oldest }| oldest.get())
    }

    #[test]
    fn groups_are_returned_in_order_and_complete() {
        let buffer = buffer(PLENTY);
        assert_eq!(after(&buffer, 0, 100), Ok((vec![2, 4, 6, 8, 10], 10)));
        assert_eq!(after(&buffer, 4, 100), Ok((vec![6, 8, 10], 10)));
        assert_eq!(after(&buffer, 5, 100), Ok((vec![6, 8, 10], 10)));
        for limit in [0, 1, 2] {
            assert_eq!(after(&buffer, 0, limit), Ok((vec![2], 2)), "{limit}");
        }
        assert_eq!(after(&buffer, 0, 3), Ok((vec![2, 4], 4)));
        assert_eq!(after(&buffer, 10, 100), Ok((vec![], 10)));
        assert_eq!(after(&buffer, 70, 100), Ok((vec![], 70)), "a future index");
        buffer.add(11, Timestamp::EPOCH, Vec::new());
        assert_eq!(after(&buffer, 10, 100), Ok((vec![], 11)), "no changes at 11");
    }

    #[test]
    fn oldest_groups_are_removed_above_the_maximum_number_of_changes() {
        let buffer = buffer(Bounds { changes: 5, ..PLENTY });
        assert_eq!(after(&buffer, 6, 100), Ok((vec![8, 10], 10)));
        for too_old in 0..6 {
            assert_eq!(after(&buffer, too_old, 100), Err(6));
        }
    }

    #[test]
    fn oldest_groups_are_removed_above_the_maximum_size() {
        let buffer = EventBuffer::bounded(
            Bounds {
                bytes: 100_000,
                ..PLENTY
            },
            0,
        );
        let long = |index| {
            let reason = "x".repeat(30_000);
            buffer.add(
                index,
                Timestamp::EPOCH,
                vec![Change::Node(
                    NodeId::from("n"),
                    NodeChanged::Unregistered { reason },
                )],
            );
        };
        (1..=4).for_each(long);
        assert_eq!(after(&buffer, 1, 100), Ok((vec![2, 3, 4], 4)));
        assert_eq!(after(&buffer, 0, 100), Err(1));
        let giant = (0..2_000).map(change).collect();
        buffer.add(5, Timestamp::EPOCH, giant);
        assert_eq!(after(&buffer, 3, 100), Err(4));
        assert_eq!(
            after(&buffer, 4, 100),
            Ok((vec![5], 5)),
            "one index exceeds the capacity"
        );
        long(6);
        assert_eq!(after(&buffer, 5, 100), Ok((vec![6], 6)));
    }

    #[test]
    fn buffer_starts_at_the_index_of_a_new_state() {
        let buffer = buffer(PLENTY);
        buffer.start_at(50);
        assert_eq!(after(&buffer, 10, 100), Err(50));
        assert_eq!(after(&buffer, 50, 100), Ok((vec![], 50)));
    }
}

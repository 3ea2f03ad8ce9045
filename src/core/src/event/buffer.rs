//! Recent changes in memory, for watchers.
//!
//! If there are too many changes or bytes, the oldest index is removed with all its changes. The last index always stays,
//! however large it is, because nothing else may report its changes.

use std::collections::VecDeque;
use std::sync::Arc;

use super::{Change, EventGroup};
use crate::engine::Events;
use crate::units::{AppliedIndex, Timestamp};

/// Capacity of a buffer, not counting the last index.
#[derive(Debug, Clone, Copy)]
pub struct Bounds {
    /// Number of changes.
    pub changes: usize,
    /// Their size.
    pub bytes: usize,
}

/// The latest changes, without gaps.
#[derive(Debug)]
pub struct EventBuffer {
    bounds: Bounds,
    /// Groups by ascending index. An index without changes has no group.
    groups: VecDeque<Arc<EventGroup>>,
    changes: usize,
    bytes: usize,
    complete_after: u64,
    through: u64,
}

impl EventBuffer {
    /// Creates an empty buffer for a state at `index`.
    pub const fn new(bounds: Bounds, index: u64) -> Self {
        Self {
            bounds,
            groups: VecDeque::new(),
            changes: 0,
            bytes: 0,
            complete_after: index,
            through: index,
        }
    }

    /// Clears the buffer, and continues after `index`.
    pub fn start_at(&mut self, index: u64) {
        *self = Self::new(self.bounds, index);
    }

    /// Returns the index after which the buffer has all changes.
    pub const fn complete_after(&self) -> u64 {
        self.complete_after
    }

    /// Returns the last index that was added.
    pub const fn through(&self) -> u64 {
        self.through
    }

    /// Adds the changes of the next index.
    pub fn add(&mut self, index: u64, at: Timestamp, changes: Vec<Change>) {
        let group = (!changes.is_empty()).then(|| EventGroup {
            index: AppliedIndex::new(index),
            at,
            changes: changes.into(),
        });
        self.extend(group.map(Arc::new), index);
    }

    /// Adds all groups up to the index `through`.
    pub fn extend(&mut self, groups: impl IntoIterator<Item = Arc<EventGroup>>, through: u64) {
        for group in groups {
            self.changes += group.changes.len();
            self.bytes += group.bytes();
            self.groups.push_back(group);
        }
        self.through = through;
        while self.groups.len() > 1
            && (self.changes > self.bounds.changes || self.bytes > self.bounds.bytes)
            && let Some(oldest) = self.groups.pop_front()
        {
            self.changes -= oldest.changes.len();
            self.bytes -= oldest.bytes();
            self.complete_after = oldest.index.get();
        }
    }

    /// Returns about `limit` changes after an index.
    ///
    /// # Errors
    /// [`Self::complete_after`], if some of them were removed.
    pub fn after(&self, after: AppliedIndex, limit: usize) -> Result<Events, AppliedIndex> {
        if after.get() < self.complete_after {
            return Err(AppliedIndex::new(self.complete_after));
        }
        let first = self.groups.partition_point(|group| group.index <= after);
        let through = self.through.max(after.get());
        Ok(take_groups(self.groups.range(first..), limit, through))
    }
}

/// Takes about `limit` changes, and only complete groups. `through` is the sequence number up to which `groups` is
/// complete.
pub fn take_groups<'g>(
    groups: impl Iterator<Item = &'g Arc<EventGroup>>,
    limit: usize,
    through: u64,
) -> Events {
    let mut taken = 0;
    let mut kept = Vec::new();
    let mut is_truncated = false;
    for group in groups {
        if taken >= limit.max(1) {
            is_truncated = true;
            break;
        }
        taken += group.changes.len();
        kept.push(Arc::clone(group));
    }
    let last = kept.last().map_or(through, |group| group.index.get());
    Events {
        through: AppliedIndex::new(if is_truncated { last } else { through }),
        groups: kept,
    }
}

#[cfg(test)]
mod tests {
    use crate::engine::Events;
    use crate::event::{Change, ClusterChanged, NodeChanged};
    use crate::id::NodeId;
    use crate::units::{AppliedIndex, Timestamp};

    use super::*;

    const PLENTY: Bounds = Bounds {
        changes: 1_000,
        bytes: 1 << 20,
    };

    fn change(term: u64) -> Change {
        Change::Cluster(ClusterChanged::TermBegan { term })
    }

    /// A buffer after ten indexes. Each even one has two changes.
    fn buffer(bounds: Bounds) -> EventBuffer {
        let mut buffer = EventBuffer::new(bounds, 0);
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
        events.map(|events| indexes(&events)).map_err(AppliedIndex::get)
    }

    #[test]
    fn groups_are_returned_in_order_and_complete() {
        let mut buffer = buffer(PLENTY);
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
        assert_eq!(after(&buffer, 8, 1), Ok((vec![10], 11)));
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
        let mut buffer = EventBuffer::new(
            Bounds {
                bytes: 100_000,
                ..PLENTY
            },
            0,
        );
        let long = |buffer: &mut EventBuffer, index| {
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
        (1..=4).for_each(|index| long(&mut buffer, index));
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
        long(&mut buffer, 6);
        assert_eq!(after(&buffer, 5, 100), Ok((vec![6], 6)));
    }

    #[test]
    fn buffer_starts_at_the_index_of_a_new_state() {
        let mut buffer = buffer(PLENTY);
        buffer.start_at(50);
        assert_eq!(after(&buffer, 10, 100), Err(50));
        assert_eq!(after(&buffer, 50, 100), Ok((vec![], 50)));
    }
}

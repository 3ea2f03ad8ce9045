//! Cache of the latest change events.

use std::collections::VecDeque;
use std::sync::Arc;

use zephyrfs_core::engine::Events;
use zephyrfs_core::event::EventGroup;
use zephyrfs_core::units::AppliedIndex;

/// Maximum number of cached changes, and their maximum size.
const MAX_CHANGES: usize = 16_384;
const MAX_BYTES: usize = 8 << 20;

/// Cache of the latest events, without gaps: all those with a sequence number after `after`, up to `through`.
#[derive(Default)]
pub(super) struct EventCache {
    pub(super) groups: VecDeque<Arc<EventGroup>>,
    changes: usize,
    bytes: usize,
    pub(super) after: u64,
    pub(super) through: u64,
}

impl EventCache {
    pub(super) fn add(&mut self, groups: Vec<Arc<EventGroup>>, through: u64) {
        for group in groups {
            self.changes += group.changes.len();
            self.bytes += group.bytes();
            self.groups.push_back(group);
        }
        self.through = through;
        while self.groups.len() > 1
            && (self.changes > MAX_CHANGES || self.bytes > MAX_BYTES)
            && let Some(oldest) = self.groups.pop_front()
        {
            self.changes -= oldest.changes.len();
            self.bytes -= oldest.bytes();
            self.after = oldest.index.get();
        }
    }

    pub(super) fn restart(&mut self, after: u64) {
        *self = Self {
            after,
            through: after,
            ..Self::default()
        };
    }

    pub(super) fn after(&self, after: AppliedIndex, limit: usize) -> Events {
        let first = self.groups.partition_point(|group| group.index <= after);
        take_groups(self.groups.range(first..), limit, self.through.max(after.get()))
    }
}

/// Takes about `limit` changes, and only complete groups. `through` is the sequence number up to which `groups` is
/// complete.
pub(super) fn take_groups<'g>(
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
    use std::sync::Arc;

    use zephyrfs_core::event::{Change, EventGroup, FileChanged};
    use zephyrfs_core::units::{AppliedIndex, Timestamp};

    use super::{EventCache, MAX_CHANGES};

    fn group(index: u64, changes: usize) -> Arc<EventGroup> {
        let change = Change::File("f".into(), FileChanged::Deleted);
        Arc::new(EventGroup {
            index: AppliedIndex::new(index),
            at: Timestamp::EPOCH,
            changes: vec![change; changes].into(),
        })
    }

    #[test]
    fn truncated_response_ends_at_its_last_event_and_complete_one_at_the_end() {
        let mut cache = EventCache::default();
        cache.restart(10);
        cache.add(vec![group(12, 2), group(13, 2)], 20);
        let some = cache.after(AppliedIndex::new(10), 1);
        assert_eq!((some.groups.len(), some.through), (1, AppliedIndex::new(12)));
        let all = cache.after(some.through, 10);
        assert_eq!((all.groups.len(), all.through), (1, AppliedIndex::new(20)));
    }

    #[test]
    fn oldest_events_are_evicted_but_never_the_last() {
        let mut cache = EventCache::default();
        cache.add(
            vec![group(1, 1), group(2, MAX_CHANGES), group(3, MAX_CHANGES + 1)],
            3,
        );
        assert_eq!((cache.after, cache.groups.len()), (2, 1));
    }
}

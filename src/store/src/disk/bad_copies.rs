//! The copies on one disk that do not count, and when each is tried again. This module does no I/O, so a disk that hangs cannot
//! block its readers.

use std::collections::{BTreeMap, BTreeSet};

use parking_lot::Mutex;

use crate::copy_name::CopyName;

/// A disk with this many unreadable chunks has failed.
const MAX_UNREADABLE: usize = 10_000;

/// Number of moved chunks to remember. The disk must not count as failed if all are put back.
const MAX_MOVED: usize = MAX_UNREADABLE / 2;

/// Maximum number of checks between two attempts to read one of the unreadable chunks.
const MAX_RETRY_PAUSE: u64 = 64;

/// Reason why a chunk cannot be read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Cause {
    /// It has the wrong permissions, or is behind a link. Trying again is cheap, so each check does.
    Forbidden,
    /// It was bad before a restart, before the disk recovered, or before it was moved away. The next patrol tries again.
    Earlier,
    /// Trying again may strain a failing disk, so it waits for a client, the scrub, another revision of the file, or a sign of recovery.
    Failed { revision: Option<u64> },
}

/// The bad copies of a disk. Each method is one atomic step, and lists are snapshots.
#[derive(Debug, Default)]
pub(super) struct BadCopies {
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// Bad copies that are still in place.
    unreadable: BTreeMap<CopyName, Cause>,
    /// Damaged chunks that were moved away. A file that is put in their place counts only once it was read.
    moved: BTreeSet<CopyName>,
    /// Prefixes whose chunks could not be listed.
    unlisted: BTreeSet<u8>,
    /// Prefixes that have lost chunks to damage or to another program. These chunks may be put back.
    changed: BTreeSet<u8>,
    /// Checks since a chunk last became unreadable.
    checks: u64,
}

impl State {
    fn has_hidden_chunks(&self) -> bool {
        !self.unlisted.is_empty() || self.unreadable.values().any(|cause| *cause == Cause::Forbidden)
    }

    fn unreadable_where(&self, is_selected: impl Fn(CopyName, Cause) -> bool) -> Vec<CopyName> {
        self.unreadable
            .iter()
            .filter(|(id, cause)| is_selected(**id, **cause))
            .map(|(id, _)| *id)
            .collect()
    }
}

impl BadCopies {
    /// Returns true if the copy is in place, and the last attempt to read it failed.
    pub(super) fn is_unreadable(&self, id: CopyName) -> bool {
        self.state.lock().unreadable.contains_key(&id)
    }

    /// Returns true if the number of unreadable chunks shows that the disk has failed.
    pub(super) fn are_too_many(&self) -> bool {
        self.state.lock().unreadable.len() >= MAX_UNREADABLE
    }

    /// Returns true if chunks may be intact, but the node cannot list them or may not read them.
    pub(super) fn has_hidden_chunks(&self) -> bool {
        self.state.lock().has_hidden_chunks()
    }

    /// Stops counting a copy that stays in place. Returns true if it is the first hidden chunk.
    pub(super) fn note_unreadable(&self, id: CopyName, cause: Cause) -> bool {
        let mut state = self.state.lock();
        let is_first_hidden = cause == Cause::Forbidden && !state.has_hidden_chunks();
        if state.unreadable.len() < MAX_UNREADABLE {
            let earlier = state.unreadable.insert(id, cause);
            if earlier.is_none() {
                state.checks = 0;
            }
        }
        is_first_hidden
    }

    /// Records that an unreadable copy was read completely, or is gone.
    pub(super) fn note_readable(&self, id: CopyName) {
        self.state.lock().unreadable.remove(&id);
    }

    /// Records that the node has written a good copy.
    pub(super) fn note_replaced(&self, id: CopyName) {
        let mut state = self.state.lock();
        state.unreadable.remove(&id);
        state.moved.remove(&id);
    }

    /// Records that a damaged copy was moved away.
    pub(super) fn note_moved(&self, id: CopyName) {
        let mut state = self.state.lock();
        state.unreadable.remove(&id);
        state.changed.insert(id.prefix());
        if state.moved.len() < MAX_MOVED {
            state.moved.insert(id);
        }
    }

    /// Records that a listing has found a file, and returns true if it may count. One in the place of a moved copy becomes
    /// unreadable: it may be the damaged file, which an operator has put back.
    pub(super) fn admit_listed(&self, id: CopyName) -> bool {
        let mut state = self.state.lock();
        if state.unreadable.contains_key(&id) {
            return false;
        }
        if state.moved.remove(&id) {
            state.unreadable.insert(id, Cause::Earlier);
            return false;
        }
        true
    }

    /// Records that a prefix cannot be listed. Returns true unless that was known.
    pub(super) fn note_unlisted(&self, prefix: u8) -> bool {
        self.state.lock().unlisted.insert(prefix)
    }

    pub(super) fn note_listed(&self, prefix: u8) {
        self.state.lock().unlisted.remove(&prefix);
    }

    /// Records that another program has changed the chunks of a prefix.
    pub(super) fn note_changed(&self, prefix: u8) {
        self.state.lock().changed.insert(prefix);
    }

    pub(super) fn unlisted_prefixes(&self) -> BTreeSet<u8> {
        self.state.lock().unlisted.clone()
    }

    /// Returns the prefixes that have lost chunks, which may be put back.
    pub(super) fn changed_prefixes(&self) -> BTreeSet<u8> {
        self.state.lock().changed.clone()
    }

    pub(super) fn unreadable(&self) -> BTreeMap<CopyName, Cause> {
        self.state.lock().unreadable.clone()
    }

    pub(super) fn unreadable_in(&self, prefix: u8) -> Vec<CopyName> {
        self.state.lock().unreadable_where(|id, _| id.prefix() == prefix)
    }

    pub(super) fn forbidden(&self) -> Vec<CopyName> {
        self.state
            .lock()
            .unreadable_where(|_, cause| cause == Cause::Forbidden)
    }

    /// Counts a check of the disk, and returns the chunks of which it should try one. The pauses between attempts grow.
    pub(super) fn count_check(&self) -> Vec<CopyName> {
        let mut state = self.state.lock();
        state.checks += 1;
        let checks = state.checks;
        let is_due = checks >= 2 && (checks.is_power_of_two() || checks.is_multiple_of(MAX_RETRY_PAUSE));
        if !is_due {
            return Vec::new();
        }
        state.unreadable_where(|_, cause| matches!(cause, Cause::Failed { .. }))
    }

    /// Has the next patrol read all failed chunks again.
    pub(super) fn retry_failed(&self) {
        for cause in self.state.lock().unreadable.values_mut() {
            if *cause != Cause::Forbidden {
                *cause = Cause::Earlier;
            }
        }
    }

    /// Returns the chunks that must not count after a restart until they were read.
    pub(super) fn to_save(&self) -> Vec<CopyName> {
        let state = self.state.lock();
        state.unreadable.keys().chain(&state.moved).copied().collect()
    }

    /// Replaces the unreadable chunks with those that a newly attached disk has saved. They alone never fail the disk, because
    /// only a usable disk tries them again.
    pub(super) fn restore(&self, saved: Vec<CopyName>) {
        self.state.lock().unreadable = saved
            .into_iter()
            .take(MAX_UNREADABLE - 1)
            .map(|id| (id, Cause::Earlier))
            .collect();
    }
}

#[cfg(test)]
mod tests {
    use super::{BadCopies, Cause, CopyName, MAX_MOVED, MAX_UNREADABLE};

    const FAILED: Cause = Cause::Failed { revision: Some(1) };

    /// Returns ids in ascending order, all with the prefix 0.
    fn id(number: usize) -> CopyName {
        format!("{number:064x}").parse().unwrap()
    }

    /// Returns the numbers of those among the next checks that try a chunk.
    fn attempts(bad: &BadCopies, checks: u64) -> Vec<u64> {
        let mut attempts = Vec::new();
        for check in 1..=checks {
            if !bad.count_check().is_empty() {
                attempts.push(check);
            }
        }
        attempts
    }

    #[test]
    fn unreadable_copy_counts_again_once_it_is_read_or_replaced() {
        for recover in [BadCopies::note_readable, BadCopies::note_replaced] {
            let bad = BadCopies::default();
            bad.note_unreadable(id(1), FAILED);
            assert!(!bad.admit_listed(id(1)));
            assert!(bad.admit_listed(id(2)));
            assert_eq!(bad.unreadable_in(0), [id(1)]);
            assert_eq!(bad.unreadable_in(1), []);

            recover(&bad, id(1));
            assert!(bad.admit_listed(id(1)));
            assert_eq!(bad.to_save(), []);
        }
    }

    #[test]
    fn moved_copy_that_is_put_back_does_not_count_and_stays_saved() {
        let bad = BadCopies::default();
        bad.note_unreadable(id(1), FAILED);
        bad.note_moved(id(1));
        assert!(!bad.is_unreadable(id(1)));
        assert_eq!(bad.to_save(), [id(1)]);
        assert_eq!(bad.changed_prefixes(), [0].into());

        assert!(!bad.admit_listed(id(1)));
        assert!(!bad.admit_listed(id(1)));
        assert_eq!(bad.unreadable(), [(id(1), Cause::Earlier)].into());
        assert_eq!(bad.to_save(), [id(1)]);
    }

    #[test]
    fn replacement_of_a_moved_copy_counts_at_once() {
        let bad = BadCopies::default();
        bad.note_moved(id(1));
        bad.note_replaced(id(1));
        assert!(bad.admit_listed(id(1)));
        assert_eq!(bad.to_save(), []);
    }

    #[test]
    fn only_forbidden_and_unlisted_chunks_are_hidden() {
        let bad = BadCopies::default();
        assert!(!bad.note_unreadable(id(1), FAILED));
        assert!(!bad.has_hidden_chunks());

        assert!(bad.note_unlisted(7));
        assert!(!bad.note_unlisted(7));
        assert!(bad.has_hidden_chunks());
        bad.note_listed(7);
        assert!(!bad.has_hidden_chunks());

        assert!(bad.note_unreadable(id(2), Cause::Forbidden));
        assert!(!bad.note_unreadable(id(3), Cause::Forbidden));
        assert!(bad.has_hidden_chunks());
        assert_eq!(bad.forbidden(), [id(2), id(3)]);
    }

    #[test]
    fn attempts_become_rare_until_another_chunk_fails() {
        let bad = BadCopies::default();
        bad.note_unreadable(id(1), FAILED);
        assert_eq!(attempts(&bad, 200), [2, 4, 8, 16, 32, 64, 128, 192]);
        bad.note_unreadable(id(1), FAILED);
        assert!(attempts(&bad, 4).is_empty());
        bad.note_unreadable(id(2), FAILED);
        assert_eq!(attempts(&bad, 4), [2, 4]);
    }

    #[test]
    fn recovery_retries_failed_chunks_and_leaves_forbidden_ones_hidden() {
        let bad = BadCopies::default();
        bad.note_unreadable(id(1), FAILED);
        bad.note_unreadable(id(2), Cause::Forbidden);
        bad.retry_failed();
        assert_eq!(
            bad.unreadable(),
            [(id(1), Cause::Earlier), (id(2), Cause::Forbidden)].into()
        );
        assert!(attempts(&bad, 4).is_empty());
    }

    #[test]
    fn too_many_unreadable_chunks_fail_the_disk_until_it_is_attached_again() {
        let bad = BadCopies::default();
        for number in 0..=MAX_UNREADABLE {
            assert_eq!(bad.are_too_many(), number == MAX_UNREADABLE);
            bad.note_unreadable(id(number), FAILED);
        }
        let saved = bad.to_save();
        assert_eq!(saved.len(), MAX_UNREADABLE);

        bad.restore(saved);
        assert!(!bad.are_too_many());
        assert_eq!(bad.unreadable()[&id(0)], Cause::Earlier);
    }

    #[test]
    fn putting_back_all_moved_copies_does_not_fail_the_disk() {
        let bad = BadCopies::default();
        for number in 0..MAX_UNREADABLE {
            bad.note_moved(id(number));
        }
        for number in 0..MAX_UNREADABLE {
            bad.admit_listed(id(number));
        }
        assert_eq!(bad.unreadable().len(), MAX_MOVED);
        assert!(!bad.are_too_many());
    }
}

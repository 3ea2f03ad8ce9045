//! The condition of one disk: usable, hung or damaged. This module does no I/O, so a disk that hangs cannot block its readers.

use std::mem::{Discriminant, discriminant, replace, take};

use parking_lot::Mutex;

use super::error::DiskError;

/// The condition of a disk. Each method is one atomic step. A new disk is unusable.
#[derive(Debug, Default)]
pub(super) struct DiskState {
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// Chunks on an unusable disk are served if possible, but they do not count as copies.
    is_usable: bool,
    /// The disk has hung, and no check has ended since.
    has_hung: bool,
    /// Chunks have appeared or disappeared without a report to the coordinator.
    has_news: bool,
    /// Number of damaged chunks that were found since the disk last passed a sample.
    damaged: u64,
    /// Size of the last file that the disk refused although it showed room, until such a file can be written.
    refused_size: Option<u64>,
    /// Kind of the last failure, until a check passes.
    failure: Option<Discriminant<DiskError>>,
}

/// Difference between the result of a check and earlier ones.
#[derive(Debug, Clone, Copy)]
pub(super) enum CheckChange<'e> {
    Unchanged,
    /// The disk has failed, or now fails for another reason.
    Failed(&'e DiskError),
    /// The disk works after a failure or a hang.
    Recovered,
}

impl State {
    /// All chunks of the disk begin or cease to count, so the coordinator needs an inventory.
    fn set_usable(&mut self, is_usable: bool) {
        if self.is_usable != is_usable {
            self.is_usable = is_usable;
            self.has_news = true;
        }
    }
}

impl DiskState {
    pub(super) fn is_usable(&self) -> bool {
        self.state.lock().is_usable
    }

    pub(super) fn has_hung(&self) -> bool {
        self.state.lock().has_hung
    }

    /// Makes the chunks count. This is the only step that does, so that the caller can forget outdated totals first.
    pub(super) fn put_in_use(&self) {
        self.state.lock().set_usable(true);
    }

    pub(super) fn take_out_of_use(&self) {
        self.state.lock().set_usable(false);
    }

    /// Takes a disk that hangs out of use. Returns true unless the hang was known.
    pub(super) fn note_hang(&self) -> bool {
        let mut state = self.state.lock();
        state.set_usable(false);
        !replace(&mut state.has_hung, true)
    }

    /// Records the result of a check. A failure takes the disk out of use.
    pub(super) fn note_check<'e>(&self, result: &'e Result<(), DiskError>) -> CheckChange<'e> {
        let mut state = self.state.lock();
        let has_hung = take(&mut state.has_hung);
        let Err(error) = result else {
            let has_failed = state.failure.take().is_some();
            return if has_failed || has_hung {
                CheckChange::Recovered
            } else {
                CheckChange::Unchanged
            };
        };
        state.set_usable(false);
        if matches!(error, DiskError::NotReady) {
            return CheckChange::Unchanged;
        }
        let kind = discriminant(error);
        if state.failure.replace(kind) == Some(kind) {
            CheckChange::Unchanged
        } else {
            CheckChange::Failed(error)
        }
    }

    pub(super) fn refused_size(&self) -> Option<u64> {
        self.state.lock().refused_size
    }

    /// Records that the disk has refused a file of this size. Returns true unless it was known to refuse writes.
    pub(super) fn note_refused_write(&self, size: u64) -> bool {
        self.state.lock().refused_size.replace(size).is_none()
    }

    pub(super) fn note_accepted_write(&self) {
        self.state.lock().refused_size = None;
    }

    /// Records that the coordinator needs an inventory.
    pub(super) fn note_news(&self) {
        self.state.lock().has_news = true;
    }

    /// Returns true once if the coordinator needs an inventory.
    pub(super) fn take_news(&self) -> bool {
        take(&mut self.state.lock().has_news)
    }

    /// Returns the number of damaged chunks that were found since the disk last passed a sample.
    pub(super) fn damaged(&self) -> u64 {
        self.state.lock().damaged
    }

    pub(super) fn note_damaged_chunk(&self) {
        let mut state = self.state.lock();
        state.damaged = state.damaged.saturating_add(1);
    }

    /// Restores the number of damaged chunks from the disk. The saved number may be older than the one in memory.
    pub(super) fn restore_damage(&self, saved: u64) {
        let mut state = self.state.lock();
        state.damaged = state.damaged.max(saved);
    }

    /// Records that a sample found no damage beyond this number of chunks. Damage that was found meanwhile remains.
    pub(super) fn pass_sample(&self, covered: u64) {
        let mut state = self.state.lock();
        state.damaged = state.damaged.saturating_sub(covered);
    }
}

#[cfg(test)]
mod tests {
    use super::{CheckChange, DiskError, DiskState};

    fn disk_in_use() -> DiskState {
        let disk = DiskState::default();
        disk.put_in_use();
        disk.take_news();
        disk
    }

    fn check(disk: &DiskState, result: &Result<(), DiskError>) -> &'static str {
        match disk.note_check(result) {
            CheckChange::Unchanged => "unchanged",
            CheckChange::Failed(_) => "failed",
            CheckChange::Recovered => "recovered",
        }
    }

    #[test]
    fn passed_check_alone_does_not_make_chunks_count() {
        let disk = DiskState::default();
        assert_eq!(check(&disk, &Ok(())), "unchanged");
        assert!(!disk.is_usable());
        assert!(!disk.take_news());
    }

    #[test]
    fn each_change_of_usability_asks_for_one_inventory() {
        let disk = DiskState::default();
        disk.put_in_use();
        assert!(disk.is_usable());
        assert!(disk.take_news());

        disk.put_in_use();
        assert!(!disk.take_news());

        // The chunks may have changed while the disk was away.
        disk.take_out_of_use();
        disk.put_in_use();
        assert!(disk.take_news());
        assert!(!disk.take_news());
    }

    #[test]
    fn failure_is_reported_once_for_each_reason_and_so_is_the_recovery() {
        let disk = disk_in_use();
        assert_eq!(check(&disk, &Err(DiskError::Full)), "failed");
        assert!(!disk.is_usable());
        assert!(disk.take_news());
        for (result, expected) in [
            (Err(DiskError::Full), "unchanged"),
            (Err(DiskError::NotReady), "unchanged"),
            (Err(DiskError::Full), "unchanged"),
            (Err(DiskError::Limit), "failed"),
            (Ok(()), "recovered"),
            (Ok(()), "unchanged"),
            (Err(DiskError::Limit), "failed"),
        ] {
            assert_eq!(check(&disk, &result), expected, "{result:?}");
        }
    }

    #[test]
    fn disk_that_is_not_ready_is_unusable_without_having_failed() {
        let disk = disk_in_use();
        assert_eq!(check(&disk, &Err(DiskError::NotReady)), "unchanged");
        assert!(!disk.is_usable());
        assert_eq!(check(&disk, &Ok(())), "unchanged");
    }

    #[test]
    fn hang_is_reported_once_and_lasts_until_a_check_ends() {
        let disk = disk_in_use();
        assert!(disk.note_hang());
        assert!(!disk.note_hang());
        assert!(disk.has_hung());
        assert!(!disk.is_usable());
        assert!(disk.take_news());

        assert_eq!(check(&disk, &Ok(())), "recovered");
        assert!(!disk.has_hung());
        assert!(disk.note_hang());
    }

    #[test]
    fn damage_found_during_a_sample_outlasts_it() {
        let disk = disk_in_use();
        disk.restore_damage(2);
        disk.note_damaged_chunk();
        disk.restore_damage(2);
        assert_eq!(disk.damaged(), 3);
        disk.pass_sample(2);
        assert_eq!(disk.damaged(), 1);
    }
}

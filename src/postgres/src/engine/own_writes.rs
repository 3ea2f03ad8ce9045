//! Writes of this instance that the totals do not include yet.
//!
//! The totals are read a few times a second. A client that reads them from the instance that it wrote to sees its
//! writes at once.

use std::collections::BTreeMap;

use parking_lot::{Mutex, MutexGuard};
use zephyrfs_core::Totals;

use crate::columns::Uuid;
use crate::tables::events::Delta;

/// Writes of this instance that no poll has counted, by the ids of their events. `None` until the commit is confirmed.
#[derive(Debug, Default)]
pub(super) struct OwnWrites(Mutex<BTreeMap<Uuid, Option<Delta>>>);

/// Writes that are being committed. A poll can count them before the confirmation arrives.
pub(super) struct Committing<'a> {
    own: &'a OwnWrites,
    ids: Vec<Uuid>,
}

impl Committing<'_> {
    /// Adds the changes of the writes, in the order of their ids, unless a poll has counted them.
    pub(super) fn confirm<'d>(self, deltas: impl Iterator<Item = &'d Delta>) {
        let mut own = self.own.lock();
        for (id, delta) in self.ids.iter().zip(deltas) {
            if let Some(entry) = own.get_mut(id) {
                *entry = Some(*delta).filter(|delta| delta.iter().any(|change| *change != 0));
            }
        }
    }
}

impl Drop for Committing<'_> {
    fn drop(&mut self) {
        let mut own = self.own.lock();
        for id in &self.ids {
            if own.get(id) == Some(&None) {
                own.remove(id);
            }
        }
    }
}

impl OwnWrites {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<Uuid, Option<Delta>>> {
        self.0.lock()
    }

    /// Announces writes before their commit is sent.
    pub(super) fn begin(&self, ids: Vec<Uuid>) -> Committing<'_> {
        self.lock().extend(ids.iter().map(|id| (*id, None)));
        Committing { own: self, ids }
    }

    /// Returns the writes that every later poll sees.
    pub(super) fn confirmed(&self) -> Vec<Uuid> {
        let own = self.lock();
        own.iter().filter_map(|(id, delta)| delta.map(|_| *id)).collect()
    }

    /// Stores new totals with `store`, and removes the writes that they include.
    pub(super) fn replace_totals(&self, included: &[Uuid], store: impl FnOnce()) {
        let mut own = self.lock();
        for id in included {
            own.remove(id);
        }
        store();
    }

    /// Adds these writes to the totals that `stored` returns.
    pub(super) fn totals(&self, stored: impl FnOnce() -> Totals) -> Totals {
        let own = self.lock();
        let mut counts = stored().to_counts();
        for delta in own.values().flatten() {
            for (count, delta) in counts.iter_mut().zip(delta) {
                *count = count.saturating_add_signed(*delta);
            }
        }
        Totals::from_counts(counts)
    }
}

#[cfg(test)]
mod tests {
    use zephyrfs_core::Totals;

    use super::OwnWrites;
    use crate::columns::Uuid;

    const WRITE: Uuid = Uuid([1; 16]);
    const ONE_FILE: [i64; Totals::COUNTS] = [0, 0, 0, 0, 1, 0, 0, 0, 0];

    #[test]
    fn own_writes_are_added_until_totals_include_them() {
        let own = OwnWrites::default();
        let ids = vec![WRITE, Uuid([2; 16]), Uuid([3; 16])];
        let deltas = [ONE_FILE, ONE_FILE, [0; Totals::COUNTS]];
        own.begin(ids.clone()).confirm(deltas.iter());
        assert_eq!(own.totals(Totals::default).files, 2);
        assert_eq!(own.confirmed(), ids[..2]);
        own.replace_totals(&[WRITE], || {});
        assert_eq!(own.totals(Totals::default).files, 1);
    }

    #[test]
    fn write_that_a_poll_counted_before_its_confirmation_is_not_added() {
        let own = OwnWrites::default();
        let committing = own.begin(vec![WRITE]);
        assert_eq!(own.confirmed(), []);
        own.replace_totals(&[WRITE], || {});
        committing.confirm([ONE_FILE].iter());
        assert_eq!(own.totals(Totals::default).files, 0);
    }

    #[test]
    fn failed_commit_leaves_nothing() {
        let own = OwnWrites::default();
        drop(own.begin(vec![WRITE]));
        assert!(own.lock().is_empty());
    }
}

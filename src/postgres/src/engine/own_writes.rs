//! Writes of this instance that the totals do not include yet.
//!
//! The totals are read a few times a second. A client that reads them from the instance that it wrote to sees its
//! writes at once.

use std::collections::BTreeMap;

use parking_lot::{Mutex, MutexGuard};
use zephyrfs_core::Totals;

use crate::columns::Uuid;
use crate::tables::events::Delta;

/// Writes of this instance since the totals were last read, by the ids of their events.
#[derive(Debug, Default)]
pub(super) struct OwnWrites(Mutex<BTreeMap<Uuid, Delta>>);

impl OwnWrites {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<Uuid, Delta>> {
        self.0.lock()
    }

    /// Adds a write. Writes that change no total are ignored.
    pub(super) fn add(&self, id: Uuid, delta: &Delta) {
        if delta.iter().any(|delta| *delta != 0) {
            self.lock().insert(id, *delta);
        }
    }

    pub(super) fn ids(&self) -> Vec<Uuid> {
        self.lock().keys().copied().collect()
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
        for delta in own.values() {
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

    #[test]
    fn own_writes_are_added_until_totals_include_them() {
        let own = OwnWrites::default();
        let mut delta = [0; Totals::COUNTS];
        delta[4] = 1;
        let (one, two) = (Uuid([1; 16]), Uuid([2; 16]));
        own.add(one, &delta);
        own.add(two, &delta);
        own.add(Uuid([3; 16]), &[0; Totals::COUNTS]);
        assert_eq!(own.totals(Totals::default).files, 2);
        assert_eq!(own.ids(), [one, two]);
        own.replace_totals(&[one], || {});
        assert_eq!(own.totals(Totals::default).files, 1);
    }
}

//! Keeps the locks that versions got after a backup.

use std::collections::BTreeMap;

use super::files::digest;
use super::{Grants, Revocations};
use crate::id::{FileId, Stage};
use crate::row::{FileRow, Lock, Standing, VersionId};

/// Locks by a digest of their version.
#[derive(Debug, Clone, Default)]
pub(super) struct Locks(BTreeMap<u64, Lock>);

/// Unlike the id of its row, this stays the same when the version ends or returns.
fn identity(id: &FileId, row: &FileRow) -> u64 {
    digest(id.parts().0, VersionId::Of(row.stamp()).to_string().as_bytes())
}

fn stronger(one: Lock, other: Lock) -> Lock {
    let terms = one.term.into_iter().chain(other.term);
    Lock {
        term: terms.max_by_key(|term| (term.until, term.mode)),
        is_held: one.is_held || other.is_held,
    }
}

impl Locks {
    pub(super) fn add(&mut self, id: &FileId, row: &FileRow) {
        if row.lock().is_set() {
            self.0.insert(identity(id, row), row.lock());
        }
    }

    pub(super) fn apply(&self, id: &FileId, row: &mut FileRow) {
        if self.0.is_empty() || id.stage() == Stage::Upload || row.standing() == Standing::Continued {
            return;
        }
        if let Some(later) = self.0.get(&identity(id, row)) {
            row.edition_mut().lock = stronger(row.lock(), *later);
        }
    }
}

impl Revocations {
    pub(super) fn learn_locks(&mut self, backup: &Grants, other: &Grants) {
        for (version, later) in &other.locks.0 {
            let known = self.locks.0.get(version).or(backup.locks.0.get(version));
            let known = known.copied().unwrap_or_default();
            let lock = stronger(*later, known);
            if lock != known {
                self.locks.0.insert(*version, lock);
                self.descriptions
                    .insert("later locks on the versions in the backup".to_owned());
            }
        }
    }
}

//! Keeps the policies that protect files better than those of a backup.

use std::cmp::Reverse;

use super::{Grants, Revocations};
use crate::protection::NEVER;
use crate::row::{Policies, PolicyRow, PolicySettings};

/// Returns the value of a setting in the longest prefix that has it.
fn chosen<T>(policies: &Policies, prefix: &str, setting: impl Fn(&PolicySettings) -> Option<T>) -> Option<T> {
    policies.above(prefix).find_map(|(_, row)| setting(&row.settings))
}

impl Revocations {
    pub(super) fn learn_protection(&mut self, backup: &Grants, other: &Grants) {
        self.strengthen(
            (backup, other),
            "public access to",
            |policies, prefix| Reverse(chosen(policies, prefix, |own| own.public).unwrap_or_default()),
            |row, Reverse(public)| row.settings.public = Some(public),
        );
        self.strengthen(
            (backup, other),
            "unencrypted uploads to",
            |policies, prefix| chosen(policies, prefix, |own| own.requires_encryption).unwrap_or_default(),
            |row, is_required| row.settings.requires_encryption = Some(is_required),
        );
        self.strengthen(
            (backup, other),
            "versioning of",
            |policies, prefix| policies.version_settings(prefix).state(),
            |row, state| row.settings.versions.versioning = Some(state),
        );
        self.strengthen(
            (backup, other),
            "longer listing of the versions of",
            |policies, prefix| policies.version_settings(prefix).keep_versions.unwrap_or(NEVER),
            |row, span| row.settings.versions.keep_versions = Some(span),
        );
        self.strengthen(
            (backup, other),
            "default lock of",
            |policies, prefix| policies.version_settings(prefix).default_lock(),
            |row, lock| (row.settings.versions.lock_mode, row.settings.versions.lock_for) = lock.unzip(),
        );
        self.strengthen(
            (backup, other),
            "more copies of",
            |policies, prefix| {
                chosen(policies, prefix, |own| own.copies).unwrap_or(backup.replication_factor)
            },
            |row, copies| {
                row.settings.copies = Some(copies);
                // The leader then writes the number into the rows of the chunks.
                row.pending = Some(row.id);
            },
        );
    }

    /// Takes over a setting for each prefix where the other state has a greater `strength`.
    fn strengthen<T: Ord>(
        &mut self,
        (backup, other): (&Grants, &Grants),
        subject: &str,
        strength: impl Fn(&Policies, &str) -> T,
        set: impl Fn(&mut PolicyRow, T),
    ) {
        let mut restored = backup.policies.clone();
        restored.0.extend(self.policies.clone());
        // A prefix sorts before the longer ones that inherit from it.
        let mut all = other.policies.0.clone();
        all.extend(restored.0.clone());
        for (prefix, row) in all {
            let later = strength(&other.policies, &prefix);
            if later <= strength(&restored, &prefix) {
                continue;
            }
            let policy = restored.0.entry(prefix.clone()).or_insert_with(|| PolicyRow {
                ignores_slash: row.ignores_slash,
                ignores_form: row.ignores_form,
                coverage: row.coverage,
                ..PolicyRow::new(row.id)
            });
            set(policy, later);
            let shown = if prefix.is_empty() { "/" } else { &prefix };
            self.descriptions.insert(format!("{subject} {shown}"));
            self.policies.insert(prefix, policy.clone());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::{Grants, Revocations};
    use crate::id::RequestId;
    use crate::row::{PolicyRow, Row};

    fn state(policies: &[(&str, Option<u32>, Option<bool>)]) -> Grants {
        let mut grants = Grants::default();
        grants.lineage.cluster_id = "a".to_owned();
        grants.replication_factor = 3;
        for (prefix, copies, requires_encryption) in policies {
            let mut row = PolicyRow::new(RequestId::from_bytes([1; 16]));
            row.pending = None;
            row.settings.copies = *copies;
            row.settings.requires_encryption = *requires_encryption;
            grants.add(Row::Policy((*prefix).to_owned(), row));
        }
        grants
    }

    #[test]
    fn more_copies_and_required_encryption_are_taken_over_and_weaker_settings_are_not() {
        let backup = state(&[("cut/", Some(5), Some(true)), ("removed/", Some(1), None)]);
        let later = state(&[
            ("cut/", Some(4), Some(false)),
            ("few/", Some(2), None),
            ("many/", Some(4), None),
            ("vault/", None, Some(true)),
        ]);
        let mut revocations = Revocations::default();
        revocations.learn(&backup, &later);
        let mut kept = Vec::new();
        for (prefix, row) in &revocations.policies {
            assert!(row.pending.is_some(), "{prefix}");
            kept.push((
                prefix.as_str(),
                row.settings.copies,
                row.settings.requires_encryption,
            ));
        }
        let expected = [
            ("many/", Some(4), None),
            ("removed/", Some(3), None),
            ("vault/", None, Some(true)),
        ];
        assert_eq!(kept, expected);
    }
}

//! Keeps a restored folder from encrypting new files with a key that was replaced after the backup.
//!
//! A restore undoes renames, so it cannot take over the later rows. The folder keeps its keys, and gets a new one for writing.

use std::collections::{BTreeMap, BTreeSet};

use super::{Grants, Revocations};
use crate::row::{FolderKey, FolderKeys, KeyRecord, KeyRow, NamedRow};
use crate::units::Timestamp;

/// The keys that the cluster keeps in one state.
#[derive(Debug, Clone, Default)]
pub(super) struct Keys {
    /// Id of the master secret.
    master: Option<String>,
    /// By their names, each with the time of its last change.
    folders: BTreeMap<String, (FolderKeys, Timestamp)>,
}

impl Keys {
    pub(super) fn add(&mut self, row: KeyRow) {
        match *row.record {
            KeyRecord::Master(secret) => self.master = Some(secret.id),
            KeyRecord::Folder(folder) => {
                self.folders.insert(folder.name.clone(), (folder, row.written_at));
            }
            KeyRecord::Note(_) | KeyRecord::Saved(_) => {}
        }
    }

    fn rows(&self) -> impl Iterator<Item = &FolderKeys> {
        self.folders.values().map(|(folder, _)| folder)
    }

    /// Returns the keys that only read, by their seeds.
    fn replaced(&self) -> BTreeMap<&[u8; 32], &FolderKey> {
        let keys = self.rows().flat_map(|folder| folder.keys.iter().skip(1));
        keys.map(|key| (key.seed.as_bytes(), key)).collect()
    }
}

impl Revocations {
    pub(super) fn learn_replaced_keys(&mut self, backup: &Grants, other: &Grants) {
        let (backup, other) = (&backup.keys, &other.keys);
        // With another secret, the same seeds give other keys.
        if backup.master.is_none() || backup.master != other.master {
            return;
        }
        let replaced = other.replaced();
        // The users of another name may know a key that was handed over, and no key may have two owners.
        let handed_over = other.rows().flat_map(|folder| &folder.handed_over);
        let mut unusable: BTreeSet<&String> = handed_over.flat_map(|handed| &handed.key_ids).collect();
        for folder in backup.rows() {
            unusable.extend(folder.keys.iter().map(|key| &key.id));
        }
        for (name, (later, written_at)) in &other.folders {
            let earlier = backup.folders.get(name).map(|(folder, _)| folder);
            let for_writing = earlier.and_then(|folder| folder.keys.first());
            let seed = for_writing.map_or_else(|| FolderKeys::first_seed(name), |key| key.seed);
            let new = later.keys.first().filter(|key| !unusable.contains(&key.id));
            let (Some(&old), Some(new)) = (replaced.get(seed.as_bytes()), new) else {
                continue;
            };
            let id = FolderKeys::id_of(name);
            if matches!(self.named.get(&id), Some(Some(known)) if known.created_at() >= *written_at) {
                continue;
            }
            let mut folder = earlier.cloned().unwrap_or_else(|| FolderKeys {
                name: name.clone(),
                keys: vec![old.clone()],
                handed_over: Vec::new(),
            });
            folder.keys.insert(0, new.clone());
            let row = KeyRow {
                record: Box::new(KeyRecord::Folder(folder)),
                written_at: *written_at,
                expires_at: None,
            };
            self.named.insert(id, Some(NamedRow::Keys(row)));
            self.descriptions.insert(format!("earlier key of {name}"));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{FolderKey, FolderKeys, Grants, KeyRecord, KeyRow, NamedRow, Revocations, Timestamp};
    use crate::row::{HandOver, Row, WrappedSecret};

    /// A key with the id of a name is the first key of that name.
    fn folder(name: &str, keys: &[&str], handed_over: &[&str]) -> KeyRecord {
        let key = |id: &&str| FolderKey {
            id: (*id).to_owned(),
            seed: FolderKeys::first_seed(id),
        };
        let hand_over = |id: &&str| HandOver {
            to: "heir".to_owned(),
            key_ids: vec![(*id).to_owned()],
        };
        KeyRecord::Folder(FolderKeys {
            name: name.to_owned(),
            keys: keys.iter().map(key).collect(),
            handed_over: handed_over.iter().map(hand_over).collect(),
        })
    }

    fn state(secret: &str, folders: Vec<KeyRecord>) -> Grants {
        let master = KeyRecord::Master(WrappedSecret {
            id: secret.to_owned(),
            wraps: Vec::new(),
        });
        let mut grants = Grants::default();
        for record in folders.into_iter().chain([master]) {
            let row = KeyRow {
                record: Box::new(record),
                written_at: Timestamp::EPOCH,
                expires_at: None,
            };
            grants.add(Row::Named(String::new(), NamedRow::Keys(row)));
        }
        grants
    }

    fn added(backup: &Grants, other: &Grants) -> Vec<KeyRecord> {
        let mut revocations = Revocations::default();
        revocations.learn_replaced_keys(backup, other);
        let record = |row| match row {
            Row::Named(_, NamedRow::Keys(row)) => Some(*row.record),
            _ => None,
        };
        revocations.added_rows().into_iter().filter_map(record).collect()
    }

    #[test]
    fn replaced_key_only_reads_after_a_restore() {
        let replaced = || vec![folder("a", &["2", "1", "a"], &[])];
        let (first, later) = (state("m", Vec::new()), state("m", replaced()));
        let between = state("m", vec![folder("a", &["1", "a"], &[])]);
        assert_eq!(added(&first, &later), [folder("a", &["2", "a"], &[])]);
        assert_eq!(added(&between, &later), replaced());
        assert!(added(&later, &between).is_empty());
        assert!(added(&first, &state("other", replaced())).is_empty());
    }

    #[test]
    fn undone_rename_gives_no_name_the_key_of_another() {
        let backup = state("m", Vec::new());
        let renamed =
            |keys: &[&str]| state("m", vec![folder("a", &["1"], &["a"]), folder("heir", keys, &[])]);
        assert!(added(&backup, &renamed(&["a", "heir"])).is_empty());
        let rows = added(&backup, &renamed(&["2", "a", "heir"]));
        assert!(rows.contains(&folder("a", &["1", "a"], &[])), "{rows:?}");
        assert!(rows.contains(&folder("heir", &["2", "heir"], &[])), "{rows:?}");
    }
}

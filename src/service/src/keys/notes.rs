//! Reads and writes what the replicas tell each other about encryption.

use std::collections::BTreeMap;

use zephyrfs_core::command::{ChangeNamedRow, NamedChange};
use zephyrfs_core::row::{KeyNote, KeyRecord, KeyRow, NewRow, WrappedSecret};
use zephyrfs_core::units::{Millis, Timestamp};

use super::Keys;
use crate::base::ServiceError;

/// Start of the ids of the master secret and the notes.
const PREFIX: &str = "keys-";

/// The master secret and the valid notes, each with the time at which it was written.
#[derive(Default)]
pub(super) struct Notes {
    pub(super) master: Option<(WrappedSecret, Timestamp)>,
    pub(super) locked: BTreeMap<String, Timestamp>,
}

/// Returns the id of the note that a replica cannot open the master secret.
pub(super) fn id_of_locked(replica: &str) -> String {
    format!("{PREFIX}locked-{replica}")
}

impl Keys {
    /// Reads this replica's state.
    pub(super) async fn read_notes(&self) -> Result<Notes, ServiceError> {
        let mut notes = Notes::default();
        let rows = self.base.named_rows::<KeyRow>(PREFIX).await?;
        let now = self.base.now();
        for (_, row) in rows {
            if row.expires_at.is_some_and(|end| end <= now) {
                continue;
            }
            match *row.record {
                KeyRecord::Master(secret) => notes.master = Some((secret, row.written_at)),
                KeyRecord::Note(KeyNote::Locked(replica)) => {
                    notes.locked.insert(replica, row.written_at);
                }
                KeyRecord::Folder(_)
                | KeyRecord::Saved(_)
                | KeyRecord::Note(KeyNote::Watching | KeyNote::OldCaller(_)) => {}
            }
        }
        Ok(notes)
    }

    /// Tells the others that this replica cannot open the master secret.
    pub(super) async fn note_locked(&self, valid_for: Millis) -> Result<(), ServiceError> {
        let note = KeyNote::Locked(self.replica.clone());
        let command = ChangeNamedRow {
            id: id_of_locked(&self.replica),
            change: NamedChange::Create(NewRow::key_note(note, Some(valid_for))),
        };
        self.base.propose_internal(command).await.map(drop)
    }
}

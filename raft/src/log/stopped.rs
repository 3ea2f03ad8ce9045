//! The log of a replica that is not running.

use openraft::type_config::AsyncRuntime;
use zephyrfs_journal::{Reader, Storage as _};

use super::Entry;
use super::database::LogDatabase;
use super::journal::{Header, read_header};
use super::pairing::check_same_replica;
use super::record::decode_entry;
use crate::disk::{Disk, JournalKind};
use crate::error::StoreError;

/// Storage of a log.
enum Storage {
    Database(LogDatabase),
    Journal(Reader),
}

/// Encoded entries with their indexes.
type EncodedEntries = Box<dyn Iterator<Item = Result<(u64, Vec<u8>), StoreError>>>;

/// The log of a replica that is not running, for reading.
pub(crate) struct StoppedLog {
    storage: Storage,
    header: Header,
}

impl StoppedLog {
    /// Opens it without changing anything; `None` if there is no log of a replica.
    ///
    /// # Errors
    /// Why it cannot be read.
    pub(crate) fn open(disk: &dyn Disk) -> Result<Option<Self>, StoreError> {
        if let Some(directory) = disk.journal(JournalKind::Log)? {
            let path = directory.path("");
            let reader = Reader::open(directory)?;
            let header = read_header(&reader, &path)?;
            let storage = Storage::Journal(reader);
            return Ok(Some(Self { storage, header }));
        }
        let Some(database) = LogDatabase::inspect(disk)? else {
            return Ok(None);
        };
        let Some(header) = database.header()? else {
            database.refuse_import()?;
            return Ok(None);
        };
        let storage = Storage::Database(database);
        Ok(Some(Self { storage, header }))
    }

    pub(super) const fn header(&self) -> &Header {
        &self.header
    }

    /// Who the replica is.
    pub(crate) const fn raft_id(&self) -> u64 {
        self.header.identity.raft_id
    }

    /// Id of its cluster; empty if it belongs to none.
    pub(crate) fn cluster_id(&self) -> &str {
        &self.header.identity.cluster_id
    }

    /// Refuses a state that is not of this replica.
    ///
    /// # Errors
    /// [`StoreError::Mismatched`].
    pub(crate) fn check_pair(&self, disk: &dyn Disk, raft_id_of_state: u64) -> Result<(), StoreError> {
        check_same_replica(
            disk,
            self.raft_id(),
            self.header.purged.is_some(),
            raft_id_of_state,
        )
    }

    /// The entries after the last one that was applied, if any was, up to the end of the log.
    ///
    /// # Errors
    /// Why they cannot be read; that some of them were purged is [`StoreError::Corrupt`].
    pub(crate) fn entries_after<R: AsyncRuntime>(
        &self,
        applied: Option<u64>,
    ) -> Result<impl Iterator<Item = Result<Entry<R>, StoreError>> + use<R>, StoreError> {
        let purged = self.header.purged.as_ref().map(|purged| purged.index);
        if purged > applied {
            let detail = format!(
                "the log begins after index {}, and the state ends at {}",
                purged.unwrap_or_default(),
                applied.unwrap_or_default()
            );
            return Err(StoreError::corrupt("log", detail));
        }
        // The first entry of all has index 0.
        let mut expected = applied.map(|applied| applied + 1);
        let entries = self.encoded_entries(expected.unwrap_or_default())?;
        Ok(entries.map(move |entry| {
            let (index, bytes) = entry?;
            if expected.is_some_and(|expected| expected != index) {
                let detail = format!("entry {index} follows where {expected:?} is missing");
                return Err(StoreError::corrupt("log", detail));
            }
            expected = Some(index + 1);
            decode_entry::<R>(index, &bytes)
        }))
    }

    pub(super) fn encoded_entries(&self, first: u64) -> Result<EncodedEntries, StoreError> {
        match &self.storage {
            Storage::Database(database) => Ok(Box::new(database.entries(first)?)),
            Storage::Journal(reader) => {
                // The journal may have truncated entries after the last one.
                let last = self.header.last.map(|last| last.index);
                let entries = reader.read(first).map(|record| {
                    let record = record?;
                    Ok((record.key.unwrap_or_default(), record.payload.into_owned()))
                });
                let is_kept = move |entry: &Result<(u64, _), StoreError>| {
                    entry.as_ref().map_or(true, |(index, _)| Some(*index) <= last)
                };
                Ok(Box::new(entries.take_while(is_kept)))
            }
        }
    }
}

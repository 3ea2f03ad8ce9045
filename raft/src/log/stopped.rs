//! The log of a replica that is not running.

use openraft::type_config::AsyncRuntime;
use redb::{Database, ReadableDatabase};
use zephyrfs_journal::{Reader, Storage as _};

use super::database::{CACHE_BYTES, load};
use super::identity::{Identity, refuse_half_an_import};
use super::pairing::check_same_replica;
use super::record::{ENTRIES, decode_entry};
use super::tail::Tail;
use super::{Entry, journal};
use crate::disk::{DatabaseKind, Disk, JournalKind, open_database_read_only};
use crate::error::{Doing, StoreError};

/// Returns the directory of the journal for a tool; `None` if the log is not in a journal.
///
/// A replica that moves its log to a journal has to close and reopen it, and holds only the lock of the database meanwhile.
/// A tool that locked the journal then would stop the replica.
pub(super) fn stopped_journal(
    disk: &dyn Disk,
) -> Result<Option<Box<dyn zephyrfs_journal::Storage>>, StoreError> {
    let Some(directory) = disk.journal(JournalKind::Log)? else {
        return Ok(None);
    };
    match open_database_read_only(disk, DatabaseKind::Log, CACHE_BYTES) {
        Err(locked @ StoreError::Locked { .. }) => Err(locked),
        // Beside a journal, the content of a database means nothing.
        Ok(_) | Err(_) => Ok(Some(directory)),
    }
}

/// Storage of a log.
enum Storage {
    Database(Database),
    Journal(Reader),
}

/// Encoded entries with their indexes.
type EncodedEntries = Box<dyn Iterator<Item = Result<(u64, Vec<u8>), StoreError>>>;

/// The log of a replica that is not running, for reading.
pub(crate) struct StoppedLog<R: AsyncRuntime> {
    storage: Storage,
    identity: Identity,
    tail: Tail<R>,
}

impl<R: AsyncRuntime> StoppedLog<R> {
    /// Opens it without changing anything; `None` if there is no log of a replica.
    ///
    /// # Errors
    /// Why it cannot be read.
    pub(crate) fn open(disk: &dyn Disk) -> Result<Option<Self>, StoreError> {
        if let Some(directory) = stopped_journal(disk)? {
            let path = directory.path("");
            let reader = Reader::open(directory)?;
            let (header, tail) = journal::load::<R>(&reader, &path)?;
            return Ok(Some(Self {
                storage: Storage::Journal(reader),
                identity: header.identity,
                tail,
            }));
        }
        let Some(database) = open_database_read_only(disk, DatabaseKind::Log, CACHE_BYTES)? else {
            return Ok(None);
        };
        let path = disk.name(DatabaseKind::Log);
        let Some(identity) = Identity::load(&database, &path)? else {
            refuse_half_an_import(&database, &path)?;
            return Ok(None);
        };
        let tail = load::<R>(&database)?;
        Ok(Some(Self {
            storage: Storage::Database(database),
            identity,
            tail,
        }))
    }

    /// Who the replica is.
    pub(crate) const fn raft_id(&self) -> u64 {
        self.identity.raft_id
    }

    /// Id of its cluster; empty if it belongs to none.
    pub(crate) fn cluster_id(&self) -> &str {
        &self.identity.cluster_id
    }

    /// Refuses a state that is not of this replica.
    ///
    /// # Errors
    /// [`StoreError::Mismatched`].
    pub(crate) fn check_pair(&self, disk: &dyn Disk, raft_id_of_state: u64) -> Result<(), StoreError> {
        check_same_replica(disk, self.raft_id(), self.tail.purged.is_some(), raft_id_of_state)
    }

    /// The entries after the last one that was applied, if any was, up to the end of the log.
    ///
    /// # Errors
    /// Why they cannot be read; that some of them were purged is [`StoreError::Corrupt`].
    pub(crate) fn entries_after(
        &self,
        applied: Option<u64>,
    ) -> Result<impl Iterator<Item = Result<Entry<R>, StoreError>> + use<R>, StoreError> {
        let purged = self.tail.purged.as_ref().map(|purged| purged.index);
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

    fn encoded_entries(&self, first: u64) -> Result<EncodedEntries, StoreError> {
        match &self.storage {
            Storage::Database(database) => {
                let transaction = database.begin_read().doing("begin reading the log")?;
                let entries = transaction.open_table(ENTRIES).doing("open the log's entries")?;
                let entries = entries.range(first..).doing("read the log")?;
                Ok(Box::new(entries.map(|entry| {
                    let (index, bytes) = entry.doing("read the log")?;
                    Ok((index.value(), bytes.value().to_vec()))
                })))
            }
            Storage::Journal(reader) => {
                // The journal may have truncated entries after the last one.
                let last = self.tail.last.map(|last| last.index);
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

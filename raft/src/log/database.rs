//! The log in a redb database.

use std::sync::Arc;

use openraft::type_config::AsyncRuntime;
use redb::{Database, Durability, ReadableDatabase, ReadableTable, Table};

use super::backend::{Backend, StoredEntries};
use super::identity::{IDENTITY_KEY, Identity};
use super::journal::Header;
use super::record::{
    ENTRIES, VALUES, VoteRecord, decode_entry, decode_log_id, decode_value, decode_vote, encode_entry,
    encode_value, encode_vote, log_id_from_record, log_id_to_record,
};
use super::tail::Tail;
use super::volume::Volume;
use super::write::Change;
use super::{Entry, LogId, Vote};
use crate::error::{Doing, StoreError};
use crate::state::LogIdRecord;

pub(super) const VOTE_KEY: &str = "vote";
pub(super) const COMMITTED_KEY: &str = "committed";
pub(super) const PURGED_KEY: &str = "purged";

/// The log's pages are written once and seldom read again, so a small cache is sufficient.
pub(super) const CACHE_BYTES: usize = 8 << 20;

/// Maximum number of entries that one commit purges, so that appends do not wait long.
const PURGE_STEP: usize = 1_000;

/// The log in a redb database.
pub(super) struct DatabaseBackend {
    database: Arc<Database>,
    /// Entries up to this index remain to be removed, the oldest first.
    purge_to: Option<u64>,
}

impl DatabaseBackend {
    /// Uses a database whose entries up to `purged` may remain to be removed.
    pub(super) fn new(database: Arc<Database>, purged: Option<u64>) -> Self {
        Self {
            database,
            purge_to: purged,
        }
    }

    fn write<R: AsyncRuntime>(
        &mut self,
        change: &Change<R>,
        entries: &mut Table<'_, u64, &'static [u8]>,
        values: &mut Table<'_, &'static str, &'static [u8]>,
    ) -> Result<(), StoreError> {
        match change {
            Change::Append(appended) => {
                for entry in appended {
                    entries
                        .insert(entry.log_id.index, &*encode_entry::<R>(entry)?)
                        .doing("append to the log")?;
                }
            }
            Change::Vote(vote) => {
                values
                    .insert(VOTE_KEY, &*encode_vote::<R>(vote)?)
                    .doing("save the vote")?;
            }
            Change::Identity(identity) => {
                values
                    .insert(IDENTITY_KEY, &*encode_value(identity)?)
                    .doing("save the identity")?;
            }
            Change::Truncate(after) => {
                let from = after.map_or(0, |after| after.index + 1);
                entries
                    .retain_in(from.., |_, _| false)
                    .doing("truncate the log")?;
            }
            Change::Purge(upto) => {
                put_log_id::<R>(values, PURGED_KEY, *upto)?;
                self.purge_to = self.purge_to.max(Some(upto.index));
            }
            Change::Nothing => {}
        }
        Ok(())
    }

    /// Removes some of the purged entries.
    fn purge_step(&mut self, entries: &mut Table<'_, u64, &'static [u8]>) -> Result<(), StoreError> {
        let Some(upto) = self.purge_to else { return Ok(()) };
        let purged: Vec<u64> = entries
            .range(..=upto)
            .doing("find entries to purge")?
            .take(PURGE_STEP)
            .map(|entry| entry.map(|(index, _)| index.value()))
            .collect::<Result<_, _>>()
            .doing("find entries to purge")?;
        for &index in &purged {
            entries.remove(index).doing("purge an entry")?;
        }
        if purged.len() < PURGE_STEP {
            self.purge_to = None;
        }
        Ok(())
    }
}

impl<R: AsyncRuntime> Backend<R> for DatabaseBackend {
    /// Stores all changes in one commit.
    fn commit(&mut self, changes: &[Change<R>], committed: Option<LogId<R>>) -> Result<(), StoreError> {
        let mut transaction = self.database.begin_write().doing("begin writing the log")?;
        transaction
            .set_durability(Durability::Immediate)
            .doing("ask for a durable commit")?;
        {
            let mut entries = transaction.open_table(ENTRIES).doing("open the log's entries")?;
            let mut values = transaction.open_table(VALUES).doing("open the log's values")?;
            for change in changes {
                self.write(change, &mut entries, &mut values)?;
            }
            self.purge_step(&mut entries)?;
            if let Some(committed) = committed {
                put_log_id::<R>(&mut values, COMMITTED_KEY, committed)?;
            }
        }
        transaction.commit().doing("commit the log")
    }

    fn is_purging(&self) -> bool {
        self.purge_to.is_some()
    }

    fn close(self: Box<Self>, committed: Option<LogId<R>>) -> Result<(), StoreError> {
        let transaction = self.database.begin_write().doing("begin writing the log")?;
        if let Some(committed) = committed {
            let mut values = transaction.open_table(VALUES).doing("open the log's values")?;
            put_log_id::<R>(&mut values, COMMITTED_KEY, committed)?;
        }
        transaction.commit().doing("commit the log")
    }

    fn entries(&self) -> Box<dyn StoredEntries<R>> {
        Box::new(DatabaseEntries(Arc::clone(&self.database)))
    }
}

fn put_log_id<R: AsyncRuntime>(
    values: &mut Table<'_, &'static str, &'static [u8]>,
    key: &'static str,
    log_id: LogId<R>,
) -> Result<(), StoreError> {
    values
        .insert(key, &*encode_value(&log_id_to_record(&log_id))?)
        .doing("save a position in the log")?;
    Ok(())
}

struct DatabaseEntries(Arc<Database>);

impl<R: AsyncRuntime> StoredEntries<R> for DatabaseEntries {
    fn read(&self, start: u64, end: u64, take: &mut dyn FnMut(Entry<R>) -> bool) -> Result<bool, StoreError> {
        let transaction = self.0.begin_read().doing("begin reading the log")?;
        let entries = transaction.open_table(ENTRIES).doing("open the log's entries")?;
        for entry in entries.range(start..end.max(start)).doing("read the log")? {
            let (index, bytes) = entry.doing("read the log")?;
            if !take(decode_entry::<R>(index.value(), bytes.value())?) {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

/// Reads everything except the entries. `path` names the database in errors.
///
/// # Errors
/// The reason why it cannot be read.
pub(super) fn read_header<R: AsyncRuntime>(database: &Database, path: &str) -> Result<Header, StoreError> {
    let identity = Identity::load(database, path)?;
    let identity = identity.ok_or_else(|| StoreError::corrupt("log", "the identity is missing"))?;
    let Positions {
        last,
        purged,
        vote,
        committed,
    } = Positions::<R>::read(database)?;
    Ok(Header {
        identity,
        vote: vote.as_ref().map(VoteRecord::new::<R>),
        last: last.as_ref().map(log_id_to_record),
        purged: purged.as_ref().map(log_id_to_record),
        committed: committed.as_ref().map(log_id_to_record),
    })
}

/// Reads the end of a log for its users.
///
/// # Errors
/// The reason why it cannot be read.
pub(super) fn load<R: AsyncRuntime>(database: &Database) -> Result<Tail<R>, StoreError> {
    let Positions {
        last,
        purged,
        vote,
        committed,
    } = Positions::<R>::read(database)?;
    let transaction = database.begin_read().doing("begin reading the log")?;
    let entries = transaction.open_table(ENTRIES).doing("open the log's entries")?;
    // Purged entries may not be removed yet.
    let first = purged.map_or(0, |purged| purged.index + 1);
    let volume = Volume::estimate(first, last.map(|last| last.index), |sample| {
        let first = entries.range(sample).doing("read the sizes of entries")?.next();
        let entry = first.transpose().doing("read the sizes of entries")?;
        Ok(entry.map(|(_, bytes)| bytes.value().len()))
    })?;
    Ok(Tail::new(last, purged, vote, committed, volume))
}

/// Positions in a log, and its vote.
struct Positions<R: AsyncRuntime> {
    /// The last entry, or the last purged one if there are no others.
    last: Option<LogId<R>>,
    purged: Option<LogId<R>>,
    vote: Option<Vote<R>>,
    committed: Option<LogId<R>>,
}

impl<R: AsyncRuntime> Positions<R> {
    fn read(database: &Database) -> Result<Self, StoreError> {
        let transaction = database.begin_read().doing("begin reading the log")?;
        let values = transaction.open_table(VALUES).doing("open the log's values")?;
        let read = |key| -> Result<Option<Vec<u8>>, StoreError> {
            Ok(values
                .get(key)
                .doing("read the log's values")?
                .map(|value| value.value().to_vec()))
        };
        let log_id = |key| -> Result<Option<LogId<R>>, StoreError> {
            let record: Option<LogIdRecord> = read(key)?.map(|bytes| decode_value(&bytes)).transpose()?;
            Ok(record.map(log_id_from_record::<R>))
        };
        let purged = log_id(PURGED_KEY)?;
        let entries = transaction.open_table(ENTRIES).doing("open the log's entries")?;
        let last = match entries.last().doing("read the last entry")? {
            Some((index, bytes)) => {
                let last = decode_log_id(index.value(), bytes.value())?;
                Some(log_id_from_record::<R>(last))
            }
            None => None,
        };
        let vote = read(VOTE_KEY)?
            .map(|bytes| decode_vote::<R>(&bytes))
            .transpose()?;
        Ok(Self {
            last: last.max(purged),
            purged,
            vote,
            committed: log_id(COMMITTED_KEY)?,
        })
    }
}

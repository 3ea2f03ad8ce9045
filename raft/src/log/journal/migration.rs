//! Moving the log from its database to a journal while the replica runs.
//!
//! The writer copies the entries in steps between its commits, which still go to the database. When the copy is complete, it
//! renames the journal to its final name. From then on, the journal is the log, and a database that still exists is ignored and
//! deleted. The names change atomically, so a start finds one of the two logs, and it is complete.

use std::sync::Arc;

use openraft::type_config::AsyncRuntime;
use redb::{Database, ReadableDatabase};
use zephyrfs_journal::{Journal, Record};

use super::super::backend::{Backend, Migration};
use super::super::database::read_header;
use super::super::record::{ENTRIES, decode_log_id};
use super::JournalBackend;
use super::open::open_journal;
use crate::disk::{DatabaseKind, Disk, JournalKind};
use crate::error::{Doing, StoreError};
use crate::state::LogIdRecord;

/// Size of the entries in one step. Commits wait for it.
const STEP_BYTES: usize = 1 << 20;

/// Copies a log database to a journal.
pub(in crate::log) struct ToJournal {
    disk: Arc<dyn Disk>,
    path: String,
    database: Arc<Database>,
    id: [u8; 16],
    /// `None` before the first step and after the last one.
    copy: Option<JournalBackend>,
    /// Last copied entry.
    copied: Option<LogIdRecord>,
}

impl ToJournal {
    pub(in crate::log) fn new<R: AsyncRuntime>(disk: Arc<dyn Disk>, database: Arc<Database>) -> Self {
        let mut id = [0; 16];
        rand::Rng::fill_bytes(&mut R::thread_rng(), &mut id);
        Self {
            path: disk.name(DatabaseKind::Log),
            disk,
            database,
            id,
            copy: None,
            copied: None,
        }
    }

    /// The migration works with names. In a directory that has replaced ours, it would delete or continue another log.
    fn confirm_directory(&self) -> Result<(), StoreError> {
        if self.disk.is_state_gone() {
            let path = self.disk.name(DatabaseKind::State);
            return Err(StoreError::Deleted { path });
        }
        Ok(())
    }

    /// Gives the complete copy its final name, and opens it there.
    fn promote_copy<R: AsyncRuntime>(&self) -> Result<Box<dyn Backend<R>>, StoreError> {
        self.confirm_directory()?;
        self.disk.rename_journal(JournalKind::Copy, JournalKind::Log)?;
        self.disk.sync_directory()?;
        let opened = open_journal::<R>(&*self.disk)?.ok_or_else(|| StoreError::File {
            doing: "find the journal that replaces",
            path: self.path.clone(),
            source: std::io::ErrorKind::NotFound.into(),
        })?;
        Ok(opened.backend)
    }

    /// Returns the next entries, and the last of them.
    fn next_entries(&self, first: u64) -> Result<(Vec<Record<'static>>, Option<LogIdRecord>), StoreError> {
        let transaction = self.database.begin_read().doing("begin reading the log")?;
        let entries = transaction.open_table(ENTRIES).doing("open the log's entries")?;
        let mut from = first;
        if let Some(copied) = self.copied.filter(|copied| copied.index >= first) {
            let found = entries.get(copied.index).doing("read the log")?;
            let found = found.map(|bytes| decode_log_id(copied.index, bytes.value()));
            // If the log was truncated, all entries are copied again. They replace the earlier copies.
            if found.transpose()? == Some(copied) {
                from = copied.index + 1;
            }
        }
        let mut records = Vec::new();
        let mut last = None;
        let mut bytes = 0;
        for entry in entries.range(from..).doing("read the log")? {
            let (index, entry) = entry.doing("read the log")?;
            let (index, entry) = (index.value(), entry.value());
            bytes += entry.len();
            last = Some(decode_log_id(index, entry)?);
            records.push(Record::with_key(index, entry.to_vec()));
            if bytes >= STEP_BYTES {
                break;
            }
        }
        Ok((records, last))
    }
}

impl<R: AsyncRuntime> Migration<R> for ToJournal {
    fn copy_step(&mut self) -> Result<bool, StoreError> {
        self.confirm_directory()?;
        let header = read_header::<R>(&self.database, &self.path)?;
        let mut copy = match self.copy.take() {
            Some(copy) => copy,
            None => {
                self.disk.remove_journal(JournalKind::Copy)?;
                let directory = self.disk.create_journal(JournalKind::Copy)?;
                let journal = Journal::create(directory, self.id, self.disk.segment_bytes())?;
                JournalBackend::start(journal, header.clone())?
            }
        };
        let (entries, last) = self.next_entries(header.first_index())?;
        let Some(last) = last else {
            copy.set_header(header)?;
            copy.finish()?;
            return Ok(true);
        };
        copy.append_encoded(entries, last)?;
        self.copied = Some(last);
        self.copy = Some(copy);
        Ok(false)
    }

    fn finish(self: Box<Self>) -> Result<Box<dyn Backend<R>>, StoreError> {
        let promoted = self.promote_copy::<R>();
        // If the directory was replaced meanwhile, that is the reason of any error.
        self.confirm_directory()?;
        let backend = promoted?;
        if let Err(error) = self.disk.remove(DatabaseKind::Log) {
            tracing::warn!(%error, "Cannot delete the previous Raft log; the next start tries again");
        }
        tracing::info!(previous = self.path, "Moved the Raft log to a journal");
        Ok(backend)
    }
}

//! Writing the log to a journal.

use openraft::type_config::AsyncRuntime;
use zephyrfs_journal::{Journal, Record};

use super::super::LogId;
use super::super::record::{VoteRecord, decode_log_id, encode_entry, log_id_to_record};
use super::super::write::Change;
use super::StoredEntries;
use super::header::{Header, HeaderRecord};
use crate::disk::{Disk, JournalKind};
use crate::error::StoreError;

/// Larger batches are split. A journal limits the size of a batch, and the queue does not.
const BATCH_BYTES: usize = 64 << 20;

/// Size of the batches in which an old log is copied.
const COPY_BYTES: usize = 4 << 20;

/// The log in a journal.
pub(in crate::log) struct JournalWriter {
    journal: Journal,
    /// As of the last batch.
    header: Header,
}

/// Records that are not written yet.
struct Batch {
    records: Vec<Record<'static>>,
    bytes: usize,
    /// The header after these records.
    header: Header,
}

impl Batch {
    fn push(&mut self, record: Record<'static>) {
        self.bytes += record.payload.len();
        self.records.push(record);
    }

    fn push_header(&mut self, record: &HeaderRecord) -> Result<(), StoreError> {
        self.push(Record::without_key(record.encode()?));
        Ok(())
    }
}

impl JournalWriter {
    /// Continues a journal whose records add up to `header`.
    pub(in crate::log) fn new(journal: Journal, header: Header) -> Self {
        Self { journal, header }
    }

    /// Starts a journal that no start uses until it is [published](Self::publish). Deletes an earlier unfinished one.
    ///
    /// # Errors
    /// The reason why it cannot be written.
    pub(in crate::log) fn create<R: AsyncRuntime>(
        disk: &dyn Disk,
        header: Header,
    ) -> Result<Self, StoreError> {
        let mut id = [0; 16];
        rand::Rng::fill_bytes(&mut R::thread_rng(), &mut id);
        disk.remove_journal(JournalKind::Unfinished)?;
        let directory = disk.create_journal(JournalKind::Unfinished)?;
        let mut journal = Journal::create(directory, id, disk.segment_bytes())?;
        let record = HeaderRecord::Header(header.clone()).encode()?;
        journal.append([Record::without_key(record)], Vec::new)?;
        Ok(Self { journal, header })
    }

    /// Closes a new journal and gives it its name. After a crash, it has that name only if it is complete.
    ///
    /// # Errors
    /// The reason why it cannot be written or renamed.
    pub(in crate::log) fn publish(self, disk: &dyn Disk, kind: JournalKind) -> Result<(), StoreError> {
        self.journal.close()?;
        disk.rename_journal(JournalKind::Unfinished, kind)?;
        disk.sync_directory()
    }

    /// Appends encoded entries with their indexes.
    ///
    /// # Errors
    /// The reason why they cannot be read or written.
    pub(in crate::log) fn append_encoded(
        &mut self,
        entries: impl Iterator<Item = Result<(u64, Vec<u8>), StoreError>>,
    ) -> Result<(), StoreError> {
        let mut batch = self.batch();
        for entry in entries {
            let (index, bytes) = entry?;
            if batch.bytes > COPY_BYTES {
                batch = self.write(batch)?;
            }
            batch.header.last = Some(decode_log_id(index, &bytes)?);
            batch.push(Record::with_key(index, bytes));
        }
        self.write(batch).map(drop)
    }

    /// Returns everything except the entries, as of the last commit.
    pub(in crate::log) const fn header(&self) -> &Header {
        &self.header
    }

    fn batch(&self) -> Batch {
        Batch {
            records: Vec::new(),
            bytes: 0,
            header: self.header.clone(),
        }
    }

    /// Returns an empty batch.
    fn write(&mut self, batch: Batch) -> Result<Batch, StoreError> {
        let base = HeaderRecord::Header(self.header.clone()).encode()?;
        self.journal.append(batch.records, || base)?;
        self.header = batch.header;
        Ok(self.batch())
    }

    /// Stores changes in their order and syncs them. After a crash during the call, the journal has a part of them, from the
    /// first one on.
    ///
    /// `committed` is the committed position to save with them. It is never beyond the last entry.
    ///
    /// # Errors
    /// The reason. Nothing can be written afterwards.
    pub(in crate::log) fn commit<R: AsyncRuntime>(
        &mut self,
        changes: &[Change<R>],
        committed: Option<LogId<R>>,
    ) -> Result<(), StoreError> {
        let mut batch = self.batch();
        let old_purged = self.header.purged;
        for change in changes {
            match change {
                Change::Append(entries) => {
                    for entry in entries {
                        if batch.bytes > BATCH_BYTES {
                            batch = self.write(batch)?;
                        }
                        batch.push(Record::with_key(entry.log_id.index, encode_entry::<R>(entry)?));
                        batch.header.last = Some(log_id_to_record(&entry.log_id));
                    }
                }
                Change::Vote(vote) => {
                    let vote = VoteRecord::new::<R>(vote);
                    batch.push_header(&HeaderRecord::Vote(vote))?;
                    batch.header.vote = Some(vote);
                }
                Change::Identity(identity) => {
                    batch.push_header(&HeaderRecord::Identity(identity.clone()))?;
                    batch.header.identity = identity.clone();
                }
                Change::Truncate(after) => {
                    let after = after.as_ref().map(log_id_to_record);
                    batch.push_header(&HeaderRecord::Truncate(after))?;
                    batch.header.truncate(after);
                }
                Change::Purge(upto) => {
                    let upto = log_id_to_record(upto);
                    batch.push_header(&HeaderRecord::Purge(upto))?;
                    batch.header.purge(upto);
                }
                Change::Nothing => batch.push_header(&HeaderRecord::Sync)?,
            }
        }
        let committed = committed.as_ref().map(log_id_to_record);
        if let Some(committed) = committed.filter(|_| committed != batch.header.committed) {
            batch.push_header(&HeaderRecord::Committed(committed))?;
            batch.header.committed = Some(committed);
        }
        self.write(batch)?;
        // Only now, because entries must not be missing before they count as purged.
        if self.header.purged != old_purged {
            self.journal.release(self.header.first_index())?;
        }
        Ok(())
    }

    /// Called when no commit follows immediately.
    ///
    /// # Errors
    /// The reason. Nothing can be written afterwards.
    pub(in crate::log) fn pause(&mut self) -> Result<(), StoreError> {
        Ok(self.journal.mark_durable()?)
    }

    /// Saves the committed position and ends all writes.
    ///
    /// # Errors
    /// The reason. Nothing is lost that a commit has stored.
    pub(in crate::log) fn close<R: AsyncRuntime>(
        mut self,
        committed: Option<LogId<R>>,
    ) -> Result<(), StoreError> {
        self.commit::<R>(&[], committed)?;
        Ok(self.journal.close()?)
    }

    /// Returns the entries for reading.
    pub(in crate::log) fn entries(&self) -> StoredEntries {
        StoredEntries::new(self.journal.reader())
    }
}

//! Writing the log to a journal.

use openraft::type_config::AsyncRuntime;
use zephyrfs_journal::{Error, Journal, Reader, Record};

use super::super::backend::{Backend, StoredEntries};
use super::super::record::{VoteRecord, decode_entry, encode_entry, log_id_to_record};
use super::super::write::Change;
use super::super::{Entry, LogId};
use super::header::{Header, HeaderRecord};
use crate::error::StoreError;
use crate::state::LogIdRecord;

/// Larger batches are split. A journal limits the size of a batch, and the queue does not.
const BATCH_BYTES: usize = 64 << 20;

/// The log in a journal.
pub(in crate::log) struct JournalBackend {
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

impl JournalBackend {
    /// Continues a journal whose records add up to `header`.
    pub(in crate::log) fn new(journal: Journal, header: Header) -> Self {
        Self { journal, header }
    }

    /// Starts an empty journal.
    ///
    /// # Errors
    /// The reason why it cannot be written.
    pub(super) fn start(mut journal: Journal, header: Header) -> Result<Self, StoreError> {
        let record = HeaderRecord::Header(header.clone()).encode()?;
        journal.append([Record::without_key(record)], Vec::new)?;
        Ok(Self { journal, header })
    }

    /// Appends encoded entries, the last of which is `last`.
    ///
    /// # Errors
    /// The reason why they cannot be written.
    pub(super) fn append_encoded(
        &mut self,
        entries: Vec<Record<'static>>,
        last: LogIdRecord,
    ) -> Result<(), StoreError> {
        let mut header = self.header.clone();
        header.last = Some(last);
        let batch = Batch {
            records: entries,
            bytes: 0,
            header,
        };
        self.write(batch).map(drop)
    }

    /// Replaces the header.
    ///
    /// # Errors
    /// The reason why it cannot be written.
    pub(super) fn set_header(&mut self, header: Header) -> Result<(), StoreError> {
        let mut batch = self.batch();
        batch.push_header(&HeaderRecord::Header(header.clone()))?;
        batch.header = header;
        self.write(batch).map(drop)
    }

    /// Marks everything as durable and closes the journal.
    ///
    /// # Errors
    /// The reason why the mark cannot be written.
    pub(super) fn finish(self) -> Result<(), StoreError> {
        Ok(self.journal.close()?)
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
}

impl<R: AsyncRuntime> Backend<R> for JournalBackend {
    fn commit(&mut self, changes: &[Change<R>], committed: Option<LogId<R>>) -> Result<(), StoreError> {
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

    fn pause(&mut self) -> Result<(), StoreError> {
        Ok(self.journal.mark_durable()?)
    }

    fn close(mut self: Box<Self>, committed: Option<LogId<R>>) -> Result<(), StoreError> {
        Backend::<R>::commit(&mut *self, &[], committed)?;
        self.finish()
    }

    fn entries(&self) -> Box<dyn StoredEntries<R>> {
        Box::new(JournalEntries(self.journal.reader()))
    }
}

/// Entries in a journal.
struct JournalEntries(Reader);

impl<R: AsyncRuntime> StoredEntries<R> for JournalEntries {
    fn read(&self, start: u64, end: u64, take: &mut dyn FnMut(Entry<R>) -> bool) -> Result<bool, StoreError> {
        if start >= end {
            return Ok(true);
        }
        for record in self.0.read(start) {
            let record = match record {
                Ok(record) => record,
                // They were purged during the read, so nothing needs them.
                Err(Error::Released { .. }) => return Ok(false),
                Err(error) => return Err(error.into()),
            };
            // Records without a key are not read.
            let index = record.key.unwrap_or(end);
            if index >= end {
                break;
            }
            if !take(decode_entry::<R>(index, &record.payload)?) {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

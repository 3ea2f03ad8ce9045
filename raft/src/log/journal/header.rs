//! Everything in the log except the entries, and the records that change it.

use std::ops::RangeInclusive;

use serde::{Deserialize, Serialize};
use zephyrfs_core::encoding::{self, Version};

use super::super::identity::Identity;
use super::super::record::{VoteRecord, encode_value};
use crate::error::StoreError;
use crate::state::LogIdRecord;

/// Format of the records. Each record without a key starts with it.
const FORMATS: RangeInclusive<u32> = 1..=1;

/// Everything in the log except the entries.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::log) struct Header {
    pub(in crate::log) identity: Identity,
    pub(in crate::log) vote: Option<VoteRecord>,
    /// The last entry. Equal to `purged` if all entries are purged.
    pub(in crate::log) last: Option<LogIdRecord>,
    /// Entries up to this one are purged.
    pub(in crate::log) purged: Option<LogIdRecord>,
    /// Entries up to this one are known to be committed.
    pub(in crate::log) committed: Option<LogIdRecord>,
}

/// Record without a key.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum HeaderRecord {
    /// Start of the journal or of a segment.
    Header(Header),
    Identity(Identity),
    Vote(VoteRecord),
    /// The entries after this one are void; all entries if there is none.
    Truncate(Option<LogIdRecord>),
    Purge(LogIdRecord),
    Committed(LogIdRecord),
    /// Changes nothing: a batch is only synced if it has a record.
    Sync,
}

impl Header {
    /// Returns the header of an empty log.
    pub(in crate::log) const fn new(identity: Identity) -> Self {
        Self {
            identity,
            vote: None,
            last: None,
            purged: None,
            committed: None,
        }
    }

    /// Applies a record. `header` is `None` before the first one.
    ///
    /// # Errors
    /// [`StoreError::Corrupt`] if the first record is not a header.
    pub(super) fn replay(header: &mut Option<Self>, record: HeaderRecord) -> Result<(), StoreError> {
        match (record, header) {
            (HeaderRecord::Header(new), header) => *header = Some(new),
            (record, Some(header)) => header.apply(record),
            (_, None) => return Err(StoreError::corrupt("log", "the journal starts without a header")),
        }
        Ok(())
    }

    fn apply(&mut self, record: HeaderRecord) {
        match record {
            HeaderRecord::Header(header) => *self = header,
            HeaderRecord::Identity(identity) => self.identity = identity,
            HeaderRecord::Vote(vote) => self.vote = Some(vote),
            HeaderRecord::Truncate(after) => self.truncate(after),
            HeaderRecord::Purge(upto) => self.purge(upto),
            HeaderRecord::Committed(committed) => self.committed = Some(committed),
            HeaderRecord::Sync => {}
        }
    }

    pub(super) fn truncate(&mut self, after: Option<LogIdRecord>) {
        if index_of(self.last) > index_of(after) {
            self.last = after;
        }
    }

    pub(super) fn purge(&mut self, upto: LogIdRecord) {
        if index_of(self.last) < Some(upto.index) {
            self.last = Some(upto);
        }
        if index_of(self.purged) < Some(upto.index) {
            self.purged = Some(upto);
        }
    }

    /// Index of the first entry that is not purged.
    pub(in crate::log) fn first_index(&self) -> u64 {
        self.purged.map_or(0, |purged| purged.index + 1)
    }
}

fn index_of(log_id: Option<LogIdRecord>) -> Option<u64> {
    log_id.map(|log_id| log_id.index)
}

impl HeaderRecord {
    pub(super) fn encode(&self) -> Result<Vec<u8>, StoreError> {
        Ok([encode_value(FORMATS.end())?, encode_value(self)?].concat())
    }

    /// `path` is the journal, for errors.
    pub(super) fn decode(bytes: &[u8], path: &str) -> Result<Self, StoreError> {
        let corrupt = |error| StoreError::corrupt("log", error);
        let (format, record): (u32, _) = encoding::decode_prefix(bytes, Version::FIRST).map_err(corrupt)?;
        StoreError::check_format(path, format, FORMATS, None)?;
        encoding::decode(record, Version::FIRST).map_err(corrupt)
    }
}

//! Reading a journal when it is opened.

use openraft::type_config::AsyncRuntime;
use zephyrfs_journal::{Error, Reader};

use super::super::record::{decode_log_id, log_id_from_record};
use super::super::tail::Tail;
use super::super::volume::Volume;
use super::header::{Header, HeaderRecord};
use crate::error::StoreError;

/// Reads the header of a log, and its end for the users of the log. `path` is the journal, for errors.
///
/// # Errors
/// The reason why it cannot be read.
pub(in crate::log) fn load<R: AsyncRuntime>(
    reader: &Reader,
    path: &str,
) -> Result<(Header, Tail<R>), StoreError> {
    let header = read_header(reader, path)?;
    let last = header.last.map(|last| last.index);
    let volume = Volume::estimate(header.first_index(), last, |sample| {
        let first = match reader.read(*sample.start()).next() {
            // Matters only if a replica needs the entry.
            Some(Err(Error::Damaged { .. })) => None,
            first => first.transpose()?,
        };
        let entry = first.filter(|entry| entry.key <= Some(*sample.end()));
        Ok(entry.map(|entry| entry.payload.len()))
    })?;
    let tail = Tail::new(
        header.last.map(log_id_from_record::<R>),
        header.purged.map(log_id_from_record::<R>),
        header.vote.map(|vote| vote.vote::<R>()),
        header.committed.map(log_id_from_record::<R>),
        volume,
    );
    Ok((header, tail))
}

/// Reads only the header.
pub(in crate::log) fn read_header(reader: &Reader, path: &str) -> Result<Header, StoreError> {
    let (base, records) = reader.replay()?;
    let mut header = None;
    // The first segment has no base record, but its first record is a header.
    if !base.is_empty() {
        Header::replay(&mut header, HeaderRecord::decode(&base, path)?)?;
    }
    for record in records {
        let record = record?;
        match (record.key, &mut header) {
            (Some(index), Some(header)) => header.last = Some(decode_log_id(index, &record.payload)?),
            (_, header) => Header::replay(header, HeaderRecord::decode(&record.payload, path)?)?,
        }
    }
    header.ok_or_else(|| StoreError::corrupt("log", "the journal is empty"))
}

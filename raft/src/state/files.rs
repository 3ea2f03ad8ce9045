//! Files: a short row for each, and segments with its chunks under the file's handle.

use std::collections::BTreeMap;
use std::ops::Bound;

use serde::{Deserialize, Serialize};
use zephyrfs_core::event::PreviousFile;
use zephyrfs_core::id::{ChunkId, ContentHash, FileId, NodeId, PackedId};
use zephyrfs_core::row::{
    AppliedPolicies, Attributes, ChunkRow, FileChunk, FileKind, FileRow, Metadata, Provenance,
};
use zephyrfs_core::units::{ByteSize, Timestamp};

use super::chunks::{self, IndexEntry, SegmentChanges};
use super::registry::Registry;
use super::segment::{Record, SEGMENT_CHUNKS, Segment, SegmentEntry, SegmentKey, chunk_id};
use super::usages::Counts;
use super::{decode, encode};
use crate::error::StoreError;
use crate::kv::{LayeredTables, Table};

/// A stored file without its chunks.
#[derive(Serialize, Deserialize)]
struct StoredFile {
    name: String,
    size: ByteSize,
    hash: ContentHash,
    owner: Option<NodeId>,
    created_at: Timestamp,
    handle: u64,
    chunks: u32,
    #[serde(default, rename = "attributes@10")]
    attributes: Option<Box<Attributes>>,
    #[serde(default, rename = "policies@10")]
    policies: AppliedPolicies,
    #[serde(default, rename = "provenance@11")]
    provenance: Provenance,
    #[serde(default, rename = "metadata@15")]
    metadata: Option<Box<Metadata>>,
}

pub(super) fn load(tables: &LayeredTables, id: &FileId) -> Result<Option<FileRow>, StoreError> {
    read(tables, id)?.map(|stored| to_row(tables, stored)).transpose()
}

/// Returns the number of chunks of a file without reading them; 0 if it does not exist.
pub(super) fn count_chunks(tables: &LayeredTables, id: &FileId) -> Result<usize, StoreError> {
    Ok(read(tables, id)?.map_or(0, |stored| stored.chunks as usize))
}

/// Returns true if a file exists, and `test` accepts the records of all its chunks.
pub(super) fn all_records(
    tables: &LayeredTables,
    id: &FileId,
    mut test: impl FnMut(&Record) -> bool,
) -> Result<bool, StoreError> {
    let Some(StoredFile { handle, chunks, .. }) = read(tables, id)? else {
        return Ok(false);
    };
    let (mut other, mut count) = (None::<Segment>, 0);
    for segment in 0..segment_count(chunks) {
        let segment = chunks::read_segment(tables, SegmentKey { handle, segment })?
            .ok_or_else(|| missing_chunks(handle))?;
        for entry in &segment.entries {
            let record = match entry {
                SegmentEntry::Stored(record) => Some(record),
                SegmentEntry::Reference(packed, _) => {
                    if other.as_ref().is_none_or(|other| other.record(packed).is_none()) {
                        let id = chunk_id(packed)?;
                        other = IndexEntry::load(tables, &id)?
                            .find(tables, &id)?
                            .map(|(_, segment)| segment);
                    }
                    other.as_ref().and_then(|other| other.record(packed))
                }
            };
            if !record.is_some_and(&mut test) {
                return Ok(false);
            }
            count += 1;
        }
    }
    Ok(count == chunks)
}

/// All files after an id.
pub(super) fn page<'a>(
    tables: &'a LayeredTables,
    prefix: &'a str,
    after: Option<&'a FileId>,
) -> Result<impl Iterator<Item = Result<(FileId, FileRow), StoreError>> + 'a, StoreError> {
    Ok(stored_after(tables, prefix, after)?.map(|file| {
        let (id, stored) = file?;
        Ok((id, to_row(tables, stored)?))
    }))
}

/// Like [`page`], with only the sizes, so no segment is read. A folder has none.
pub(super) fn sizes<'a>(
    tables: &'a LayeredTables,
    prefix: &'a str,
    after: &'a FileId,
) -> Result<impl Iterator<Item = Result<(FileId, Option<ByteSize>), StoreError>> + 'a, StoreError> {
    Ok(stored_after(tables, prefix, Some(after))?.map(|file| {
        let (id, stored) = file?;
        let is_file = stored
            .attributes
            .is_none_or(|attributes| attributes.kind != FileKind::Folder);
        Ok((id, is_file.then_some(stored.size)))
    }))
}

fn stored_after<'a>(
    tables: &'a LayeredTables,
    prefix: &'a str,
    after: Option<&'a FileId>,
) -> Result<impl Iterator<Item = Result<(FileId, StoredFile), StoreError>> + 'a, StoreError> {
    let after = after.map(FileId::as_str).filter(|after| *after >= prefix);
    let from = after
        .map_or(Bound::Included(prefix), Bound::Excluded)
        .map(str::as_bytes);
    let pairs = tables.range(Table::Files, (from, Bound::Unbounded))?;
    let below = pairs.take_while(move |pair| {
        pair.as_ref()
            .map_or(true, |(key, _)| key.starts_with(prefix.as_bytes()))
    });
    Ok(below.map(|pair| {
        let (key, value) = pair?;
        let id = FileId::from(super::text_key(Table::Files, &key)?);
        Ok((id, decode(Table::Files, &value)?))
    }))
}

fn read(tables: &LayeredTables, id: &FileId) -> Result<Option<StoredFile>, StoreError> {
    let bytes = tables.get(Table::Files, id.as_str().as_bytes())?;
    bytes.map(|bytes| decode(Table::Files, &bytes)).transpose()
}

fn to_row(tables: &LayeredTables, stored: StoredFile) -> Result<FileRow, StoreError> {
    let StoredFile {
        name,
        size,
        hash,
        owner,
        created_at,
        handle,
        chunks,
        attributes,
        policies,
        provenance,
        metadata,
    } = stored;
    let mut file_chunks = Vec::with_capacity(chunks as usize);
    for segment in 0..segment_count(chunks) {
        let segment = chunks::read_segment(tables, SegmentKey { handle, segment })?
            .ok_or_else(|| missing_chunks(handle))?;
        for entry in &segment.entries {
            let (id, index) = entry.chunk();
            file_chunks.push(FileChunk {
                id: chunk_id(id)?,
                index,
            });
        }
    }
    if file_chunks.len() != chunks as usize {
        return Err(missing_chunks(handle));
    }
    Ok(FileRow {
        name,
        size,
        hash,
        owner,
        created_at,
        chunks: file_chunks.into(),
        attributes,
        policies,
        provenance,
        metadata,
    })
}

fn missing_chunks(handle: u64) -> StoreError {
    StoreError::corrupt(
        Table::Segments.name(),
        format!("chunks of the file with handle {handle} are missing"),
    )
}

/// Number of segments for a number of chunks.
fn segment_count(chunks: u32) -> u32 {
    chunks.div_ceil(SEGMENT_CHUNKS as u32)
}

/// Chunks in the same batch that are not written yet.
pub(super) type PendingChunks<'a> = BTreeMap<&'a ChunkId, &'a ChunkRow>;

/// Writes a file. Moves its new chunks from `pending` to segments under the file's handle.
pub(super) fn put(
    tables: &mut LayeredTables,
    registry: &Registry,
    counts: &mut Counts<'_>,
    changes: &mut SegmentChanges,
    next_handle: &mut u64,
    (id, row): (&FileId, &FileRow),
    pending: &mut PendingChunks<'_>,
) -> Result<(), StoreError> {
    let before = read(tables, id)?;
    let FileRow {
        name,
        size,
        hash,
        owner,
        created_at,
        chunks,
        attributes,
        policies,
        provenance,
        metadata,
    } = row;
    let mut stored = StoredFile {
        name: name.clone(),
        size: *size,
        hash: hash.clone(),
        owner: owner.clone(),
        created_at: *created_at,
        attributes: attributes.clone(),
        policies: policies.clone(),
        provenance: provenance.clone(),
        metadata: metadata.clone(),
        handle: 0,
        chunks: u32::try_from(chunks.len())
            .map_err(|_| StoreError::corrupt(Table::Files.name(), "too many chunks"))?,
    };
    let same_chunks = match &before {
        Some(before) => has_same_chunks(tables, before, row)?,
        None => false,
    };
    let old = before.as_ref().map(|old| PreviousFile {
        name: &old.name,
        owner: old.owner.as_ref(),
        has_same_content: same_chunks && old.hash == *hash && old.size == *size,
    });
    counts.recorder.file_written(id, old, row);
    match before {
        Some(before) if same_chunks => stored.handle = before.handle,
        before => {
            if let Some(before) = before {
                remove_references(tables, changes, &before)?;
            }
            stored.handle = *next_handle;
            *next_handle += 1;
            write_chunks(
                tables,
                registry,
                counts,
                changes,
                stored.handle,
                (id, row),
                pending,
            )?;
        }
    }
    tables.put(
        Table::Files,
        id.as_str().as_bytes(),
        encode(Table::Files, &stored)?,
    );
    Ok(())
}

/// Deletes a file. Records of its chunks stay in their segments until the chunks are deleted.
pub(super) fn delete(
    tables: &mut LayeredTables,
    counts: &mut Counts<'_>,
    changes: &mut SegmentChanges,
    id: &FileId,
) -> Result<(), StoreError> {
    let Some(before) = read(tables, id)? else {
        return Ok(());
    };
    remove_references(tables, changes, &before)?;
    counts.recorder.file_deleted(id);
    tables.delete(Table::Files, id.as_str().as_bytes());
    Ok(())
}

/// Returns true if the stored file has the same chunks as `row`.
fn has_same_chunks(tables: &LayeredTables, stored: &StoredFile, row: &FileRow) -> Result<bool, StoreError> {
    let mut position = 0;
    for segment in 0..segment_count(stored.chunks) {
        let segment_key = SegmentKey {
            handle: stored.handle,
            segment,
        };
        let segment =
            chunks::read_segment(tables, segment_key)?.ok_or_else(|| missing_chunks(stored.handle))?;
        for entry in &segment.entries {
            let (id, index) = entry.chunk();
            if row
                .chunks
                .get(position)
                .is_none_or(|chunk| PackedId::new(chunk.id.as_str()) != *id || chunk.index != index)
            {
                return Ok(false);
            }
            position += 1;
        }
    }
    Ok(position == row.chunks.len())
}

/// Writes the segments of a file: records of new chunks, and references to existing ones.
fn write_chunks(
    tables: &mut LayeredTables,
    registry: &Registry,
    counts: &mut Counts<'_>,
    changes: &mut SegmentChanges,
    handle: u64,
    (file, row): (&FileId, &FileRow),
    pending: &mut PendingChunks<'_>,
) -> Result<(), StoreError> {
    for (number, file_chunks) in (0..).zip(row.chunks.chunks(SEGMENT_CHUNKS)) {
        let segment_key = SegmentKey {
            handle,
            segment: number,
        };
        let mut segment = Segment {
            file: file.clone(),
            created_at: row.created_at,
            entries: Vec::with_capacity(file_chunks.len()),
        };
        for FileChunk { id, index } in file_chunks {
            let entry = match take_new_chunk(tables, id, pending)? {
                Some((chunk, index_entry)) => {
                    index_entry.add(tables, segment_key);
                    chunks::update_orphans(tables, id, None, chunk);
                    counts.recorder.chunk_written(id, None, chunk);
                    let mut record = segment.to_record(id, chunk, registry)?;
                    record.list_at(*index);
                    counts.usages.add(&record);
                    SegmentEntry::Stored(record)
                }
                None => SegmentEntry::Reference(PackedId::new(id.as_str()), *index),
            };
            segment.entries.push(entry);
        }
        changes.insert(segment_key, segment);
    }
    Ok(())
}

/// Removes a chunk from `pending` if it is new.
fn take_new_chunk<'a>(
    tables: &LayeredTables,
    id: &ChunkId,
    pending: &mut PendingChunks<'a>,
) -> Result<Option<(&'a ChunkRow, IndexEntry)>, StoreError> {
    if !pending.contains_key(id) {
        return Ok(None);
    }
    let index_entry = IndexEntry::load(tables, id)?;
    if index_entry.find(tables, id)?.is_some() {
        return Ok(None);
    }
    Ok(pending.remove(id).map(|chunk| (chunk, index_entry)))
}

/// Removes references to chunks in other segments. Records stay, because other files may need them.
fn remove_references(
    tables: &LayeredTables,
    changes: &mut SegmentChanges,
    stored: &StoredFile,
) -> Result<(), StoreError> {
    for number in 0..segment_count(stored.chunks) {
        let segment_key = SegmentKey {
            handle: stored.handle,
            segment: number,
        };
        let segment = changes
            .segment(tables, segment_key)?
            .ok_or_else(|| missing_chunks(stored.handle))?;
        segment
            .entries
            .retain(|entry| matches!(entry, SegmentEntry::Stored(_)));
    }
    Ok(())
}

/// Writes a chunk that does not come with its file into a segment of its own.
pub(super) fn put_chunk(
    tables: &mut LayeredTables,
    registry: &Registry,
    counts: &mut Counts<'_>,
    changes: &mut SegmentChanges,
    next_handle: &mut u64,
    (id, row): (&ChunkId, &ChunkRow),
) -> Result<(), StoreError> {
    let segment_key = SegmentKey {
        handle: *next_handle,
        segment: 0,
    };
    *next_handle += 1;
    let file = row.home.clone().unwrap_or_else(|| FileId::from(""));
    let mut segment = Segment {
        file,
        created_at: row.created_at,
        entries: Vec::with_capacity(1),
    };
    let record = segment.to_record(id, row, registry)?;
    counts.usages.add(&record);
    segment.entries.push(SegmentEntry::Stored(record));
    IndexEntry::load(tables, id)?.add(tables, segment_key);
    chunks::update_orphans(tables, id, None, row);
    counts.recorder.chunk_written(id, None, row);
    changes.insert(segment_key, segment);
    Ok(())
}

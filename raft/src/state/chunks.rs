//! Chunk lookup, and batched changes of chunks in segments.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry as MapEntry;
use std::sync::Arc;

use zephyrfs_core::encoding::Version;
use zephyrfs_core::id::ChunkId;
use zephyrfs_core::row::ChunkRow;

use super::node_index::NodeIndex;
use super::registry::Registry;
use super::segment::{Segment, SegmentEntry, SegmentKey};
use super::usages::Counts;
use super::{decode, encode};
use crate::error::StoreError;
use crate::kv::{LayeredTables, Table};

/// Entry of the chunk index for a chunk id.
pub(super) struct IndexEntry {
    /// Digest of the id.
    key: [u8; 16],
    segment_keys: Option<Arc<[u8]>>,
}

impl IndexEntry {
    pub(super) fn load(tables: &LayeredTables, id: &ChunkId) -> Result<Self, StoreError> {
        let mut key = [0; 16];
        key.copy_from_slice(&blake3::hash(id.as_str().as_bytes()).as_bytes()[..16]);
        let segment_keys = tables.get(Table::ChunkIndex, &key)?;
        Ok(Self { key, segment_keys })
    }

    /// Returns the segment that contains the chunk's record.
    ///
    /// If two ids have the same digest, the entry lists the segments of both, and the segments are searched for the id.
    pub(super) fn find(
        &self,
        tables: &LayeredTables,
        id: &ChunkId,
    ) -> Result<Option<(SegmentKey, Segment)>, StoreError> {
        for segment_key in self.segment_keys().chunks(SegmentKey::LEN) {
            let segment_key = SegmentKey::from_bytes(segment_key).ok_or_else(|| {
                StoreError::corrupt(
                    Table::ChunkIndex.name(),
                    format!("invalid segment key of chunk {id}"),
                )
            })?;
            let segment = read_segment(tables, segment_key)?.ok_or_else(|| {
                StoreError::corrupt(
                    Table::ChunkIndex.name(),
                    format!("chunk {id} is not in its segment"),
                )
            })?;
            if segment.record(id).is_some() {
                return Ok(Some((segment_key, segment)));
            }
        }
        Ok(None)
    }

    /// Adds the segment of a new chunk.
    pub(super) fn add(self, tables: &mut LayeredTables, segment_key: SegmentKey) {
        let segment_keys: Arc<[u8]> = self
            .segment_keys()
            .iter()
            .copied()
            .chain(segment_key.to_bytes())
            .collect();
        tables.put(Table::ChunkIndex, &self.key, segment_keys);
    }

    /// Removes the segment of a deleted chunk.
    fn remove(self, tables: &mut LayeredTables, segment_key: SegmentKey) {
        let deleted = segment_key.to_bytes();
        let remaining: Vec<u8> = self
            .segment_keys()
            .chunks(SegmentKey::LEN)
            .filter(|segment_key| *segment_key != deleted)
            .flatten()
            .copied()
            .collect();
        if remaining.is_empty() {
            tables.delete(Table::ChunkIndex, &self.key);
        } else {
            tables.put(Table::ChunkIndex, &self.key, remaining);
        }
    }

    fn segment_keys(&self) -> &[u8] {
        self.segment_keys.as_deref().unwrap_or_default()
    }
}

/// Reads chunks by id. Those of a file mostly share a segment, so it looks in the last one before it asks the index.
pub(super) struct ChunkReader<'a> {
    tables: &'a LayeredTables,
    registry: &'a Registry,
    last: Option<Segment>,
}

impl<'a> ChunkReader<'a> {
    pub(super) const fn new(tables: &'a LayeredTables, registry: &'a Registry) -> Self {
        Self {
            tables,
            registry,
            last: None,
        }
    }

    pub(super) fn load(&mut self, id: &ChunkId) -> Result<Option<ChunkRow>, StoreError> {
        if self.last.as_ref().is_none_or(|last| last.record(id).is_none()) {
            self.last = IndexEntry::load(self.tables, id)?
                .find(self.tables, id)?
                .map(|(_, segment)| segment);
        }
        let row = |segment: &Segment| Some(segment.to_row(segment.record(id)?, self.registry));
        self.last.as_ref().and_then(row).transpose()
    }
}

/// Appends the chunks whose records are in an encoded segment.
pub(super) fn append_rows(
    stored: &[u8],
    registry: &Registry,
    into: &mut Vec<(ChunkId, ChunkRow)>,
) -> Result<(), StoreError> {
    let segment: Segment = decode(Table::Segments, stored)?;
    for entry in &segment.entries {
        if let SegmentEntry::Stored(record) = entry {
            into.push((record.id.clone(), segment.to_row(record, registry)?));
        }
    }
    Ok(())
}

pub(super) fn read_segment(
    tables: &LayeredTables,
    segment_key: SegmentKey,
) -> Result<Option<Segment>, StoreError> {
    let bytes = tables.get(Table::Segments, &segment_key.to_bytes())?;
    bytes.map(|bytes| decode(Table::Segments, &bytes)).transpose()
}

/// A segment with the changes so far.
struct Changed {
    segment: Segment,
    /// Its nodes as they are stored.
    nodes_before: Vec<u32>,
}

impl Changed {
    fn of(segment: Segment) -> Self {
        Self {
            nodes_before: segment.nodes(),
            segment,
        }
    }
}

/// Changed segments. Each one is decoded and encoded once per batch.
pub(super) struct SegmentChanges {
    segments: BTreeMap<SegmentKey, Changed>,
    /// A chunk can get another home while its first file still lists it. Uploads and deleted versions allow that.
    homes_move: bool,
}

impl SegmentChanges {
    pub(super) fn new(version: Version) -> Self {
        Self {
            segments: BTreeMap::new(),
            homes_move: version >= Version::STAGES,
        }
    }

    /// Returns a segment with the changes so far.
    pub(super) fn segment(
        &mut self,
        tables: &LayeredTables,
        segment_key: SegmentKey,
    ) -> Result<Option<&mut Segment>, StoreError> {
        let changed = match self.segments.entry(segment_key) {
            MapEntry::Occupied(open) => Some(open.into_mut()),
            MapEntry::Vacant(vacant) => {
                read_segment(tables, segment_key)?.map(|segment| vacant.insert(Changed::of(segment)))
            }
        };
        Ok(changed.map(|changed| &mut changed.segment))
    }

    /// Adds a new segment.
    pub(super) fn insert(&mut self, segment_key: SegmentKey, segment: Segment) {
        let nodes_before = Vec::new();
        self.segments.insert(
            segment_key,
            Changed {
                segment,
                nodes_before,
            },
        );
    }

    /// Returns the segment that contains a chunk's record, with the changes so far.
    fn find(
        &mut self,
        tables: &LayeredTables,
        (id, entry): (&ChunkId, &IndexEntry),
    ) -> Result<Option<(SegmentKey, &mut Segment)>, StoreError> {
        let has_record = |key: &SegmentKey| {
            self.segments
                .get(key)
                .is_some_and(|open| open.segment.record(id).is_some())
        };
        let key = match SegmentKey::from_bytes(entry.segment_keys()).filter(has_record) {
            Some(key) => key,
            None => {
                let Some((key, found)) = entry.find(tables, id)? else {
                    return Ok(None);
                };
                self.segments.entry(key).or_insert_with(|| Changed::of(found));
                key
            }
        };
        Ok(self.segments.get_mut(&key).map(|open| (key, &mut open.segment)))
    }

    /// Updates an existing chunk. Returns false if the chunk does not exist.
    pub(super) fn update(
        &mut self,
        tables: &mut LayeredTables,
        registry: &Registry,
        counts: &mut Counts<'_>,
        id: &ChunkId,
        row: &ChunkRow,
    ) -> Result<bool, StoreError> {
        let homes_move = self.homes_move;
        let Some((_, segment)) = self.find(tables, (id, &IndexEntry::load(tables, id)?))? else {
            return Ok(false);
        };
        let missing = || {
            StoreError::corrupt(
                Table::Segments.name(),
                format!("chunk {id} is not in its segment"),
            )
        };
        let old = segment.record(id).ok_or_else(missing)?;
        let before = segment.to_row(old, registry)?;
        let mut record = segment.to_record(id, row, registry)?;
        if homes_move {
            record.list_at(old.listed_index());
        }
        counts.usages.remove(old);
        counts.usages.add(&record);
        for entry in &mut segment.entries {
            if matches!(entry, SegmentEntry::Stored(old) if old.id == *id) {
                *entry = SegmentEntry::Stored(record);
                break;
            }
        }
        update_orphans(tables, id, Some(&before), row);
        counts.recorder.chunk_written(id, Some(&before), row);
        Ok(true)
    }

    pub(super) fn remove(
        &mut self,
        tables: &mut LayeredTables,
        registry: &Registry,
        counts: &mut Counts<'_>,
        id: &ChunkId,
    ) -> Result<(), StoreError> {
        let index_entry = IndexEntry::load(tables, id)?;
        let Some((segment_key, segment)) = self.find(tables, (id, &index_entry))? else {
            return Ok(());
        };
        if let Some(record) = segment.record(id) {
            let before = segment.to_row(record, registry)?;
            counts.usages.remove(record);
            counts.recorder.chunk_deleted(id, &before);
            if !before.is_referenced() {
                tables.delete(Table::Orphans, id.as_str().as_bytes());
            }
        }
        segment
            .entries
            .retain(|entry| !matches!(entry, SegmentEntry::Stored(record) if record.id == *id));
        index_entry.remove(tables, segment_key);
        Ok(())
    }

    /// Writes all changed segments, and deletes the empty ones.
    pub(super) fn write(self, tables: &mut LayeredTables, index: &NodeIndex) -> Result<(), StoreError> {
        for (
            segment_key,
            Changed {
                mut segment,
                nodes_before,
            },
        ) in self.segments
        {
            segment.follow_commit();
            index.update(tables, segment_key, &nodes_before, &segment)?;
            if segment.entries.is_empty() {
                tables.delete(Table::Segments, &segment_key.to_bytes());
            } else {
                tables.put(
                    Table::Segments,
                    &segment_key.to_bytes(),
                    encode(Table::Segments, &segment)?,
                );
            }
        }
        Ok(())
    }
}

/// Updates the list of unreferenced chunks.
pub(super) fn update_orphans(
    tables: &mut LayeredTables,
    id: &ChunkId,
    before: Option<&ChunkRow>,
    row: &ChunkRow,
) {
    let was_listed = before.is_some_and(|before| !before.is_referenced());
    match (was_listed, row.is_referenced()) {
        (false, false) => tables.put(Table::Orphans, id.as_str().as_bytes(), [].as_slice()),
        (true, true) => tables.delete(Table::Orphans, id.as_str().as_bytes()),
        (true, false) | (false, true) => {}
    }
}

//! Chunk lookup, and batched changes of chunks in segments.

use std::collections::btree_map::Entry as MapEntry;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use zephyrfs_core::encoding::Version;
use zephyrfs_core::id::{ChunkId, PackedId};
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
            if segment.record(&PackedId::new(id.as_str())).is_some() {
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

/// Segments that a reader keeps. This is enough for a page of chunks, and takes a few megabytes.
const MAX_LOADED: usize = 1_024;

/// Decoded segments, as they are stored. They pass from the load of a command to its write, which then needs no lookup.
#[derive(Default)]
pub(crate) struct LoadedSegments {
    segments: BTreeMap<SegmentKey, Segment>,
    places: HashMap<ChunkId, SegmentKey>,
}

/// Reads chunks by id. Those of a file mostly share a segment, so it looks in the last one before it asks the index.
pub(super) struct ChunkReader<'a> {
    tables: &'a LayeredTables,
    registry: &'a Registry,
    last: SegmentKey,
    pub(super) loaded: LoadedSegments,
}

impl<'a> ChunkReader<'a> {
    pub(super) fn new(tables: &'a LayeredTables, registry: &'a Registry) -> Self {
        Self {
            tables,
            registry,
            last: SegmentKey::default(),
            loaded: LoadedSegments::default(),
        }
    }

    pub(super) fn load(&mut self, id: &ChunkId) -> Result<Option<ChunkRow>, StoreError> {
        // Previous content rarely exists, which the index shows at once.
        if !id.is_previous()
            && let Some(row) = self.row_in(self.last, id)?
        {
            return Ok(Some(row));
        }
        let entry = IndexEntry::load(self.tables, id)?;
        if let Some(key) = SegmentKey::from_bytes(entry.segment_keys())
            && let Some(row) = self.row_in(key, id)?
        {
            return Ok(Some(row));
        }
        let Some((key, segment)) = entry.find(self.tables, id)? else {
            return Ok(None);
        };
        if self.loaded.segments.len() >= MAX_LOADED {
            self.loaded = LoadedSegments::default();
        }
        self.loaded.segments.insert(key, segment);
        self.row_in(key, id)
    }

    /// Returns `None` unless the segment is loaded and has the chunk.
    fn row_in(&mut self, key: SegmentKey, id: &ChunkId) -> Result<Option<ChunkRow>, StoreError> {
        let Some(segment) = self.loaded.segments.get(&key) else {
            return Ok(None);
        };
        let Some(record) = segment.record(&PackedId::new(id.as_str())) else {
            return Ok(None);
        };
        self.last = key;
        self.loaded.places.insert(id.clone(), key);
        segment.to_row(id, record, self.registry).map(Some)
    }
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
    /// Its [holders](Segment::holders) as they are stored.
    nodes_before: Vec<u32>,
}

impl Changed {
    fn of(segment: Segment) -> Self {
        Self {
            nodes_before: segment.holders(),
            segment,
        }
    }
}

/// Changed segments. Each one is decoded and encoded once per batch.
pub(super) struct SegmentChanges {
    segments: BTreeMap<SegmentKey, Changed>,
    loaded: LoadedSegments,
    /// A chunk can get another home while its first file still lists it. Uploads and deleted versions allow that.
    homes_move: bool,
}

impl SegmentChanges {
    pub(super) fn new(version: Version, loaded: LoadedSegments) -> Self {
        Self {
            loaded,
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
        (id, packed): (&ChunkId, &PackedId),
    ) -> Result<Option<(SegmentKey, &mut Segment)>, StoreError> {
        let known = match self.loaded.places.get(id) {
            Some(key) => Some(*key),
            None => SegmentKey::from_bytes(IndexEntry::load(tables, id)?.segment_keys()),
        };
        if let Some((key, segment)) = known.and_then(|key| self.loaded.segments.remove_entry(&key)) {
            self.segments.entry(key).or_insert_with(|| Changed::of(segment));
        }
        let has_record = |key: &SegmentKey| {
            self.segments
                .get(key)
                .is_some_and(|open| open.segment.record(packed).is_some())
        };
        let key = match known.filter(has_record) {
            Some(key) => key,
            None => {
                let Some((key, found)) = IndexEntry::load(tables, id)?.find(tables, id)? else {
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
        let (homes_move, packed) = (self.homes_move, PackedId::new(id.as_str()));
        let Some((_, segment)) = self.find(tables, (id, &packed))? else {
            return Ok(false);
        };
        let missing = || {
            StoreError::corrupt(
                Table::Segments.name(),
                format!("chunk {id} is not in its segment"),
            )
        };
        let old = segment.record(&packed).ok_or_else(missing)?;
        let before = segment.to_row(id, old, registry)?;
        let mut record = segment.to_record(id, row, registry)?;
        if homes_move {
            record.list_at(old.listed_index());
        }
        counts.usages.remove(old);
        counts.usages.add(&record);
        for entry in &mut segment.entries {
            if matches!(entry, SegmentEntry::Stored(old) if old.id == packed) {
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
        let packed = PackedId::new(id.as_str());
        let Some((segment_key, segment)) = self.find(tables, (id, &packed))? else {
            return Ok(());
        };
        if let Some(record) = segment.record(&packed) {
            let before = segment.to_row(id, record, registry)?;
            counts.usages.remove(record);
            counts.recorder.chunk_deleted(id, &before);
            if !before.is_referenced() {
                tables.delete(Table::Orphans, id.as_str().as_bytes());
            }
        }
        segment
            .entries
            .retain(|entry| !matches!(entry, SegmentEntry::Stored(record) if record.id == packed));
        IndexEntry::load(tables, id)?.remove(tables, segment_key);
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
            index.update(tables, segment_key, nodes_before, &segment)?;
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

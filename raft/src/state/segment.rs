//! Stored form of chunks: segments of up to [`SEGMENT_CHUNKS`].

use std::fmt;

use serde::de::{SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use smallvec::SmallVec;
use zephyrfs_core::EncodedRows;
use zephyrfs_core::copies::Sieve;
use zephyrfs_core::id::{ChunkId, ContentHash, FileId, NodeId, PackedId, Stage};
use zephyrfs_core::row::{ChunkCopy, ChunkRow, CopyState, Form, PackedChunk, PackedCopy, ShardSet};
use zephyrfs_core::units::{ByteSize, Timestamp};

use super::registry::Registry;
use crate::error::StoreError;
use crate::kv::Table;

/// Maximum number of chunks in a segment. More would spread the overhead of a row further, but slow down reading a
/// single chunk.
pub(crate) const SEGMENT_CHUNKS: usize = 16;

/// Low bits of a stored replica that contain its state.
const STATE_BITS: u32 = 2;
const STATE_MASK: u32 = (1 << STATE_BITS) - 1;

/// Stored numbers of the replica states.
const ASSIGNED: u32 = 0;
const STORED: u32 = 1;
const DELETING: u32 = 2;
/// The state is in [`Record::other_states`].
const OTHER: u32 = 3;

/// Key of a segment: the handle of a file, and the number of the segment in that file.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct SegmentKey {
    pub(crate) handle: u64,
    pub(crate) segment: u32,
}

impl SegmentKey {
    /// Length of an encoded key.
    pub(crate) const LEN: usize = 12;

    /// Encodes the key. The bytes sort like the keys.
    pub(crate) fn to_bytes(self) -> [u8; Self::LEN] {
        let mut bytes = [0; Self::LEN];
        bytes[..8].copy_from_slice(&self.handle.to_be_bytes());
        bytes[8..].copy_from_slice(&self.segment.to_be_bytes());
        bytes
    }

    pub(super) fn parse(bytes: &[u8]) -> Result<Self, StoreError> {
        Self::from_bytes(bytes).ok_or_else(|| corrupt("key has the wrong length"))
    }

    pub(crate) fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let (handle, segment) = bytes.split_first_chunk::<8>()?;
        Some(Self {
            handle: u64::from_be_bytes(*handle),
            segment: u32::from_be_bytes(segment.try_into().ok()?),
        })
    }
}

/// Chunks that are stored together: those of one file, or a single chunk.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Segment {
    /// File with which the chunks were registered.
    pub(crate) file: FileId,
    /// Time of that registration.
    pub(crate) created_at: Timestamp,
    /// Chunks of the file in order, without deleted ones.
    pub(crate) entries: Vec<SegmentEntry>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[expect(
    clippy::large_enum_variant,
    reason = "a box would cost an allocation for each record"
)]
pub(crate) enum SegmentEntry {
    Stored(Record),
    /// Id and index of a chunk of the file whose record is in another segment.
    Reference(PackedId, u32),
}

impl SegmentEntry {
    /// Returns the chunk's id and its index in this segment's file.
    pub(crate) const fn chunk(&self) -> (&PackedId, u32) {
        match self {
            Self::Stored(record) => (&record.id, record.listed_index()),
            Self::Reference(id, index) => (id, *index),
        }
    }
}

/// A stored chunk. Values that are the same for most chunks of a segment take one byte.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Record {
    pub(crate) id: PackedId,
    /// `None` if equal to the id.
    hash: Option<ContentHash>,
    size: ByteSize,
    index: u32,
    /// `None` if equal to the segment's.
    created_at: Option<Timestamp>,
    home: Home,
    sharers: u32,
    unreferenced_since: Option<Timestamp>,
    replicas: Replicas,
    /// States without a number, in the order of their replicas.
    #[serde(default, rename = "other_states@7")]
    other_states: Vec<CopyState>,
    #[serde(default, rename = "is_lost@7")]
    is_lost: bool,
    #[serde(default, rename = "needs@10")]
    needs: Vec<(u32, u32)>,
    /// Index in the segment's file, if that may still list the chunk although it has a home with another index.
    #[serde(default, rename = "listed_at@10")]
    listed_at: Option<u32>,
    #[serde(default, rename = "other_sizes@15")]
    other_sizes: Vec<(NodeId, ByteSize)>,
    #[serde(default, rename = "codings@16")]
    codings: Vec<(u8, u32)>,
    /// The form of each replica; empty if all are whole.
    #[serde(default, rename = "forms@16")]
    forms: Vec<Form>,
    /// The further shards of each replica; empty if none has any.
    #[serde(default, rename = "further@17")]
    further: Vec<ShardSet>,
}

/// For each copy, the handle of its node times four, plus the number of its state.
#[derive(Debug, Clone, Default, PartialEq)]
struct Replicas(SmallVec<[u32; 4]>);

impl Serialize for Replicas {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.0.as_slice().serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Replicas {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_seq(Self::default())
    }
}

impl<'de> Visitor<'de> for Replicas {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list of copies")
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut list: A) -> Result<Self, A::Error> {
        while let Some(copy) = list.next_element()? {
            self.0.push(copy);
        }
        Ok(self)
    }
}

pub(super) fn chunk_id(packed: &PackedId) -> Result<ChunkId, StoreError> {
    packed.unpack().map(ChunkId::new).map_err(corrupt)
}

/// File that the chunk's row names as its home.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
enum Home {
    /// The segment's file.
    Segment,
    Other(FileId),
    Unreferenced,
}

impl Record {
    fn further_shards(&self, position: usize) -> ShardSet {
        self.further.get(position).copied().unwrap_or_default()
    }

    pub(super) const fn listed_index(&self) -> u32 {
        match self.listed_at {
            Some(index) => index,
            None => self.index,
        }
    }

    /// Sets the index at which the segment's file lists the chunk.
    pub(super) fn list_at(&mut self, index: u32) {
        self.listed_at = (index != self.index).then_some(index);
    }

    /// See [`ChunkRow::wanted`].
    pub(super) fn wanted(&self, factor: usize) -> usize {
        ChunkRow::wanted_by(&self.needs, self.sharers, factor)
    }

    /// Returns true if the chunk belongs to a file, and is settled with the copies that it needs.
    pub(super) fn is_settled(&self, sieve: &Sieve, factor: usize, registry: &Registry) -> bool {
        // An unknown handle is reported when the row is built.
        let holder = |copy: &u32| {
            registry
                .node_of(copy >> STATE_BITS)
                .ok()
                .filter(|_| copy & STATE_MASK == STORED)
        };
        self.home != Home::Unreferenced
            && self.codings.is_empty()
            && self.forms.is_empty()
            && sieve.is_settled_on(self.replicas.0.iter().map(holder), self.wanted(factor))
    }

    /// Returns the form of the replica at a position.
    fn form(&self, position: usize) -> Form {
        self.forms.get(position).copied().unwrap_or_default()
    }

    /// Handles of the nodes with a replica in any state.
    pub(super) fn nodes(&self) -> impl Iterator<Item = u32> {
        self.replicas.0.iter().map(|stored| stored >> STATE_BITS)
    }

    /// The handle of the node and the state of each replica.
    fn copies(&self) -> impl Iterator<Item = Result<(u32, CopyState), StoreError>> {
        let mut other_states = self.other_states.iter().copied();
        self.replicas.0.iter().map(move |stored| {
            let state = match stored & STATE_MASK {
                ASSIGNED => CopyState::Assigned,
                STORED => CopyState::Stored,
                DELETING => CopyState::Deleting,
                _ => other_states
                    .next()
                    .ok_or_else(|| corrupt("a replica has an unknown state"))?,
            };
            Ok((stored >> STATE_BITS, state))
        })
    }

    /// Handles of the nodes whose usage includes the chunk, and the sizes of their copies, as in [`zephyrfs_core::row::uses`].
    pub(super) fn uses(&self) -> impl Iterator<Item = (u32, ByteSize)> {
        let is_referenced = self.home != Home::Unreferenced;
        let copies = self.replicas.0.iter().enumerate();
        copies
            .filter(move |(_, stored)| is_referenced && **stored & STATE_MASK == STORED)
            .map(|(position, stored)| (stored >> STATE_BITS, self.form(position).size(self.size)))
    }
}

impl Segment {
    pub(super) fn records(&self) -> impl Iterator<Item = &Record> {
        self.entries.iter().filter_map(|entry| match entry {
            SegmentEntry::Stored(record) => Some(record),
            SegmentEntry::Reference(..) => None,
        })
    }

    /// Handle of the node of each replica.
    pub(super) fn holders(&self) -> Vec<u32> {
        let mut nodes = Vec::with_capacity(4 * self.entries.len());
        self.records().for_each(|record| nodes.extend(record.nodes()));
        nodes
    }

    /// Passes the segment of a committed upload to its file, so that the records need not repeat the id.
    pub(super) fn follow_commit(&mut self) {
        if self.file.stage() != Stage::Upload || self.records().any(|record| record.home == Home::Segment) {
            return;
        }
        self.file = self.file.public();
        for entry in &mut self.entries {
            if let SegmentEntry::Stored(record) = entry
                && matches!(&record.home, Home::Other(file) if *file == self.file)
            {
                record.home = Home::Segment;
            }
        }
    }

    /// Returns the record of a chunk if this segment contains it.
    pub(crate) fn record(&self, id: &PackedId) -> Option<&Record> {
        self.records().find(|record| record.id == *id)
    }

    /// Converts a chunk's row to a record of this segment.
    pub(crate) fn to_record(
        &self,
        id: &ChunkId,
        row: &ChunkRow,
        registry: &Registry,
    ) -> Result<Record, StoreError> {
        let ChunkRow {
            hash,
            size,
            created_at,
            home,
            index,
            sharers,
            unreferenced_since,
            replicas,
            is_lost,
            needs,
            other_sizes,
            codings,
        } = row;
        let states = replicas.iter().map(|replica| replica.state);
        Ok(Record {
            id: PackedId::new(id.as_str()),
            hash: (hash.as_str() != id.as_str()).then(|| hash.clone()),
            size: *size,
            index: *index,
            created_at: (*created_at != self.created_at).then_some(*created_at),
            home: match home {
                Some(file) if *file == self.file => Home::Segment,
                Some(file) => Home::Other(file.clone()),
                None => Home::Unreferenced,
            },
            sharers: *sharers,
            unreferenced_since: *unreferenced_since,
            replicas: replicas
                .iter()
                .map(
                    |replica| Ok(registry.handle_of(&replica.node)? << STATE_BITS | number_of(replica.state)),
                )
                .collect::<Result<_, StoreError>>()
                .map(Replicas)?,
            other_states: states.filter(|state| number_of(*state) == OTHER).collect(),
            is_lost: *is_lost,
            needs: needs.clone(),
            other_sizes: other_sizes.clone(),
            listed_at: None,
            codings: codings.clone(),
            forms: if row.has_shards() {
                replicas.iter().map(|replica| replica.form).collect()
            } else {
                Vec::new()
            },
            further: if replicas.iter().any(|replica| !replica.further.is_empty()) {
                replicas.iter().map(|replica| replica.further).collect()
            } else {
                Vec::new()
            },
        })
    }

    /// Adds the rows of all records to a dump, without building them.
    pub(super) fn encode_rows(&self, registry: &Registry, rows: &mut EncodedRows) -> Result<(), StoreError> {
        let (file, mut copies) = (PackedId::new(self.file.as_str()), Vec::new());
        for record in self.records() {
            record.id.check().map_err(corrupt)?;
            copies.clear();
            for copy in record.copies() {
                let (handle, state) = copy?;
                copies.push(PackedCopy {
                    node: registry.packed_id_of(handle)?,
                    state,
                    form: record.form(copies.len()),
                    further: record.further_shards(copies.len()),
                });
            }
            let chunk = PackedChunk {
                hash: match &record.hash {
                    Some(hash) => &PackedId::new(hash.as_str()),
                    None => &record.id,
                },
                size: record.size,
                created_at: record.created_at.unwrap_or(self.created_at),
                home: match &record.home {
                    Home::Segment => Some(&file),
                    Home::Other(file) => Some(&PackedId::new(file.as_str())),
                    Home::Unreferenced => None,
                },
                index: record.index,
                sharers: record.sharers,
                unreferenced_since: record.unreferenced_since,
                replicas: &copies,
                is_lost: record.is_lost,
                needs: &record.needs,
                other_sizes: &record.other_sizes,
                codings: &record.codings,
            };
            rows.push_chunk(&record.id, &chunk).map_err(corrupt)?;
        }
        Ok(())
    }

    /// Converts a record of this segment to a chunk's id and row.
    pub(super) fn to_chunk(
        &self,
        record: &Record,
        registry: &Registry,
    ) -> Result<(ChunkId, ChunkRow), StoreError> {
        let id = chunk_id(&record.id)?;
        self.to_row(&id, record, registry).map(|row| (id, row))
    }

    /// Converts a record of this segment to a chunk's row.
    pub(crate) fn to_row(
        &self,
        id: &ChunkId,
        record: &Record,
        registry: &Registry,
    ) -> Result<ChunkRow, StoreError> {
        let Record {
            id: _,
            hash,
            size,
            index,
            created_at,
            home,
            sharers,
            unreferenced_since,
            replicas,
            other_states: _,
            is_lost,
            needs,
            other_sizes,
            listed_at: _,
            codings,
            forms: _,
            further: _,
        } = record;
        let mut copies = Vec::with_capacity(replicas.0.len());
        for copy in record.copies() {
            let (handle, state) = copy?;
            let node = registry.node_of(handle)?.clone();
            copies.push(ChunkCopy {
                node,
                state,
                form: record.form(copies.len()),
                further: record.further_shards(copies.len()),
            });
        }
        Ok(ChunkRow {
            hash: hash.clone().unwrap_or_else(|| ContentHash::from(id)),
            size: *size,
            created_at: created_at.unwrap_or(self.created_at),
            home: match home {
                Home::Segment => Some(self.file.clone()),
                Home::Other(file) => Some(file.clone()),
                Home::Unreferenced => None,
            },
            index: *index,
            sharers: *sharers,
            unreferenced_since: *unreferenced_since,
            replicas: copies,
            is_lost: *is_lost,
            needs: needs.clone(),
            other_sizes: other_sizes.clone(),
            codings: codings.clone(),
        })
    }
}

const fn number_of(state: CopyState) -> u32 {
    match state {
        CopyState::Assigned => ASSIGNED,
        CopyState::Stored => STORED,
        CopyState::Deleting => DELETING,
        CopyState::Fetching | CopyState::Missing => OTHER,
    }
}

fn corrupt(detail: impl fmt::Display) -> StoreError {
    StoreError::corrupt(Table::Segments.name(), detail)
}

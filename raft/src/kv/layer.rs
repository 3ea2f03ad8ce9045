//! A layer of writes in memory.

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::sync::Arc;

use fastbloom::BloomFilter;
use redb::TableDefinition;
use smallvec::SmallVec;

use super::delayed::{self, DelayedChanges};
use super::key_filter::{BITS_PER_KEY, KeyHash};

/// Table of the state database. Names are stored and the order is part of the snapshot format, so new tables go last.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Table {
    /// Header of the state: applied index, membership, totals.
    Meta,
    Nodes,
    /// Last heartbeats, by node id.
    Beats,
    Files,
    /// Segments of chunks, by ascending handle and number.
    Segments,
    /// Segment keys by digest of the chunk id.
    ChunkIndex,
    /// Files that share a chunk, by chunk id and file id.
    Sharers,
    /// Unreferenced chunks.
    Orphans,
    Releases,
    /// Remembered requests, by idempotency key.
    Requests,
    Tasks,
    /// Storage usage of nodes, by handle.
    Usage,
    /// Tokens and the other named rows, by their ids.
    Tokens,
    /// Segments by the nodes of their replicas.
    NodeIndex,
    /// Policies of files, by prefix.
    Policies,
    /// Keys of the rows that the latest commands have changed.
    ChangedRows,
}

impl Table {
    /// All tables in the order in which they are written.
    pub(crate) const ALL: [Self; 16] = [
        Self::Meta,
        Self::Nodes,
        Self::Beats,
        Self::Files,
        Self::Segments,
        Self::ChunkIndex,
        Self::Sharers,
        Self::Orphans,
        Self::Releases,
        Self::Requests,
        Self::Tasks,
        Self::Usage,
        Self::Tokens,
        Self::NodeIndex,
        Self::Policies,
        Self::ChangedRows,
    ];

    /// Converts a number, as from `table as u8`.
    pub(crate) fn from_number(number: u8) -> Option<Self> {
        Self::ALL.get(usize::from(number)).copied()
    }

    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Meta => "meta",
            Self::Nodes => "nodes",
            Self::Beats => "beats",
            Self::Files => "files",
            Self::Segments => "segments",
            Self::ChunkIndex => "chunk_index",
            Self::Sharers => "sharers",
            Self::Orphans => "orphans",
            Self::Releases => "releases",
            Self::Requests => "requests",
            Self::Tasks => "tasks",
            Self::Usage => "usage",
            Self::Tokens => "tokens",
            Self::NodeIndex => "node_index",
            Self::Policies => "policies",
            Self::ChangedRows => "changed_rows",
        }
    }

    pub(crate) const fn definition(self) -> TableDefinition<'static, &'static [u8], &'static [u8]> {
        TableDefinition::new(self.name())
    }
}

/// A key with its new value, or without one if it is deleted.
pub(crate) type Change<'a> = (&'a [u8], Option<&'a [u8]>);

/// Values by key. `None` hides the value of a lower layer.
pub(crate) type Entries = BTreeMap<Key, Option<Arc<[u8]>>>;

/// Keys of segments and of the chunk index, which are the most frequent, are stored inline. This makes lookups faster.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Key(SmallVec<[u8; 16]>);

impl Key {
    pub(super) fn as_slice(&self) -> &[u8] {
        &self.0
    }
}

impl Borrow<[u8]> for Key {
    fn borrow(&self) -> &[u8] {
        &self.0
    }
}

impl Ord for Key {
    fn cmp(&self, other: &Self) -> Ordering {
        zephyrfs_core::id::compare(&self.0, &other.0)
    }
}

impl PartialOrd for Key {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

#[derive(Debug, Default)]
pub(crate) struct Layer {
    tables: [Entries; Table::ALL.len()],
    /// Keys of the tables in random order. Most lookups there are for new keys, and a search of the tree is slow.
    random_keys: Option<BloomFilter>,
    /// Size of the keys and values of each table.
    content_bytes: [usize; Table::ALL.len()],
    may_delay_changes: bool,
}

/// Approximate memory of an entry besides key and value: its share of the tree, and two allocations.
const ENTRY_OVERHEAD: usize = 80;

/// Random keys in a layer under full load. With more of them, more lookups search the tree.
const RANDOM_KEYS: usize = 50_000;

impl Layer {
    /// Returns the change of a key. `hash` is that of the key, if the keys of the table are in random order.
    pub(super) fn change(
        &self,
        table: Table,
        key: &[u8],
        hash: Option<KeyHash>,
    ) -> Option<&Option<Arc<[u8]>>> {
        if let Some(KeyHash(hash)) = hash
            && !self.random_keys.as_ref()?.contains_hash(hash)
        {
            return None;
        }
        self.table(table).get(key)
    }

    pub(crate) fn table(&self, table: Table) -> &Entries {
        &self.tables[table as usize]
    }

    pub(crate) fn changes(&self, table: Table) -> impl Iterator<Item = Change<'_>> + Clone {
        let changes = self.table(table).iter();
        changes.map(|(key, value)| (key.as_slice(), value.as_deref()))
    }

    /// Lets a commit delay changes. Older programs do not read delayed changes.
    pub(crate) const fn allow_delayed_changes(&mut self) {
        self.may_delay_changes = true;
    }

    pub(super) const fn may_delay_changes(&self) -> bool {
        self.may_delay_changes
    }

    /// Writes a value. `None` deletes it.
    pub(crate) fn set(&mut self, table: Table, key: &[u8], value: Option<Arc<[u8]>>) {
        if let Some(KeyHash(hash)) = DelayedChanges::hash_of(table, key) {
            let empty = || {
                BloomFilter::with_num_bits(RANDOM_KEYS * BITS_PER_KEY)
                    .seed(&0)
                    .hashes(3)
            };
            self.random_keys.get_or_insert_with(empty).insert_hash(hash);
        }
        let added = value.as_ref().map_or(0, |value| value.len());
        let bytes = &mut self.content_bytes[table as usize];
        match self.tables[table as usize].insert(Key(SmallVec::from_slice(key)), value) {
            Some(replaced) => {
                *bytes = (*bytes + added).saturating_sub(replaced.map_or(0, |value| value.len()));
            }
            None => *bytes += key.len() + added,
        }
    }

    /// Removes the changes of a table.
    pub(super) fn take(&mut self, table: Table) -> Entries {
        self.content_bytes[table as usize] = 0;
        std::mem::take(&mut self.tables[table as usize])
    }

    /// Approximate memory of the layer.
    pub(crate) fn bytes(&self) -> usize {
        let entries: usize = self.tables.iter().map(Entries::len).sum();
        let content: usize = self.content_bytes.iter().sum();
        entries * ENTRY_OVERHEAD + content
    }

    /// Size of the keys and values that a commit may copy into a run.
    pub(super) fn delayable_bytes(&self) -> usize {
        let bytes_of = |table| self.content_bytes[table as usize];
        delayed::TABLES.into_iter().map(bytes_of).sum()
    }
}

//! Write-through cache of all nodes and their last heartbeats.
//!
//! Replicas are stored with the *handle* of their node: a small number, because each of millions of chunks names about
//! three nodes. Handles are never reused. Rows of unregistered nodes stay as tombstones.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use zephyrfs_core::engine::KnownNode;
use zephyrfs_core::id::{NodeId, NodePositions, PackedId};
use zephyrfs_core::row::{HeartbeatRow, NodeRow};

use super::{decode, encode, text_key};
use crate::error::StoreError;
use crate::kv::{LayeredTables, Table};

/// Length of a node's handle in keys.
pub(super) const HANDLE_LEN: usize = 4;

/// A cached node.
#[derive(Debug, Clone)]
pub(crate) struct NodeEntry {
    id: NodeId,
    packed_id: PackedId,
    pub(crate) row: Arc<NodeRow>,
    pub(crate) beat: Option<HeartbeatRow>,
    tasks: u32,
}

#[derive(Debug, Default)]
pub(crate) struct Registry {
    by_handle: Vec<NodeEntry>,
    handles: NodePositions,
    /// The same handles, for lists.
    by_id: BTreeMap<NodeId, u32>,
    version: u64,
}

#[derive(Serialize, Deserialize)]
struct StoredNode {
    handle: u32,
    row: NodeRow,
}

const ALL_KEYS: (Bound<&[u8]>, Bound<&[u8]>) = (Bound::Unbounded, Bound::Unbounded);

impl Registry {
    pub(crate) fn load(tables: &LayeredTables) -> Result<Self, StoreError> {
        let mut stored = Vec::new();
        for pair in tables.range(Table::Nodes, ALL_KEYS)? {
            let (key, value) = pair?;
            let id = NodeId::from(text_key(Table::Nodes, &key)?);
            stored.push((id, decode::<StoredNode>(Table::Nodes, &value)?));
        }
        stored.sort_unstable_by_key(|(_, node)| node.handle);
        let mut registry = Self {
            version: 1,
            ..Self::default()
        };
        for (id, StoredNode { handle, row }) in stored {
            if handle as usize != registry.by_handle.len() {
                return Err(StoreError::corrupt(
                    Table::Nodes.name(),
                    "node handles are not contiguous",
                ));
            }
            registry.add(id, handle, row);
        }
        for pair in tables.range(Table::Beats, ALL_KEYS)? {
            let (key, value) = pair?;
            let id = NodeId::from(text_key(Table::Beats, &key)?);
            let entry = registry
                .get_mut(&id)
                .ok_or_else(|| StoreError::corrupt(Table::Beats.name(), format!("no node {id}")))?;
            entry.beat = Some(decode(Table::Beats, &value)?);
        }
        for pair in tables.range(Table::Tasks, ALL_KEYS)? {
            let node = registry.node_in_key(Table::Tasks, &pair?.0)?.clone();
            registry.adjust_task_count(&node, 1);
        }
        Ok(registry)
    }

    /// Adds a new node with the next handle.
    fn add(&mut self, id: NodeId, handle: u32, row: NodeRow) {
        self.handles.insert(id.clone(), handle);
        self.by_id.insert(id.clone(), handle);
        self.by_handle.push(NodeEntry {
            packed_id: PackedId::new(id.as_str()),
            id,
            row: Arc::new(row),
            beat: None,
            tasks: 0,
        });
    }

    pub(crate) fn get(&self, id: &NodeId) -> Option<&NodeEntry> {
        self.by_handle.get(self.handles.get(id)? as usize)
    }

    fn get_mut(&mut self, id: &NodeId) -> Option<&mut NodeEntry> {
        self.by_handle.get_mut(self.handles.get(id)? as usize)
    }

    /// All nodes, ordered by id.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&NodeId, &NodeEntry)> {
        self.after(None)
    }

    /// Nodes after an id, or all nodes.
    pub(crate) fn after<'a>(
        &'a self,
        id: Option<&NodeId>,
    ) -> impl Iterator<Item = (&'a NodeId, &'a NodeEntry)> + use<'a> {
        let from = id.map_or(Bound::Unbounded, Bound::Excluded);
        let handles = self.by_id.range::<NodeId, _>((from, Bound::Unbounded));
        handles.map(|(id, handle)| (id, &self.by_handle[*handle as usize]))
    }

    /// Returns what heartbeat handling needs to know about a node.
    pub(crate) fn known_node(&self, id: &NodeId) -> Option<KnownNode> {
        self.get(id).map(|entry| KnownNode {
            row: Arc::clone(&entry.row),
            beat: entry.beat,
            tasks: entry.tasks as usize,
        })
    }

    /// Version of the node rows. It increases with every change of a row, but not with heartbeats or reported removals.
    pub(crate) const fn version(&self) -> u64 {
        self.version
    }

    /// Continues the version of the registry that this one replaces.
    pub(crate) const fn continue_version(&mut self, before: &Self) {
        self.version = before.version + 1;
    }

    /// Writes a node and returns the previous row.
    pub(crate) fn put_node(
        &mut self,
        tables: &mut LayeredTables,
        id: &NodeId,
        row: &NodeRow,
    ) -> Result<Option<Arc<NodeRow>>, StoreError> {
        let handle = match self.handles.get(id) {
            Some(handle) => handle,
            None => u32::try_from(self.by_handle.len())
                .map_err(|_| StoreError::corrupt(Table::Nodes.name(), "no node handle is left"))?,
        };
        let stored = StoredNode {
            handle,
            row: row.clone(),
        };
        tables.put(
            Table::Nodes,
            id.as_str().as_bytes(),
            encode(Table::Nodes, &stored)?,
        );
        let before = match self.by_handle.get_mut(handle as usize) {
            Some(entry) => Some(std::mem::replace(&mut entry.row, Arc::new(stored.row))),
            None => {
                self.add(id.clone(), handle, stored.row);
                None
            }
        };
        if !before
            .as_ref()
            .is_some_and(|before| differs_only_in_last_removal(before, row))
        {
            self.version += 1;
        }
        Ok(before)
    }

    pub(crate) fn put_beat(
        &mut self,
        tables: &mut LayeredTables,
        id: &NodeId,
        beat: HeartbeatRow,
    ) -> Result<(), StoreError> {
        let entry = self
            .get_mut(id)
            .ok_or_else(|| StoreError::corrupt(Table::Beats.name(), format!("no node {id}")))?;
        tables.put(Table::Beats, id.as_str().as_bytes(), encode(Table::Beats, &beat)?);
        entry.beat = Some(beat);
        Ok(())
    }

    /// Returns the node whose handle (big-endian) is the prefix of a key.
    pub(super) fn node_in_key(&self, table: Table, key: &[u8]) -> Result<&NodeId, StoreError> {
        let handle = key
            .first_chunk::<HANDLE_LEN>()
            .ok_or_else(|| StoreError::corrupt(table.name(), "key is too short"))?;
        self.node_of(u32::from_be_bytes(*handle))
    }

    /// Number of tasks of a node; zero if the node is unknown.
    pub(super) fn task_count(&self, id: &NodeId) -> u32 {
        self.get(id).map_or(0, |entry| entry.tasks)
    }

    pub(super) fn adjust_task_count(&mut self, id: &NodeId, change: i32) {
        if let Some(entry) = self.get_mut(id) {
            entry.tasks = entry.tasks.saturating_add_signed(change);
        }
    }

    pub(crate) fn handle_of(&self, id: &NodeId) -> Result<u32, StoreError> {
        self.handles
            .get(id)
            .ok_or_else(|| StoreError::corrupt(Table::Segments.name(), format!("no node {id}")))
    }

    pub(crate) fn node_of(&self, handle: u32) -> Result<&NodeId, StoreError> {
        self.entry_of(handle).map(|entry| &entry.id)
    }

    pub(super) fn packed_id_of(&self, handle: u32) -> Result<&PackedId, StoreError> {
        self.entry_of(handle).map(|entry| &entry.packed_id)
    }

    fn entry_of(&self, handle: u32) -> Result<&NodeEntry, StoreError> {
        self.by_handle.get(handle as usize).ok_or_else(|| {
            StoreError::corrupt(Table::Segments.name(), format!("no node has handle {handle}"))
        })
    }
}

fn differs_only_in_last_removal(old: &NodeRow, new: &NodeRow) -> bool {
    if old.disk.last_removal == new.disk.last_removal {
        return false;
    }
    let mut old = old.clone();
    old.disk.last_removal = new.disk.last_removal;
    old == *new
}

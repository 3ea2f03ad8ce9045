//! Write-through cache of all nodes and their last heartbeats.
//!
//! Replicas are stored with the *handle* of their node: a small number, because each of millions of chunks names about
//! three nodes. Handles are never reused. Rows of unregistered nodes stay as tombstones.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use zephyrfs_core::engine::KnownNode;
use zephyrfs_core::id::NodeId;
use zephyrfs_core::row::{HeartbeatRow, NodeRow};

use super::{decode, encode, text_key};
use crate::error::StoreError;
use crate::kv::{LayeredTables, Table};

/// Length of a node's handle in keys.
pub(super) const HANDLE_LEN: usize = 4;

/// A cached node.
#[derive(Debug, Clone)]
pub(crate) struct NodeEntry {
    handle: u32,
    pub(crate) row: Arc<NodeRow>,
    pub(crate) beat: Option<HeartbeatRow>,
    tasks: u32,
}

#[derive(Debug, Default)]
pub(crate) struct Registry {
    nodes: BTreeMap<NodeId, NodeEntry>,
    by_handle: Vec<NodeId>,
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
        let mut nodes = BTreeMap::new();
        let mut by_handle = BTreeMap::new();
        for pair in tables.range(Table::Nodes, ALL_KEYS)? {
            let (key, value) = pair?;
            let id = NodeId::from(text_key(Table::Nodes, &key)?);
            let StoredNode { handle, row } = decode(Table::Nodes, &value)?;
            by_handle.insert(handle, id.clone());
            nodes.insert(
                id,
                NodeEntry {
                    handle,
                    row: Arc::new(row),
                    beat: None,
                    tasks: 0,
                },
            );
        }
        for pair in tables.range(Table::Beats, ALL_KEYS)? {
            let (key, value) = pair?;
            let id = NodeId::from(text_key(Table::Beats, &key)?);
            let entry = nodes
                .get_mut(&id)
                .ok_or_else(|| StoreError::corrupt(Table::Beats.name(), format!("no node {id}")))?;
            entry.beat = Some(decode(Table::Beats, &value)?);
        }
        if by_handle
            .last_key_value()
            .is_some_and(|(&last, _)| last as usize + 1 != by_handle.len())
        {
            return Err(StoreError::corrupt(
                Table::Nodes.name(),
                "node handles are not contiguous",
            ));
        }
        let mut registry = Self {
            nodes,
            by_handle: by_handle.into_values().collect(),
            version: 1,
        };
        for pair in tables.range(Table::Tasks, ALL_KEYS)? {
            let node = registry.node_in_key(Table::Tasks, &pair?.0)?.clone();
            registry.adjust_task_count(&node, 1);
        }
        Ok(registry)
    }

    pub(crate) fn get(&self, id: &NodeId) -> Option<&NodeEntry> {
        self.nodes.get(id)
    }

    /// All nodes, ordered by id.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&NodeId, &NodeEntry)> {
        self.nodes.iter()
    }

    /// Nodes after an id, or all nodes.
    pub(crate) fn after(&self, id: Option<&NodeId>) -> impl Iterator<Item = (&NodeId, &NodeEntry)> {
        let from = id.map_or(Bound::Unbounded, Bound::Excluded);
        self.nodes.range::<NodeId, _>((from, Bound::Unbounded))
    }

    /// Returns what heartbeat handling needs to know about a node.
    pub(crate) fn known_node(&self, id: &NodeId) -> Option<KnownNode> {
        self.nodes.get(id).map(|entry| KnownNode {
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
        let before = self.nodes.get(id);
        let handle = match before {
            Some(entry) => entry.handle,
            None => u32::try_from(self.by_handle.len())
                .map_err(|_| StoreError::corrupt(Table::Nodes.name(), "no node handle is left"))?,
        };
        let beat = before.and_then(|entry| entry.beat);
        let tasks = before.map_or(0, |entry| entry.tasks);
        let stored = StoredNode {
            handle,
            row: row.clone(),
        };
        tables.put(
            Table::Nodes,
            id.as_str().as_bytes(),
            encode(Table::Nodes, &stored)?,
        );
        let entry = NodeEntry {
            handle,
            row: Arc::new(stored.row),
            beat,
            tasks,
        };
        let before = self.nodes.insert(id.clone(), entry).map(|entry| entry.row);
        if before.is_none() {
            self.by_handle.push(id.clone());
        }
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
            .nodes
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
        self.nodes.get(id).map_or(0, |entry| entry.tasks)
    }

    pub(super) fn adjust_task_count(&mut self, id: &NodeId, change: i32) {
        if let Some(entry) = self.nodes.get_mut(id) {
            entry.tasks = entry.tasks.saturating_add_signed(change);
        }
    }

    pub(crate) fn handle_of(&self, id: &NodeId) -> Result<u32, StoreError> {
        let entry = self.nodes.get(id);
        entry
            .map(|entry| entry.handle)
            .ok_or_else(|| StoreError::corrupt(Table::Segments.name(), format!("no node {id}")))
    }

    pub(crate) fn node_of(&self, handle: u32) -> Result<&NodeId, StoreError> {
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

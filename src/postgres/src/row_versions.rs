//! Versions of loaded rows. A write locks the rows that it depends on, and fails if they have other versions by then.
//!
//! The version of a row is `xmin`, the transaction that wrote it.

use std::collections::BTreeMap;
use std::fmt::Display;

use zephyrfs_core::id::{ChunkId, NodeId};

use crate::error::StoreError;
use crate::statement::{Statement, unnest};

/// Tables with versions. The rows of the others change only together with one of these.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Versioned {
    Nodes,
    Heartbeats,
    Files,
    Chunks,
    Releases,
    Requests,
    Tasks,
    Tokens,
    Cluster,
    Policies,
}

impl Versioned {
    const fn selection(self) -> &'static str {
        match self {
            Self::Nodes => "nodes WHERE node_id = new.key",
            Self::Heartbeats => "heartbeats WHERE node_id = new.key",
            Self::Files => "files WHERE file_id = new.key",
            Self::Chunks => "chunks WHERE chunk_id = new.key",
            Self::Releases => "releases WHERE release_id = new.key::uuid",
            Self::Requests => "requests WHERE request_key = new.key",
            Self::Tasks => "tasks WHERE node_id = new.key AND chunk_id = new.subkey",
            Self::Tokens => "tokens WHERE token_id = new.key",
            Self::Cluster => "cluster_state WHERE only_row",
            Self::Policies => "policies WHERE prefix = new.key",
        }
    }
}

#[derive(Debug, Clone, Copy)]
pub(crate) enum Lock {
    Shared,
    Exclusive,
}

/// Returns the key of a task in [`RowVersions`]. No stored text contains NUL.
pub(crate) fn task_key(node: &NodeId, chunk: &ChunkId) -> String {
    format!("{node}\0{chunk}")
}

#[derive(Debug, Default)]
pub(crate) struct RowVersions(BTreeMap<(Versioned, String), String>);

impl RowVersions {
    pub(crate) fn insert(&mut self, table: Versioned, key: impl Display, version: String) {
        self.0.insert((table, key.to_string()), version);
    }

    pub(crate) fn append(&mut self, mut other: Self) {
        self.0.append(&mut other.0);
    }

    /// Adds a step that locks those of the rows that were loaded, in the order of their keys, and compares their versions.
    pub(crate) fn check(
        &self,
        statement: &mut Statement,
        table: Versioned,
        lock: Lock,
        keys: impl IntoIterator<Item: Display>,
    ) -> Result<(), StoreError> {
        let rows: BTreeMap<_, _> = keys
            .into_iter()
            .filter_map(|key| self.0.get_key_value(&(table, key.to_string())))
            .collect();
        if rows.is_empty() {
            return Ok(());
        }
        let (keys, subkeys): (Vec<_>, Vec<_>) = rows
            .keys()
            .map(|(_, key)| key.split_once('\0').unwrap_or((key, "")))
            .unzip();
        statement.bind(keys)?;
        statement.bind(subkeys)?;
        let last = statement.bind(rows.into_values().map(String::as_str).collect::<Vec<_>>())?;
        statement.add_query(&format!(
            "SELECT expect_current(count(*) = cardinality(${last}::text[])) FROM {} \
             CROSS JOIN LATERAL (SELECT FROM {} AND xmin::text = new.version FOR {}) AS unchanged",
            unnest(last, &[("key", "text"), ("subkey", "text"), ("version", "text")]),
            table.selection(),
            match lock {
                Lock::Shared => "SHARE",
                Lock::Exclusive => "NO KEY UPDATE",
            }
        ));
        Ok(())
    }
}

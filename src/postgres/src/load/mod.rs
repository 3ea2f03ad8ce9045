//! Loads the rows of a read set. That takes one statement, so they are from one snapshot even without a transaction.

mod merge;
mod selection;

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::Arc;

use sqlx::postgres::PgRow;
use sqlx::{Row as _, query};
use zephyrfs_core::id::{ChunkId, NodeId};
use zephyrfs_core::units::Timestamp;
use zephyrfs_core::{ReadSet, View};

use crate::columns::Time;
use crate::error::StoreError;
use crate::row_versions::{RowVersions, Versioned, task_key};
use crate::session::Session;
use crate::tables::policies::AddedUsage;
use crate::tables::{
    chunks, cluster, files, heartbeats, nodes, policies, releases, requests, sharers, tasks, tokens, usage,
};
use selection::{Part, Selection, without_nul};

pub(crate) use merge::{apply, merge_read_sets, view_for};

/// Loaded rows, with additional data for writing.
#[derive(Default)]
pub(crate) struct Loaded {
    pub(crate) view: View,
    pub(crate) versions: RowVersions,
    /// Positions of the copies of each chunk.
    pub(crate) positions: BTreeMap<ChunkId, Vec<i64>>,
    /// By prefix. The policies in the view include it.
    pub(crate) added_usage: BTreeMap<String, AddedUsage>,
    /// Time of the cluster.
    pub(crate) now: Timestamp,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum LoadMode {
    /// Without the time and the versions.
    Read,
    Write,
}

pub(crate) async fn load(
    connection: &mut Session,
    reads: &ReadSet,
    mode: LoadMode,
) -> Result<Loaded, StoreError> {
    let mut loaded = Loaded::default();
    let selection = Selection::of(reads, mode == LoadMode::Write)?;
    selection
        .fetch(connection, |part, row| loaded.add(part, row, mode))
        .await?;
    loaded.view.policies = loaded.view.policies.selected_by(reads);
    Ok(loaded)
}

/// Keeps nodes from getting copies until the transaction ends, so that their usage stays valid.
pub(crate) async fn lock_nodes(connection: &mut Session, nodes: &[NodeId]) -> Result<(), StoreError> {
    query("SELECT 1 FROM nodes WHERE node_id = ANY($1) ORDER BY node_id FOR UPDATE")
        .bind(without_nul(nodes.iter().map(NodeId::as_str)))
        .execute(connection)
        .await?;
    Ok(())
}

impl Loaded {
    fn add(&mut self, part: Part, row: &PgRow, mode: LoadMode) -> Result<(), StoreError> {
        let Self { view, versions, .. } = self;
        let mut note = |table, key: &dyn Display, column: &str| {
            if mode == LoadMode::Write {
                versions.insert(table, key, row.try_get(column)?);
            }
            Ok::<_, StoreError>(())
        };
        match part {
            Part::Clock => self.now = row.try_get::<Time, _>("now_at")?.0,
            Part::Releases => {
                let (id, release) = releases::read(row)?;
                note(Versioned::Releases, &id, "release_version")?;
                view.releases.insert(id, release);
            }
            Part::Files => {
                let (id, file) = files::read(row)?;
                note(Versioned::Files, &id, "file_version")?;
                view.files.insert(id, file);
            }
            Part::Tasks => {
                let (key, task) = tasks::read(row)?;
                note(Versioned::Tasks, &task_key(&key.0, &key.1), "task_version")?;
                view.tasks.insert(key, task);
            }
            Part::Chunks => {
                let chunks::StoredChunk { id, row, positions } = chunks::read(row)?;
                note(Versioned::Chunks, &id, "chunk_version")?;
                self.positions.insert(id.clone(), positions);
                view.chunks.insert(id, row);
            }
            Part::Sharers => view.sharers.extend([sharers::read(row)?]),
            Part::Nodes => {
                let id = NodeId::new(row.try_get::<&str, _>("node_id")?);
                if let Some(beat) = heartbeats::read(row)? {
                    note(Versioned::Heartbeats, &id, "beat_version")?;
                    view.beats.insert(id.clone(), beat);
                }
                note(Versioned::Nodes, &id, "node_version")?;
                view.nodes.insert(id, Arc::new(nodes::read(row)?));
            }
            Part::Usage => view.usage.extend([usage::read(row)?]),
            Part::Requests => {
                let (key, request) = requests::read(row)?;
                note(Versioned::Requests, &key, "request_version")?;
                view.requests.insert(key, request);
            }
            Part::Expiries => {
                let (key, expiry) = requests::read_expiry(row)?;
                note(Versioned::Requests, &key, "expiry_version")?;
                view.request_expiries.insert(key, expiry);
            }
            Part::Tokens => {
                let (id, token) = tokens::read(row)?;
                note(Versioned::Tokens, &id, "token_version")?;
                view.named.insert(id, token);
            }
            Part::Cluster => {
                note(Versioned::Cluster, &"", "cluster_version")?;
                view.cluster = Some(cluster::read(row)?);
            }
            Part::Policies => {
                let (prefix, policy, added) = policies::read(row)?;
                note(Versioned::Policies, &prefix, "policy_version")?;
                self.added_usage.insert(prefix.clone(), added);
                view.policies.0.insert(prefix, policy);
            }
        }
        Ok(())
    }
}

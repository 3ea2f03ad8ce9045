//! The rows that a sequence of decisions leaves, by table.

use std::collections::{BTreeMap, BTreeSet};

use zephyrfs_core::engine::TaskKey;
use zephyrfs_core::id::{ChunkId, FileId, NodeId, RequestId};
use zephyrfs_core::row::{
    ChunkRow, ClusterRow, FileRow, HeartbeatRow, NamedRow, NodeRow, PolicyRow, ReleaseRow, RequestRow,
    TaskRow, users,
};
use zephyrfs_core::{Mutation, View};

use super::ProposalMutations;
use crate::error::StoreError;
use crate::load::Loaded;
use crate::row_versions::Lock::{Exclusive, Shared};
use crate::row_versions::{Versioned, task_key};
use crate::statement::{Statement, WriteMode};
use crate::tables::chunks::CopyChanges;

/// The last value of each row; `None` if it is deleted.
pub(super) type Rows<'m, K, V> = BTreeMap<K, Option<&'m V>>;

#[derive(Default)]
pub(super) struct WritePlan<'m> {
    pub(super) nodes: Rows<'m, NodeId, NodeRow>,
    pub(super) beats: Rows<'m, NodeId, HeartbeatRow>,
    pub(super) files: Rows<'m, FileId, FileRow>,
    pub(super) chunks: Rows<'m, ChunkId, ChunkRow>,
    pub(super) sharers: Rows<'m, (ChunkId, FileId), u32>,
    pub(super) releases: Rows<'m, RequestId, ReleaseRow>,
    pub(super) requests: Rows<'m, String, RequestRow>,
    pub(super) tasks: Rows<'m, TaskKey, TaskRow>,
    pub(super) named: Rows<'m, String, NamedRow>,
    pub(super) policies: Rows<'m, String, PolicyRow>,
    pub(super) cluster: Option<&'m ClusterRow>,
}

/// Returns the rows to insert, or those to update.
pub(super) fn written<'r, K: Ord, V, L>(
    rows: &'r Rows<'_, K, V>,
    loaded: &BTreeMap<K, L>,
    mode: WriteMode,
) -> Vec<(&'r K, &'r V)> {
    let rows = rows
        .iter()
        .filter(|(key, _)| loaded.contains_key(key) == (mode == WriteMode::Update));
    rows.filter_map(|(key, row)| Some((key, (*row)?))).collect()
}

/// Returns the rows to delete. One that was not loaded can only be the new row of another transaction.
pub(super) fn deleted<'r, K: Ord, V, L>(rows: &'r Rows<'_, K, V>, loaded: &BTreeMap<K, L>) -> Vec<&'r K> {
    rows.iter()
        .filter(|(key, row)| row.is_none() && loaded.contains_key(key))
        .map(|(key, _)| key)
        .collect()
}

impl<'m> WritePlan<'m> {
    pub(super) fn of(decided: &[ProposalMutations<'m>]) -> Self {
        let mut plan = Self::default();
        for mutation in decided.iter().flat_map(|one| one.mutations) {
            match mutation {
                Mutation::PutNode(id, row) => _ = plan.nodes.insert(id.clone(), Some(row)),
                Mutation::PutBeat(id, row) => _ = plan.beats.insert(id.clone(), Some(row)),
                Mutation::PutFile(id, row) => _ = plan.files.insert(id.clone(), Some(row)),
                Mutation::DeleteFile(id) => _ = plan.files.insert(id.clone(), None),
                Mutation::PutChunk(id, row) => _ = plan.chunks.insert(id.clone(), Some(row)),
                Mutation::DeleteChunk(id) => _ = plan.chunks.insert(id.clone(), None),
                Mutation::PutSharer(chunk, file, index) => {
                    _ = plan.sharers.insert((chunk.clone(), file.clone()), Some(index))
                }
                Mutation::DeleteSharer(chunk, file) => {
                    _ = plan.sharers.insert((chunk.clone(), file.clone()), None)
                }
                Mutation::PutRelease(id, row) => _ = plan.releases.insert(*id, Some(row)),
                Mutation::DeleteRelease(id) => _ = plan.releases.insert(*id, None),
                Mutation::PutRequest(key, row) => _ = plan.requests.insert(key.clone(), Some(row)),
                Mutation::DeleteRequest(key) => _ = plan.requests.insert(key.clone(), None),
                Mutation::PutTask(node, chunk, row) => {
                    _ = plan.tasks.insert((node.clone(), chunk.clone()), Some(row))
                }
                Mutation::DeleteTask(node, chunk) => {
                    _ = plan.tasks.insert((node.clone(), chunk.clone()), None)
                }
                Mutation::PutNamed(id, row) => _ = plan.named.insert(id.clone(), Some(row)),
                Mutation::DeleteNamed(id) => _ = plan.named.insert(id.clone(), None),
                Mutation::PutPolicy(prefix, row) => _ = plan.policies.insert(prefix.clone(), Some(row)),
                Mutation::DeletePolicy(prefix) => _ = plan.policies.insert(prefix.clone(), None),
                Mutation::PutCluster(row) => plan.cluster = Some(row),
            }
        }
        plan
    }

    /// Locks the rows that the decisions depend on, and checks that they are unchanged. See "Isolation" in `DESIGN.md`.
    pub(super) fn lock(
        &self,
        statement: &mut Statement,
        Loaded { view, versions, .. }: &Loaded,
    ) -> Result<(), StoreError> {
        versions.check(statement, Versioned::Nodes, Exclusive, self.nodes.keys())?;
        versions.check(
            statement,
            Versioned::Nodes,
            Shared,
            self.nodes_with_new_copies(view),
        )?;
        versions.check(
            statement,
            Versioned::Heartbeats,
            Exclusive,
            self.beats.keys().chain(self.nodes.keys()),
        )?;
        versions.check(statement, Versioned::Files, Exclusive, view.files.keys())?;
        versions.check(statement, Versioned::Chunks, Exclusive, view.chunks.keys())?;
        versions.check(statement, Versioned::Releases, Exclusive, self.releases.keys())?;
        versions.check(statement, Versioned::Requests, Exclusive, self.requests.keys())?;
        versions.check(
            statement,
            Versioned::Tasks,
            Exclusive,
            self.tasks.keys().map(|(node, chunk)| task_key(node, chunk)),
        )?;
        versions.check(statement, Versioned::Tokens, Exclusive, self.named.keys())?;
        versions.check(statement, Versioned::Cluster, Exclusive, self.cluster.map(|_| ""))?;
        // These get new versions, so that a concurrent decision about them is made again.
        let chunks = view.chunks.keys().filter(|id| !self.chunks.contains_key(*id));
        let beats = self
            .nodes
            .keys()
            .filter(|id| view.beats.contains_key(*id) && !self.beats.contains_key(*id));
        for (update, ids) in [
            (
                "chunks SET sharers = sharers WHERE chunk_id",
                chunks.map(ChunkId::as_str).collect::<Vec<_>>(),
            ),
            (
                "heartbeats SET beat_at = beat_at WHERE node_id",
                beats.map(NodeId::as_str).collect(),
            ),
        ] {
            if !ids.is_empty() {
                let at = statement.bind(ids)?;
                statement.add(&format!("UPDATE {update} = ANY(${at})"));
            }
        }
        Ok(())
    }

    /// Nodes that get additional stored copies. A drain of these nodes must not finish at the same time.
    pub(super) fn nodes_with_new_copies(&self, view: &View) -> BTreeSet<&'m NodeId> {
        let mut nodes = BTreeSet::new();
        for (id, row) in &self.chunks {
            let before: Vec<&NodeId> = view.chunks.get(id).into_iter().flat_map(users).collect();
            nodes.extend(
                row.iter()
                    .copied()
                    .flat_map(users)
                    .filter(|node| !before.contains(node)),
            );
        }
        nodes
    }

    pub(super) fn copies<'r>(&'r self, loaded: &'r Loaded) -> CopyChanges<'r> {
        let mut changes = CopyChanges::default();
        for (id, new) in &self.chunks {
            let [old, new] =
                [loaded.view.chunks.get(id), *new].map(|row| row.map_or(&[][..], |row| &row.replicas));
            changes.add(id, old, loaded.positions.get(id).map_or(&[], Vec::as_slice), new);
        }
        changes
    }
}

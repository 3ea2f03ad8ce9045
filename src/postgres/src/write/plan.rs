//! Groups mutations by table.

use std::collections::{BTreeMap, BTreeSet};

use sqlx::query;
use zephyrfs_core::engine::TaskKey;
use zephyrfs_core::id::{ChunkId, FileId, NodeId, RequestId};
use zephyrfs_core::row::{
    ChunkRow, ClusterRow, FileRow, HeartbeatRow, NodeRow, PolicyRow, ReleaseRow, RequestRow, TaskRow,
    TokenRow, users,
};
use zephyrfs_core::{Mutation, View};

use super::ProposalMutations;
use crate::error::StoreError;
use crate::load::Loaded;
use crate::session::Session;
use crate::tables::chunks::CopyChanges;
use crate::tables::sharers::Sharer;

/// Mutations by table. Nodes, heartbeats, chunks and tasks are sorted by key, so that concurrent transactions lock them
/// in the same order.
#[derive(Default)]
pub(super) struct WritePlan<'m> {
    pub(super) nodes: Vec<(&'m NodeId, &'m NodeRow)>,
    pub(super) beats: Vec<(&'m NodeId, &'m HeartbeatRow)>,
    pub(super) files: Vec<(&'m FileId, &'m FileRow)>,
    pub(super) deleted_files: Vec<&'m FileId>,
    pub(super) chunks: Vec<(&'m ChunkId, &'m ChunkRow)>,
    pub(super) deleted_chunks: Vec<&'m ChunkId>,
    pub(super) sharers: Vec<Sharer<'m>>,
    pub(super) deleted_sharers: Vec<(&'m ChunkId, &'m FileId)>,
    pub(super) releases: Vec<(RequestId, &'m ReleaseRow)>,
    pub(super) requests: Vec<(&'m str, &'m RequestRow)>,
    pub(super) deleted_releases: Vec<RequestId>,
    pub(super) deleted_requests: Vec<&'m str>,
    pub(super) tasks: Vec<(&'m NodeId, &'m ChunkId, &'m TaskRow)>,
    pub(super) deleted_tasks: Vec<TaskKey>,
    pub(super) tokens: Vec<(&'m str, &'m TokenRow)>,
    pub(super) deleted_tokens: Vec<&'m str>,
    /// The commands of a batch change the usage one after the other, so the last row counts.
    pub(super) policies: BTreeMap<&'m String, &'m PolicyRow>,
    pub(super) deleted_policies: Vec<&'m str>,
    pub(super) cluster: Option<&'m ClusterRow>,
}

impl<'m> WritePlan<'m> {
    pub(super) fn of(decided: &[ProposalMutations<'m>]) -> Self {
        let mut plan = Self::default();
        for mutation in decided.iter().flat_map(|one| one.mutations) {
            match mutation {
                Mutation::PutNode(id, row) => plan.nodes.push((id, row)),
                Mutation::PutBeat(id, row) => plan.beats.push((id, row)),
                Mutation::PutFile(id, row) => plan.files.push((id, row)),
                Mutation::DeleteFile(id) => plan.deleted_files.push(id),
                Mutation::PutChunk(id, row) => plan.chunks.push((id, row)),
                Mutation::DeleteChunk(id) => plan.deleted_chunks.push(id),
                Mutation::PutSharer(chunk, file, index) => plan.sharers.push((chunk, file, *index)),
                Mutation::DeleteSharer(chunk, file) => plan.deleted_sharers.push((chunk, file)),
                Mutation::DeleteRelease(id) => plan.deleted_releases.push(*id),
                Mutation::DeleteRequest(key) => plan.deleted_requests.push(key),
                Mutation::PutTask(node, chunk, row) => plan.tasks.push((node, chunk, row)),
                Mutation::DeleteTask(node, chunk) => plan.deleted_tasks.push((node.clone(), chunk.clone())),
                Mutation::PutRelease(id, row) => plan.releases.push((*id, row)),
                Mutation::PutRequest(key, row) => plan.requests.push((key, row)),
                Mutation::PutToken(id, row) => plan.tokens.push((id, row)),
                Mutation::DeleteToken(id) => plan.deleted_tokens.push(id),
                Mutation::PutPolicy(prefix, row) => drop(plan.policies.insert(prefix, row)),
                Mutation::DeletePolicy(prefix) => plan.deleted_policies.push(prefix),
                Mutation::PutCluster(row) => plan.cluster = Some(row),
            }
        }
        plan.nodes.sort_unstable_by_key(|(id, _)| *id);
        plan.beats.sort_unstable_by_key(|(id, _)| *id);
        plan.chunks.sort_unstable_by_key(|(id, _)| *id);
        plan.tasks
            .sort_unstable_by_key(|(node, chunk, _)| (*node, *chunk));
        plan
    }

    /// Returns true if the mutations only insert files, chunks and stored responses, and add no stored copies, which
    /// would require a lock against the end of a drain.
    pub(super) fn is_insert_only(&self, view: &View) -> bool {
        let others = self.nodes.len()
            + self.beats.len()
            + self.sharers.len()
            + self.releases.len()
            + self.tasks.len()
            + self.deleted_files.len()
            + self.deleted_chunks.len()
            + self.deleted_sharers.len()
            + self.deleted_releases.len()
            + self.deleted_requests.len()
            + self.deleted_tasks.len()
            + self.tokens.len()
            + self.deleted_tokens.len()
            + self.policies.len()
            + self.deleted_policies.len()
            + usize::from(self.cluster.is_some());
        let known = view.files.len() + view.chunks.len() + view.requests.len();
        others == 0 && known == 0 && self.nodes_with_new_copies(view).is_empty()
    }

    /// Tasks that are written or deleted but were not loaded.
    pub(super) fn unloaded_tasks(&self, view: &View) -> Vec<TaskKey> {
        let put = self
            .tasks
            .iter()
            .map(|(node, chunk, _)| ((*node).clone(), (*chunk).clone()));
        put.chain(self.deleted_tasks.iter().cloned())
            .filter(|key| !view.tasks.contains_key(key))
            .collect()
    }

    /// Touches or locks rows that the decision depends on but does not write. See "Isolation" in `DESIGN.md`.
    pub(super) async fn lock(&self, connection: &mut Session, view: &View) -> Result<(), StoreError> {
        let written: BTreeSet<&ChunkId> = self
            .chunks
            .iter()
            .map(|(id, _)| *id)
            .chain(self.deleted_chunks.iter().copied())
            .collect();
        let read = view.chunks.keys().filter(|id| !written.contains(id));
        let read: Vec<&str> = read.map(ChunkId::as_str).collect();
        if !read.is_empty() {
            query("UPDATE chunks SET sharers = sharers WHERE chunk_id = ANY($1)")
                .bind(&read)
                .execute(&mut *connection)
                .await?;
        }
        let written: BTreeSet<&FileId> = self
            .files
            .iter()
            .map(|(id, _)| *id)
            .chain(self.deleted_files.iter().copied())
            .collect();
        let read = view.files.keys().filter(|id| !written.contains(id));
        let read: Vec<&str> = read.map(FileId::as_str).collect();
        if !read.is_empty() {
            query("SELECT 1 FROM files WHERE file_id = ANY($1) ORDER BY file_id FOR SHARE")
                .bind(&read)
                .execute(&mut *connection)
                .await?;
        }
        // A concurrent heartbeat must see the new state of its node, and this transaction must see the heartbeat. Both
        // write the same row here, so the second one fails and decides again.
        let with_heartbeat =
            |id: &&NodeId| view.beats.contains_key(*id) && self.beats.iter().all(|(beat, _)| beat != id);
        let with_heartbeat: Vec<&str> = self
            .nodes
            .iter()
            .map(|(id, _)| *id)
            .filter(with_heartbeat)
            .map(NodeId::as_str)
            .collect();
        if !with_heartbeat.is_empty() {
            query("UPDATE heartbeats SET beat_at = beat_at WHERE node_id = ANY($1)")
                .bind(&with_heartbeat)
                .execute(&mut *connection)
                .await?;
        }
        let nodes_with_new_copies = self.nodes_with_new_copies(view);
        if !nodes_with_new_copies.is_empty() {
            query("SELECT 1 FROM nodes WHERE node_id = ANY($1) ORDER BY node_id FOR SHARE")
                .bind(&nodes_with_new_copies)
                .execute(&mut *connection)
                .await?;
        }
        Ok(())
    }

    /// Nodes that get additional stored copies. A drain of these nodes must not finish at the same time.
    pub(super) fn nodes_with_new_copies(&self, view: &View) -> Vec<&'m str> {
        let mut nodes = BTreeSet::new();
        for &(id, row) in &self.chunks {
            let before: BTreeSet<&NodeId> = view.chunks.get(id).map(users).into_iter().flatten().collect();
            nodes.extend(
                users(row)
                    .filter(|node| !before.contains(node))
                    .map(NodeId::as_str),
            );
        }
        nodes.into_iter().collect()
    }

    pub(super) fn copies<'r>(&self, loaded: &'r Loaded) -> CopyChanges<'r>
    where
        'm: 'r,
    {
        let mut changes = CopyChanges::default();
        let known = |id: &ChunkId| {
            let row = loaded.view.chunks.get(id);
            let positions = loaded.positions.get(id);
            (
                row.map_or(&[][..], |row| &row.replicas),
                positions.map_or(&[][..], Vec::as_slice),
            )
        };
        for &(id, row) in &self.chunks {
            let (old, positions) = known(id);
            changes.add(id, old, positions, &row.replicas);
        }
        for &id in &self.deleted_chunks {
            let (old, positions) = known(id);
            changes.add(id, old, positions, &[]);
        }
        changes
    }
}

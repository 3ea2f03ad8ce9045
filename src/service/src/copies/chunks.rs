//! Chunks: locations, updates by nodes, and explanations of the placement.

use std::collections::BTreeMap;

use zephyrfs_core::command::{LocationChange, PAGE, UpdateChunkLocations};
use zephyrfs_core::copies::NodeLiveness;
use zephyrfs_core::engine::At;
use zephyrfs_core::id::{ChunkId, NodeId, Stage};
use zephyrfs_core::placement::{Purpose, explain};
use zephyrfs_core::row::{ChunkRow, CopyState, NodeStatus};
use zephyrfs_core::units::AppliedIndex;
use zephyrfs_core::{ReadSet, Rejection, View};
use zephyrfs_proto::coordinator as wire;
use zephyrfs_tls::Role;

use super::request::LocationsQuery;
use super::validate::ValidLocationUpdate;
use super::{Copies, validate};
use crate::base::{Fingerprinter, RequestContext, ServiceError, local_at};

/// A node from which a chunk can be fetched.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChunkLocation {
    /// Node id.
    pub node: NodeId,
    /// First address of the node; empty if it registered without one.
    pub address: String,
}

/// The nodes from which several chunks can be fetched.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FoundChunks {
    /// For each chunk in the order of the request; `None` if it is unknown.
    pub holders: Vec<Option<Vec<NodeId>>>,
    /// For each chunk, the [shards](ChunkRow::shard_names) of those nodes.
    pub shards: Vec<Vec<String>>,
    /// First address of each of these nodes.
    pub addresses: BTreeMap<NodeId, String>,
}

/// A chunk with its id.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChunkDetails {
    /// Chunk id.
    pub id: ChunkId,
    /// Stored row: content, home file and copies.
    pub chunk: ChunkRow,
}

/// Explanation of a chunk's placement.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChunkExplanation {
    /// Chunk id.
    pub chunk: ChunkId,
    /// Desired number of copies.
    pub wanted: u32,
    /// Existing copies.
    pub replicas: Vec<ExplainedCopy>,
    /// All nodes, with the reason if one cannot take a further copy.
    pub candidates: Vec<ExplainedCandidate>,
}

/// A copy and the status of its node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ExplainedCopy {
    /// Node id.
    pub node: NodeId,
    /// State of the copy: assigned, stored or deleting.
    pub state: CopyState,
    /// Status of the node; `None` if it does not exist.
    pub node_status: Option<NodeStatus>,
}

/// A candidate node for a further copy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ExplainedCandidate {
    /// Node id.
    pub node: NodeId,
    /// Reason why the node cannot take a copy; `None` if it can.
    pub exclusion: Option<String>,
}

impl Copies {
    /// Records that nodes store a chunk, or no longer store it.
    ///
    /// # Errors
    /// [`ServiceError`]; `UnknownOperation`, or `Rejected` if the chunk or a node does not exist.
    pub async fn update_chunk_locations(
        &self,
        update: wire::UpdateChunkLocationsRequest,
        context: RequestContext,
    ) -> Result<At<()>, ServiceError> {
        let ValidLocationUpdate {
            chunk,
            nodes,
            change,
            hash,
        } = validate::location_update(&self.base.limits, update)?;
        for node in &nodes {
            context.scope.check(node.as_str())?;
        }
        let operation = match change {
            LocationChange::Add => "add_chunk_locations",
            LocationChange::Remove => "remove_chunk_locations",
        };
        let fingerprint = Fingerprinter::of(operation)
            .text(chunk.as_str())
            .list(&nodes, |fingerprinter, node| fingerprinter.text(node.as_str()));
        let fingerprint = match &hash {
            Some(hash) => fingerprint.text(hash.as_str()).finish(),
            None => fingerprint.finish(),
        };
        let idempotency = self.base.idempotency(&context, || fingerprint)?;
        let command = UpdateChunkLocations {
            chunk,
            nodes,
            change,
            max_copies: self.base.settings().max_nodes_per_chunk,
            hash,
        };
        self.base.propose(command, idempotency, context.deadline).await
    }

    /// Returns the available nodes of a chunk. Nodes that confirmed their copy come first, assigned ones last.
    ///
    /// # Errors
    /// [`ServiceError`]; `Rejected` if the chunk does not exist.
    pub async fn find_chunk_locations(
        &self,
        query: LocationsQuery,
        context: RequestContext,
    ) -> Result<At<Vec<ChunkLocation>>, ServiceError> {
        let LocationsQuery {
            chunk_id,
            preferred_count,
        } = query;
        let id: ChunkId = validate::id(&self.base.limits, "chunk_id", chunk_id)?;
        let limit = validate::count_or_all("preferred_count", preferred_count)?;
        let At {
            index,
            value: mut view,
        } = self.view_of_chunks(std::slice::from_ref(&id), &context).await?;
        let successors = self.load_successors(&mut view, index, &context).await?;
        let chunk = require_chunk(&view, &id, index)?;
        let value = view
            .readable_nodes(chunk, &successors)
            .into_iter()
            .take(limit)
            .map(|(node, row)| ChunkLocation {
                node: node.clone(),
                address: row.client_address().to_owned(),
            })
            .collect();
        Ok(At { index, value })
    }

    /// Like [`Self::find_chunk_locations`], for several chunks in one read.
    ///
    /// # Errors
    /// [`ServiceError`]; `Forbidden` if one of them is outside of the caller's prefixes, unless `skip_forbidden`.
    pub async fn find_chunks(
        &self,
        chunk_ids: Vec<String>,
        skip_forbidden: bool,
        context: RequestContext,
    ) -> Result<At<FoundChunks>, ServiceError> {
        validate::at_most("chunk_ids", "ids", chunk_ids.len(), PAGE)?;
        let valid =
            |(position, id)| validate::id(&self.base.limits, format_args!("chunk_ids[{position}]"), id);
        let ids: Vec<ChunkId> = chunk_ids
            .into_iter()
            .enumerate()
            .map(valid)
            .collect::<Result<_, _>>()?;
        let At {
            index,
            value: mut view,
        } = self.read_chunks(&ids, &context).await?;
        if !skip_forbidden {
            check_scope(&ids, &view, &context)?;
        } else if context.scope.is_enforced() {
            view.chunks.retain(|_, chunk| is_within(chunk, &context));
        }
        let successors = self.load_successors(&mut view, index, &context).await?;
        let mut found = FoundChunks::default();
        for id in &ids {
            let holders = require_chunk(&view, id, index).ok().map(|chunk| {
                let nodes = view
                    .readable_nodes(chunk, &successors)
                    .into_iter()
                    .map(|(node, row)| {
                        let address = found.addresses.entry(node.clone());
                        address.or_insert_with(|| row.client_address().to_owned());
                        node.clone()
                    });
                nodes.collect()
            });
            let shards = view
                .chunks
                .get(id)
                .zip(holders.as_ref())
                .map(|(chunk, nodes)| chunk.shard_names(nodes));
            found.shards.push(shards.unwrap_or_default());
            found.holders.push(holders);
        }
        Ok(At { index, value: found })
    }

    /// Returns one chunk.
    ///
    /// # Errors
    /// [`ServiceError`]; `Rejected` if the chunk does not exist.
    pub async fn chunk(
        &self,
        chunk_id: String,
        with_deleted: bool,
        context: RequestContext,
    ) -> Result<At<ChunkDetails>, ServiceError> {
        let id: ChunkId = validate::id(&self.base.limits, "chunk_id", chunk_id)?;
        let At { index, value: view } = self.view_of_chunks(std::slice::from_ref(&id), &context).await?;
        let mut chunk = match view.referenced_chunk(&id) {
            Some(chunk) if with_deleted => chunk.clone(),
            _ => require_chunk(&view, &id, index)?.clone(),
        };
        // A joined node learns no names.
        if context
            .scope
            .identity()
            .is_some_and(|identity| identity.grants == [Role::JoinedNode.into()])
        {
            chunk.home = None;
        }
        let value = ChunkDetails { id, chunk };
        Ok(At { index, value })
    }

    /// Explains the placement of a chunk, and which nodes could take a further copy.
    ///
    /// # Errors
    /// [`ServiceError`]; `Rejected` if the chunk does not exist.
    pub async fn explain_chunk(
        &self,
        chunk_id: String,
        context: RequestContext,
    ) -> Result<At<ChunkExplanation>, ServiceError> {
        let id: ChunkId = validate::id(&self.base.limits, "chunk_id", chunk_id)?;
        let At { index, value: view } = self.view_of_chunks(std::slice::from_ref(&id), &context).await?;
        let chunk = require_chunk(&view, &id, index)?;
        // The chunk was read with the requested freshness; the nodes only need to be as recent.
        let nodes = self
            .placement
            .fresh_node_map(local_at(index), context.deadline)
            .await?;
        let replicas = chunk
            .replicas
            .iter()
            .map(|replica| ExplainedCopy {
                node: replica.node.clone(),
                state: replica.state,
                node_status: view.nodes.get(&replica.node).map(|node| node.status()),
            })
            .collect();
        let value = ChunkExplanation {
            wanted: u32::try_from(chunk.wanted_nodes(self.base.settings().replication_factor as usize))
                .unwrap_or(u32::MAX),
            replicas,
            candidates: explain(
                chunk,
                &nodes.candidates,
                &nodes.topology,
                self.base.settings().placement(),
                Purpose::New,
            )
            .into_iter()
            .map(|(node, verdict)| ExplainedCandidate {
                node,
                exclusion: verdict.err().map(|exclusion| exclusion.to_string()),
            })
            .collect(),
            chunk: id,
        };
        Ok(At { index, value })
    }

    /// Adds the nodes that may have the chunks of silent ones to a view, and returns them by the silent id.
    async fn load_successors(
        &self,
        view: &mut View,
        index: AppliedIndex,
        context: &RequestContext,
    ) -> Result<BTreeMap<NodeId, NodeId>, ServiceError> {
        let silent = view
            .nodes
            .iter()
            .filter(|(_, row)| !row.serves_reads() && !row.kind().keeps_its_id());
        let silent: Vec<_> = silent
            .map(|(id, row)| NodeLiveness::new(id, row, view.beats.get(id)))
            .collect();
        if silent.is_empty() {
            return Ok(BTreeMap::new());
        }
        let node_map = self.placement.cached_node_map(context.deadline).await?;
        let hint =
            |node: &NodeLiveness<'_>| Some((node.id.clone(), node_map.successors().hint_for(node)?.clone()));
        let successors: BTreeMap<_, _> = silent.iter().filter_map(hint).collect();
        if !successors.is_empty() {
            // The cached map may not know that a successor has stopped too.
            let reads = ReadSet {
                nodes: successors.values().cloned().collect(),
                ..ReadSet::default()
            };
            let current = self
                .base
                .view("the nodes", reads, local_at(index), context.deadline)
                .await?;
            view.nodes.extend(current.value.nodes);
        }
        Ok(successors)
    }

    async fn view_of_chunks(
        &self,
        ids: &[ChunkId],
        context: &RequestContext,
    ) -> Result<At<View>, ServiceError> {
        let view = self.read_chunks(ids, context).await?;
        check_scope(ids, &view.value, context)?;
        Ok(view)
    }

    async fn read_chunks(&self, ids: &[ChunkId], context: &RequestContext) -> Result<At<View>, ServiceError> {
        let reads = ReadSet {
            chunks: ids.to_vec(),
            copy_nodes: true,
            ..ReadSet::default()
        };
        self.base
            .view("the chunk", reads, context.freshness, context.deadline)
            .await
    }
}

/// The answer for an unknown chunk is the same, so it does not show what others have stored.
fn check_scope(ids: &[ChunkId], view: &View, context: &RequestContext) -> Result<(), ServiceError> {
    ids.iter().try_for_each(|id| {
        let is_within = view.chunks.get(id).is_some_and(|chunk| is_within(chunk, context));
        context.scope.require(is_within, format_args!("chunk {id}"))
    })
}

fn is_within(chunk: &ChunkRow, context: &RequestContext) -> bool {
    let scope = &context.scope;
    scope.prefixes().is_none()
        || chunk
            .home
            .as_ref()
            .is_some_and(|home| scope.reach().includes(home.parts().0))
}

/// Returns the chunk if it belongs to a file or an upload.
fn require_chunk<'a>(
    view: &'a View,
    id: &ChunkId,
    index: AppliedIndex,
) -> Result<&'a ChunkRow, ServiceError> {
    let chunk = view
        .referenced_chunk(id)
        .filter(|chunk| chunk.stage() != Some(Stage::Deleted));
    chunk.ok_or_else(|| ServiceError::Rejected {
        rejection: Rejection::ChunkNotFound { chunk: id.clone() },
        index,
    })
}

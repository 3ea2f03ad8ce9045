//! Decides when a storage node with a shard may read the other shards, for a client that wants the whole chunk.

use zephyrfs_core::ReadSet;
use zephyrfs_core::engine::Freshness;
use zephyrfs_core::id::{ChunkId, NodeId};
use zephyrfs_core::row::{CopyState, strength_of};
use zephyrfs_proto::coordinator as wire;
use zephyrfs_tls::{ChunkOperation, Permission};

use super::{Access, Verdict};
use crate::base::validate::invalid;
use crate::base::{Reach, RequestContext, ServiceError};

/// The operation with which such a node asks for tickets.
pub(super) const ASSEMBLE: &str = "assemble";

impl Access {
    /// Checks that the caller has a shard of the one chunk that it names. Returns the running nodes with shards, including the caller.
    ///
    /// A node could claim a shard of any chunk. So it gets tickets only for a client's ticket.
    pub(super) async fn permit_assembly(
        &self,
        places: &[(ChunkId, NodeId)],
        client_ticket: String,
        context: &RequestContext,
    ) -> Result<Vec<wire::ShardHolder>, ServiceError> {
        let [(id, node)] = places else {
            return invalid("chunks", "must name one chunk, on the node that assembles it");
        };
        let forbidden = |reason| Err(ServiceError::Forbidden { reason });
        let identity = context.scope.identity();
        if let Some(identity) = identity {
            let is_that_node = match identity.reach(Permission::ActForNode) {
                Some(Reach::OwnNode) => identity.node.as_ref() == Some(node),
                reach => reach == Some(Reach::All),
            };
            if !is_that_node {
                return forbidden(format!(
                    "{} may not assemble chunks as node {node}",
                    identity.name
                ));
            }
        }
        let reads = ReadSet {
            chunks: vec![id.clone()],
            copy_nodes: true,
            ..ReadSet::default()
        };
        let reading = self
            .base
            .view("the chunk", reads, Freshness::default(), context.deadline);
        let view = reading.await?.value;
        let Some(chunk) = view.referenced_chunk(id).filter(|chunk| {
            chunk.form_on(node).shard().is_some() && chunk.nodes_stored_first().any(|holder| holder == node)
        }) else {
            return forbidden(format!("node {node} is not known to have a shard of chunk {id}"));
        };
        let mut holders = Vec::new();
        for other in chunk.nodes_stored_first() {
            let row = view.nodes.get(other).filter(|row| row.serves_reads());
            let copy = chunk
                .copy_on(other)
                .filter(|copy| copy.state != CopyState::Fetching);
            if let Some((row, copy)) = row.zip(copy) {
                let shards = copy.readable_shards();
                holders.extend(shards.map(|shard| (other, row.client_address(), shard)));
            }
        }
        if strength_of(holders.iter().map(|(.., shard)| Some(*shard))) == 0 {
            return forbidden(format!("too few shards of chunk {id} are on running nodes"));
        }
        let needs_tickets = holders
            .iter()
            .any(|(_, address, _)| address.to_ascii_lowercase().starts_with("https://"));
        if identity.is_some() && needs_tickets {
            let check = wire::CheckTicketRequest {
                ticket: client_ticket,
                node_id: node.to_string(),
                chunk_id: id.to_string(),
                operation: ChunkOperation::Read.as_str().to_owned(),
                ..wire::CheckTicketRequest::default()
            };
            if !matches!(
                self.check_ticket(check, context.clone()).await?,
                Verdict::Permitted(_)
            ) {
                context.scope.forbid(format!(
                    "node {node} needs a client's ticket to assemble chunk {id}"
                ))?;
            }
        }
        let holders = holders
            .into_iter()
            .map(|(node, address, shard)| wire::ShardHolder {
                node_id: node.to_string(),
                shard: shard.to_string(),
                address: address.to_owned(),
            });
        Ok(holders.collect())
    }
}

//! Decides to which nodes a storage node may forward an upload.

use std::collections::BTreeMap;

use zephyrfs_core::ReadSet;
use zephyrfs_core::engine::Freshness;
use zephyrfs_core::id::{ChunkId, NodeId};
use zephyrfs_core::row::CopyState;
use zephyrfs_tls::Permission;

use super::Access;
use crate::base::{RequestContext, ServiceError};

/// The operation with which a node asks for tickets to write the copies that it forwards.
pub(super) const FORWARD: &str = "forward";

impl Access {
    /// Checks that the caller holds each chunk, and that its node is assigned a copy and lacks it. Returns the sizes of the chunks.
    ///
    /// A client names these nodes, so the rule for them applies even without authorization.
    pub(super) async fn permit_forwarding(
        &self,
        places: &[(ChunkId, NodeId)],
        context: &RequestContext,
    ) -> Result<BTreeMap<ChunkId, u64>, ServiceError> {
        let identity = context.scope.identity();
        if let Some(identity) = identity
            && identity.reach(Permission::ActForNode).is_none()
        {
            let reason = format!("{} is no storage node, and may not forward chunks", identity.name);
            return Err(ServiceError::Forbidden { reason });
        }
        let sender = identity.and_then(|identity| identity.node.as_ref());
        let reads = ReadSet {
            chunks: places.iter().map(|(chunk, _)| chunk.clone()).collect(),
            ..ReadSet::default()
        };
        let reading = self
            .base
            .view("the chunks", reads, Freshness::default(), context.deadline);
        let view = reading.await?.value;
        let mut sizes = BTreeMap::new();
        for (id, node) in places {
            let chunk = view.referenced_chunk(id);
            let Some(chunk) = chunk.filter(|chunk| chunk.state_on(node) == Some(CopyState::Assigned)) else {
                let reason = format!("node {node} does not wait for an upload of chunk {id}");
                return Err(ServiceError::Forbidden { reason });
            };
            if let Some(sender) = sender
                && chunk.state_on(sender) != Some(CopyState::Stored)
            {
                let reason = format!("node {sender} has no copy of chunk {id} to forward");
                return Err(ServiceError::Forbidden { reason });
            }
            sizes.insert(id.clone(), chunk.size.get());
        }
        Ok(sizes)
    }
}

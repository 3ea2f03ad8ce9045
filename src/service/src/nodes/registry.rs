//! Registration, removal and queries of storage nodes.

use std::collections::BTreeSet;
use std::iter;
use std::sync::Arc;
use std::time::Instant;

use tracing::{info, warn};
use zephyrfs_core::Rejection;
use zephyrfs_core::command::{RegisterNode, ReviewDisks, UnregisterNode};
use zephyrfs_core::engine::{At, NodeWithHeartbeat};
use zephyrfs_core::id::NodeId;
use zephyrfs_core::row::capability::CLUSTER_ID;
use zephyrfs_core::row::{HeartbeatRow, NodeRow, NodeStatus};
use zephyrfs_core::units::Timestamp;
use zephyrfs_core::window;
use zephyrfs_proto::coordinator as wire;
use zephyrfs_runtime::clock;
use zephyrfs_runtime::json_field::json;

use super::request::{ActiveNodesQuery, NodeListQuery, NodeRegistration};
use super::validate::ValidRegistration;
use super::{Nodes, validate};
use crate::base::commands::Registration;
use crate::base::{
    Credential, Fingerprinter, ListPage, RequestContext, ServiceError, decode_token, encode_token,
};
use crate::placement::{admit, node_bytes};

/// Result of registering a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RegisteredNode {
    /// Id of the node, assigned if the request had none.
    pub node: NodeId,
    /// First addresses of up to five other active nodes.
    pub peers: Vec<String>,
    /// The id was already registered.
    pub known: bool,
    /// Id of the cluster.
    pub cluster_id: String,
    /// See [`Nodes::heartbeat_interval_ms`].
    pub heartbeat_interval_ms: u32,
}

/// Memory of the nodes in one page. Their message is smaller, so it is within the default limit of gRPC clients.
const MAX_PAGE_BYTES: usize = 4 << 20;

/// Returns true if a text has the form of a cluster id. Operators may use the same capability for names of their own.
fn is_cluster_id(text: &str) -> bool {
    text.len() == 32 && text.bytes().all(|digit| digit.is_ascii_hexdigit())
}

/// A node with its last heartbeat.
#[derive(Debug, Clone, PartialEq)]
pub struct NodeDetails {
    /// Node id.
    pub id: NodeId,
    /// Stored row: the registration and the state.
    pub node: Arc<NodeRow>,
    /// Last heartbeat, including one that is not recorded yet on this replica; `None` if the node never sent one.
    pub beat: Option<HeartbeatRow>,
    /// Set while the node is held down for flapping: the end of the hold, and the number of consecutive returns that
    /// did not last. Until then it is a last choice for new chunks and gets no copies from repair.
    pub flapping: Option<(Timestamp, u32)>,
}

impl NodeDetails {
    /// Creates the details as of `now`. A node counts as flapping from its second return on, and only during the hold;
    /// after that the count only matters when it falls silent again.
    fn at(now: Timestamp, id: NodeId, (node, beat): NodeWithHeartbeat) -> Self {
        let contact = node.contact;
        let is_flapping = contact.returns > 1 && contact.is_held(now);
        Self {
            id,
            node,
            beat,
            flapping: is_flapping.then_some((contact.held_until, contact.returns)),
        }
    }

    /// Returns the status that combines desired and observed state.
    pub fn status(&self) -> NodeStatus {
        self.node.status()
    }

    /// Returns true if a drain has emptied the node; `None` if it is not draining.
    pub fn drained(&self) -> Option<bool> {
        self.node.drain().map(|drain| drain.done_at.is_some())
    }
}

impl Nodes {
    /// Registers a new node or updates a registered one.
    ///
    /// # Errors
    /// [`ServiceError`].
    pub async fn register_node(
        &self,
        registration: NodeRegistration,
        context: RequestContext,
    ) -> Result<At<RegisteredNode>, ServiceError> {
        let registration = validate::registration(&self.base.limits, registration)?;
        let idempotency = self
            .base
            .idempotency(&context, || fingerprint_of(&registration))?;
        let ValidRegistration {
            node,
            addresses,
            capacity,
            mut capabilities,
        } = registration;
        window::check_node(&capabilities)?;
        context
            .scope
            .check_outsider(node.as_ref().map_or("", NodeId::as_str))?;
        self.access
            .impose(&addresses, &mut capabilities, &context)
            .await?;
        let (caller, is_unnamed) = (context.scope.node(), node.is_none());
        let own = caller.and_then(|caller| caller.node.clone());
        let node = node
            .or(own.filter(|_| context.scope.is_enforced()))
            .unwrap_or_else(|| self.base.ids.node());
        // Most clients cannot put these in a URL, so an operator could not drain the node.
        if caller.is_some() && matches!(node.as_str(), "." | "..") {
            context
                .scope
                .forbid(format!("a storage node must not choose the id {node}"))?;
        }
        match caller.map(|caller| (&caller.node, &caller.credential)) {
            Some((None, Credential::Token(token))) => {
                self.access.assign_token(token, &node, &context).await?
            }
            // With enforcement it would have got its own id.
            _ if is_unnamed => {}
            _ => context.scope.check(node.as_str())?,
        }
        let peers = {
            let cached = self.placement.cached_nodes(context.deadline).await?;
            if let Some(limit) = self.base.limits.max_node_bytes {
                admit(
                    &cached,
                    &node,
                    node_bytes(&node, &addresses, &capabilities),
                    limit,
                )?;
            }
            cached.map.peers_for(&node, self.base.ids.seed())
        };
        let cluster_id = self.base.engine.status().cluster_id;
        let last_cluster = capabilities.get(CLUSTER_ID).filter(|id| is_cluster_id(id));
        let is_foreign = last_cluster.is_some_and(|last| *last != cluster_id);
        let is_ahead = is_foreign || self.detect_rollback(&context).await?;
        if is_ahead {
            self.doubt_copies_of(&node, context.deadline).await?;
        }
        let command = RegisterNode {
            node: node.clone(),
            resumes: !is_ahead && context.process.as_ref().is_some_and(|process| process.resumes),
            is_foreign,
            addresses: addresses.clone(),
            capacity,
            capabilities,
            peers,
            inactive_after: self.base.settings().node_inactive_after.into(),
        };
        let At { index, value } = self.base.propose(command, idempotency, context.deadline).await?;
        // A retry with the same idempotency key gets the id that the first request was assigned.
        let Registration::Done { node, peers, known } = value else {
            return Err(ServiceError::Rejected {
                rejection: Rejection::NodeInUse { node },
                index,
            });
        };
        info!(node_id = %node, addresses = json(&addresses), capacity = capacity.get(), known, "Node registered");
        let value = RegisteredNode {
            node,
            peers,
            known,
            cluster_id,
            heartbeat_interval_ms: self.heartbeat_interval_ms(),
        };
        Ok(At { index, value })
    }

    /// Returns the interval at which nodes should send heartbeats, in milliseconds.
    pub fn heartbeat_interval_ms(&self) -> u32 {
        u32::try_from(self.base.configured.heartbeat_interval.as_millis()).unwrap_or(u32::MAX)
    }

    /// Puts the copies of a node in doubt that last registered in another cluster, or before the state was restored.
    async fn doubt_copies_of(&self, node: &NodeId, deadline: Option<Instant>) -> Result<(), ServiceError> {
        let command = ReviewDisks {
            restored: vec![node.clone()],
            ..ReviewDisks::default()
        };
        self.base.propose(command, None, deadline).await?;
        warn!(
            node_id = %node,
            "The node last registered in another cluster, or in a newer state. Its copies are not trusted until it has sent an inventory"
        );
        Ok(())
    }

    /// Unregisters a node permanently. Repeating it has no effect.
    ///
    /// # Errors
    /// [`ServiceError`]; `Rejected` if the node is not known.
    pub async fn unregister_node(
        &self,
        removal: wire::UnregisterNodeRequest,
        context: RequestContext,
    ) -> Result<At<()>, ServiceError> {
        let wire::UnregisterNodeRequest { node_id, reason } = removal;
        let node: NodeId = validate::id(&self.base.limits, "node_id", node_id)?;
        context.scope.check(node.as_str())?;
        let reason = validate::free_text("reason", reason, self.base.limits.max_name_length)?;
        let fingerprint = Fingerprinter::of("unregister_node")
            .text(node.as_str())
            .text(&reason)
            .finish();
        let idempotency = self.base.idempotency(&context, || fingerprint)?;
        let command = UnregisterNode {
            node: node.clone(),
            reason: reason.clone(),
        };
        let At { index, .. } = self.base.propose(command, idempotency, context.deadline).await?;
        self.pending_beats.forget(&node);
        info!(node_id = %node, reason, "Node unregistered");
        Ok(At { index, value: () })
    }

    /// Returns one node.
    ///
    /// # Errors
    /// [`ServiceError`]; `Rejected` if the node does not exist.
    pub async fn node(
        &self,
        node_id: String,
        context: RequestContext,
    ) -> Result<At<NodeDetails>, ServiceError> {
        let id: NodeId = validate::id(&self.base.limits, "node_id", node_id)?;
        let At { index, value: view } = self
            .base
            .view_of_node(&id, context.freshness, context.deadline)
            .await?;
        let Some(node) = view.nodes.get(&id).map(Arc::clone) else {
            let rejection = Rejection::NodeNotFound { node: id };
            return Err(ServiceError::Rejected { rejection, index });
        };
        let (recorded, now) = (view.beats.get(&id).copied(), self.base.now());
        let beat = self.pending_beats.newest(&id, &node, recorded, now, clock::now());
        let value = NodeDetails::at(now, id, (node, beat));
        Ok(At { index, value })
    }

    /// Returns active nodes, longest uptime first.
    ///
    /// # Errors
    /// [`ServiceError`].
    pub async fn active_nodes(
        &self,
        query: ActiveNodesQuery,
        context: RequestContext,
    ) -> Result<At<Vec<NodeDetails>>, ServiceError> {
        let ActiveNodesQuery { limit, exclude } = query;
        let limit = validate::count_or_all("limit", limit)?;
        let exclude: BTreeSet<NodeId> = validate::node_ids(&self.base.limits, "exclude_nodes", exclude)?
            .into_iter()
            .collect();
        let At { index, value } = self.all_nodes(&context).await?;
        let active = value
            .into_iter()
            .filter(|node| node.status() == NodeStatus::Active && !exclude.contains(&node.id))
            .collect();
        let value = longest_uptime_first(active, limit);
        Ok(At { index, value })
    }

    /// Returns a page of nodes, optionally of one status. Unregistered nodes have the status inactive.
    ///
    /// # Errors
    /// [`ServiceError`].
    pub async fn list_nodes(
        &self,
        query: NodeListQuery,
        context: RequestContext,
    ) -> Result<At<ListPage<NodeDetails>>, ServiceError> {
        let NodeListQuery { id, status, page } = query;
        let id: Option<NodeId> = id
            .map(|id| validate::id(&self.base.limits, "id", id))
            .transpose()?;
        let status = validate::status(&status)?;
        let limit = validate::page_size(&self.base.limits, page.limit)?;
        let after: Option<NodeId> = decode_token(&self.base.limits, &page.token)?;
        let At { index, value } = self.all_nodes(&context).await?;
        let mut matching = value
            .into_iter()
            .filter(|node| after.as_ref().is_none_or(|after| node.id > *after))
            .filter(|node| id.as_ref().is_none_or(|id| node.id == *id))
            .filter(|node| status.is_none_or(|status| node.status() == status))
            .peekable();
        let mut bytes = 0;
        let mut fits = |details: &NodeDetails| {
            let is_first = bytes == 0;
            bytes += node_bytes(
                &details.id,
                &details.node.addresses,
                &details.node.listed_capabilities(),
            );
            is_first || bytes <= MAX_PAGE_BYTES
        };
        let items: Vec<_> = iter::from_fn(|| matching.next_if(&mut fits))
            .take(limit)
            .collect();
        let has_more = matching.next().is_some();
        let next_page_token = items
            .last()
            .filter(|_| has_more)
            .map(|last| encode_token(last.id.as_str()));
        let value = ListPage {
            items,
            next_page_token,
        };
        Ok(At { index, value })
    }

    /// Returns all nodes by id, including heartbeats that are not recorded yet on this replica.
    pub(crate) async fn all_nodes(
        &self,
        context: &RequestContext,
    ) -> Result<At<Vec<NodeDetails>>, ServiceError> {
        let nodes = self.base.engine.nodes(context.freshness);
        let At { index, mut value } = self
            .base
            .read("the list of nodes", context.deadline, nodes)
            .await?;
        let now = self.base.now();
        self.pending_beats.merge_into(&mut value, now, clock::now());
        let value = value
            .into_iter()
            .map(|(id, node)| NodeDetails::at(now, id, node))
            .collect();
        Ok(At { index, value })
    }
}

/// Returns the first `limit` nodes, ordered by uptime, then registration time, then id.
pub(crate) fn longest_uptime_first(mut nodes: Vec<NodeDetails>, limit: usize) -> Vec<NodeDetails> {
    let rank = |a: &NodeDetails, b: &NodeDetails| {
        let uptime = |node: &NodeDetails| node.beat.map_or(0, |beat| beat.stats.uptime_seconds);
        uptime(b)
            .cmp(&uptime(a))
            .then_with(|| a.node.registered_at.cmp(&b.node.registered_at))
            .then_with(|| a.id.cmp(&b.id))
    };
    if limit < nodes.len() {
        // Selecting a few of very many nodes needs no full sort.
        nodes.select_nth_unstable_by(limit, rank);
        nodes.truncate(limit);
    }
    nodes.sort_unstable_by(rank);
    nodes
}

fn fingerprint_of(registration: &ValidRegistration) -> zephyrfs_core::row::Fingerprint {
    let ValidRegistration {
        node,
        addresses,
        capacity,
        capabilities,
    } = registration;
    let capabilities: Vec<_> = capabilities.iter().collect();
    Fingerprinter::of("register_node")
        .text(node.as_ref().map_or("", NodeId::as_str))
        .list(addresses, |fingerprinter, address| fingerprinter.text(address))
        .number(capacity.get())
        .list(&capabilities, |fingerprinter, (key, value)| {
            fingerprinter.text(key).text(value)
        })
        .finish()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::sync::Arc;

    use zephyrfs_core::id::NodeId;
    use zephyrfs_core::row::{DesiredState, HeartbeatRow, NodeRow, NodeStats, ObservedState};
    use zephyrfs_core::units::{ByteSize, Timestamp};

    use super::{NodeDetails, longest_uptime_first};

    fn node(id: &str, registered_at: u64, uptime_seconds: Option<u64>) -> NodeDetails {
        NodeDetails {
            id: NodeId::from(id),
            node: Arc::new(NodeRow {
                addresses: Vec::new(),
                capacity: ByteSize::ZERO,
                capabilities: BTreeMap::new(),
                registered_at: Timestamp::from_millis(registered_at),
                desired: DesiredState::InService,
                observed: ObservedState::Active,
                contact: zephyrfs_core::row::Contact::default(),
                ..NodeRow::default()
            }),
            beat: uptime_seconds.map(|uptime_seconds| HeartbeatRow {
                at: Timestamp::EPOCH,
                stats: NodeStats {
                    uptime_seconds,
                    ..NodeStats::default()
                },
            }),
            flapping: None,
        }
    }

    #[test]
    fn nodes_are_ranked_by_uptime_then_age_then_id() {
        let nodes = vec![
            node("never-beat", 1, None),
            node("young", 9, Some(50)),
            node("b", 5, Some(50)),
            node("a", 5, Some(50)),
            node("longest", 9, Some(60)),
        ];
        for limit in 0..=6 {
            let ids: Vec<_> = longest_uptime_first(nodes.clone(), limit)
                .iter()
                .map(|node| node.id.to_string())
                .collect();
            let expected = ["longest", "a", "b", "young", "never-beat"];
            assert_eq!(ids, expected[..limit.min(5)]);
        }
    }
}

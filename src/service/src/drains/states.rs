//! Changes of a node's desired state, and the warnings about them.

use std::fmt;

use tracing::info;
use zephyrfs_core::NodeMap;
use zephyrfs_core::command::{NodeStateChange, SetNodeState};
use zephyrfs_core::copies::NodeLookup as _;
use zephyrfs_core::engine::{At, Freshness};
use zephyrfs_core::id::NodeId;
use zephyrfs_core::placement::Candidate;
use zephyrfs_core::row::capability::CHUNKS_HTTP;
use zephyrfs_core::row::{AfterDrain, NodeStatus, Usage};

use super::{Drains, validate};
use crate::base::{Fingerprinter, RequestContext, ServiceError, local_at, with_margin};

/// Change of a node's desired state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum NodeStateRequest {
    /// Returns the node to service.
    Activate,
    /// Moves all chunks to other nodes.
    Drain {
        /// Starts the drain even if the other nodes cannot take the chunks.
        force: bool,
    },
    /// Moves all chunks to other nodes, then unregisters the node.
    Decommission {
        /// Starts the drain even if the other nodes cannot take the chunks.
        force: bool,
    },
    /// Cancels a drain; the node keeps its remaining chunks.
    CancelDrain,
    /// Puts the node into maintenance, so that repair waits for it.
    Maintain {
        /// Duration, such as `30m`, `2h` or `90s`.
        span: String,
    },
}

/// Result of a change of a node's desired state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeStateSet {
    /// New status of the node.
    pub status: NodeStatus,
    /// Set if the drain certainly cannot finish yet.
    pub blocker: Option<TooFewNodes>,
    /// Set if maintenance has ended a drain, or if data may be unreadable while the node is stopped.
    pub warning: Option<String>,
}

impl fmt::Display for NodeStateSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.status)?;
        if let Some(warning) = &self.warning {
            write!(f, "; WARNING: {warning}")?;
        }
        match self.blocker {
            None => Ok(()),
            Some(TooFewNodes { others, wanted }) => write!(
                f,
                "; the drain cannot finish until nodes are added or return to service: it has chunks that need {wanted} copies on different nodes, \
                 and only {others} other nodes are in service"
            ),
        }
    }
}

/// There are fewer other nodes in service than desired copies of a chunk, so some copies must stay on the node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TooFewNodes {
    /// Other nodes in service.
    pub others: usize,
    /// Desired copies of that chunk.
    pub wanted: usize,
}

impl Drains {
    /// Changes the desired state of a node. Returns its new status, and the reason why a drain cannot finish yet.
    ///
    /// # Errors
    /// [`ServiceError`]; `Rejected` if the node does not exist or was unregistered.
    pub async fn set_node_state(
        &self,
        node_id: String,
        request: NodeStateRequest,
        context: RequestContext,
    ) -> Result<At<NodeStateSet>, ServiceError> {
        context.scope.check(&node_id)?;
        let node: NodeId = validate::id(&self.base.limits, "node_id", node_id)?;
        let change = self.permitted_change(&request, &context)?;
        let operation = Fingerprinter::of("set_node_state").text(node.as_str());
        let fingerprint = match change {
            NodeStateChange::Activate => operation.text("activate"),
            NodeStateChange::Drain {
                then: AfterDrain::Stay,
            } => operation.text("drain"),
            NodeStateChange::Drain {
                then: AfterDrain::Remove,
            } => operation.text("decommission"),
            NodeStateChange::CancelDrain => operation.text("cancel drain"),
            NodeStateChange::Maintain { span } => operation.text("maintain").number(span.get()),
            NodeStateChange::Pause { span, .. } => operation.text("pause").number(span.get()),
            NodeStateChange::Leave => operation.text("leave"),
            NodeStateChange::Resume => operation.text("resume"),
            NodeStateChange::CancelLeave => operation.text("cancel leave"),
        }
        .finish();
        let idempotency = self.base.idempotency(&context, || fingerprint)?;
        let factor = self.base.settings().replication_factor as usize;
        let wanted = if change.drains() {
            self.copies_to_drain(&node, context.deadline).await?
        } else {
            None
        };
        // A drain can be cancelled, and existing scripts drain nodes of small networks, so one other node is enough. A
        // decommission removes the node, so the others must be able to hold the desired copies. A policy that asks for more
        // than the replication factor only causes a warning.
        let others_needed = match request {
            NodeStateRequest::Drain { force: false } => Some((AfterDrain::Stay, 1)),
            NodeStateRequest::Decommission { force: false } => {
                Some((AfterDrain::Remove, wanted.unwrap_or(factor).min(factor)))
            }
            _ => None,
        };
        if let Some((then, others_needed)) = others_needed {
            self.check_drain(&node, then, others_needed, context.deadline)
                .await?;
        }
        let (mut warnings, mut missing) = (Vec::new(), Usage::default());
        if change.drains() {
            let node_map = self
                .placement
                .fresh_node_map(Freshness::default(), context.deadline)
                .await?;
            warnings.extend(protocol_warning(&node, wanted.unwrap_or(factor), &node_map));
            if let Some(row) = node_map.node(&node) {
                (missing, _) = self.copies_on_missing_disks(&node, row, context.deadline).await?;
            }
        }
        let is_maintenance = matches!(request, NodeStateRequest::Maintain { .. });
        let ends_drain = is_maintenance && {
            let view = self
                .base
                .view_of_node(&node, Freshness::default(), context.deadline)
                .await?;
            view.value.nodes.values().any(|row| row.drain().is_some())
        };
        let command = SetNodeState {
            node: node.clone(),
            change,
            missing,
        };
        let At { index, value: status } = self.base.propose(command, idempotency, context.deadline).await?;
        info!(node_id = %node, ?change, %status, "Node state set");
        if ends_drain {
            warnings.push(
                "this has ended the node's drain, so it gets new chunks afterwards unless you drain it again"
                    .to_owned(),
            );
        }
        // After the write, so that the later of two concurrent requests sees the other.
        let mut blocker = None;
        if let Some(wanted) = wanted {
            match self
                .placement
                .fresh_node_map(local_at(index), with_margin(context.deadline))
                .await
            {
                Ok(node_map) => {
                    blocker = drain_blocker(&node, wanted, &node_map);
                    warnings.extend(sleep_warning(&node_map));
                }
                Err(error) => warnings.push(format!(
                    "cannot check if enough nodes remain ({error}); see `coordinator status`"
                )),
            }
        }
        if is_maintenance {
            warnings.extend(self.stop_warning(&node, context.deadline).await);
        }
        let warning = (!warnings.is_empty()).then(|| warnings.join("; "));
        let value = NodeStateSet {
            status,
            blocker,
            warning,
        };
        Ok(At { index, value })
    }

    /// Returns the change for a request. That of a storage node is one that cannot override an operator.
    fn permitted_change(
        &self,
        request: &NodeStateRequest,
        context: &RequestContext,
    ) -> Result<NodeStateChange, ServiceError> {
        let change = validate::node_state(request)?;
        if context.scope.node().is_none() {
            return Ok(change);
        }
        if matches!(
            request,
            NodeStateRequest::Drain { .. } | NodeStateRequest::Decommission { force: true }
        ) {
            context
                .scope
                .forbid("only an operator may force a drain".to_owned())?;
        }
        if !context.scope.is_enforced() {
            return Ok(change);
        }
        validate::own_request(change, self.base.settings().max_away)
    }
}

fn others_in_service<'m>(node: &'m NodeId, node_map: &'m NodeMap) -> impl Iterator<Item = &'m Candidate> {
    node_map
        .candidates
        .iter()
        .filter(move |other| other.id != *node && other.unfit.is_none())
}

/// Returns the reason if the other nodes are too few for `wanted` copies.
pub(crate) fn drain_blocker(node: &NodeId, wanted: usize, node_map: &NodeMap) -> Option<TooFewNodes> {
    let others = others_in_service(node, node_map).count();
    (others < wanted).then_some(TooFewNodes { others, wanted })
}

fn sleep_warning(node_map: &NodeMap) -> Option<String> {
    (!node_map.only_sleepers().is_empty())
        .then(|| "all remaining nodes may sleep, so files will be unreadable while they do".to_owned())
}

/// Returns a warning if some other nodes cannot fetch chunks from this one, and fewer than `wanted` can.
pub(crate) fn protocol_warning(node: &NodeId, wanted: usize, node_map: &NodeMap) -> Option<String> {
    let others = others_in_service(node, node_map)
        .filter(|other| other.kind.fetches_over_http())
        .count();
    let wanted = wanted.min(others_in_service(node, node_map).count());
    let row = node_map.node(node)?;
    (row.kind().serves_only_http() && !row.is_drained() && others < wanted).then(|| {
        format!(
            "only {others} other nodes in service have the capability {CHUNKS_HTTP}, which they need to \
             take over its chunks; the drain may not finish until you add such nodes"
        )
    })
}

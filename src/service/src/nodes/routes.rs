//! Says who has reached each address of a node.

use zephyrfs_core::NodeMap;
use zephyrfs_core::engine::At;
use zephyrfs_core::row::Reach;
use zephyrfs_core::row::route::{Check, Route};
use zephyrfs_core::sites::advice;
use zephyrfs_proto::rest::NodeRoute;

use super::{NodeDetails, Nodes};
use crate::base::{RequestContext, ServiceError};

/// A node with the evidence about its addresses.
#[derive(Debug)]
pub struct NodeWithRoutes {
    /// The node.
    pub details: NodeDetails,
    /// Its addresses; empty if there is nothing to say about them.
    pub routes: Vec<NodeRoute>,
    /// What to change so that all clients reach it directly.
    pub advice: Option<&'static str>,
}

impl Nodes {
    /// Like [`Self::node`], with the evidence about its addresses.
    ///
    /// # Errors
    /// [`ServiceError`]; `Rejected` if the node does not exist.
    pub async fn node_with_routes(
        &self,
        node_id: String,
        context: RequestContext,
    ) -> Result<At<NodeWithRoutes>, ServiceError> {
        let deadline = context.deadline;
        let At {
            index,
            value: details,
        } = self.node(node_id, context).await?;
        let row = &details.node;
        let mut routes = Vec::new();
        let mut what_to_change = None;
        if row.kind().can_be_verified() {
            let nodes = self.placement.cached_node_map(deadline).await?;
            what_to_change = advice(row, nodes.sites().exposure(&details.id));
            if row.reports_routes() || row.routes().any(|route| route.sighting.is_some()) {
                routes = row.routes().map(|route| describe(route, &nodes)).collect();
            }
        }
        let value = NodeWithRoutes {
            details,
            routes,
            advice: what_to_change,
        };
        Ok(At { index, value })
    }
}

fn describe(route: Route<'_>, nodes: &NodeMap) -> NodeRoute {
    let mut reached_by = Vec::new();
    if matches!(route.check, Check::Public | Check::Reached) {
        let tester = if route.relay.is_some() {
            "the node itself"
        } else {
            "the coordinator"
        };
        reached_by.push(tester.to_owned());
    }
    if let Some(sighting) = route.sighting
        && let Some(witness) = nodes
            .nodes()
            .find(|node| Reach::digest(node.id) == sighting.witness)
    {
        reached_by.push(witness.id.to_string());
    }
    let kind = match route.relay {
        Some(_) => "relay",
        None if route.is_private() => "local",
        None => "direct",
    };
    NodeRoute {
        address: route.address.to_owned(),
        kind: kind.to_owned(),
        reached_by,
        has_failed: route.check == Check::Failed,
    }
}

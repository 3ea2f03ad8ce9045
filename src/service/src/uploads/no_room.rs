//! Explains why no node can take a chunk.

use std::collections::BTreeMap;
use std::time::Instant;

use zephyrfs_core::Rejection;
use zephyrfs_core::engine::At;
use zephyrfs_core::row::NodeStatus;
use zephyrfs_core::units::AppliedIndex;

use super::Uploads;
use crate::base::{RequestContext, ServiceError};
use crate::nodes::NodeDetails;

const FULL: &str = "active but too full";

/// Space that belongs to no file.
const HIDDEN_USE: &str = "; deleted files and earlier versions keep their space until they expire or `coordinator file purge` frees it, \
                          unfinished uploads reserve space until `coordinator file abort`, and failed ones keep theirs for coordinator.gc_grace";

impl Uploads {
    /// Adds the states of the nodes to the rejection of a file for which no node has room.
    pub(super) async fn no_room(
        &self,
        rejection: Rejection,
        capability: &str,
        index: AppliedIndex,
        deadline: Option<Instant>,
    ) -> ServiceError {
        let context = RequestContext {
            deadline,
            ..RequestContext::default()
        };
        // Without them, the rejection is still correct.
        match self.nodes.all_nodes(&context).await {
            Ok(At { value: nodes, .. }) => {
                let counts = count_states(&nodes, capability);
                let description = if counts.is_empty() && !nodes.is_empty() {
                    format!("no storage node has the capability {capability}")
                } else {
                    describe(&counts)
                };
                ServiceError::NoRoom {
                    rejection,
                    nodes: description,
                    has_full_nodes: counts.contains_key(FULL),
                    index,
                }
            }
            Err(_) => ServiceError::Rejected { rejection, index },
        }
    }
}

/// Counts the nodes in each state. Only nodes with the capability count, if it is not empty.
fn count_states(nodes: &[NodeDetails], capability: &str) -> BTreeMap<&'static str, usize> {
    let is_capable =
        |node: &&NodeDetails| capability.is_empty() || node.node.capabilities.contains_key(capability);
    let mut counts = BTreeMap::new();
    for node in nodes.iter().filter(is_capable) {
        let state = match node.status() {
            NodeStatus::Active if node.node.disk_fault().is_some() => "active with a faulty disk",
            NodeStatus::Active if node.node.is_unreachable() => "active but unreachable",
            NodeStatus::Active if node.node.disk.shared_at.is_some() => "active on two machines",
            NodeStatus::Active if !node.node.accepts_copies() => "short of monthly traffic",
            NodeStatus::Active => FULL,
            status => status.as_str(),
        };
        *counts.entry(state).or_default() += 1;
    }
    counts
}

/// Describes how many nodes have which state: "all 3 nodes are draining".
fn describe(counts: &BTreeMap<&str, usize>) -> String {
    let mut states = counts.iter();
    let text = match (states.next(), states.next()) {
        (None, _) => "no storage node is registered".to_owned(),
        (Some((status, 1)), None) => format!("the only node is {status}"),
        (Some((status, count)), None) => format!("all {count} nodes are {status}"),
        _ => {
            let counts = counts.iter().map(|(status, count)| format!("{count} {status}"));
            format!("the nodes are {}", counts.collect::<Vec<_>>().join(", "))
        }
    };
    text + if counts.contains_key(FULL) { HIDDEN_USE } else { "" }
}

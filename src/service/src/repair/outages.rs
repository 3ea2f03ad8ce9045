//! Records the ends of outages: of a mass failure, and of each inactive node whose copies have all been replaced.

use std::collections::BTreeMap;

use zephyrfs_core::command::{ReviewDisks, UpdateCluster};
use zephyrfs_core::encoding::Version;
use zephyrfs_core::engine::ScanCursor;
use zephyrfs_core::id::NodeId;
use zephyrfs_core::repair::Condition;
use zephyrfs_core::row::{CopyState, NodeStatus};
use zephyrfs_core::units::Timestamp;
use zephyrfs_core::{Command, NodeMap};

use super::Repairer;
use crate::base::ServiceError;

/// Chunks that one round reads.
const CHUNKS_PER_ROUND: usize = 200;

/// What a leader remembers about outages.
#[derive(Debug, Default)]
pub(super) struct Outages {
    was_stopped: bool,
    /// By node and last heartbeat, so that another outage starts over.
    checks: BTreeMap<(NodeId, Option<Timestamp>), Check>,
}

/// A walk over the chunks of an inactive node. It waits at the first page that is not repaired yet.
#[derive(Debug, Default)]
struct Check {
    cursor: Option<ScanCursor>,
    due_at: Timestamp,
    /// Nothing shows that a node without confirmed copies is no longer needed.
    has_copies: bool,
    is_finished: bool,
}

impl Repairer {
    pub(super) async fn follow_outages(
        &self,
        nodes: &NodeMap,
        outages: &mut Outages,
    ) -> Result<(), ServiceError> {
        if !self.base.has_version(Version::WITNESSES) {
            return Ok(());
        }
        if outages.was_stopped && nodes.brake.is_none() {
            self.base.update_cluster_state(UpdateCluster::OutageEnded).await?;
        }
        outages.was_stopped = nodes.brake.is_some();
        let mut earlier = std::mem::take(&mut outages.checks);
        for node in nodes.nodes() {
            if node.row.status() == NodeStatus::Inactive && !node.row.is_removed() && !node.is_replaced() {
                let key = (node.id.clone(), node.last);
                let check = earlier.remove(&key).unwrap_or_default();
                outages.checks.insert(key, check);
            }
        }
        let due = outages
            .checks
            .iter_mut()
            .filter(|(_, check)| !check.is_finished && check.due_at <= nodes.now);
        match due.min_by_key(|(_, check)| check.due_at) {
            Some(((node, _), check)) => self.continue_check(node, check, nodes).await,
            None => Ok(()),
        }
    }

    async fn continue_check(
        &self,
        node: &NodeId,
        check: &mut Check,
        nodes: &NodeMap,
    ) -> Result<(), ServiceError> {
        let settings = self.base.settings();
        check.due_at = nodes.now.plus(settings.heartbeat_interval.into());
        let page = self
            .base
            .engine
            .chunks_on(node, check.cursor.clone(), CHUNKS_PER_ROUND);
        let page = self.base.read("the chunks of a node", None, page).await?;
        for (_, row) in page.items.iter().filter(|(_, row)| row.is_referenced()) {
            if Condition::of(row, nodes, settings.replication_factor as usize) != Condition::Healthy {
                return Ok(());
            }
            check.has_copies |= row.state_on(node) == Some(CopyState::Stored);
        }
        if page.next.is_none() && check.has_copies {
            let review = ReviewDisks {
                replaced: vec![(node.clone(), nodes.now)],
                ..ReviewDisks::default()
            };
            self.base.propose_internal(Command::ReviewDisks(review)).await?;
            tracing::info!(node_id = %node, "All copies on an inactive node have been replaced");
        }
        (check.is_finished, check.cursor, check.due_at) = (page.next.is_none(), page.next, nodes.now);
        Ok(())
    }
}

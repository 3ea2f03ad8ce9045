//! Records the ends of outages: of a mass failure, and of each inactive node whose copies have all been replaced.

use zephyrfs_core::NodeMap;
use zephyrfs_core::command::{ReviewDisks, UpdateCluster};
use zephyrfs_core::id::NodeId;
use zephyrfs_core::repair::{PageVerdict, ReplacementCheck, ReplacementChecks};

use super::Repairer;
use crate::base::ServiceError;

/// Chunks that one round reads.
const CHUNKS_PER_ROUND: usize = 200;

/// The leader's memory of outages.
#[derive(Debug, Default)]
pub(super) struct Outages {
    was_stopped: bool,
    checks: ReplacementChecks,
}

impl Repairer {
    pub(super) async fn follow_outages(
        &self,
        nodes: &NodeMap,
        outages: &mut Outages,
    ) -> Result<(), ServiceError> {
        if outages.was_stopped && nodes.brake.is_none() {
            self.base.update_cluster_state(UpdateCluster::OutageEnded).await?;
        }
        outages.was_stopped = nodes.brake.is_some();
        match outages.checks.next_due(nodes) {
            Some((node, check)) => self.continue_check(node, check, nodes).await,
            None => Ok(()),
        }
    }

    async fn continue_check(
        &self,
        node: &NodeId,
        check: &mut ReplacementCheck,
        nodes: &NodeMap,
    ) -> Result<(), ServiceError> {
        let settings = self.base.settings();
        let cursor = check.begin_page(nodes.now.plus(settings.heartbeat_interval.into()));
        let page = self.base.engine.chunks_on(node, cursor, CHUNKS_PER_ROUND);
        let page = self.base.read("the chunks of a node", None, page).await?;
        match check.judge(node, &page, nodes, settings.replication_factor as usize) {
            PageVerdict::Unrepaired => return Ok(()),
            PageVerdict::Repaired => {}
            PageVerdict::NodeReplaced => {
                let review = ReviewDisks {
                    replaced: vec![(node.clone(), nodes.now)],
                    ..ReviewDisks::default()
                };
                self.base.propose_internal(review).await?;
                tracing::info!(node_id = %node, "All copies on an inactive node have been replaced");
            }
        }
        check.advance(page.next, nodes.now);
        Ok(())
    }
}

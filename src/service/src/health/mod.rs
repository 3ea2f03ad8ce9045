//! Health of the stored data: of each file, of the whole cluster, and after nodes would stop.

mod files;
mod problems;
mod stop_check;
mod summary;

use std::sync::Arc;

use zephyrfs_core::ReadSet;
use zephyrfs_core::engine::At;
use zephyrfs_core::row::ClusterRow;

use crate::engine::local_at;
use crate::error::ServiceError;
use crate::node_map::NodeMap;
use crate::request::RequestContext;
use crate::state::Service;

pub use files::FileHealth;
pub use problems::{Problem, ProblemKind, Severity};
pub use stop_check::StopCheck;
pub use summary::DataSummary;

impl Service {
    /// Reads all nodes and the state of the cluster. The cached state could lack an operator's last decision.
    pub(crate) async fn nodes_and_cluster(
        &self,
        context: &RequestContext,
    ) -> Result<(Arc<NodeMap>, At<Option<ClusterRow>>), ServiceError> {
        let reads = ReadSet {
            cluster: true,
            ..ReadSet::default()
        };
        let view = self.engine.view(reads, context.freshness);
        let At { index, value: view } = self
            .read("the state of the cluster", context.deadline, view)
            .await?;
        let node_map = self.fresh_node_map(local_at(index), context.deadline).await?;
        let value = view.cluster;
        Ok((node_map, At { index, value }))
    }
}

/// Joins the first names, and counts the others.
pub(crate) fn first_names(names: &[impl ToString]) -> String {
    const SHOWN: usize = 5;
    let mut shown: Vec<_> = names.iter().take(SHOWN).map(ToString::to_string).collect();
    shown.sort();
    match names.len() - shown.len() {
        0 => shown.join(", "),
        more => format!("{} and {more} more", shown.join(", ")),
    }
}

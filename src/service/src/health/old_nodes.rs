//! Names the storage nodes that are too old, and keeps a rollback possible while there are any.

use std::time::Duration;

use zephyrfs_core::encoding::Version;
use zephyrfs_core::health::{ProblemKind, first_names, nodes_too_old};
use zephyrfs_core::upgrade::UpgradeGate;

use super::Health;

const CHECK_INTERVAL: Duration = Duration::from_secs(5);

impl Health {
    /// Holds `gate` while there are such nodes. Returns once the cluster has the newest data version.
    ///
    /// This runs on each replica, so that the first one of a rolling upgrade names them while the others still serve their copies.
    pub async fn hold_upgrade_for_old_nodes(&self, gate: &UpgradeGate) {
        let mut named = Vec::new();
        loop {
            match self.placement.cached_node_map(None).await {
                Ok(node_map) => {
                    let found = nodes_too_old(&node_map);
                    let nodes = (!found.is_empty()).then(|| first_names(&found));
                    if nodes.is_some() && found != named {
                        let advice = ProblemKind::NodesTooOld.advice();
                        tracing::error!(nodes, advice, "Storage nodes are too old for this release");
                    }
                    named = found;
                    gate.hold(nodes.map(|nodes| {
                        format!(
                            "upgrade or decommission the storage nodes that are too old: {nodes}; until then, you can \
                             roll back to the previous release"
                        )
                    }));
                    if self.base.engine.status().version.current >= Version::NEWEST {
                        return;
                    }
                }
                Err(error) => tracing::debug!(%error, "Cannot look for old storage nodes"),
            }
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    }
}

//! Tells the owner of a node that its coordinator is too old for it.

use tokio::time::sleep;
use tonic::Code;
use zephyrfs_agent::Storage as _;
use zephyrfs_proto::coordinator as wire;

use super::LOG_INTERVAL;
use crate::node::Node;

/// Returns once a coordinator of 0.19 or later has answered. Those are the ones that know `LearnCluster`.
///
/// The node keeps running meanwhile, because clients may need its chunks.
pub(super) async fn warn_while_too_old(node: &Node) {
    let mut news = node.news();
    while news.changed().await.is_ok() {
        let links = node.links();
        let asked = links
            .coordinators
            .call_once(wire::LearnClusterRequest {}, async |mut client, request| {
                client.learn_cluster(request).await
            });
        let Err(error) = asked.await else { return };
        // The heartbeat that was just accepted needs the same permission. So only an unknown RPC is denied.
        if matches!(error.code(), Code::Unimplemented | Code::PermissionDenied) {
            tracing::error!(
                "The coordinator is older than 0.19, and too old for this node. Ask its operator to upgrade it, and use the previous release of store until then"
            );
            sleep(LOG_INTERVAL).await;
        }
    }
}

//! The tasks of the server, grouped by the moment at which they stop.

use std::time::Duration;

use tokio::time::timeout;
use zephyrfs_server::Tasks;
use zephyrfs_service::jobs::Jobs;

use super::settings::DRAIN_TIMEOUT;

/// The APIs limit the time for requests in progress themselves, so this timeout is a little longer.
const APIS_STOP_TIMEOUT: Duration = DRAIN_TIMEOUT.saturating_add(Duration::from_secs(2));

/// Time for connections of peers to close. Peers keep them open, so the remaining ones are aborted.
const PEERS_DRAIN_TIMEOUT: Duration = Duration::from_millis(100);

#[derive(Default)]
pub(super) struct TaskGroups {
    /// The gRPC and REST servers.
    pub(super) apis: Tasks,
    /// Tasks that stop together with the APIs.
    pub(super) background: Tasks,
    /// Tasks that are needed until the last request has finished: health checks, and the recording of heartbeats.
    pub(super) after_apis: Tasks,
    /// The server for other replicas.
    pub(super) peers: Tasks,
}

impl TaskGroups {
    /// Stops everything that uses the engine. `jobs` stop with the background tasks.
    pub(super) async fn stop_all_but_peers(&self, jobs: &Jobs) {
        self.apis.stop();
        self.background.stop();
        jobs.ended().await;
        if timeout(APIS_STOP_TIMEOUT, self.apis.ended()).await.is_err() {
            tracing::warn!("A server did not stop in time; aborting its requests");
        }

        self.after_apis.stop();
        let others_ended = async {
            self.background.ended().await;
            self.after_apis.ended().await;
        };
        if timeout(DRAIN_TIMEOUT, others_ended).await.is_err() {
            tracing::warn!("A background task did not stop in time; aborting it");
        }
    }

    pub(super) async fn stop_peers(&self) {
        self.peers.stop();
        if timeout(PEERS_DRAIN_TIMEOUT, self.peers.ended()).await.is_err() {
            tracing::debug!("Aborting connections of other replicas");
        }
    }
}

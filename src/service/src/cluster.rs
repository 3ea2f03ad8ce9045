//! Status of the coordinator cluster, and changes of its members.

use std::sync::Arc;
use std::time::Duration;

use tracing::info;
use zephyrfs_core::engine::{At, ClusterChange, EngineStatus};

use crate::deadline::{has_passed, time_left};
use crate::engine_error::translate_cluster;
use crate::error::ServiceError;
use crate::request::RequestContext;
use crate::state::Service;
use crate::validate;

/// Maximum time that the status waits for the settings of the cluster, which may be in a database that does not respond.
const MAX_SETTINGS_WAIT: Duration = Duration::from_millis(500);

impl Service {
    /// Returns the cluster status as this replica knows it, without contacting other replicas.
    pub async fn cluster_status(&self) -> At<EngineStatus> {
        // Old settings are better than no status.
        let refreshed = tokio::time::timeout(MAX_SETTINGS_WAIT, self.refresh_cluster_state()).await;
        if let Ok(Err(error)) = refreshed {
            tracing::debug!(%error, "Cannot read the settings of the cluster");
        }
        let value = self.status_with_settings();
        let index = value.applied;
        At { index, value }
    }

    /// Returns the gRPC address of the leader for clients, if there is a leader and it has published one.
    pub fn leader_address(&self) -> Option<Arc<str>> {
        self.engine.leader_address()
    }

    /// Transfers leadership to the member `to`, or to the most up-to-date follower. Returns a description of the
    /// result.
    ///
    /// # Errors
    /// [`ServiceError`]; `NoSuchMember`, or `ClusterRefused` if that member cannot lead.
    pub async fn transfer_leader(
        &self,
        to: Option<String>,
        context: RequestContext,
    ) -> Result<At<String>, ServiceError> {
        let to = to
            .map(|name| validate::id(&self.limits, "to", name))
            .transpose()?;
        self.change_cluster(ClusterChange::TransferLeader { to }, &context)
            .await
    }

    /// Removes a member. Returns a description of the result.
    ///
    /// # Errors
    /// [`ServiceError`]; `NoSuchMember`, or `ClusterRefused` if the rest would have no quorum.
    pub async fn remove_member(
        &self,
        name: String,
        context: RequestContext,
    ) -> Result<At<String>, ServiceError> {
        let name = validate::id(&self.limits, "name", name)?;
        self.change_cluster(ClusterChange::RemoveMember { name }, &context)
            .await
    }

    /// Sets the desired number of voters. Returns a description of the result.
    ///
    /// # Errors
    /// [`ServiceError`]; `ClusterRefused` if that number is not possible; the error says what to do.
    pub async fn resize_cluster(
        &self,
        replicas: i64,
        context: RequestContext,
    ) -> Result<At<String>, ServiceError> {
        let replicas = validate::replicas("replicas", replicas)?;
        self.change_cluster(ClusterChange::Resize { replicas }, &context)
            .await
    }

    /// Compares the rows of all replicas. Returns a description of the result.
    ///
    /// # Errors
    /// [`ServiceError`]; `ClusterRefused` if they differ.
    pub async fn verify_cluster(&self, context: RequestContext) -> Result<At<String>, ServiceError> {
        let result = self
            .engine
            .change_cluster(ClusterChange::Verify, time_left(context.deadline))
            .await;
        let value = result.map_err(translate_cluster)?;
        let index = self.engine.totals().index;
        Ok(At { index, value })
    }

    async fn change_cluster(
        &self,
        change: ClusterChange,
        context: &RequestContext,
    ) -> Result<At<String>, ServiceError> {
        if has_passed(context.deadline) {
            return Err(ServiceError::DeadlineExceeded {
                reason: "the deadline passed before the change started; nothing was changed".to_owned(),
            });
        }
        let result = self
            .engine
            .change_cluster(change.clone(), time_left(context.deadline))
            .await;
        let value = result.map_err(translate_cluster)?;
        info!(?change, outcome = value, "Cluster changed");
        let index = self.engine.totals().index;
        Ok(At { index, value })
    }
}

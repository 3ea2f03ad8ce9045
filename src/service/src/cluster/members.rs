//! Status of the coordinator cluster, and changes of its members.

use std::sync::Arc;
use std::time::Duration;

use tracing::info;
use zephyrfs_core::command::UpdateCluster;
use zephyrfs_core::engine::{At, ClusterChange, EngineStatus};

use super::{Cluster, validate};
use crate::base::{
    RequestContext, ServiceError, Settings, has_passed, local_at, time_left, translate_cluster,
};

/// Maximum time that the status waits for the settings of the cluster, which may be in a database that does not respond.
const MAX_SETTINGS_WAIT: Duration = Duration::from_millis(500);

impl Cluster {
    /// Returns the cluster status as this replica knows it, without contacting other replicas.
    pub async fn cluster_status(&self) -> At<EngineStatus> {
        // Old settings are better than no status.
        let refreshed = tokio::time::timeout(MAX_SETTINGS_WAIT, self.base.refresh_cluster_state()).await;
        if let Ok(Err(error)) = refreshed {
            tracing::debug!(%error, "Cannot read the settings of the cluster");
        }
        let value = self.status_with_settings();
        let index = value.applied;
        At { index, value }
    }

    /// Returns the gRPC address of the leader for clients, if there is a leader and it has published one.
    pub fn leader_address(&self) -> Option<Arc<str>> {
        self.base.engine.leader_address()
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
            .map(|name| validate::id(&self.base.limits, "to", name))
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
        let name = validate::id(&self.base.limits, "name", name)?;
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
            .base
            .engine
            .change_cluster(ClusterChange::Verify, time_left(context.deadline))
            .await;
        let value = result.map_err(translate_cluster)?;
        let index = self.base.engine.totals().index;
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
            .base
            .engine
            .change_cluster(change.clone(), time_left(context.deadline))
            .await;
        let value = result.map_err(translate_cluster)?;
        info!(?change, outcome = value, "Cluster changed");
        let index = self.base.engine.totals().index;
        Ok(At { index, value })
    }

    /// Returns the status of the cluster, with its settings.
    pub(super) fn status_with_settings(&self) -> EngineStatus {
        let settings = self.base.cluster_state.data_settings();
        let status = self.base.engine.status();
        EngineStatus {
            settings: settings.map_or_else(String::new, |settings| Settings::describe(&settings)),
            not_ready: status.not_ready.or_else(|| self.access.node_ca_conflict()),
            ..status
        }
    }

    /// Applies the settings of this replica to the cluster. Returns them.
    ///
    /// # Errors
    /// [`ServiceError`]; `ClusterRefused` if they cut the retention of versions short, unless `force` is true.
    pub async fn apply_settings(
        &self,
        force: bool,
        context: RequestContext,
    ) -> Result<At<String>, ServiceError> {
        let settings = self.base.configured.data_settings();
        if !force {
            self.check_retention(settings, context.deadline).await?;
        }
        let command = UpdateCluster::ChangeSettings(settings);
        let At { index, .. } = self.base.propose(command, None, context.deadline).await?;
        self.base.read_cluster_state(local_at(index)).await?;
        let value = format!("The cluster uses {}", Settings::describe(&settings));
        tracing::warn!(
            settings = Settings::describe(&settings),
            "An operator applied the settings of this replica"
        );
        Ok(At { index, value })
    }
}

//! Supervision of the cluster by the leader, and the settings that all replicas share.

use std::sync::Arc;

use zephyrfs_core::command::{PAGE, ReviewDisks, UpdateCluster};
use zephyrfs_core::engine::{At, EngineStatus, Freshness};
use zephyrfs_core::id::NodeId;
use zephyrfs_core::row::ClusterRow;
use zephyrfs_core::units::Millis;
use zephyrfs_core::{Command, ReadSet};

use crate::deadline::DEFAULT_TIMEOUT;
use crate::engine::{local, local_at};
use crate::engine_error::translate;
use crate::error::ServiceError;
use crate::policy::Policy;
use crate::request::RequestContext;
use crate::state::Service;

/// Interval at which the leader records that it supervises the nodes.
const SUPERVISION_INTERVAL: Millis = Millis::new(4_000);

impl Service {
    /// Returns the settings. Those that decide about data are the same on all replicas.
    pub(crate) fn policy(&self) -> Arc<Policy> {
        let known = self.cluster_state.policy();
        known.unwrap_or_else(|| Arc::clone(&self.configured))
    }

    /// Returns the status of the cluster, with its settings.
    pub(crate) fn status_with_settings(&self) -> EngineStatus {
        let settings = self.cluster_state.settings();
        EngineStatus {
            settings: settings.map_or_else(String::new, |settings| Policy::describe(&settings)),
            ..self.engine.status()
        }
    }

    /// Reads the state if this replica last read it some time ago.
    pub(crate) async fn refresh_cluster_state(&self) -> Result<(), ServiceError> {
        if self.cluster_state.is_old() {
            self.read_cluster_state(local()).await?;
        }
        Ok(())
    }

    async fn read_cluster_state(&self, freshness: Freshness) -> Result<Option<ClusterRow>, ServiceError> {
        let reads = ReadSet {
            cluster: true,
            ..ReadSet::default()
        };
        let view = self.engine.view(reads, freshness);
        let row = self
            .read("the state of the cluster", None, view)
            .await?
            .value
            .cluster;
        self.cluster_state.set(row.clone(), &self.configured);
        Ok(row)
    }

    /// Executes an update and reads its result.
    pub(crate) async fn update_cluster_state(
        &self,
        update: UpdateCluster,
    ) -> Result<Option<ClusterRow>, ServiceError> {
        let command = Command::UpdateCluster(update);
        let result = self.execute(command, None, DEFAULT_TIMEOUT).await;
        let At { index, .. } = result.map_err(|error| translate(error, false))?;
        self.read_cluster_state(local_at(index)).await
    }

    /// As the leader, records that the nodes are supervised. After the state was restored, puts their copies in doubt.
    pub(crate) async fn supervise(&self) -> Result<(), ServiceError> {
        if !self.rules_context().requires_proof() {
            return Ok(());
        }
        let status = self.engine.status();
        let mut row = self.read_cluster_state(local()).await?;
        let is_due = row.as_ref().is_none_or(|row| {
            row.cluster_id != status.cluster_id
                || self.engine.now().since(row.supervised_at) >= SUPERVISION_INTERVAL
        });
        if is_due {
            let update = UpdateCluster::Supervise {
                cluster_id: status.cluster_id.clone(),
                settings: self.configured.data_settings(),
            };
            row = self.update_cluster_state(update).await?;
        }
        let Some(row) = row else { return Ok(()) };
        if row.was_restored {
            self.doubt_all_copies().await?;
        }
        self.compare_settings(&status, &row).await
    }

    /// Returns true if the state was restored, and the rows of the nodes do not show that yet.
    pub(crate) fn is_restoring(&self, cluster: Option<&ClusterRow>) -> bool {
        cluster.is_some_and(|row| row.was_restored || row.cluster_id != self.engine.status().cluster_id)
    }

    /// After the state was restored, nodes may have other chunks than it says.
    async fn doubt_all_copies(&self) -> Result<(), ServiceError> {
        let nodes = self
            .read("the nodes", None, self.engine.nodes(local()))
            .await?
            .value;
        let nodes: Vec<NodeId> = nodes.into_iter().map(|(id, _)| id).collect();
        for restored in nodes.chunks(PAGE) {
            self.propose_internal(Command::ReviewDisks(ReviewDisks {
                restored: restored.to_vec(),
                ..ReviewDisks::default()
            }))
            .await?;
        }
        self.update_cluster_state(UpdateCluster::FinishRestoration)
            .await?;
        if !nodes.is_empty() {
            tracing::warn!(
                nodes = nodes.len(),
                "The state of the cluster was restored, so nodes may have chunks that differ from its records. No copy is deleted in \
                 favour of another one until its node has sent an inventory; see `coordinator deletions status`"
            );
        }
        Ok(())
    }

    /// Applies changed settings once all replicas have the same, and logs differences.
    async fn compare_settings(&self, status: &EngineStatus, row: &ClusterRow) -> Result<(), ServiceError> {
        let own = self.configured.data_settings();
        let configured = Policy::describe(&own);
        let is_common =
            !status.members.is_empty() && status.members.iter().all(|member| member.settings == configured);
        if row.settings != own && is_common {
            tracing::info!(
                settings = configured,
                "Applying the changed settings of all replicas"
            );
            self.update_cluster_state(UpdateCluster::ChangeSettings(own))
                .await?;
            return Ok(());
        }
        if self.cluster_state.is_new_difference(row.settings != own) {
            tracing::warn!(
                cluster = Policy::describe(&row.settings),
                configured,
                "This replica is configured with settings that differ from the cluster's. They take effect once all replicas \
                 have them, or after `coordinator cluster apply-settings`"
            );
        }
        Ok(())
    }

    /// Applies the settings of this replica to the cluster. Returns them.
    ///
    /// # Errors
    /// [`ServiceError`].
    pub async fn apply_settings(&self, context: RequestContext) -> Result<At<String>, ServiceError> {
        let settings = self.configured.data_settings();
        let command = Command::UpdateCluster(UpdateCluster::ChangeSettings(settings));
        let At { index, .. } = self.propose(command, None, context.deadline).await?;
        self.read_cluster_state(local_at(index)).await?;
        let value = format!("The cluster uses {}", Policy::describe(&settings));
        tracing::warn!(
            settings = Policy::describe(&settings),
            "An operator applied the settings of this replica"
        );
        Ok(At { index, value })
    }
}

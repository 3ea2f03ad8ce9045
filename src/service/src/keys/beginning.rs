//! Begins to encrypt, by itself or on command.

use std::time::Instant;

use zephyrfs_core::ReadSet;
use zephyrfs_core::View;
use zephyrfs_core::engine::{At, Freshness};
use zephyrfs_core::health::{KeyFacts, encryption_needs_consent};
use zephyrfs_core::row::{AnnouncementRow, WrappedSecret};

use super::Keys;
use crate::base::{RequestContext, ServiceError, local};

impl Keys {
    /// Begins to encrypt, even if the cluster has public folders.
    ///
    /// # Errors
    /// [`ServiceError`]; `ClusterRefused` if the cluster cannot keep keys.
    pub async fn begin(&self, context: &RequestContext) -> Result<At<()>, ServiceError> {
        let mut view = self
            .read_keys(&[], Freshness::default(), context.deadline)
            .await?;
        if view.value.master_secret().is_none() {
            let obstacle = match self.own_obstacle() {
                None => self.obstacle_of_others(context.deadline).await?,
                own => own.map(str::to_owned),
            };
            if let Some(obstacle) = obstacle {
                let reason = format!("the cluster cannot encrypt yet: {obstacle}");
                return Err(ServiceError::ClusterRefused { reason });
            }
            self.create_secret(context.deadline).await?;
            view = self
                .read_keys(&[], Freshness::default(), context.deadline)
                .await?;
        }
        // So that the next `status` shows it.
        if let Err(error) = self.refresh().await {
            tracing::debug!(%error, "Cannot update the state of the keys");
        }
        Ok(At {
            index: view.index,
            value: (),
        })
    }

    fn own_obstacle(&self) -> Option<&'static str> {
        if !self.base.configured.is_enforced {
            Some("keys need auth.mode: enforce")
        } else if self.recovery_key_id().is_none() {
            Some(
                "it has no recovery key; run `coordinator cluster complete`, and set backup.recovery_key_file on every replica",
            )
        } else {
            None
        }
    }

    /// A replica with another recovery key might not open the new secret.
    async fn obstacle_of_others(&self, deadline: Option<Instant>) -> Result<Option<String>, ServiceError> {
        let members = self.base.engine.status().members;
        let others = members.iter().filter(|member| member.name != self.replica);
        let ids = others
            .map(|member| AnnouncementRow::id_of(&member.name))
            .collect();
        let reading = self
            .base
            .find_named_rows::<AnnouncementRow>(ids, Freshness::default(), deadline);
        let announced = reading.await?.value;
        let own = self.recovery_key_id();
        let differing = announced.iter().find(|row| row.announcement.recovery_key != own);
        Ok(differing.map(|row| {
            format!(
                "replica {} lacks the recovery key of {}; give all the same backup.recovery_key_file",
                row.replica, self.replica
            )
        }))
    }

    /// Returns true if only [`Self::begin`] may begin, according to this replica's state.
    async fn needs_consent(&self, deadline: Option<Instant>) -> Result<bool, ServiceError> {
        let has_content = self.base.engine.totals().value.chunks > 0;
        let policies = self.base.policies(local(), deadline).await?;
        Ok(encryption_needs_consent(has_content, &policies.value))
    }

    /// Does the periodic work of a cluster that does not encrypt.
    pub(super) async fn prepare_beginning(&self) -> Result<(), ServiceError> {
        let facts = if !self.base.configured.is_enforced {
            KeyFacts::NotApplicable
        } else if self.recovery_key_id().is_none() {
            KeyFacts::NoRecoveryKey
        } else if self.needs_consent(None).await? {
            KeyFacts::Waiting
        } else {
            KeyFacts::NotApplicable
        };
        *self.facts.write() = facts;
        self.begin_if_due(None).await.map(drop)
    }

    /// Returns true if the cluster encrypts now, and the caller should read its keys again.
    async fn begin_if_due(&self, deadline: Option<Instant>) -> Result<bool, ServiceError> {
        let is_waiting = *self.facts.read() == KeyFacts::Waiting;
        if is_waiting || self.own_obstacle().is_some() {
            return Ok(false);
        }
        // A new cluster has not chosen its data version yet.
        if let Some(reason) = self.base.engine.status().version.refusal() {
            return Err(ServiceError::Unavailable { reason });
        }
        if self.obstacle_of_others(deadline).await?.is_some() {
            return Ok(false);
        }
        // The read of the replicas has brought the local state up to date.
        if self.read_notes().await?.master.is_none() {
            if self.needs_consent(deadline).await? {
                return Ok(false);
            }
            self.create_secret(deadline).await?;
        }
        Ok(true)
    }

    /// Reads the master secret and further named rows. A new cluster begins to encrypt first, so that no request finds it plain.
    pub(super) async fn current_keys(
        &self,
        rows: &[String],
        freshness: Freshness,
        deadline: Option<Instant>,
    ) -> Result<At<View>, ServiceError> {
        let view = self.read_keys(rows, freshness, deadline).await?;
        if view.value.master_secret().is_none() && Box::pin(self.begin_if_due(deadline)).await? {
            return self.read_keys(rows, Freshness::default(), deadline).await;
        }
        Ok(view)
    }

    async fn read_keys(
        &self,
        rows: &[String],
        freshness: Freshness,
        deadline: Option<Instant>,
    ) -> Result<At<View>, ServiceError> {
        let reads = ReadSet {
            named: [rows, &[WrappedSecret::ID.to_owned()]].concat(),
            ..ReadSet::default()
        };
        self.base.view("the keys", reads, freshness, deadline).await
    }
}

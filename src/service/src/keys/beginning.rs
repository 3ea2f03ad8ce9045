//! Watches for programs that could not read encrypted files, and begins to encrypt when none is left.

use std::time::Instant;

use zephyrfs_core::ReadSet;
use zephyrfs_core::View;
use zephyrfs_core::encoding::Version;
use zephyrfs_core::engine::{At, Freshness};
use zephyrfs_core::health::{KeyFacts, Readiness};
use zephyrfs_core::row::{AnnouncementRow, KeyNote, NamedRow, WrappedSecret};
use zephyrfs_core::units::Millis;

use super::Keys;
use super::notes::Notes;
use crate::base::{RequestContext, ServiceError};

/// Further callers share one description.
const MAX_CALLERS: usize = 20;
const FURTHER_CALLERS: &str = "others";
/// A caller's note is written again after this time.
const REPEAT_AFTER: Millis = Millis::from_seconds(3_600);

impl Keys {
    /// Returns true if old callers matter, because the cluster does not encrypt yet.
    pub fn watches_callers(&self) -> bool {
        self.base.configured.is_enforced && !self.is_encrypting()
    }

    /// Notes the call of a program that could not read encrypted files.
    pub fn note_old_caller(&self, description: String) {
        let mut callers = self.old_callers.lock();
        if callers.len() < MAX_CALLERS {
            callers.insert(description);
        }
    }

    /// Begins to encrypt, even if old programs still call.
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
        } else if !self.base.has_version(Version::CLUSTER_KEYS) {
            Some("its data version has not risen; see `coordinator cluster status`")
        } else {
            None
        }
    }

    /// A replica with another recovery key might not open the new secret.
    async fn obstacle_of_others(&self, deadline: Option<Instant>) -> Result<Option<String>, ServiceError> {
        let members = self.base.engine.status().members;
        let others = members.iter().filter(|member| member.name != self.replica);
        let reads = ReadSet {
            named: others
                .map(|member| AnnouncementRow::id_of(&member.name))
                .collect(),
            ..ReadSet::default()
        };
        let view = self
            .base
            .view("the replicas", reads, Freshness::default(), deadline)
            .await?;
        let own = self.recovery_key_id();
        Ok(view.value.named.values().find_map(|row| match row {
            NamedRow::Announcement(row) if row.announcement.recovery_key != own => Some(format!(
                "replica {} lacks the recovery key of {}; give all the same backup.recovery_key_file",
                row.replica, self.replica
            )),
            _ => None,
        }))
    }

    fn readiness(&self, notes: &Notes) -> Readiness {
        let mut callers = self.old_callers.lock().clone();
        callers.extend(notes.old_callers.keys().cloned());
        Readiness {
            watching_since: notes.watching_since.unwrap_or_else(|| self.base.now()),
            old_callers: callers.into_iter().collect(),
            has_content: self.base.engine.totals().value.chunks > 0,
        }
    }

    /// Does the periodic work of a cluster that does not encrypt.
    pub(super) async fn prepare_beginning(&self, notes: &Notes) -> Result<(), ServiceError> {
        let is_enforced = self.base.configured.is_enforced;
        let can_take_notes = is_enforced && self.base.has_version(Version::CLUSTER_KEYS);
        let readiness = self.readiness(notes);
        let is_due = readiness.is_due(self.base.now());
        *self.facts.write() = if is_enforced && self.recovery_key_id().is_none() {
            KeyFacts::NoRecoveryKey
        } else if can_take_notes || is_enforced && !readiness.old_callers.is_empty() {
            KeyFacts::Waiting(readiness)
        } else {
            KeyFacts::NotApplicable
        };
        if !can_take_notes {
            return Ok(());
        }
        self.share_old_callers(notes).await?;
        if is_due {
            self.begin_if_due(None).await?;
        } else if notes.watching_since.is_none() {
            self.write_note(KeyNote::Watching, None).await?;
        }
        Ok(())
    }

    async fn share_old_callers(&self, notes: &Notes) -> Result<(), ServiceError> {
        let callers = self.old_callers.lock().clone();
        for caller in callers {
            let has_room = notes.old_callers.len() < MAX_CALLERS || notes.old_callers.contains_key(&caller);
            let description = if has_room { &caller } else { FURTHER_CALLERS };
            let written_at = notes.old_callers.get(description);
            if written_at.is_none_or(|at| self.base.now().since(*at) > REPEAT_AFTER) {
                let note = KeyNote::OldCaller(description.to_owned());
                self.write_note(note, Some(Readiness::QUIET_TIME.plus(REPEAT_AFTER)))
                    .await?;
            } else {
                // Only now, so that the caller is always either in memory or in the notes that were read.
                self.old_callers.lock().remove(&caller);
            }
        }
        Ok(())
    }

    /// Returns true if the cluster encrypts now, and the caller should read its keys again.
    async fn begin_if_due(&self, deadline: Option<Instant>) -> Result<bool, ServiceError> {
        // A new cluster has not chosen its data version yet.
        if self.base.configured.is_enforced
            && !self.base.has_version(Version::CLUSTER_KEYS)
            && let Some(reason) = self.base.engine.status().version.refusal()
        {
            return Err(ServiceError::Unavailable { reason });
        }
        let is_held_back = match &*self.facts.read() {
            KeyFacts::Waiting(readiness) => !readiness.is_due(self.base.now()),
            _ => false,
        };
        if is_held_back || self.own_obstacle().is_some() || self.obstacle_of_others(deadline).await?.is_some()
        {
            return Ok(false);
        }
        // The read of the replicas has brought the local state up to date.
        let notes = self.read_notes().await?;
        if notes.master.is_none() {
            if !self.readiness(&notes).is_due(self.base.now()) {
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

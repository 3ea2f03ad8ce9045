//! Creates and opens the master secret, and keeps it wrapped under the current keys of this replica.

use std::time::Instant;

use zephyrfs_cipher::{CipherError, MasterSecret, WrappingKey};
use zephyrfs_core::ReadSet;
use zephyrfs_core::command::KeyChange;
use zephyrfs_core::engine::Freshness;
use zephyrfs_core::health::KeyFacts;
use zephyrfs_core::row::{Wrap, WrapKind, WrappedSecret};
use zephyrfs_core::units::{Millis, Timestamp};

use super::Keys;
use super::notes::{Notes, id_of_locked};
use crate::base::ServiceError;

/// A newer wrap may come from a member that the leader does not list yet.
const MIN_LIFETIME: Millis = Millis::from_seconds(60);
/// The note of a locked replica that is gone ends after twice this time.
const REPEAT_AFTER: Millis = Millis::from_seconds(300);

#[expect(clippy::needless_pass_by_value, reason = "it is passed to `map_err`")]
fn failure(error: CipherError) -> ServiceError {
    tracing::error!(%error, "Cannot create or wrap the master secret");
    ServiceError::Internal
}

impl Keys {
    /// Sets a further private key of this replica, in DER. It opens the master secret after the recovery key was swapped.
    pub fn set_spare_key(&self, kind: WrapKind, private_key: &[u8]) {
        let mut keys = self.wrapping_keys.write();
        keys.retain(|(other, _)| *other != kind);
        keys.push((kind, WrappingKey::of_secret(private_key)));
    }

    pub(super) fn recovery_key_id(&self) -> Option<String> {
        let keys = self.wrapping_keys.read();
        let (_, key) = keys.iter().find(|(kind, _)| *kind == WrapKind::Recovery)?;
        Some(key.id().to_owned())
    }

    /// Opens the master secret of the state. The caller passes its row each time, because a restored database may have another.
    pub(super) fn open(&self, stored: &WrappedSecret) -> Result<MasterSecret, ServiceError> {
        let is_stored = |master: &MasterSecret| master.id() == stored.id;
        let known = self.opened.read().clone();
        if let Some(master) = known.filter(is_stored) {
            return Ok(master);
        }
        let keys = self.wrapping_keys.read().clone();
        let open_wrap = |wrap: &Wrap| {
            let (_, key) = keys.iter().find(|(_, key)| key.id() == wrap.key_id)?;
            key.open(&wrap.sealed).ok().filter(is_stored)
        };
        let Some(master) = stored.wraps.iter().find_map(open_wrap) else {
            let reason = format!(
                "replica {} cannot open the cluster's master secret; an operator must put the recovery key {} back as \
                 backup.recovery_key_file",
                self.replica,
                stored.recovery_keys().join(" or ")
            );
            return Err(ServiceError::Unavailable { reason });
        };
        *self.opened.write() = Some(master.clone());
        Ok(master)
    }

    fn own_wraps(&self, master: &MasterSecret) -> Result<Vec<Wrap>, ServiceError> {
        let wrap = |(kind, key): &(WrapKind, WrappingKey)| {
            Ok(Wrap {
                replica: self.replica.clone(),
                kind: *kind,
                key_id: key.id().to_owned(),
                sealed: key.wrap(master).map_err(failure)?,
            })
        };
        self.wrapping_keys.read().iter().map(wrap).collect()
    }

    /// Stores a new master secret, unless another replica was faster.
    pub(super) async fn create_secret(&self, deadline: Option<Instant>) -> Result<(), ServiceError> {
        let master = MasterSecret::generate().map_err(failure)?;
        let mut wraps = self.own_wraps(&master)?;
        wraps.sort();
        let new = WrappedSecret {
            id: master.id().to_owned(),
            wraps,
        };
        let command = KeyChange::Wrap { expected: None, new };
        match self.base.propose(command, None, deadline).await {
            Ok(_) => tracing::info!("The cluster encrypts new files from now on"),
            Err(ServiceError::Rejected { .. }) => return Ok(()),
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// Renews the wraps of this replica, or tells the others that it cannot open the secret.
    pub(super) async fn tend_secret(
        &self,
        stored: &WrappedSecret,
        written_at: Timestamp,
        notes: &Notes,
    ) -> Result<(), ServiceError> {
        let status = self.base.engine.status();
        let is_member = |name: &str| status.members.iter().any(|member| member.name == name);
        let opened = self.open(stored);
        let others = notes
            .locked
            .keys()
            .filter(|name| **name != self.replica && is_member(name));
        let own = opened.is_err().then_some(&self.replica);
        *self.facts.write() = KeyFacts::Encrypting {
            locked: others.chain(own).cloned().collect(),
            recovery_keys: stored.recovery_keys().into_iter().map(str::to_owned).collect(),
        };

        let now = self.base.now();
        let reported_at = notes.locked.get(&self.replica);
        let master = match opened {
            Ok(master) => master,
            Err(_) if reported_at.is_some_and(|at| now.since(*at) < REPEAT_AFTER) => return Ok(()),
            Err(error) => {
                self.note_locked(REPEAT_AFTER.times(2)).await?;
                tracing::error!(%error, "Cannot open the master secret");
                return Ok(());
            }
        };
        if reported_at.is_some() {
            self.base.delete_named_row(id_of_locked(&self.replica)).await?;
        }
        if !is_member(&self.replica) {
            return Ok(());
        }
        let may_drop = status.leads && now.since(written_at) > MIN_LIFETIME;
        self.rewrap(stored, &master, |name| may_drop && !is_member(name))
            .await
    }

    async fn rewrap(
        &self,
        stored: &WrappedSecret,
        master: &MasterSecret,
        is_gone: impl Fn(&str) -> bool,
    ) -> Result<(), ServiceError> {
        let new = stored.rewrapped(&self.replica, self.own_wraps(master)?, is_gone);
        if new == *stored {
            return Ok(());
        }
        let recovery_keys = new.recovery_keys().join(", ");
        let expected = Some(stored.clone());
        self.base
            .propose_internal(KeyChange::Wrap { expected, new })
            .await?;
        tracing::info!(recovery_keys, "The wraps of the master secret were renewed");
        Ok(())
    }

    /// Makes sure that this replica's recovery key opens the master secret. Returns false if the cluster has none.
    pub(crate) async fn secure_for_recovery(&self) -> Result<bool, ServiceError> {
        let reads = ReadSet {
            named: vec![WrappedSecret::ID.to_owned()],
            ..ReadSet::default()
        };
        let view = self
            .base
            .view("the keys", reads, Freshness::default(), None)
            .await?
            .value;
        let Some(stored) = view.master_secret() else {
            return Ok(false);
        };
        let own = self.recovery_key_id();
        if own.is_some_and(|own| !stored.recovery_keys().contains(&own.as_str())) {
            self.rewrap(stored, &self.open(stored)?, |_| false).await?;
        }
        Ok(true)
    }
}

//! The data version of the service. It rises when all instances support a newer one.

use std::time::Instant;

use zephyrfs_core::Proposal;
use zephyrfs_core::encoding::{Version, encode};
use zephyrfs_core::engine::{ClusterVersion, EngineError};
use zephyrfs_core::upgrade::{ReplicaVersion, UpgradeStep};

use super::poller::PollerState;
use super::service_state::PollResult;
use super::start::PostgresEngine;
use crate::error::StoreError;
use crate::schema;

impl PollResult {
    /// The version that instances may write. An instance of the previous release may start while the version rises; then
    /// the others wait until it is gone.
    pub(super) fn writable_version(&self) -> Version {
        let online = self.instances.iter().filter(|instance| instance.is_online);
        let oldest = online.map(|instance| instance.newest_version).min();
        let writable = oldest.map_or(self.version, |oldest| oldest.min(self.version));
        writable.max(Version::OLDEST_SERVED)
    }

    fn replica_versions(&self) -> Vec<ReplicaVersion<'_>> {
        // While nothing is served, a killed instance must not hold the version back. If it returns, it refuses the tables.
        let is_served = self.version >= Version::OLDEST_SERVED;
        let awaited = self
            .instances
            .iter()
            .filter(|instance| is_served || instance.is_online);
        let replicas = awaited.map(|instance| ReplicaVersion {
            name: &instance.name,
            newest: Some(instance.newest_version),
            is_recent: instance.is_online,
        });
        replicas.collect()
    }
}

impl PostgresEngine {
    /// The version that this instance may write.
    pub(super) fn writable_version(&self) -> Version {
        self.last_poll.borrow().writable_version()
    }

    /// Records since when all instances support a newer version.
    pub(super) fn update_common_version(&self, seen: &PollResult) {
        self.shared
            .common_version()
            .update(seen.version, &seen.replica_versions(), Instant::now());
    }

    fn upgrade_step(&self, seen: &PollResult) -> UpgradeStep {
        let common = self.shared.common_version().get();
        let common = common.map(|(version, since)| (version, since.elapsed()));
        let delay = self.options.upgrade_after;
        UpgradeStep::next(
            seen.version,
            Version::NEWEST,
            &seen.replica_versions(),
            common,
            delay,
        )
        .unless_held(seen.version, &self.options.upgrade_gate)
    }

    /// Data version for operators.
    pub(super) fn version_status(&self, seen: &PollResult) -> ClusterVersion {
        self.upgrade_step(seen)
            .describe(seen.version, &self.options.upgrade_gate)
    }

    /// As the leader, raises the version if all conditions are met.
    pub(super) async fn maintain_version(
        &self,
        state: &mut PollerState,
        epoch: u64,
    ) -> Result<(), StoreError> {
        let step = self.upgrade_step(&self.last_poll.borrow());
        let is_due = matches!(step, UpgradeStep::RaiseTo(_));
        if self.options.upgrade_gate.passes(is_due.then_some(epoch))
            && let UpgradeStep::RaiseTo(version) = step
            && schema::raise_version(&mut state.connection, version, epoch).await?
        {
            tracing::info!(%version, "The cluster upgraded its data version; older releases can no longer join");
        }
        Ok(())
    }

    /// Returns an error while the data is too old to serve.
    pub(super) fn check_served(&self) -> Result<(), EngineError> {
        let seen = self.last_poll.borrow();
        if seen.version >= Version::OLDEST_SERVED {
            return Ok(());
        }
        let reason = seen
            .unavailable_reason()
            .or_else(|| self.version_status(&seen).refusal());
        reason.map_or(Ok(()), |reason| Err(EngineError::Unavailable { reason }))
    }

    /// Returns an error if the cluster cannot store the content of a command yet.
    pub(super) fn check_supported(&self, proposal: &Proposal) -> Result<(), EngineError> {
        self.check_served()?;
        let current = self.writable_version();
        if current >= Version::NEWEST {
            return Ok(());
        }
        let needed = encode(proposal).map_or(Version::FIRST, |encoded| encoded.version);
        if needed <= current {
            return Ok(());
        }
        Err(EngineError::unsupported(needed, current))
    }
}

//! Status for operators and health probes, from memory.

use zephyrfs_core::engine::{EngineStatus, Member};
use zephyrfs_core::units::AppliedIndex;

use super::service_state::Instance;
use super::start::PostgresEngine;

impl PostgresEngine {
    pub(super) fn engine_status(&self) -> EngineStatus {
        let seen = self.last_poll.borrow().clone();
        let leads = self.shared.leader_epoch();
        let index = AppliedIndex::new(seen.last_sequence);
        let outage = seen.unavailable_reason();
        let version = self.version_status(&seen);
        // Without the database no instance is healthy.
        let is_healthy = |instance: &Instance| instance.is_online && outage.is_none();
        let healthy = seen
            .instances
            .iter()
            .filter(|instance| is_healthy(instance))
            .count();
        EngineStatus {
            engine: "postgres",
            cluster_id: seen.service_id.clone(),
            leader: seen.leader.clone().filter(|_| outage.is_none()),
            leader_address: seen
                .leader_address
                .as_deref()
                .map(str::to_owned)
                .filter(|_| outage.is_none()),
            leads: leads.is_some(),
            term: leads.unwrap_or(seen.epoch),
            committed: index,
            applied: index,
            failure_tolerance: u32::try_from(healthy.saturating_sub(1)).unwrap_or(u32::MAX),
            members: seen
                .instances
                .iter()
                .map(|instance| member(instance, is_healthy(instance)))
                .collect(),
            not_ready: outage.clone().or_else(|| version.refusal()),
            version,
            failed: seen.startup_error,
            database_problem: self.writes.problem(),
            ..EngineStatus::default()
        }
    }
}

fn member(instance: &Instance, is_healthy: bool) -> Member {
    Member {
        name: instance.name.clone(),
        raft_id: 0,
        // Every instance may lead.
        voter: true,
        address: instance.address.clone(),
        healthy: is_healthy,
        lag: 0,
        newest_version: Some(instance.newest_version),
        program_version: instance.program_version.clone(),
        settings: instance.settings.clone(),
    }
}

//! Metrics of the engine's data and of the replicas, read during a scrape.

use prometheus::Result;
use zephyrfs_core::Totals;
use zephyrfs_core::engine::EngineStatus;
use zephyrfs_core::row::{NodeStatus, TaskKind};

use super::declare::Scrape;

/// `removed` is the number of unregistered nodes.
pub(super) fn totals(totals: &Totals, removed: u64, scrape: &mut Scrape) -> Result<()> {
    let nodes = NodeStatus::ALL.map(|status| {
        let others = if status == NodeStatus::Inactive {
            removed
        } else {
            0
        };
        let count = totals.nodes_with(status).saturating_sub(others);
        ([status.as_str()], count as f64)
    });
    // Three names end in `_total` although they are gauges, because existing dashboards use them.
    scrape.gauges(
        "coordinator_nodes_total",
        "Number of storage nodes by status; `removed` ones are unregistered.",
        ["status"],
        nodes.into_iter().chain([(["removed"], removed as f64)]),
    )?;
    scrape.gauge("coordinator_files_total", "Number of files.", totals.files as f64)?;
    scrape.gauge(
        "coordinator_chunks_total",
        "Number of chunks of files, uploads and deleted versions.",
        totals.chunks as f64,
    )?;
    scrape.gauge(
        "coordinator_unreferenced_chunks",
        "Number of chunks without a file, which are kept for a grace period.",
        totals.unreferenced_chunks as f64,
    )?;
    scrape.gauges(
        "coordinator_tasks",
        "Number of unfinished tasks of storage nodes by type.",
        ["type"],
        TaskKind::ALL.map(|kind| ([kind.as_str()], totals.tasks_of(kind) as f64)),
    )
}

pub(super) fn cluster(status: &EngineStatus, leader_changes: u64, scrape: &mut Scrape) -> Result<()> {
    let members = || status.members.iter();
    let voting = |votes| members().filter(|member| member.voter == votes).count() as f64;
    scrape.gauge(
        "coordinator_applied_index",
        "Index of the last command applied by this replica.",
        status.applied.get() as f64,
    )?;
    scrape.gauge(
        "coordinator_committed_index",
        "Index of the last committed command known to this replica.",
        status.committed.get() as f64,
    )?;
    scrape.gauge(
        "coordinator_term",
        "Current Raft term of this replica.",
        status.term as f64,
    )?;
    scrape.gauge(
        "coordinator_is_leader",
        "1 if this replica is the leader, otherwise 0.",
        status.leads.into(),
    )?;
    scrape.gauge(
        "coordinator_has_leader",
        "1 if this replica knows a leader, otherwise 0.",
        status.leader.is_some().into(),
    )?;
    scrape.counter(
        "coordinator_leader_changes_total",
        "Number of leader changes seen by this replica since its start, including re-elections of \
         the same leader.",
        leader_changes,
    )?;
    scrape.gauges(
        "coordinator_members",
        "Number of replicas of the coordinator by role: voter, or learner, which does not vote yet.",
        ["role"],
        [(["voter"], voting(true)), (["learner"], voting(false))],
    )?;
    scrape.gauge(
        "coordinator_healthy_members",
        "Number of replicas of the coordinator that respond to the leader, as known to this \
         replica.",
        members().filter(|member| member.healthy).count() as f64,
    )?;
    scrape.gauges(
        "coordinator_member_healthy",
        "1 if a replica responds to the leader and has disk space, otherwise 0. Leader only.",
        ["member"],
        members()
            .filter(|_| status.leads)
            .map(|member| ([&member.name], member.healthy.into())),
    )?;
    scrape.gauge(
        "coordinator_failure_tolerance",
        "Number of voters that can fail without loss of the quorum.",
        status.failure_tolerance.into(),
    )?;
    scrape.gauges(
        "coordinator_replication_lag_entries",
        "Number of log entries by which a replica lags behind the leader. Leader only.",
        ["member"],
        members()
            .filter(|_| status.leads)
            .map(|member| ([&member.name], member.lag as f64)),
    )?;
    scrape.gauge(
        "coordinator_leader_stalled_seconds",
        "Seconds for which the leader has been unable to commit; 0 while it commits.",
        status.stalled.unwrap_or_default().as_secs_f64(),
    )?;
    scrape.counter(
        "coordinator_leader_stalls_total",
        "Number of times this replica was the leader and could not commit.",
        status.stalls,
    )?;
    scrape.gauge(
        "coordinator_data_version",
        "Version of the data that the replicas write. It rises after an upgrade of all replicas.",
        status.version.current.0.into(),
    )
}

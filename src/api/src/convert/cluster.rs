//! Converts messages about the replicas of the coordinator.

use std::collections::BTreeMap;

use zephyrfs_core::directory::{NodeBehind, node_failure_tolerance};
use zephyrfs_core::engine::{EngineStatus, ForeignReplica, Member, StorageReport};
use zephyrfs_core::health::{ReplicaFacts, ReplicaProblem, replica_problems};
use zephyrfs_core::row::NodeStatus;
use zephyrfs_proto::coordinator as wire;
use zephyrfs_proto::rest::{
    BackupResponse, CleanupResponse, ClusterStatus, CreatedToken, DatabaseStatsResponse, TokenRecord,
};
use zephyrfs_service::backups::WrittenBackup;
use zephyrfs_service::{self as service, DatabaseStats, HousekeepingResult, TokenDetails};

use crate::convert::Convert;
use crate::saturate::to_millis;

impl Convert<DatabaseStats> for DatabaseStatsResponse {
    fn convert(stats: DatabaseStats) -> Self {
        let DatabaseStats {
            storage: StorageReport { bytes_on_disk, rows },
            totals,
        } = stats;
        let nodes = NodeStatus::ALL.map(|status| (status.to_string(), totals.nodes_with(status)));
        Self {
            size_bytes: bytes_on_disk.iter().map(|(_, bytes)| bytes).sum(),
            bytes_on_disk: bytes_on_disk
                .into_iter()
                .map(|(name, count)| (name.to_owned(), count))
                .collect(),
            rows: rows
                .into_iter()
                .map(|(name, count)| (name.to_owned(), count))
                .collect(),
            nodes: BTreeMap::from(nodes),
            files: totals.files,
            chunks: totals.chunks,
            unreferenced_chunks: totals.unreferenced_chunks,
        }
    }
}

fields!(status: EngineStatus => {
    cluster_id, engine, leader, leader_address, not_ready, term, failure_tolerance, members, settings,
    commit_index: status.committed,
    applied_index: status.applied,
    stalled_ms: status.stalled.map(to_millis),
    data_version: status.version.current.0,
    upgrade: status.version.pending,
    verification: status.comparison.map(|comparison| comparison.summary),
    foreign_replicas: status.foreign,
} for wire::GetClusterStatusResponse, ClusterStatus {
    open_addresses: Vec::<String>::new(),
    auth_is_off: false,
    legacy_node_access: false,
    replica_problems: Vec::<ReplicaProblem>::new(),
    node_failure_tolerance: None::<u32>,
    nodes_behind: Vec::<NodeBehind>::new(),
    listed_replicas: Vec::<wire::ListedReplica>::new(),
});

fields!(behind: NodeBehind => { can_learn, replicas, needs_old_ca, node_id: behind.node } for wire::NodeBehind);

const MAX_NODES_BEHIND: usize = 1_000;

pub(crate) fn cluster_status(
    status: EngineStatus,
    open_addresses: Vec<String>,
    mut behind: Vec<NodeBehind>,
) -> ClusterStatus {
    let node_failure_tolerance = node_failure_tolerance(&behind, status.failure_tolerance);
    behind.truncate(MAX_NODES_BEHIND);
    let problems = replica_problems(&ReplicaFacts {
        status: &status,
        open_addresses: &open_addresses,
    });
    ClusterStatus {
        replica_problems: Convert::convert(problems),
        node_failure_tolerance,
        nodes_behind: Convert::convert(behind),
        open_addresses,
        ..ClusterStatus::convert(status)
    }
}

fields!(member: Member => {
    name, raft_id, address, healthy, lag, settings, program_version,
    raft_id_text: member.raft_id.to_string(),
    role: if member.voter { "voter" } else { "learner" },
    newest_data_version: member.newest_version.map(|version| version.0),
} for wire::ClusterMember);

fields!(replica: ForeignReplica => { name, address, cluster_id } for wire::ForeignReplica);

fields!(text: String => { success: true, message: text } for wire::ClusterChangeResponse);

const STALE_BACKUP: &str = "Backup written, but it may be stale: this replica could not confirm with a leader that it has all acknowledged writes";

fields!(backup: WrittenBackup => {
    path, replica, rows,
    success: true,
    message: if backup.is_stale { STALE_BACKUP } else { "Backup written" },
    size_bytes: backup.bytes,
    digest: backup.digest.to_string(),
} for BackupResponse);

const CHUNKS_KEPT: &str = "Cleanup done, except for chunks: repair is stopped because many nodes failed together; see /api/v1/repair";

fields!(result: HousekeepingResult => {
    requests, chunks, releases,
    success: true,
    message: if result.keeps_chunks { CHUNKS_KEPT } else { "Cleanup done" },
} for CleanupResponse);

fields!(created: service::CreatedToken => {
    id,
    success: true,
    token: created.text.reveal(),
} for CreatedToken);

fields!(token: TokenDetails => {
    id,
    uses_left: token.row.kind.uses_left(),
    name: token.row.name,
    role: token.row.role,
    node_id: token.row.node,
    created_at: token.row.created_at,
    expires_at: token.row.expires_at,
    prefixes: zephyrfs_runtime::prefix::from_starts(&token.row.prefixes),
} for TokenRecord);

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use zephyrfs_core::encoding::Version;
    use zephyrfs_core::engine::{ClusterVersion, EngineStatus, Member};
    use zephyrfs_core::units::AppliedIndex;
    use zephyrfs_proto::coordinator as wire;

    use crate::convert::Convert as _;

    #[test]
    fn rest_status_lists_the_problems_of_the_replicas() {
        let status = super::cluster_status(
            EngineStatus::default(),
            vec!["0.0.0.0:8090".to_owned()],
            Vec::new(),
        );
        let kinds: Vec<_> = status
            .replica_problems
            .iter()
            .map(|problem| &problem.kind)
            .collect();
        assert_eq!(kinds, ["no_leader", "open_access"]);
        let first = &status.replica_problems[0];
        assert_eq!(first.severity, "critical");
        assert_eq!(first.summary, "No leader: changes are impossible");
        assert!(first.advice.ends_with("Start the missing replicas."));
    }

    #[test]
    fn leader_is_empty_while_there_is_none() {
        let member = |name: &str, voter| Member {
            name: name.to_owned(),
            raft_id: 11,
            voter,
            address: "h:1".to_owned(),
            healthy: true,
            lag: 2,
            newest_version: Some(Version(4)),
            program_version: "0.7.0".to_owned(),
            settings: String::new(),
        };
        let response = wire::GetClusterStatusResponse::convert(EngineStatus {
            engine: "raft",
            cluster_id: "id".to_owned(),
            term: 3,
            committed: AppliedIndex::new(5),
            applied: AppliedIndex::new(4),
            failure_tolerance: 1,
            stalled: Some(Duration::from_millis(700)),
            stalls: 3,
            members: vec![member("a", true), member("b", false)],
            version: ClusterVersion {
                current: Version(3),
                pending: None,
            },
            not_ready: Some("starting".to_owned()),
            ..EngineStatus::default()
        });
        assert_eq!(response.not_ready, "starting");
        assert_eq!((response.data_version, response.upgrade.as_str()), (3, ""));
        assert_eq!(response.stalled_ms, 700);
        assert_eq!((response.leader.as_str(), response.engine.as_str()), ("", "raft"));
        assert_eq!(
            (response.term, response.commit_index, response.applied_index),
            (3, 5, 4)
        );
        let roles: Vec<_> = response
            .members
            .iter()
            .map(|member| member.role.as_str())
            .collect();
        assert_eq!(roles, ["voter", "learner"]);
        assert_eq!((response.members[0].raft_id, response.members[0].lag), (11, 2));
    }
}

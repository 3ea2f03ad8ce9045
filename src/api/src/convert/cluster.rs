//! Converts messages about the replicas of the coordinator.

use std::collections::BTreeMap;

use zephyrfs_core::engine::{ClusterVersion, EngineStatus, StorageReport};
use zephyrfs_core::row::NodeStatus;
use zephyrfs_proto::coordinator as wire;
use zephyrfs_proto::rest::{
    BackupResponse, CleanupResponse, ClusterStatus, CreatedToken, DatabaseStatsResponse, TokenRecord,
};
use zephyrfs_service::backups::WrittenBackup;
use zephyrfs_service::{self as service, DatabaseStats, HousekeepingResult, TokenDetails};

use super::rfc3339;
use crate::convert::Convert;
use crate::records::{cluster_member, foreign_replica};
use crate::response_message::ResponseMessage;
use crate::saturate::{to_i32, to_millis};

impl ResponseMessage<EngineStatus> for wire::GetClusterStatusResponse {
    fn success(status: EngineStatus) -> Self {
        let EngineStatus {
            database_problem: _,
            engine,
            cluster_id,
            leader,
            leader_address,
            leads: _,
            term,
            committed,
            applied,
            failure_tolerance,
            stalled,
            stalls: _,
            members,
            foreign,
            comparison,
            version: ClusterVersion { current, pending },
            settings,
            not_ready,
            failed: _,
        } = status;
        Self {
            cluster_id,
            engine: engine.to_owned(),
            leader: leader.unwrap_or_default(),
            term,
            commit_index: committed.get(),
            applied_index: applied.get(),
            failure_tolerance: to_i32(failure_tolerance),
            members: members.into_iter().map(cluster_member).collect(),
            leader_address: leader_address.unwrap_or_default(),
            not_ready: not_ready.unwrap_or_default(),
            stalled_ms: stalled.map_or(0, to_millis),
            data_version: current.0,
            upgrade: pending.unwrap_or_default(),
            verification: comparison
                .map(|comparison| comparison.summary)
                .unwrap_or_default(),
            settings,
            foreign_replicas: foreign.into_iter().map(foreign_replica).collect(),
        }
    }
}

impl ResponseMessage<String> for wire::ClusterChangeResponse {
    fn success(message: String) -> Self {
        let success = true;
        Self { success, message }
    }
}

pub(crate) fn cluster_status(
    status: EngineStatus,
    open_addresses: Vec<String>,
    legacy_node_access: bool,
) -> ClusterStatus {
    let EngineStatus {
        database_problem: _,
        engine,
        cluster_id,
        leader,
        leader_address,
        term,
        committed,
        applied,
        failure_tolerance,
        stalled,
        stalls: _,
        members,
        foreign,
        comparison,
        version: ClusterVersion { current, pending },
        settings,
        not_ready,
        failed: _,
        leads: _,
    } = status;
    ClusterStatus {
        cluster_id,
        engine: engine.to_owned(),
        leader,
        leader_address,
        not_ready,
        term,
        commit_index: committed.get(),
        applied_index: applied.get(),
        failure_tolerance,
        stalled_ms: stalled.map_or(0, to_millis),
        data_version: current.0,
        upgrade: pending,
        verification: comparison.map(|comparison| comparison.summary),
        settings,
        open_addresses,
        legacy_node_access,
        members: members.into_iter().map(cluster_member).collect(),
        foreign_replicas: foreign.into_iter().map(foreign_replica).collect(),
    }
}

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

impl Convert<WrittenBackup> for BackupResponse {
    fn convert(backup: WrittenBackup) -> Self {
        let WrittenBackup {
            path,
            bytes,
            rows,
            digest,
            is_stale,
        } = backup;
        Self {
            success: true,
            message: if is_stale {
                "Backup written, but it may be stale: this replica could not confirm with a leader that it has all acknowledged writes"
            } else {
                "Backup written"
            }.to_owned(),
            path,
            size_bytes: bytes,
            rows,
            digest: digest.to_string(),
        }
    }
}

impl Convert<HousekeepingResult> for CleanupResponse {
    fn convert(reclaimed: HousekeepingResult) -> Self {
        let HousekeepingResult {
            requests,
            chunks,
            releases,
            keeps_chunks,
        } = reclaimed;
        let message = if keeps_chunks {
            "Cleanup done, except for chunks: repair is stopped because many nodes failed together; see \
             /api/v1/repair"
        } else {
            "Cleanup done"
        };
        Self {
            success: true,
            message: message.to_owned(),
            requests,
            chunks,
            releases,
        }
    }
}

impl Convert<service::CreatedToken> for CreatedToken {
    fn convert(created: service::CreatedToken) -> Self {
        Self {
            success: true,
            id: created.id,
            token: created.text.reveal().to_owned(),
        }
    }
}

impl Convert<TokenDetails> for TokenRecord {
    fn convert(TokenDetails { id, row }: TokenDetails) -> Self {
        Self {
            id,
            name: row.name,
            role: row.role,
            node_id: row.node.map(|node| node.to_string()),
            created_at: rfc3339(row.created_at),
            expires_at: row.expires_at.map(rfc3339),
            prefixes: row.prefixes,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use zephyrfs_core::encoding::Version;
    use zephyrfs_core::engine::{ClusterVersion, EngineStatus, Member};
    use zephyrfs_core::units::AppliedIndex;
    use zephyrfs_proto::coordinator as wire;

    use crate::response_message::ResponseMessage as _;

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
        let response = wire::GetClusterStatusResponse::success(EngineStatus {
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

//! Converts records of `core` that are the same in both APIs.

use zephyrfs_core::engine::{ForeignReplica, Member};
use zephyrfs_core::row::NodeStats;
use zephyrfs_proto::coordinator as wire;

use crate::saturate::to_i64;

/// Converts the statistics of a node.
pub fn node_stats(stats: NodeStats) -> wire::NodeStats {
    let NodeStats {
        storage_used,
        storage_available,
        chunks_stored,
        bandwidth_up,
        bandwidth_down,
        cpu_usage,
        memory_usage,
        uptime_seconds,
    } = stats;
    wire::NodeStats {
        storage_used: storage_used.to_wire(),
        storage_available: storage_available.to_wire(),
        chunks_stored: to_i64(chunks_stored),
        bandwidth_up: to_i64(bandwidth_up),
        bandwidth_down: to_i64(bandwidth_down),
        cpu_usage,
        memory_usage,
        uptime_seconds: to_i64(uptime_seconds),
    }
}

/// Converts a replica of another cluster.
pub fn foreign_replica(replica: ForeignReplica) -> wire::ForeignReplica {
    let ForeignReplica {
        name,
        address,
        cluster_id,
    } = replica;
    wire::ForeignReplica {
        name,
        address,
        cluster_id,
    }
}

/// Converts a replica of the coordinator.
pub fn cluster_member(member: Member) -> wire::ClusterMember {
    let Member {
        name,
        raft_id,
        voter,
        address,
        healthy,
        lag,
        newest_version,
        program_version,
        settings,
    } = member;
    wire::ClusterMember {
        name,
        raft_id_text: raft_id.to_string(),
        raft_id,
        role: if voter { "voter" } else { "learner" }.to_owned(),
        address,
        healthy,
        lag,
        newest_data_version: newest_version.map_or(0, |version| version.0),
        settings,
        program_version,
    }
}

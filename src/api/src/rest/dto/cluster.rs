//! Replicas of the coordinator.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;
use zephyrfs_core::engine::{ClusterVersion, EngineStatus};
use zephyrfs_proto::coordinator::{ClusterMember, ForeignReplica};

use super::bounded::Id;
use crate::records::{cluster_member, foreign_replica};
use crate::rest::number::WholeNumber;
use crate::saturate::to_millis;

/// The replicas of the coordinator, as seen by the replica that answers.
#[derive(Debug, Serialize, ToSchema)]
pub(in crate::rest) struct ClusterStatus {
    /// Id that all replicas of this cluster share.
    cluster_id: String,
    /// Storage engine: `raft` or `postgres`.
    engine: &'static str,
    /// Name of the leader. Null while there is none.
    leader: Option<String>,
    /// Address of the leader's gRPC API. Null while it is unknown.
    leader_address: Option<String>,
    /// Reason why the replica that answers is not ready for requests. Null if it is ready.
    not_ready: Option<String>,
    /// Raft term.
    term: u64,
    /// Last committed index.
    commit_index: u64,
    /// Last index that the replica that answers has applied.
    applied_index: u64,
    /// Number of voters that can fail without an outage.
    failure_tolerance: u32,
    /// Time in milliseconds for which the leader has been unable to commit. 0 while it commits.
    stalled_ms: u64,
    /// Version of the data that the replicas write. It rises after an upgrade of all replicas.
    data_version: u32,
    /// Why the data version has not risen to the newest one that the replica that answers supports. Null if it has.
    upgrade: Option<String>,
    /// Settings of the cluster that decide about data. Empty before the first leader.
    settings: String,
    /// Addresses of the replica that answers at which everybody may change data. Empty if `auth.mode` is `enforce`.
    open_addresses: Vec<String>,
    members: Vec<ClusterMember>,
    /// Replicas of other clusters that answer at the addresses of this one. Clients that know all addresses reach both clusters.
    foreign_replicas: Vec<ForeignReplica>,
}

impl ClusterStatus {
    pub(in crate::rest) fn new(status: EngineStatus, open_addresses: Vec<String>) -> Self {
        let EngineStatus {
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
            version: ClusterVersion { current, pending },
            settings,
            not_ready,
            failed: _,
            leads: _,
        } = status;
        Self {
            cluster_id,
            engine,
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
            settings,
            open_addresses,
            members: members.into_iter().map(cluster_member).collect(),
            foreign_replicas: foreign.into_iter().map(foreign_replica).collect(),
        }
    }
}

/// The next leader.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[schema(examples(json!({"to": null})))]
pub(in crate::rest) struct TransferLeaderRequest {
    /// Name of the replica. Null or omitted: the most up-to-date replica.
    #[schema(value_type = Option<Id>)]
    pub(in crate::rest) to: Option<String>,
}

/// The desired size of the cluster.
#[derive(Debug, Deserialize, ToSchema)]
#[schema(examples(json!({"replicas": 3})))]
pub(in crate::rest) struct ResizeRequest {
    /// Number of voting replicas.
    #[schema(value_type = u32, minimum = 1, maximum = 99)]
    pub(in crate::rest) replicas: WholeNumber,
}

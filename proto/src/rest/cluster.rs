//! Bodies for the cluster and its administration.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::WholeNumber;
#[cfg(feature = "openapi")]
use super::bounded::{FileId, Id, OptionalId, Span};
use crate::ToSchema;
use crate::coordinator::{ClusterMember, ForeignReplica, ListedReplica, NodeBehind, Problem};

/// The replicas of the coordinator, as seen by the responding replica.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct ClusterStatus {
    /// Id that all replicas of this cluster share.
    #[serde(default)]
    #[schema(required)]
    pub cluster_id: String,
    /// Storage engine: `raft` or `postgres`.
    #[serde(default)]
    #[schema(required)]
    pub engine: String,
    /// Name of the leader. Null while there is none.
    #[schema(required)]
    pub leader: Option<String>,
    /// Address of the leader's gRPC API. Null while it is unknown.
    #[schema(required)]
    pub leader_address: Option<String>,
    /// Reason why the responding replica is not ready for requests. Null if it is ready.
    #[schema(required)]
    pub not_ready: Option<String>,
    /// Raft term.
    #[serde(default)]
    #[schema(required)]
    pub term: u64,
    /// Last committed index.
    #[serde(default)]
    #[schema(required)]
    pub commit_index: u64,
    /// Last index that the responding replica has applied.
    #[serde(default)]
    #[schema(required)]
    pub applied_index: u64,
    /// Number of voters that can fail without an outage.
    #[serde(default)]
    #[schema(required)]
    pub failure_tolerance: u32,
    /// Time in milliseconds for which the leader has been unable to commit. 0 while it commits.
    #[serde(default)]
    #[schema(required)]
    pub stalled_ms: u64,
    /// Data version that the replicas write. The cluster upgrades it after all replicas are upgraded.
    #[serde(default)]
    #[schema(required)]
    pub data_version: u32,
    /// Reason why the cluster has not upgraded to the newest data version that the responding replica supports. Null if it has.
    #[schema(required)]
    pub upgrade: Option<String>,
    /// Age and result of the last comparison of the rows of all replicas. Null if there was none.
    #[schema(required)]
    pub verification: Option<String>,
    /// Cluster settings that control how data is kept. Empty before the first leader.
    #[serde(default)]
    #[schema(required)]
    pub settings: String,
    /// Addresses of the responding replica where anyone can change data. Empty if `auth.mode` is `enforce`.
    #[serde(default)]
    #[schema(required)]
    pub open_addresses: Vec<String>,
    /// Always false, because storage nodes accept only tickets.
    #[serde(default)]
    #[schema(required)]
    pub legacy_node_access: bool,
    /// True if `auth.mode` is `off` on the responding replica.
    #[serde(default)]
    #[schema(required)]
    pub auth_is_off: bool,
    #[serde(default)]
    #[schema(required)]
    pub members: Vec<ClusterMember>,
    /// Replicas of other clusters that answer at the addresses of this one. Clients that know all addresses reach both clusters.
    #[serde(default)]
    #[schema(required)]
    pub foreign_replicas: Vec<ForeignReplica>,
    /// Conditions of the replicas that need an operator, the most urgent first. They follow from the other fields. The problems of
    /// files and storage nodes are in the status of repair.
    #[serde(default)]
    #[schema(required)]
    pub replica_problems: Vec<Problem>,
    /// Number of replicas that can fail before an active storage node may reach none. Null unless that is below `failure_tolerance`.
    #[schema(required)]
    pub node_failure_tolerance: Option<u32>,
    /// Up to 1,000 storage nodes that have not learned the current replicas or CAs, those with the fewest replicas first.
    #[serde(default)]
    #[schema(required)]
    pub nodes_behind: Vec<NodeBehind>,
    /// The addresses and certificates that the members have announced. Empty without TLS, and before data version 16.
    #[serde(default)]
    #[schema(required)]
    pub listed_replicas: Vec<ListedReplica>,
}

/// The next leader.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[schema(examples(json!({"to": null})))]
pub struct TransferLeaderRequest {
    /// Name of the replica. Null or omitted: the most up-to-date replica.
    #[schema(value_type = Option<Id>)]
    pub to: Option<String>,
}

/// The desired size of the cluster.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[schema(examples(json!({"replicas": 3})))]
pub struct ResizeRequest {
    /// Number of voting replicas.
    #[schema(value_type = u32, minimum = 1, maximum = 99)]
    pub replicas: WholeNumber,
}

/// Database statistics of this replica.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct DatabaseStatsResponse {
    /// Total size on disk in bytes.
    pub size_bytes: u64,
    /// Size on disk in bytes, by purpose.
    pub bytes_on_disk: BTreeMap<String, u64>,
    /// Number of rows by table. On PostgreSQL, it is an estimate for large tables.
    pub rows: BTreeMap<String, u64>,
    /// Number of nodes by status.
    pub nodes: BTreeMap<String, u64>,
    /// Number of files.
    pub files: u64,
    /// Number of chunks that belong to a file.
    pub chunks: u64,
    /// Number of chunks that belong to no file and are kept for a grace period.
    pub unreferenced_chunks: u64,
}

/// The ids of the keys in the operator's copy.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(examples(json!({"recovery_key_id": "b1e06c6f5262a176"})))]
#[serde(deny_unknown_fields)]
pub struct ConfirmKitRequest {
    /// Id of the recovery key.
    pub recovery_key_id: String,
    /// Id of the key of the CA, if the copy is the kit of a hub.
    #[serde(default)]
    pub ca_id: Option<String>,
}

/// A completed backup.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct BackupResponse {
    #[serde(default)]
    #[schema(required)]
    pub success: bool,
    #[serde(default)]
    #[schema(required)]
    pub message: String,
    /// Path of the backup on this replica, or its URL.
    pub path: String,
    /// Name of the replica that wrote the backup, and has the file unless `path` is a URL.
    #[serde(default)]
    pub replica: String,
    /// Size of the backup in bytes.
    #[serde(default)]
    #[schema(required)]
    pub size_bytes: u64,
    /// Number of rows in the backup.
    #[serde(default)]
    #[schema(required)]
    pub rows: u64,
    /// Checksum of the rows, in hex.
    #[serde(default)]
    #[schema(required)]
    pub digest: String,
}

/// Numbers of removed rows.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct CleanupResponse {
    pub success: bool,
    pub message: String,
    /// Expired responses of requests with an idempotency key.
    pub requests: u64,
    /// Chunks that no longer belonged to a file and were stored on no node.
    pub chunks: u64,
    /// Deleted or replaced files whose last chunks were released.
    pub releases: u64,
}

/// A token to create.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[schema(examples(json!({"name": "backup job", "role": "viewer", "valid_for": "90d"})))]
#[serde(deny_unknown_fields)]
pub struct CreateTokenRequest {
    /// Name of the client, for the audit log.
    #[schema(value_type = Id)]
    pub name: String,
    /// Role of the client: `viewer`, `client`, `node`, `operator`, `gateway` or `monitor`.
    #[schema(value_type = RoleWord)]
    pub role: String,
    /// Id of the storage node that the token belongs to. If it is omitted, a token with the role `node` admits one new
    /// node, and then belongs to it.
    #[schema(value_type = Option<Id>)]
    pub node_id: Option<String>,
    /// Time until it expires, such as `90d`. Null or omitted: never.
    #[schema(value_type = Option<Span>)]
    pub valid_for: Option<String>,
    /// Limits a `viewer` or a `client` to these folders or files. `photos*` covers all ids that start with `photos`.
    #[serde(default)]
    #[schema(value_type = Vec<FileId>, max_items = 100)]
    pub prefixes: Vec<String>,
}

/// A certificate to revoke.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[schema(examples(json!({"serial": "5f0c2a91d3b84e67a1c09d7e3b2f6a48", "name": "stolen laptop"})))]
pub struct RevokeCertificateRequest {
    /// Serial number in hex digits, as `openssl x509 -serial` prints it.
    #[schema(pattern = "^:*([0-9a-fA-F]:*){1,128}$")]
    pub serial: String,
    /// Name for the list of tokens.
    #[serde(default)]
    #[schema(value_type = OptionalId)]
    pub name: String,
}

/// Name of a role.
#[derive(Clone, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
#[schema(as = Role)]
pub enum RoleWord {
    /// Reads everything.
    Viewer,
    /// Also registers and deletes files.
    Client,
    /// Reads everything, registers files, and acts for one storage node.
    Node,
    /// Does everything.
    Operator,
    /// Reads metrics and health, without files or their names.
    Monitor,
}

/// A new token.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct CreatedToken {
    #[serde(default)]
    #[schema(required)]
    pub success: bool,
    /// Id used to revoke the token. It is not secret.
    #[serde(default)]
    #[schema(required)]
    pub id: String,
    /// The token. It is not stored and cannot be shown again.
    pub token: String,
}

/// A token, without its secret part.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct TokenRecord {
    /// Id of the token.
    pub id: String,
    /// Name of the client.
    pub name: String,
    /// Role of the client.
    pub role: String,
    /// Storage node that the token belongs to.
    #[schema(required)]
    pub node_id: Option<String>,
    /// Creation time.
    #[serde(default)]
    #[schema(required)]
    pub created_at: String,
    /// Expiry time. Null if the token does not expire.
    #[schema(required)]
    pub expires_at: Option<String>,
    /// Id prefixes of the files that the role applies to. Empty for all files.
    #[serde(default)]
    #[schema(required)]
    pub prefixes: Vec<String>,
    /// Of an invitation: the number of nodes that may still join. Null for other tokens.
    #[serde(default)]
    #[schema(required)]
    pub uses_left: Option<u32>,
}

/// Overview of the API.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Welcome {
    pub service: String,
    pub version: String,
    /// Main paths by topic.
    pub endpoints: BTreeMap<String, String>,
}

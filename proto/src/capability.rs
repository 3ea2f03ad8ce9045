//! Capabilities: the keys and values with which a storage node describes itself when it registers.
//!
//! The coordinator's rules depend on no other crate, so they have their own copy of these names. A test of the API crate compares both.

/// The node serves chunks over HTTP, and fetches them from other nodes that way.
pub const CHUNKS_HTTP: &str = "chunks-http";
/// The node executes tasks to verify copies.
pub const VERIFIES: &str = "verifies";
/// The node makes, stores, verifies and decodes shards.
pub const SHARDS: &str = "shards";
/// The node learns the replicas and the CAs, and keeps backups.
pub const FOLLOWS: &str = "follows-cluster";
/// Random id of the node's process.
pub const INCARNATION: &str = "incarnation";
/// Number of this registration among those of the process.
pub const REGISTRATION: &str = "registration";
/// Id of the cluster that the node's last registration returned.
pub const CLUSTER_ID: &str = "cluster_id";
/// Id of the node's file system, for nodes that send no inventories.
pub const DISK: &str = "disk";
/// The node's inventories leave out a disk. The value is a [`DiskFault`].
pub const DISK_FAULT: &str = "disk-fault";
/// The coordinator's check of each address, in their order and separated by spaces: `public`, `reached`, `failed` or `untested`.
pub const ADDRESS_CHECKS: &str = "address-checks";
/// The public IP address from which the node connects. Absent if the replicas see a private one.
pub const PUBLIC_IP: &str = "public-ip";
/// Followed by the position of an address that belongs to a relay. The value is that relay's `host:port`.
pub const RELAY_PREFIX: &str = "relay-";
/// Seconds for which the node may be silent before its chunks are copied elsewhere, as its owner has declared.
pub const AWAY_FOR: &str = "away-for";
/// The owner's limit on what the node sends, in bytes per second.
pub const UPLOAD_RATE: &str = "upload-rate";
/// The owner's limit on what the node receives, in bytes per second.
pub const DOWNLOAD_RATE: &str = "download-rate";
/// The node is short of monthly traffic. The value is [`TRAFFIC_RESERVE`] or [`TRAFFIC_EXHAUSTED`].
pub const TRAFFIC: &str = "traffic";
/// Value of [`TRAFFIC`]: the node takes no new chunks, and keeps the rest of its traffic for last copies.
pub const TRAFFIC_RESERVE: &str = "reserve";
/// Value of [`TRAFFIC`]: the node refuses all reads.
pub const TRAFFIC_EXHAUSTED: &str = "exhausted";

/// Name of the node's region, the widest failure domain.
pub const REGION: &str = "region";
/// Name of the node's zone.
pub const ZONE: &str = "zone";
/// Name of the node's rack.
pub const RACK: &str = "rack";
/// Name of the node's host, the narrowest failure domain.
pub const HOST: &str = "host";

/// Value of [`DISK_FAULT`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum DiskFault {
    /// The disk takes no writes, but the node still serves its chunks.
    ReadOnly,
    /// The disk, or some of its chunks, cannot be read.
    Missing,
    /// An operation on the disk does not return.
    Hung,
    /// The node has found damaged chunks, and is still looking for more.
    Damaged,
}

impl DiskFault {
    /// All faults.
    pub const ALL: &[Self] = &[Self::ReadOnly, Self::Missing, Self::Hung, Self::Damaged];

    /// Returns the value of the capability.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::ReadOnly => "read-only",
            Self::Missing => "missing",
            Self::Hung => "hung",
            Self::Damaged => "damaged",
        }
    }
}

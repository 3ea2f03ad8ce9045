//! Capabilities: the keys and values with which a storage node describes itself when it registers.
//!
//! Both the wire types and the coordinator's rules need these names, and neither may depend on the other.

mod monthly_traffic;

pub use monthly_traffic::MonthlyTraffic;

/// The node serves chunks over HTTP, and fetches them from other nodes that way.
pub const CHUNKS_HTTP: &str = "chunks-http";
/// The node executes tasks to verify copies.
pub const VERIFIES: &str = "verifies";
/// The node makes, stores, verifies and decodes shards.
pub const SHARDS: &str = "shards";
/// The node checks tickets.
pub const TICKETS: &str = "tickets";
/// The node also accepts tickets with a size after the signature, as `.BYTES`. Only `store` may register this, because the
/// coordinator recognizes its old releases by it.
pub const TICKET_SIZES: &str = "ticket-sizes";
/// The node also accepts a signature that several tickets share.
pub const TICKET_TREES: &str = "ticket-trees";
/// The public key of the node's vouchers.
pub const VOUCHER_KEY: &str = "voucher-key";
/// The node learns the replicas and the CAs, and keeps backups.
pub const FOLLOWS: &str = "follows-cluster";
/// The node also appends each change of the cluster to its backup.
pub const FOLLOWS_CHANGES: &str = "follows-changes";
/// Set by the coordinator for a node that has joined with an invitation.
pub const JOINED: &str = "joined-by-invitation";
/// The release of the node's program, such as `0.20.0`. Earlier ones do not name theirs.
pub const RELEASE: &str = "release";
/// Random id of the node's process.
pub const INCARNATION: &str = "incarnation";
/// Number of this registration among those of the process.
pub const REGISTRATION: &str = "registration";
/// Id of the cluster that the node's last registration returned.
pub const CLUSTER_ID: &str = "cluster_id";
/// Id of the disk, or of the file system. It shows after a restart whether the node has the same disk.
pub const DISK: &str = "disk";
/// The node's inventories leave out a disk. The value is a [`DiskFault`].
pub const DISK_FAULT: &str = "disk-fault";
/// Set by a node whose certificate expires soon.
pub const CERTIFICATE_EXPIRY: &str = "certificate-expiry";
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
/// The bytes that the node has used this month, and its limit, as `USED/LIMIT`. See [`MonthlyTraffic`].
pub const MONTHLY_TRAFFIC: &str = "monthly-traffic";
/// The node is short of monthly traffic. The value is [`TRAFFIC_RESERVE`] or [`TRAFFIC_EXHAUSTED`].
pub const TRAFFIC: &str = "traffic";
/// Value of [`TRAFFIC`]: the node takes no new chunks, and keeps the rest of its traffic for last copies.
pub const TRAFFIC_RESERVE: &str = "reserve";
/// Value of [`TRAFFIC`]: the node refuses all reads.
pub const TRAFFIC_EXHAUSTED: &str = "exhausted";

/// Set by the coordinator: the ids of the replicas that the node has reached.
pub const KNOWN_REPLICAS: &str = "known-replicas";
/// Set by the coordinator: the ids of the CAs that the node trusts.
pub const KNOWN_CAS: &str = "known-cas";
/// Set by the coordinator: the id of the CA that has issued the node's certificate.
pub const CERTIFICATE_CA: &str = "certificate-ca";
/// Set by the coordinator: the node's newest backup of this cluster.
pub const KEPT_BACKUP: &str = "kept-backup";
/// Set by the coordinator: the node has a newer backup of this lost cluster than the one that was recovered.
pub const NEWER_BACKUP_OF: &str = "newer-backup-of";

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
pub enum DiskFault<'a> {
    /// The disk takes no writes, but the node still serves its chunks.
    ReadOnly,
    /// The disk, or some of its chunks, cannot be read.
    Missing,
    /// An operation on the disk does not return.
    Hung,
    /// The node has found damaged chunks, and is still looking for more.
    Damaged,
    /// A value that this release does not know. It counts as a fault too.
    Other(&'a str),
}

impl<'a> DiskFault<'a> {
    /// The faults that this release knows.
    pub const ALL: [Self; 4] = [Self::ReadOnly, Self::Missing, Self::Hung, Self::Damaged];

    /// Returns the fault that a node has named.
    pub fn named(name: &'a str) -> Self {
        let known = Self::ALL.into_iter().find(|fault| fault.as_str() == name);
        known.unwrap_or(Self::Other(name))
    }

    /// Returns the value of the capability.
    pub const fn as_str(self) -> &'a str {
        match self {
            Self::ReadOnly => "read-only",
            Self::Missing => "missing",
            Self::Hung => "hung",
            Self::Damaged => "damaged",
            Self::Other(name) => name,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::DiskFault;

    #[test]
    fn disk_fault_keeps_the_text_of_the_node() {
        for (text, expected) in [
            ("read-only", DiskFault::ReadOnly),
            ("missing", DiskFault::Missing),
            ("hung", DiskFault::Hung),
            ("damaged", DiskFault::Damaged),
            ("Read-Only", DiskFault::Other("Read-Only")),
            ("", DiskFault::Other("")),
        ] {
            assert_eq!(DiskFault::named(text), expected);
            assert_eq!(expected.as_str(), text);
        }
    }
}

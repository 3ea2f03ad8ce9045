//! Capabilities: the keys and values with which a storage node describes itself, and what follows from them.
//!
//! Nodes and clients take these names from `zephyrfs_proto::capability`. A test of the API crate compares both.

use std::collections::BTreeMap;

/// The node serves chunks over HTTP, and fetches them from other nodes that way.
pub const CHUNKS_HTTP: &str = "chunks-http";
/// The node executes tasks to verify copies.
pub const VERIFIES: &str = "verifies";
/// The node makes, stores, verifies and decodes shards.
pub const SHARDS: &str = "shards";
/// The node learns the replicas and the CAs, and keeps backups.
pub const FOLLOWS: &str = "follows-cluster";
/// Set by the coordinator for a node that has joined with an invitation. Others take this name from `zephyrfs_tls::joined`.
pub const JOINED: &str = "joined-by-invitation";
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
/// Set by a node whose certificate expires soon. Nodes take this name from `zephyrfs_tls::joined`.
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

/// The part of the node protocol that a node implements. It is derived from the capabilities, and never stored.
///
/// Most questions have the same answer today. Ask the one that the rule depends on, so that a new kind can answer them differently.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NodeKind {
    /// Without [`CHUNKS_HTTP`]: it registers and sends heartbeats, and the coordinator can rely on nothing else.
    Basic,
    /// With [`CHUNKS_HTTP`], like `store` before 0.9.
    Http,
    /// With [`CHUNKS_HTTP`] and [`VERIFIES`], like `store` today.
    Verifying,
}

impl NodeKind {
    /// Returns the kind of a node with these capabilities.
    pub fn of(capabilities: &BTreeMap<String, String>) -> Self {
        if !capabilities.contains_key(CHUNKS_HTTP) {
            Self::Basic
        } else if capabilities.contains_key(VERIFIES) {
            Self::Verifying
        } else {
            Self::Http
        }
    }

    /// Returns true if the node may be the target of an upload that is begun and committed.
    pub const fn takes_uploads(self) -> bool {
        self.has_http_api()
    }

    /// Returns true if the node reports each chunk that it receives, with its size. Then an unconfirmed copy does not exist.
    pub const fn confirms_uploads(self) -> bool {
        self.has_http_api()
    }

    /// Returns true if the node lists all its chunks after a start, and when the coordinator asks for it.
    pub const fn sends_inventories(self) -> bool {
        self.has_http_api()
    }

    /// Returns true if the node stores its id with its chunks. Other nodes may keep their chunks under a new id.
    pub const fn keeps_its_id(self) -> bool {
        self.has_http_api()
    }

    /// Returns true if other nodes can read from the node to test its copies and its address.
    pub const fn can_be_verified(self) -> bool {
        self.has_http_api()
    }

    /// Returns true if the node is known to execute its tasks. Others may ignore them.
    pub const fn executes_tasks(self) -> bool {
        self.has_http_api()
    }

    /// Returns true if a free space of zero in a heartbeat means that the node is full, and not that it does not say.
    pub const fn reports_free_space(self) -> bool {
        self.has_http_api()
    }

    /// Returns true if the node may store chunks that no upload or task has assigned to it.
    pub const fn stores_chunks_on_its_own(self) -> bool {
        !self.has_http_api()
    }

    /// Returns true if the node's chunks can be fetched only over HTTP, so only by nodes that [fetch that way](Self::fetches_over_http).
    pub const fn serves_only_http(self) -> bool {
        self.has_http_api()
    }

    /// Returns true if the node can fetch chunks from other nodes over HTTP.
    pub const fn fetches_over_http(self) -> bool {
        self.has_http_api()
    }

    /// Returns true if the node can verify copies on other nodes.
    pub const fn verifies(self) -> bool {
        matches!(self, Self::Verifying)
    }

    /// Returns true if the node may have a read-only disk without reporting a [`DiskFault`], and leave it out of its inventories.
    pub const fn hides_read_only_disks(self) -> bool {
        matches!(self, Self::Http)
    }

    const fn has_http_api(self) -> bool {
        matches!(self, Self::Http | Self::Verifying)
    }
}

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
    pub const KNOWN: [Self; 4] = [Self::ReadOnly, Self::Missing, Self::Hung, Self::Damaged];

    /// Returns the fault that a node has named.
    pub fn named(name: &'a str) -> Self {
        let known = Self::KNOWN.into_iter().find(|fault| fault.as_str() == name);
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
    use super::{DiskFault, NodeKind};

    #[test]
    fn kind_follows_from_the_keys_whatever_their_values() {
        let cases: [(&[&str], NodeKind); 5] = [
            (&[], NodeKind::Basic),
            (&["zone", "tickets"], NodeKind::Basic),
            (&["verifies"], NodeKind::Basic),
            (&["chunks-http"], NodeKind::Http),
            (&["chunks-http", "verifies"], NodeKind::Verifying),
        ];
        for (keys, expected) in cases {
            let capabilities = keys.iter().map(|key| ((*key).to_owned(), String::new()));
            assert_eq!(NodeKind::of(&capabilities.collect()), expected, "{keys:?}");
        }
    }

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

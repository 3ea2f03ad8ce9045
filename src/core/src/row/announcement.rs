//! The addresses and certificates that a replica publishes to the others.

use serde::{Deserialize, Serialize};

use crate::units::Timestamp;

/// The latest announcement of a replica.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AnnouncementRow {
    /// Name of the replica.
    pub replica: String,
    /// What it has announced.
    pub announcement: Box<Announcement>,
    /// Time of the announcement.
    pub created_at: Timestamp,
}

/// The part of a replica's configuration that nodes, gateways and other replicas must know. It contains no secret.
///
/// The rules compare CAs by the ids of their keys. They only pass on the certificates, which are in DER.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Announcement {
    /// Address of its gRPC API, with the host at which other replicas reach it; empty if it knows none.
    pub address: String,
    /// Its setting `grpc.public_addresses`, which may name other and former replicas too.
    pub public_addresses: Vec<String>,
    /// Those of them for which its certificate is valid.
    pub certified_addresses: Vec<String>,
    /// Port of its REST API, if that is enabled.
    pub rest_port: Option<u16>,
    /// The certificate that it serves, followed by intermediate ones.
    pub chain: Vec<Vec<u8>>,
    /// Certificates of the CAs that it trusts.
    pub authorities: Vec<Vec<u8>>,
    /// Ids of those CAs that have no successor.
    pub current_cas: Vec<String>,
    /// Ids of those that have one.
    pub replaced_cas: Vec<String>,
    /// Ids of the CAs of joined nodes. The first one issues, and the others are being replaced.
    pub node_cas: Vec<String>,
    /// Time since which it has had these node CAs or their predecessors.
    pub node_cas_since: Timestamp,
    /// Id of the key for backups on nodes, if they are on.
    pub recovery_key: Option<String>,
    /// Its setting `grpc.relays`.
    pub relays: Vec<String>,
}

impl Announcement {
    /// Returns true if both have a CA of joined nodes in common, as they do throughout its replacement.
    pub fn shares_node_ca(&self, other: &Self) -> bool {
        self.node_cas.iter().any(|id| other.node_cas.contains(id))
    }
}

impl AnnouncementRow {
    /// Returns the id of the row of a replica.
    pub fn id_of(replica: &str) -> String {
        format!("replica-{replica}")
    }
}

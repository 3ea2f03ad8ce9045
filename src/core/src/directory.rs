//! The directory: the replicas that nodes and gateways should know, and the nodes that do not know them yet.

#[cfg(test)]
mod tests;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use crate::NodeMap;
use crate::copies::NodeLiveness;
use crate::engine::Member;
use crate::id::NodeId;
use crate::row::capability::JOINED;
use crate::row::{Announcement, Knowledge};
use crate::units::{Millis, Timestamp};

/// Time for a new node to send its first report.
const REPORT_TIME: Millis = Millis::from_seconds(60);

/// The members of the cluster that have announced themselves, ordered by name.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Directory {
    /// The replicas.
    pub replicas: Vec<ListedReplica>,
}

/// A replica in the directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListedReplica {
    /// Its name.
    pub name: String,
    /// Changes when the replica moves, is replaced or becomes a voter, because nodes must then try it again.
    pub id: String,
    /// Addresses of its gRPC API for storage nodes.
    pub addresses: Vec<String>,
    /// It votes and responds.
    pub is_healthy: bool,
    /// Its own words.
    pub announced: Announcement,
}

/// A storage node that has not learned the current replicas or CAs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeBehind {
    /// Id of the node.
    pub node: NodeId,
    /// False for an older release, which knows only the replicas in its invitation, and does not name them.
    pub can_learn: bool,
    /// It sends heartbeats, so it reaches at least one replica.
    pub is_active: bool,
    /// Names of the healthy replicas that it is known to reach.
    pub replicas: Vec<String>,
    /// Names of the other healthy replicas.
    pub lacking: Vec<String>,
    /// It may not trust a new CA yet, or has its certificate from one that is being replaced.
    pub needs_old_ca: bool,
}

impl Directory {
    /// Combines the announcements, by name, with the members. Those of former members are left out.
    pub fn new(mut announced: BTreeMap<String, Announcement>, members: &[Member]) -> Self {
        announced.retain(|name, _| members.iter().any(|member| member.name == *name));
        let list = |(name, own): (&String, &Announcement)| {
            let addresses = addresses_of(own, &announced);
            let namesakes = members.iter().filter(|member| member.name == *name);
            let roles: BTreeSet<_> = namesakes.map(|member| (member.raft_id, member.voter)).collect();
            let digest = blake3::hash(format!("{name} {roles:?} {}", addresses.join(" ")).as_bytes());
            ListedReplica {
                name: name.clone(),
                id: digest.to_hex()[..12].to_owned(),
                addresses,
                is_healthy: members
                    .iter()
                    .any(|member| member.name == *name && member.voter && member.healthy),
                announced: own.clone(),
            }
        };
        Self {
            replicas: announced.iter().map(list).collect(),
        }
    }

    /// Returns the same announcements with newer facts about the members.
    #[must_use]
    pub fn with_members(&self, members: &[Member]) -> Self {
        let announced = self
            .replicas
            .iter()
            .map(|replica| (replica.name.clone(), replica.announced.clone()));
        Self::new(announced.collect(), members)
    }

    fn announcements(&self) -> impl Iterator<Item = &Announcement> {
        self.replicas.iter().map(|replica| &replica.announced)
    }

    fn healthy(&self) -> impl Iterator<Item = &ListedReplica> {
        self.replicas.iter().filter(|replica| replica.is_healthy)
    }

    /// Returns the addresses for new invitations. There are none unless the operator has named public ones, because the others may be internal.
    pub fn invitation_addresses(&self) -> Vec<String> {
        let mut addresses = Vec::new();
        if self
            .announcements()
            .all(|announced| announced.public_addresses.is_empty())
        {
            return addresses;
        }
        for address in self.replicas.iter().flat_map(|replica| &replica.addresses) {
            if !addresses.contains(address) {
                addresses.push(address.clone());
            }
        }
        addresses
    }

    /// Returns the relays that any replica names.
    pub fn relays(&self) -> Vec<String> {
        let named: BTreeSet<_> = self
            .announcements()
            .flat_map(|announced| &announced.relays)
            .collect();
        named.into_iter().cloned().collect()
    }

    /// Returns a replica that has the cluster's CA of joined nodes, if `own` has another one.
    ///
    /// Most of the healthy replicas decide, and then the one that has had its CA longest. So a mistake never stops a majority,
    /// and an operator who has lost the key can still give all replicas a new one.
    pub fn node_ca_conflict(&self, own: &Announcement) -> Option<&ListedReplica> {
        let supporters = |replica: &ListedReplica| {
            self.healthy()
                .filter(|other| other.announced.shares_node_ca(&replica.announced))
                .count()
        };
        let reference = self
            .healthy()
            .filter(|replica| !replica.announced.node_cas.is_empty())
            .min_by_key(|replica| (Reverse(supporters(replica)), replica.announced.node_cas_since))?;
        let differs = !own.node_cas.is_empty() && !own.shares_node_ca(&reference.announced);
        differs.then_some(reference)
    }

    /// Returns true if the healthy replicas do not all have the same key for backups on nodes.
    pub fn recovery_keys_differ(&self) -> bool {
        let mut keys = self.healthy().map(|replica| &replica.announced.recovery_key);
        keys.next().is_some_and(|first| keys.any(|other| other != first))
    }

    /// Returns the nodes that have not learned everything, those with the fewest replicas first.
    pub fn nodes_behind(&self, nodes: &NodeMap) -> Vec<NodeBehind> {
        if self.replicas.is_empty() {
            return Vec::new();
        }
        let mut behind: Vec<_> = nodes
            .nodes()
            .filter_map(|node| self.judge(node, nodes.now))
            .collect();
        behind.sort_by_key(|node| node.replicas.len());
        behind
    }

    fn judge(&self, node: NodeLiveness<'_>, now: Timestamp) -> Option<NodeBehind> {
        let row = node.row;
        if row.is_removed() || row.is_drained() {
            return None;
        }
        let has_joined = row.capabilities.contains_key(JOINED);
        let knowledge = row.knowledge.as_deref();
        // Older nodes and those without TLS use exactly the addresses that their operator has given them.
        let uses_directory = knowledge.is_some_and(|known| !known.replicas.is_empty());
        let is_new = row.follows_cluster() && now.since(row.registered_at) < REPORT_TIME;
        if !uses_directory && (!has_joined || is_new) {
            return None;
        }

        let is_only_choice = self.replicas.len() == 1 && (row.serves_reads() || knowledge.is_none());
        let mut behind = NodeBehind {
            node: node.id.clone(),
            can_learn: row.follows_cluster(),
            is_active: row.serves_reads(),
            replicas: Vec::new(),
            lacking: Vec::new(),
            needs_old_ca: self.needs_old_ca(knowledge, has_joined),
        };
        for replica in self.healthy() {
            if is_only_choice || knowledge.is_some_and(|known| known.replicas.contains(&replica.id)) {
                behind.replicas.push(replica.name.clone());
            } else {
                behind.lacking.push(replica.name.clone());
            }
        }
        (behind.needs_old_ca || !behind.lacking.is_empty()).then_some(behind)
    }

    fn needs_old_ca(&self, knowledge: Option<&Knowledge>, has_joined: bool) -> bool {
        let replaced: Vec<&String> = self
            .announcements()
            .flat_map(|announced| {
                announced
                    .replaced_cas
                    .iter()
                    .chain(announced.node_cas.iter().skip(1))
            })
            .collect();
        let Some(known) = knowledge else {
            return !replaced.is_empty();
        };
        // Other nodes have a CA file from their operator, which need not contain the CAs of users.
        let lacks_current_ca = has_joined
            && self
                .announcements()
                .flat_map(|announced| &announced.current_cas)
                .any(|id| !known.authorities.contains(id) && !replaced.contains(&id));
        lacks_current_ca || replaced.contains(&&known.issuer)
    }
}

/// Returns the number of replicas that may fail before an active node reaches none, if the quorum tolerates more.
pub fn node_failure_tolerance(behind: &[NodeBehind], of_quorum: u32) -> Option<u32> {
    let limiting = behind
        .iter()
        .filter(|node| node.is_active && !node.lacking.is_empty());
    let fewest = limiting.map(|node| node.replicas.len()).min()?;
    let tolerance = u32::try_from(fewest.saturating_sub(1)).ok()?;
    (tolerance < of_quorum).then_some(tolerance)
}

impl ListedReplica {
    /// Returns the addresses at which its REST API may answer. No setting names public ones, so callers try these.
    pub fn rest_addresses(&self) -> Vec<String> {
        let Some(port) = self.announced.rest_port else {
            return Vec::new();
        };
        let all = self.addresses.iter().chain([&self.announced.address]);
        let mut addresses: Vec<_> = all
            .filter(|address| !address.is_empty())
            .map(|address| format!("{}:{port}", host_of(address)))
            .collect();
        addresses.sort();
        addresses.dedup();
        addresses
    }
}

/// Returns the host of `host:port`.
pub fn host_of(address: &str) -> &str {
    address.rsplit_once(':').map_or(address, |(host, _)| host)
}

/// Finds a replica's own addresses in its list of all public ones, which becomes stale when others come and go.
fn addresses_of(own: &Announcement, all: &BTreeMap<String, Announcement>) -> Vec<String> {
    let is_behind_proxy = all
        .values()
        .all(|announced| announced.certified_addresses.is_empty());
    let candidates = if is_behind_proxy {
        &own.public_addresses
    } else {
        &own.certified_addresses
    };
    // Replicas on one machine differ only in their ports.
    let is_neighbour =
        |address: &str| candidates.contains(&own.address) && host_of(address) == host_of(&own.address);
    let is_of_other =
        |address: &str| is_neighbour(address) || all.values().any(|other| other.address == address);
    let mut addresses = candidates.clone();
    addresses.retain(|address| *address == own.address || !is_of_other(address));
    if addresses.is_empty() && !own.address.is_empty() {
        addresses.push(own.address.clone());
    }
    addresses
}

//! Discovery of the other replicas.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use itertools::Itertools;
use openraft::type_config::AsyncRuntime;
use zephyrfs_core::encoding::Version;
use zephyrfs_proto::peer::{Compaction, GreetReply, GreetRequest, Replica};

use super::GREET_TIMEOUT;
use crate::disk::DatabaseKind;
use crate::engine::RaftEngine;
use crate::log::Identity;
use crate::peers::{PeerService, Transport};
use crate::types::Peer;

/// Result of a search for other replicas.
pub(super) struct DiscoveredPeers {
    /// Other replicas that answered, without duplicates.
    pub(super) replicas: Vec<(Replica, GreetReply)>,
    /// Descriptions of the peers that did not answer.
    pub(super) unreachable: Vec<String>,
}

/// Describes a replica to others.
pub(in crate::engine) fn describe(
    peer: &Peer,
    identity: &Identity,
    has_log: bool,
    newest_version: Version,
    settings: &str,
) -> Replica {
    Replica {
        name: peer.name.clone(),
        raft_id: identity.raft_id,
        address: peer.address.clone(),
        client_address: peer.client_address.clone(),
        cluster_id: identity.cluster_id.clone(),
        has_log,
        newest_version: newest_version.0,
        settings: settings.to_owned(),
        program_version: env!("CARGO_PKG_VERSION").to_owned(),
        lacks_space: false,
        is_nearly_full: false,
        is_sole_voter: false,
        writes: None,
        rows: None,
        compaction: Compaction::None.into(),
    }
}

/// Asks a replica for its identity. Returns the reason if it does not answer.
pub(super) async fn greet<R: AsyncRuntime>(
    service: &dyn PeerService,
    request: GreetRequest,
    timeout: Duration,
) -> Result<(Replica, GreetReply), String> {
    let reply = R::timeout(timeout, service.greet(request)).await;
    let reply = reply
        .map_err(|_| "no answer in time".to_owned())?
        .map_err(|error| error.to_string())?;
    let replica = reply.replica.clone();
    Ok((
        replica.ok_or_else(|| "its reply has no identity".to_owned())?,
        reply,
    ))
}

/// Returns the addresses of the configured peers, and descriptions of names that cannot be resolved. A single name can stand
/// for all replicas.
pub(super) async fn resolve_peers<R: AsyncRuntime>(
    transport: &dyn Transport,
    peers: &[String],
) -> (BTreeSet<String>, Vec<String>) {
    let [name] = peers else {
        return (peers.iter().cloned().collect(), Vec::new());
    };
    match R::timeout(GREET_TIMEOUT, transport.resolve(name)).await {
        Ok(Ok(found)) => (found.into_iter().collect(), Vec::new()),
        Ok(Err(error)) => (BTreeSet::new(), vec![error.to_string()]),
        Err(_) => (BTreeSet::new(), vec![format!("{name} (DNS lookup timed out)")]),
    }
}

impl<R: AsyncRuntime> RaftEngine<R> {
    /// Describes this replica to others.
    pub(in crate::engine) fn describe_self(&self) -> Replica {
        let (has_log, digests) = (!self.log.is_empty(), self.store.digests().latest());
        Replica {
            lacks_space: self.space_problem().is_some(),
            is_nearly_full: !self.disk.space().has_room(),
            // One that has given way must not make the other cluster give way in turn.
            is_sole_voter: self.is_sole_voter()
                && !matches!(self.disk.exists(DatabaseKind::Yielded), Ok(true)),
            writes: digests.writes,
            rows: digests.rows,
            compaction: self.compaction().into(),
            ..describe(
                &self.peer,
                &self.log.identity(),
                has_log,
                self.newest_version,
                &self.settings,
            )
        }
    }

    /// Answers another replica that asks for this one's identity.
    pub(in crate::engine) fn handle_greet(&self, request: &GreetRequest) -> GreetReply {
        let election_timeout_ms = u32::try_from(self.timeouts.election().0.as_millis()).unwrap_or(u32::MAX);
        if request.is_probe {
            return GreetReply {
                election_timeout_ms,
                ..GreetReply::default()
            };
        }
        let mut stored_index = 0;
        if let Some(sender) = &request.sender {
            self.record_report(sender);
            self.foreign
                .record_caller(sender, &self.log.identity().cluster_id);
            let members = self.members();
            if members.leads {
                self.record_stored_entries(&members);
            }
            stored_index = self.stored_entries.find(sender.raft_id);
        }
        let (applied_index, membership_index) = {
            let state = self.store.read();
            let header = state.header();
            (
                header.applied.map_or(0, |applied| applied.index),
                header.membership_index(),
            )
        };
        GreetReply {
            applied_index,
            membership_index,
            replica: Some(self.describe_self()),
            expected: u32::try_from(self.formation.expected).unwrap_or(u32::MAX),
            found: self.join_status.discovered(),
            leader_address: self.leader().map(|leader| leader.address).unwrap_or_default(),
            stored_index,
            election_timeout_ms,
        }
    }

    /// Asks all configured and known peers for their identity, in parallel.
    pub(super) async fn discover_peers(&self) -> DiscoveredPeers {
        let (addresses, mut unreachable) = self.peer_addresses().await;
        let requests = addresses.into_iter().map(async |address| {
            // Members measure each other all the time.
            if !self.is_recovered() {
                self.probe(address.clone());
            }
            let timeout = self.timeouts.extend_for(&address, GREET_TIMEOUT);
            let service = self.connection_to(&address);
            let request = GreetRequest {
                is_probe: false,
                sender: Some(self.describe_self()),
            };
            (address, greet::<R>(&*service, request, timeout).await)
        });
        let mut replicas: Vec<(Replica, GreetReply)> = Vec::new();
        let mut silent = Vec::new();
        for (address, reply) in futures::future::join_all(requests).await {
            match reply {
                Ok((replica, reply)) => {
                    // One replica may answer at several addresses, and this one may be among them.
                    let is_known = replicas.iter().any(|(other, _)| other.raft_id == replica.raft_id);
                    if replica.raft_id != self.raft_id && !is_known {
                        self.record_report(&replica);
                        replicas.push((replica, reply));
                    }
                }
                Err(reason) => silent.push((address, reason)),
            }
        }
        // Without hairpin NAT, this replica cannot reach its own public address.
        silent.retain(|(address, _)| *address != self.peer.address);
        if silent
            .iter()
            .any(|(address, _)| address.parse::<SocketAddr>().is_ok())
        {
            let own = self.resolve_own_address().await;
            silent.retain(|(address, _)| !own.contains(address));
        }
        unreachable.extend(
            silent
                .iter()
                .map(|(address, reason)| format!("{address} ({reason})")),
        );
        DiscoveredPeers {
            replicas,
            unreachable,
        }
    }

    /// Returns the IP addresses of this replica's advertised name, unless they may belong to several hosts.
    async fn resolve_own_address(&self) -> Vec<String> {
        let resolved = R::timeout(GREET_TIMEOUT, self.transport.resolve(&self.peer.address)).await;
        let addresses = resolved.ok().and_then(Result::ok).unwrap_or_default();
        let is_one_per_family = addresses
            .iter()
            .map(|address| address.starts_with('['))
            .all_unique();
        if is_one_per_family { addresses } else { Vec::new() }
    }

    /// Returns the addresses of the configured peers and of the members, and descriptions of names that cannot be
    /// resolved.
    async fn peer_addresses(&self) -> (BTreeSet<String>, Vec<String>) {
        let (mut addresses, unreachable) = resolve_peers::<R>(&*self.transport, &self.formation.peers).await;
        addresses.extend(self.other_members().into_iter().map(|(_, address)| address));
        addresses.remove("");
        // An empty replica still tries its own address: if a member answers there, it must not form a second cluster.
        if self.has_membership() {
            addresses.remove(&self.peer.address);
        }
        (addresses, unreachable)
    }

    /// Records the address and version that a replica has reported.
    fn record_report(&self, replica: &Replica) {
        self.versions.record(replica);
        if replica.raft_id != self.raft_id && !replica.address.is_empty() {
            self.addresses.record(replica.raft_id, &replica.address);
        }
    }
}

//! Requests to other replicas before this one takes part in Raft.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use openraft::type_config::AsyncRuntime;
use zephyrfs_proto::peer::read_index_reply::Outcome;
use zephyrfs_proto::peer::{GreetReply, GreetRequest, ReadIndexRequest, Replica, Route};

use super::GREET_TIMEOUT;
use super::discovery::{greet, resolve_peers};
use crate::engine::{Options, StartError};
use crate::peers::{ConnectionPurpose, MAX_MEASURED, Transport};
use crate::state::MembershipRecord;

/// Give up on finding a leader after this. The other replicas may be starting too.
const LEADER_TIMEOUT: Duration = Duration::from_secs(30);

/// Interval between two searches for a leader.
const SEARCH_INTERVAL: Duration = Duration::from_millis(250);

/// The other members of a cluster, as known from the data on disk.
pub(in crate::engine) struct FormerPeers {
    pub(in crate::engine) cluster_id: String,
    /// The identity that this replica had. Its id is zero if it is unknown.
    pub(in crate::engine) own: Replica,
    addresses: BTreeSet<String>,
    /// Number of other members.
    expected: usize,
}

impl FormerPeers {
    /// Finds the peers that are configured or in the membership. Returns `None` if there are none.
    pub(in crate::engine) async fn find<R: AsyncRuntime>(
        options: &Options,
        own: Replica,
        membership: Option<&MembershipRecord>,
    ) -> Option<Self> {
        let (mut addresses, _) = resolve_peers::<R>(&*options.transport, &options.formation.peers).await;
        let members = membership.map_or(&[][..], |membership| &membership.members);
        let others = members.iter().filter(|(id, ..)| *id != own.raft_id);
        // At another address, the data may be a copy that must not contact its original cluster.
        if members
            .iter()
            .any(|(id, _, address, _)| *id == own.raft_id && *address == own.address)
        {
            addresses.extend(others.clone().map(|(_, _, address, _)| address.clone()));
        }
        addresses.remove("");
        addresses.remove(&own.address);
        let others = others.count();
        (!addresses.is_empty()).then(|| Self {
            cluster_id: own.cluster_id.clone(),
            own,
            expected: if others == 0 { addresses.len() } else { others },
            addresses,
        })
    }

    /// Returns the answers of the members of the cluster.
    async fn greet_all<R: AsyncRuntime>(
        &self,
        transport: &dyn Transport,
        timeout: Duration,
    ) -> Vec<(Replica, GreetReply)> {
        let requests = self.addresses.iter().map(async |address| {
            let service = transport.reach(address, ConnectionPurpose::Requests, timeout);
            let request = GreetRequest {
                is_probe: false,
                // Without its address, which the others would use even if this turns out to be a copy.
                sender: (self.own.raft_id != 0).then(|| Replica {
                    address: String::new(),
                    ..self.own.clone()
                }),
            };
            greet::<R>(&*service, request, timeout).await
        });
        let mut replies = requests.collect::<FuturesUnordered<_>>();
        let mut answers: Vec<(Replica, GreetReply)> = Vec::new();
        // One of the addresses may be that of this replica, which does not answer yet.
        while answers.len() < self.expected
            && let Some(reply) = replies.next().await
        {
            let Ok((replica, reply)) = reply else { continue };
            let is_known = answers.iter().any(|(other, _)| other.address == replica.address);
            if replica.cluster_id == self.cluster_id && !is_known {
                answers.push((replica, reply));
            }
        }
        answers
    }

    /// Returns the highest index up to which this replica is known to have stored the committed entries. `membership_index` is
    /// that of the last change of the membership that it has applied.
    ///
    /// # Errors
    /// [`StartError::IdentityInUse`] if another replica runs with the same data; [`StartError::Forked`].
    pub(in crate::engine) async fn stored_index<R: AsyncRuntime>(
        &self,
        transport: &dyn Transport,
        membership_index: u64,
    ) -> Result<u64, StartError> {
        let answers = self.greet_all::<R>(transport, GREET_TIMEOUT).await;
        let same = answers
            .iter()
            .find(|(replica, _)| replica.raft_id == self.own.raft_id && replica.address != self.own.address);
        if let Some((replica, _)) = same {
            return Err(StartError::IdentityInUse {
                name: replica.name.clone(),
                address: replica.address.clone(),
            });
        }
        // A test cluster on copied volumes stores its new addresses. Its later terms would win elections in the original.
        let has_skipped = |reply: &GreetReply| {
            reply.membership_index < membership_index && membership_index <= reply.applied_index
        };
        if let Some((replica, _)) = answers.iter().find(|(_, reply)| has_skipped(reply)) {
            return Err(StartError::Forked {
                name: replica.name.clone(),
                address: replica.address.clone(),
            });
        }
        let indexes = answers.iter().map(|(_, reply)| reply.stored_index);
        Ok(indexes.max().unwrap_or_default())
    }

    /// Waits until another replica leads the cluster and reaches a majority without this one. Returns false if none does.
    pub(in crate::engine) async fn has_leader<R: AsyncRuntime>(&self, transport: &dyn Transport) -> bool {
        let search = async {
            let mut timeout = GREET_TIMEOUT;
            loop {
                let answers = self.greet_all::<R>(transport, timeout).await;
                for (replica, reply) in answers {
                    let is_leader = reply.leader_address == replica.address;
                    if is_leader
                        && replica.raft_id != self.own.raft_id
                        && self.has_majority::<R>(transport, &replica, timeout).await
                    {
                        return;
                    }
                }
                R::sleep(SEARCH_INTERVAL).await;
                // No round trips are measured yet.
                timeout = (timeout * 2).min(MAX_MEASURED);
            }
        };
        R::timeout(LEADER_TIMEOUT, search).await.is_ok()
    }

    /// Returns true if a leader reaches a majority. A leader without one keeps its role for a while.
    async fn has_majority<R: AsyncRuntime>(
        &self,
        transport: &dyn Transport,
        leader: &Replica,
        timeout: Duration,
    ) -> bool {
        let service = transport.reach(&leader.address, ConnectionPurpose::Requests, timeout);
        let request = ReadIndexRequest {
            route: Some(Route {
                cluster_id: self.cluster_id.clone(),
                from: self.own.raft_id,
                to: leader.raft_id,
            }),
        };
        let reply = R::timeout(timeout, service.read_index(request)).await;
        let outcome = reply.ok().and_then(Result::ok).and_then(|reply| reply.outcome);
        matches!(outcome, Some(Outcome::Index(_)))
    }
}

//! Joining an existing cluster, and answering join requests as its leader.

use std::collections::{BTreeMap, BTreeSet};

use openraft::ChangeMembers;
use openraft::type_config::AsyncRuntime;
use zephyrfs_proto::peer::join_reply::Outcome;
use zephyrfs_proto::peer::{JoinReply, JoinRequest, Replica};

use super::forming::peer_of;
use super::members::Members;
use super::versions::newest_version;
use super::{CHANGE_TIMEOUT, GREET_TIMEOUT};
use crate::engine::RaftEngine;
use crate::log::has_replaced_data;

/// Maximum number of replicas to ask for the leader.
const MAX_HOPS: usize = 4;

impl<R: AsyncRuntime> RaftEngine<R> {
    /// Asks the leader to add this replica. `addresses` belong to the leader or to replicas that may know it.
    pub(super) async fn request_join(&self, mut addresses: Vec<String>) {
        for hop in 0..MAX_HOPS {
            let Some(address) = addresses.get(hop).cloned() else {
                break;
            };
            match self.request_join_at(&address).await {
                Ok(Outcome::ClusterId(cluster_id)) => return self.join_cluster(cluster_id).await,
                Ok(Outcome::LeaderAddress(leader)) if !leader.is_empty() => addresses.insert(hop + 1, leader),
                Ok(Outcome::LeaderAddress(_)) => {
                    self.join_status
                        .set_reason("the cluster has no leader".to_owned());
                }
                Ok(Outcome::NotYet(reason)) => return self.join_status.set_problem(reason),
                Ok(Outcome::Removed(reason)) => return self.join_status.set_problem(reason),
                Err(reason) => self
                    .join_status
                    .set_reason(format!("{address} did not answer: {reason}")),
            }
        }
    }

    async fn request_join_at(&self, address: &str) -> Result<Outcome, String> {
        let request = JoinRequest {
            sender: Some(self.describe_self()),
        };
        let service = self.connection_to(address);
        let reply = R::timeout(CHANGE_TIMEOUT + GREET_TIMEOUT, service.join(request)).await;
        let JoinReply { outcome } = reply
            .map_err(|_| "no answer in time".to_owned())?
            .map_err(|error| error.to_string())?;
        outcome.ok_or_else(|| "the reply is empty".to_owned())
    }

    async fn join_cluster(&self, cluster_id: String) {
        if self.log.identity().cluster_id != cluster_id {
            // Replaced data is deleted once this replica has all data of its cluster, so it must be the same cluster.
            let has_data = match has_replaced_data(&*self.disk) {
                Ok(has_replaced) => has_replaced || !self.log.is_empty(),
                Err(error) => return self.join_status.set_reason(error.to_string()),
            };
            if has_data {
                return self.join_status.set_reason(format!(
                    "this replica has data of another cluster; delete the data to join cluster {cluster_id}"
                ));
            }
            if let Err(error) = self.log.belong_to(cluster_id.clone(), false).await {
                return self
                    .join_status
                    .set_reason(format!("cannot store the cluster id: {error}"));
            }
            tracing::info!(cluster_id, "Joining a cluster as a learner");
        }
        self.join_status
            .set_reason("waiting for the leader to send its log".to_owned());
    }

    /// As the leader, adds a replica as a learner, or updates its address.
    pub(in crate::engine) async fn handle_join(&self, request: JoinRequest) -> JoinReply {
        let outcome = match request.sender {
            Some(replica) => self.decide_join(&replica).await,
            None => Outcome::NotYet("the request has no sender".to_owned()),
        };
        JoinReply {
            outcome: Some(outcome),
        }
    }

    async fn decide_join(&self, replica: &Replica) -> Outcome {
        let members = self.members();
        if !members.leads {
            let leader = self.leader().filter(|leader| leader.id != self.raft_id);
            return Outcome::LeaderAddress(leader.map(|leader| leader.address).unwrap_or_default());
        }
        let ours = self.log.identity().cluster_id.clone();
        if replica.raft_id == 0 || replica.name.is_empty() || replica.address.is_empty() {
            return Outcome::NotYet("a replica needs a name, an id and an address".to_owned());
        }
        if !replica.cluster_id.is_empty() && replica.has_log && replica.cluster_id != ours {
            return Outcome::NotYet(format!(
                "{} has data of cluster {}, but this is cluster {ours}; move its data away so that it can join",
                replica.name, replica.cluster_id
            ));
        }
        let peer = peer_of(replica);
        if let Some(known) = members.find(replica.raft_id) {
            self.addresses.record(replica.raft_id, &replica.address);
            if known.peer == peer {
                return Outcome::ClusterId(ours);
            }
            let change = ChangeMembers::SetNodes(BTreeMap::from([(replica.raft_id, peer)]));
            return self
                .apply_join(change, &members, ours, "A replica has a new address", replica)
                .await;
        }
        if replica.has_log {
            return Outcome::Removed(format!(
                "{} was removed from the cluster; stop it, or delete its data so that it rejoins",
                replica.name
            ));
        }
        let mut changes = Vec::new();
        for same in members
            .all
            .iter()
            .filter(|member| member.peer.name == replica.name)
        {
            if same.in_contact {
                return Outcome::NotYet(format!(
                    "another replica called {} is running, or was until just now; if this persists, give this one another name (REPLICA_NAME)",
                    replica.name
                ));
            }
            if !members.can_tell_unreachable() {
                return Outcome::NotYet(format!(
                    "the leader cannot tell yet whether the previous replica {} is down",
                    replica.name
                ));
            }
            if !same.is_voter {
                changes.push(ChangeMembers::RemoveNodes(BTreeSet::from([same.id])));
            }
        }
        // Held until the replica is added, so that the version does not rise meanwhile.
        let attempted = self.versions.attempted.lock().await;
        let Some(required) = self.required_version(*attempted) else {
            return Outcome::NotYet("the leader was just elected; trying again".to_owned());
        };
        let newest = newest_version(replica);
        if newest < required {
            return Outcome::NotYet(format!(
                "{} supports only data version {newest}, but the cluster has data version {required}; start the release that \
                 the other replicas run",
                replica.name
            ));
        }
        changes.push(ChangeMembers::AddNodes(BTreeMap::from([(replica.raft_id, peer)])));
        let change = ChangeMembers::Batch(changes);
        self.apply_join(
            change,
            &members,
            ours,
            "A replica has joined as a learner",
            replica,
        )
        .await
    }

    async fn apply_join(
        &self,
        change: ChangeMembers<u64, crate::types::Peer>,
        members: &Members,
        cluster_id: String,
        message: &str,
        replica: &Replica,
    ) -> Outcome {
        match self.change_members(change, members).await {
            Ok(()) => {
                tracing::info!(
                    replica = replica.name,
                    raft_id = format!("{:016x}", replica.raft_id),
                    address = replica.address,
                    "{message}"
                );
                Outcome::ClusterId(cluster_id)
            }
            Err(error) => Outcome::NotYet(error.to_string()),
        }
    }
}

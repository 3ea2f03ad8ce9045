//! Forming a new cluster, or finding one to join.
//!
//! A new cluster is formed only when all expected replicas answer, are empty, and have found the same set of replicas.
//! The one with the lowest name then forms it. A replica that does not answer never counts as empty, however long the
//! others wait: two parts that each formed a cluster would lose the data of one of them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;
use std::time::Duration;

use openraft::error::{InitializeError, RaftError};
use openraft::type_config::AsyncRuntime;
use zephyrfs_proto::peer::form_reply::Outcome;
use zephyrfs_proto::peer::{FormReply, FormRequest, GreetReply, Replica};

use super::GREET_TIMEOUT;
use super::discovery::DiscoveredPeers;
use super::foreign::is_foreign;
use crate::disk::DatabaseKind;
use crate::engine::{RaftEngine, StartError};
use crate::log::mint_cluster_id;
use crate::types::Peer;

/// Interval between two searches for other replicas.
const SEARCH_INTERVAL: Duration = Duration::from_millis(250);

/// Next step after a search.
enum NextStep {
    /// Join an existing cluster. These addresses may know its leader.
    Join(Vec<String>),
    /// Form a cluster with these replicas.
    Form(Vec<Replica>),
    /// Wait, for this reason.
    Wait(String),
    /// Wait until an operator solves this problem.
    Refuse(String),
}

impl<R: AsyncRuntime> RaftEngine<R> {
    /// Joins or forms a cluster unless this replica is already a member of one. There is no time limit.
    pub(in crate::engine) async fn become_member(&self) -> Result<(), StartError> {
        if self.log_has_membership().await? {
            return self.elect_if_sole_voter().await;
        }
        if self.formation.is_alone() {
            self.form_cluster(Vec::new()).await?;
            return self.elect_if_sole_voter().await;
        }
        while !self.has_membership() {
            let discovered = self.discover_peers().await;
            match self.next_step(discovered) {
                NextStep::Join(addresses) => self.request_join(addresses).await,
                NextStep::Form(others) => self.form_cluster(others).await?,
                NextStep::Wait(reason) => self.join_status.set_reason(reason),
                NextStep::Refuse(reason) => self.join_status.set_problem(reason),
            }
            R::sleep(SEARCH_INTERVAL).await;
        }
        self.join_status.clear();
        Ok(())
    }

    /// Like [`Self::has_membership`], but asks the Raft task itself, because the metrics are empty right after a start.
    async fn log_has_membership(&self) -> Result<bool, StartError> {
        let asked = self.raft.with_raft_state(|state| {
            let members = state.membership_state.effective().membership();
            members.voter_ids().next().is_some()
        });
        asked.await.map_err(|fatal| StartError::Raft(fatal.to_string()))
    }

    /// Returns true if the log of this replica contains the membership of its cluster.
    pub(in crate::engine) fn has_membership(&self) -> bool {
        !self.voter_ids().is_empty()
    }

    fn next_step(&self, discovered: DiscoveredPeers) -> NextStep {
        let DiscoveredPeers {
            replicas,
            unreachable,
        } = discovered;
        let in_cluster = replicas
            .iter()
            .filter(|(replica, _)| replica.has_log && !replica.cluster_id.is_empty());
        let addresses: Vec<String> = in_cluster
            .flat_map(|(replica, reply)| [reply.leader_address.clone(), replica.address.clone()])
            .filter(|address| !address.is_empty())
            .collect();
        if !addresses.is_empty() {
            return NextStep::Join(addresses);
        }
        let own = self.describe_self();
        let mut found: Vec<u64> = replicas.iter().map(|(replica, _)| replica.raft_id).collect();
        found.push(own.raft_id);
        found.sort_unstable();
        self.join_status.set_discovered(if unreachable.is_empty() {
            found.clone()
        } else {
            Vec::new()
        });
        match self.reason_to_wait(&own, &replicas, &unreachable, &found) {
            Some(reason) if names(&own, &replicas).len() != found.len() => NextStep::Refuse(reason),
            Some(reason) => NextStep::Wait(reason),
            None => NextStep::Form(replicas.into_iter().map(|(replica, _)| replica).collect()),
        }
    }

    /// Returns the reason why this replica does not form a cluster now.
    fn reason_to_wait(
        &self,
        own: &Replica,
        others: &[(Replica, GreetReply)],
        unreachable: &[String],
        found: &[u64],
    ) -> Option<String> {
        let expected = self.formation.expected;
        if !unreachable.is_empty() {
            return Some(format!(
                "not every peer answers: {}; with TLS, they need the same CA, and a single replica listens for others only \
                 with cluster.can_grow or cluster.peers",
                unreachable.join(", ")
            ));
        }
        let names = names(own, others);
        let list = || names.iter().copied().collect::<Vec<_>>().join(", ");
        if names.len() != found.len() {
            return Some(format!(
                "two replicas have the same name (REPLICA_NAME); {} replicas answer, with the names {}",
                found.len(),
                list()
            ));
        }
        if found.len() != expected {
            return Some(format!(
                "{} replicas answer ({}), but cluster.replicas (CLUSTER_REPLICAS) is {expected}",
                found.len(),
                list()
            ));
        }
        if let ([_], Some(ordinal)) = (&self.formation.peers[..], ordinal(&own.name))
            && usize::try_from(ordinal).unwrap_or(usize::MAX) >= expected
        {
            // A shared DNS name does not include replicas that are down.
            return Some(format!(
                "the name {} belongs to a set of more than {expected} replicas, and the first of them do not answer; \
                 set cluster.replicas (CLUSTER_REPLICAS) to the number of replicas in the set",
                own.name
            ));
        }
        if own.has_log {
            return Some(
                "this replica has voted in a cluster, but no other member of that cluster answers".to_owned(),
            );
        }
        let identity = self.log.identity();
        if !identity.cluster_id.is_empty() && !identity.is_founder {
            return Some(format!(
                "this replica agreed to form cluster {}, but the replica that started to form it has lost its data; \
                 delete this replica's data to start over",
                identity.cluster_id
            ));
        }
        for (other, reply) in others {
            let name = &other.name;
            if !other.cluster_id.is_empty() && other.cluster_id != identity.cluster_id {
                return Some(format!(
                    "{name} agreed to form another cluster, {}",
                    other.cluster_id
                ));
            }
            if usize::try_from(reply.expected) != Ok(expected) {
                return Some(format!(
                    "{name} expects {} replicas (CLUSTER_REPLICAS), but this one expects {expected}",
                    reply.expected
                ));
            }
            if reply.found != found {
                return Some(format!("{name} has not found the same replicas yet"));
            }
        }
        let first = names.first().copied().unwrap_or_default();
        (first != own.name).then(|| format!("waiting for {first} to form the cluster"))
    }

    /// Forms a cluster with other replicas that are empty and agree.
    async fn form_cluster(&self, others: Vec<Replica>) -> Result<(), StartError> {
        if self.log.identity().cluster_id.is_empty() {
            // Store the id before sending it, so that the same cluster is formed after a crash.
            self.log.belong_to(mint_cluster_id::<R>(), true).await?;
        }
        let cluster_id = self.log.identity().cluster_id.clone();
        for other in &others {
            if let Err(reason) = self.request_form(&cluster_id, other).await {
                self.join_status.set_reason(format!(
                    "{} did not agree to form a cluster: {reason}",
                    other.name
                ));
                return Ok(());
            }
        }
        let members: BTreeMap<u64, Peer> = others
            .iter()
            .map(|other| (other.raft_id, peer_of(other)))
            .chain([(self.raft_id, self.peer.clone())])
            .collect();
        let names: Vec<&str> = members.values().map(|peer| peer.name.as_str()).collect();
        tracing::info!(cluster_id, members = ?names, "Forming a cluster");
        match self.raft.initialize(members.clone()).await {
            // A replica with a log or a vote is already part of a cluster.
            Ok(()) | Err(RaftError::APIError(InitializeError::NotAllowed(_))) => Ok(()),
            Err(error) => Err(StartError::Raft(error.to_string())),
        }
    }

    async fn request_form(&self, cluster_id: &str, other: &Replica) -> Result<(), String> {
        let request = FormRequest {
            cluster_id: cluster_id.to_owned(),
            from: self.raft_id,
            to: other.raft_id,
        };
        let service = self.connection_to(&other.address);
        let reply = R::timeout(
            self.timeouts.extend_for(&other.address, GREET_TIMEOUT),
            service.form(request),
        )
        .await;
        let FormReply { outcome } = reply
            .map_err(|_| "no answer in time".to_owned())?
            .map_err(|error| error.to_string())?;
        match outcome {
            Some(Outcome::Adopted(_)) => Ok(()),
            Some(Outcome::Refused(reason)) => Err(reason),
            None => Err("the reply is empty".to_owned()),
        }
    }

    /// Makes this replica a founding member if it is empty and has not agreed to form another cluster.
    pub(in crate::engine) async fn handle_form(&self, request: FormRequest) -> FormReply {
        let identity = self.log.identity();
        let FormRequest { cluster_id, from, to } = request;
        let refusal = if to != identity.raft_id {
            Some("the replica at this address has another id now".to_owned())
        } else if !self.log.is_empty() {
            Some("its log is not empty".to_owned())
        } else if cluster_id.is_empty() {
            Some("the request contains no cluster id".to_owned())
        } else if !identity.cluster_id.is_empty() && identity.cluster_id != cluster_id {
            Some(format!(
                "it already agreed to form cluster {}",
                identity.cluster_id
            ))
        } else if identity.cluster_id == cluster_id {
            None
        } else {
            let adopted = self.log.belong_to(cluster_id.clone(), false).await;
            if adopted.is_ok() {
                tracing::info!(
                    cluster_id,
                    founder = format!("{from:016x}"),
                    "Joining a new cluster as a founding member"
                );
            }
            adopted.err().map(|error| error.to_string())
        };
        let outcome = match refusal {
            Some(reason) => Outcome::Refused(reason),
            None => Outcome::Adopted(zephyrfs_proto::peer::Started {}),
        };
        FormReply {
            outcome: Some(outcome),
        }
    }

    /// Starts an election immediately if this replica is the only voter, because no other one can be the leader.
    async fn elect_if_sole_voter(&self) -> Result<(), StartError> {
        if self.is_sole_voter() {
            self.outlast_former_rivals().await?;
            self.give_way_to_rivals().await;
            let elected = self.raft.trigger().elect(false).await;
            elected.map_err(|fatal| StartError::Raft(fatal.to_string()))?;
        }
        self.may_campaign.store(true, Ordering::Relaxed);
        self.join_status.clear();
        Ok(())
    }

    /// Waits until the cluster to which this replica once gave way is certainly gone. It may only be restarting.
    async fn outlast_former_rivals(&self) -> Result<(), StartError> {
        if !self.disk.exists(DatabaseKind::Yielded)? {
            return Ok(());
        }
        let cluster_id = self.log.identity().cluster_id.clone();
        while !self.formation.is_alone() {
            let peers = self.discover_peers().await;
            if peers.unreachable.is_empty()
                && !peers
                    .replicas
                    .iter()
                    .any(|(other, _)| is_foreign(other, &cluster_id))
            {
                break;
            }
            self.join_status.set_problem(format!(
                "this replica has given way to another cluster, which may have newer writes; move its data away so that it joins, \
                 or move the data of all others away and start them; to start it without them, delete {} and restart it",
                self.disk.name(DatabaseKind::Yielded)
            ));
            R::sleep(GREET_TIMEOUT).await;
        }
        Ok(self.disk.remove(DatabaseKind::Yielded)?)
    }

    /// Never returns if another cluster at the addresses of the peers takes precedence. That happens if a backup was restored on
    /// several replicas. Clients know all addresses, so their writes would be split.
    async fn give_way_to_rivals(&self) {
        if self.formation.is_alone() {
            return;
        }
        let own = self.describe_self();
        // In the second round, a rival that has not seen this replica is the leader of its cluster.
        for _ in 0..2 {
            let mut others = self.discover_peers().await.replicas;
            others.retain(|(other, _)| is_foreign(other, &own.cluster_id));
            if others.is_empty() {
                return;
            }
            if let Some(rival) = rival_of(&own, &others) {
                let problem = format!(
                    "{} belongs to another cluster, {}, so this replica does not start its own; restore a backup on only one \
                     replica; move the data of this one away so that it joins, or move the data of all others away and restart all, which discards their writes",
                    rival.name, rival.cluster_id
                );
                if let Err(error) = self.disk.open(DatabaseKind::Yielded) {
                    tracing::error!(%error, "Cannot record that this replica has given way; do not restart it before the others");
                }
                tracing::error!(problem, "This replica takes no requests");
                self.join_status.set_lasting_problem(problem);
                return std::future::pending().await;
            }
            R::sleep(GREET_TIMEOUT).await;
        }
    }
}

/// Returns a replica of another cluster that has a leader, or that is alone too and comes first.
fn rival_of<'r>(own: &Replica, others: &'r [(Replica, GreetReply)]) -> Option<&'r Replica> {
    let rival = others.iter().find(|(other, reply)| {
        !reply.leader_address.is_empty()
            || other.is_sole_voter && (&other.name, other.raft_id) < (&own.name, own.raft_id)
    });
    rival.map(|(other, _)| other)
}

/// Converts a message into an entry of the membership.
pub(super) fn peer_of(replica: &Replica) -> Peer {
    Peer {
        name: replica.name.clone(),
        address: replica.address.clone(),
        client_address: replica.client_address.clone(),
    }
}

/// Ordinal at the end of a name such as `coordinator-2`. Kubernetes counts from zero.
fn ordinal(name: &str) -> Option<u64> {
    name.rsplit_once('-')?.1.parse().ok()
}

/// Names of this replica and the others. Replicas can have the same name by mistake.
fn names<'r>(own: &'r Replica, others: &'r [(Replica, GreetReply)]) -> BTreeSet<&'r str> {
    let others = others.iter().map(|(other, _)| other.name.as_str());
    others.chain([own.name.as_str()]).collect()
}

#[cfg(test)]
mod tests {
    use super::ordinal;

    #[test]
    fn ordinal_is_the_number_at_the_end_of_a_name() {
        assert_eq!(ordinal("coordinator-12"), Some(12));
        for name in [
            "a",
            "coordinator",
            "coordinator-a",
            "coordinator-",
            "coordinator12",
        ] {
            assert_eq!(ordinal(name), None, "{name}");
        }
    }
}

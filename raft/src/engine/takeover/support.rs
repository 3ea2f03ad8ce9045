//! Taking over from a stalled leader, and supporting another replica that does.

use std::collections::BTreeSet;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use openraft::Instant;
use openraft::async_runtime::WatchReceiver;
use openraft::raft::TransferLeaderRequest;
use openraft::type_config::AsyncRuntime;
use openraft::type_config::alias::{LogIdOf, VoteOf};
use zephyrfs_proto::peer::support_takeover_reply::Outcome;
use zephyrfs_proto::peer::{Started, SupportTakeoverReply, SupportTakeoverRequest};

use super::{Attempts, Monitor, StalledLeader};
use crate::engine::RaftEngine;
use crate::peers::{PeerError, wire};
use crate::types::RaftTypes;

/// A quorum without the leader must respond within this fraction of the stall. Replicas that are equally slow fail this
/// test.
const MAX_RESPONSE_FRACTION: u32 = 4;

/// Limits the delay between attempts to 64 election timeouts.
const MAX_DOUBLINGS: u32 = 6;

/// Voters that elect a successor.
struct Electorate<R: AsyncRuntime> {
    leader: VoteOf<RaftTypes<R>>,
    /// Voters of each configuration; two during a membership change.
    configs: Vec<BTreeSet<u64>>,
    /// Addresses of the voters except the leader and this replica.
    others: Vec<(u64, String)>,
}

impl<R: AsyncRuntime> RaftEngine<R> {
    /// Takes over from the leader if it has stalled and a quorum without it responds faster.
    pub(super) async fn check_leader(&self, monitor: &mut Monitor<R::Instant>) {
        let Some(leader) = self.stalled_leader() else {
            return;
        };
        let term = leader.ballot.term;
        if leader.stalled < self.stall_timeout() * 2_u32.pow(monitor.backoff.doublings(term)) {
            return;
        }
        let count = match &monitor.attempts {
            Some(attempts) if attempts.term == term => {
                let delay = self.timeouts.election().1 * 2_u32.pow(attempts.count.min(MAX_DOUBLINGS));
                if attempts.last.elapsed() < delay {
                    return;
                }
                attempts.count + 1
            }
            _ => 0,
        };
        monitor.attempts = Some(Attempts {
            term,
            count,
            last: <R::Instant as Instant>::now(),
        });
        let Some(electorate) = self.electorate(&leader) else {
            return;
        };
        // Even a slow disk is sometimes fast, and a needless election among slow replicas takes seconds.
        let supported_twice = async {
            self.find_support(&electorate, &leader).await?;
            self.find_support(&electorate, &leader).await
        };
        match supported_twice.await {
            Ok(last) => self.take_over(&electorate, last, &leader).await,
            Err(reason) => tracing::info!(
                term,
                stalled_ms = leader.stalled.as_millis(),
                reason,
                "The leader cannot commit; not taking over"
            ),
        }
    }

    /// `None` if this replica does not vote or no longer follows this leader.
    fn electorate(&self, leader: &StalledLeader) -> Option<Electorate<R>> {
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        if wire::ballot::<R>(&metrics.vote) != leader.ballot {
            return None;
        }
        let membership = metrics.membership_config.membership();
        let configs = membership.get_joint_config().clone();
        if !configs.iter().any(|voters| voters.contains(&self.raft_id)) {
            return None;
        }
        let others = membership.nodes().filter(|(id, _)| {
            let votes = configs.iter().any(|voters| voters.contains(id));
            votes && **id != self.raft_id && **id != leader.ballot.node
        });
        let others = others.map(|(id, peer)| (*id, self.addresses.find(*id, &peer.address)));
        Some(Electorate {
            leader: metrics.vote,
            others: others.collect(),
            configs,
        })
    }

    /// Waits for the support of a quorum, each member of which syncs its disk first. Returns the end of this replica's
    /// log.
    async fn find_support(
        &self,
        electorate: &Electorate<R>,
        leader: &StalledLeader,
    ) -> Result<Option<LogIdOf<RaftTypes<R>>>, String> {
        let last = self.log.last_log_id();
        let requests = electorate.others.iter().map(async |(id, address)| {
            let request = SupportTakeoverRequest {
                route: Some(self.routes.route_to(*id)),
                leader: Some(leader.ballot),
                last: last.as_ref().map(wire::log_id::<R>),
            };
            let reply = self.connection_to(address).support_takeover(request).await;
            match reply.map(|reply| reply.outcome) {
                Ok(Some(Outcome::Supported(_))) => Ok(*id),
                Ok(Some(Outcome::Refused(reason))) => Err(reason),
                Ok(None) => Err("empty reply".to_owned()),
                Err(error) => Err(error.to_string()),
            }
        });
        let mut replies: FuturesUnordered<_> = requests.collect();
        let quorum = async {
            self.log.sync().await.map_err(|error| error.to_string())?;
            let mut supporters = BTreeSet::from([self.raft_id]);
            let mut refusals = Vec::new();
            loop {
                let has_majority = |voters: &BTreeSet<u64>| {
                    let count = voters.intersection(&supporters).count();
                    count * 2 > voters.len()
                };
                if electorate.configs.iter().all(has_majority) {
                    return Ok(last);
                }
                match replies.next().await {
                    Some(Ok(supporter)) => {
                        supporters.insert(supporter);
                    }
                    Some(Err(reason)) => refusals.push(reason),
                    None => return Err(format!("no quorum without the leader: {}", refusals.join("; "))),
                }
            }
        };
        R::timeout(leader.stalled / MAX_RESPONSE_FRACTION, quorum)
            .await
            .unwrap_or_else(|_| Err("the other replicas are slow too".to_owned()))
    }

    /// Starts an election that is marked as a leadership transfer, so that voters ignore the lease of the current
    /// leader.
    async fn take_over(
        &self,
        electorate: &Electorate<R>,
        last: Option<LogIdOf<RaftTypes<R>>>,
        leader: &StalledLeader,
    ) {
        tracing::warn!(
            leader = format!("{:016x}", leader.ballot.node),
            term = leader.ballot.term,
            stalled_ms = leader.stalled.as_millis(),
            "The leader cannot commit; taking over"
        );
        let request = TransferLeaderRequest::new(electorate.leader, self.raft_id, last);
        match self.raft.handle_transfer_leader(request).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => tracing::info!(%error, "Takeover failed"),
            Err(fatal) => tracing::debug!(%fatal, "Takeover failed: the Raft task ended"),
        }
    }

    /// Answers whether this replica would elect another one in place of a stalled leader. Syncs the disk first, so that
    /// the response time shows how fast this replica can commit.
    pub(in crate::engine) async fn support_takeover(
        &self,
        request: SupportTakeoverRequest,
    ) -> Result<SupportTakeoverReply, PeerError> {
        let leader = request.leader.ok_or_else(|| wire::malformed("no leader given"))?;
        let candidate = request.route.map_or(0, |route| route.from);
        let refused = |reason: &str| {
            Ok(SupportTakeoverReply {
                outcome: Some(Outcome::Refused(reason.to_owned())),
            })
        };
        if wire::ballot::<R>(&self.raft.server_metrics().borrow_watched().vote) != leader {
            return refused("it follows another leader");
        }
        if leader.node == self.raft_id {
            return refused("it is the leader");
        }
        let (own, other) = (
            self.log.last_log_id(),
            request.last.as_ref().map(wire::log_id_from::<R>),
        );
        if own > other {
            return refused("its log is longer");
        }
        // Breaks the tie between two candidates, which would otherwise split the vote.
        if own == other && self.raft_id > candidate && self.stalled_leader().is_some() {
            return refused("it is taking over itself");
        }
        self.log
            .sync()
            .await
            .map_err(|error| PeerError::Stopped(error.to_string()))?;
        Ok(SupportTakeoverReply {
            outcome: Some(Outcome::Supported(Started {})),
        })
    }
}

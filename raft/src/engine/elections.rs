//! The election timer and the leader's lease. openraft's own cannot follow the measured delays.
//!
//! Both only decide when an election is attempted. openraft still checks the term and the log for each vote, and neither
//! reads nor commits rely on the lease, so replicas may disagree on all of these times.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use openraft::error::{Fatal, RaftError};
use openraft::raft::{TransferLeaderRequest, VoteRequest, VoteResponse};
use openraft::type_config::AsyncRuntime;
use openraft::type_config::alias::VoteOf;
use openraft::{Instant, ServerState};
use rand::RngExt;

use super::RaftEngine;
use crate::peers::{DEFAULT_ELECTION, PROBE_INTERVAL};
use crate::types::RaftTypes;

/// Raft ids are never zero.
const NO_REPLICA: u64 = 0;

type VoteResult<R> = Result<VoteResponse<RaftTypes<R>>, RaftError<RaftTypes<R>>>;

struct CurrentVote<R: AsyncRuntime> {
    vote: VoteOf<RaftTypes<R>>,
    /// Time since the vote was cast, or since the last message of its leader.
    age: Duration,
    role: ServerState,
}

struct ElectionTimer<I> {
    term: u64,
    started: I,
    /// Position between the minimum and maximum election timeout, which may change while the timer runs.
    fraction: f64,
}

fn start_timer<R: AsyncRuntime>(term: u64) -> ElectionTimer<R::Instant> {
    ElectionTimer {
        term,
        started: R::Instant::now(),
        fraction: R::thread_rng().random(),
    }
}

impl<R: AsyncRuntime> RaftEngine<R> {
    /// Starts a task that begins an election whenever the leader is silent. It ends with the Raft task.
    pub(super) fn start_election_timer(self: &Arc<Self>) {
        let engine = Arc::downgrade(self);
        drop(R::spawn(async move {
            let mut timer = start_timer::<R>(0);
            while let Some(engine) = engine.upgrade() {
                let Ok(left) = engine.campaign_if_due(&mut timer).await else {
                    return;
                };
                drop(engine);
                // The next measurement may shorten the timeout.
                R::sleep(left.min(PROBE_INTERVAL)).await;
            }
        }));
    }

    /// Returns the time until the next check.
    async fn campaign_if_due(
        &self,
        timer: &mut ElectionTimer<R::Instant>,
    ) -> Result<Duration, Fatal<RaftTypes<R>>> {
        let CurrentVote { vote, age, role } = self.current_vote().await?;
        if timer.term != vote.leader_id.term {
            // Otherwise the replicas that drew long timeouts would keep them for every later failover.
            timer.term = vote.leader_id.term;
            timer.fraction = R::thread_rng().random();
        }
        let (min, max) = self.timeouts.election();
        // A sole voter only waits for its disk.
        let is_winning = role == ServerState::Candidate && self.is_sole_voter();
        if role == ServerState::Leader || is_winning || !self.may_campaign.load(Ordering::Relaxed) {
            return Ok(min);
        }
        let timeout = min + max.saturating_sub(min).mul_f64(timer.fraction);
        let grace = if vote.committed {
            self.leader_grace()
        } else {
            Duration::ZERO
        };
        let until_retry = timeout.saturating_sub(timer.started.elapsed());
        let left = (timeout + grace).saturating_sub(age).max(until_retry);
        if !left.is_zero() {
            return Ok(left);
        }
        *timer = start_timer::<R>(timer.term);
        // openraft does not campaign during its own lease. A transfer to no replica ends that, and does nothing else.
        let end_lease = TransferLeaderRequest::new(vote, NO_REPLICA, None);
        if self.raft.handle_transfer_leader(end_lease).await?.is_ok() {
            // With a pre-vote, so that a returning replica does not depose the leader.
            self.raft.trigger().elect(true).await?;
        }
        Ok(min)
    }

    /// Answers whether this replica would vote for a candidate. Changes nothing.
    pub(super) async fn handle_pre_vote(&self, request: VoteRequest<RaftTypes<R>>) -> VoteResult<R> {
        let is_leased = self.is_leased(&self.current_vote().await?);
        let mut own = self.raft.pre_vote(request.clone()).await?;
        // openraft's rule, with the lease in effect instead of its upper bound.
        own.vote_granted = !is_leased && request.last_log_id >= own.last_log_id && request.vote >= own.vote;
        Ok(own)
    }

    /// Votes for a candidate, or refuses it. The lease does not apply to a leadership transfer.
    pub(super) async fn handle_vote(
        &self,
        mut request: VoteRequest<RaftTypes<R>>,
        is_transfer: bool,
    ) -> VoteResult<R> {
        let current = self.current_vote().await?;
        if !is_transfer && self.is_leased(&current) {
            let mut own = self.raft.pre_vote(request).await?;
            own.vote_granted = false;
            return Ok(own);
        }
        // This makes openraft skip its lease, and no other check.
        request.leadership_transfer_from = Some(current.vote);
        self.raft.vote(request).await
    }

    /// Returns true if the leader was active so recently that candidates are refused. The lease ends before the
    /// election timer of any replica with the same timeouts.
    fn is_leased(&self, current: &CurrentVote<R>) -> bool {
        let CurrentVote { vote, age, role } = *current;
        let lease = self.timeouts.election().0.max(self.leader_grace());
        vote.committed && age < lease || role == ServerState::Leader && self.has_quorum()
    }

    /// Time that an elected leader gets in addition to the election timeout. It covers short pauses of a process, which do
    /// not grow with the network's delay.
    fn leader_grace(&self) -> Duration {
        self.timing.election.1.min(DEFAULT_ELECTION.1)
    }

    async fn current_vote(&self) -> Result<CurrentVote<R>, Fatal<RaftTypes<R>>> {
        let current = self.raft.with_raft_state(|state| CurrentVote {
            vote: *state.vote_ref(),
            age: state
                .vote_last_modified()
                .map_or(Duration::MAX, |at| at.elapsed()),
            role: state.server_state,
        });
        current.await
    }
}

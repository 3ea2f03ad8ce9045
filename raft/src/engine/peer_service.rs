//! Handlers for requests of other replicas.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures::StreamExt;
use openraft::raft::AppendEntriesRequest;
use openraft::type_config::AsyncRuntime;
use zephyrfs_core::engine::EngineError;
use zephyrfs_proto::peer::{
    AppendReply, AppendRequest, ChangeClusterReply, ChangeClusterRequest, DescribeReply, DescribeRequest,
    FormReply, FormRequest, ForwardReply, ForwardRequest, GreetReply, GreetRequest, InstallReply,
    InstallRequest, JoinReply, JoinRequest, ReadIndexReply, ReadIndexRequest, StallReply, StallReport,
    SupportTakeoverReply, SupportTakeoverRequest, TransferLeaderReply, TransferLeaderRequest, VoteReply,
    VoteRequest, append_reply, read_index_reply,
};

use super::RaftEngine;
use crate::disk::DatabaseKind;
use crate::error::StoreError;
use crate::log::log_id_to_record;
use crate::peers::{PeerError, PeerService, Replies, Requests, wire};
use crate::state::LogIdRecord;
use crate::types::RaftTypes;

/// Implements the peer service for an engine.
struct LocalPeerService<R: AsyncRuntime>(Arc<RaftEngine<R>>);

impl<R: AsyncRuntime> RaftEngine<R> {
    /// The service that answers the other replicas.
    pub fn peer_service(self: &Arc<Self>) -> Arc<dyn PeerService>
    where
        R::Instant: Sync,
    {
        Arc::new(LocalPeerService(Arc::clone(self)))
    }
}

fn stopped(error: &dyn std::fmt::Display) -> PeerError {
    PeerError::Stopped(format!("this replica is stopping: {error}"))
}

/// Returns true if a leader of `term` or later has an entry at a position up to `applied` that cannot be the one applied here.
/// openraft takes committed entries for equal, and would append the leader's log to another history.
fn lacks_applied_entry<R: AsyncRuntime>(
    request: &AppendEntriesRequest<RaftTypes<R>>,
    applied: Option<LogIdRecord>,
    term: u64,
) -> bool {
    let leader_term = request.vote.leader_id.term;
    let Some(applied) = applied.filter(|_| leader_term >= term) else {
        return false;
    };
    let entries = request.entries.iter().map(|entry| &entry.log_id);
    let mut ids = request.prev_log_id.iter().chain(entries).map(log_id_to_record);
    // No leader has an entry of a later term than its own.
    ids.any(|id| id.term <= leader_term && id.index <= applied.index && id.term > applied.term)
}

#[async_trait]
impl<R: AsyncRuntime> PeerService for LocalPeerService<R>
where
    R::Instant: Sync,
{
    async fn append(&self, requests: Requests<AppendRequest>) -> Result<Replies<AppendReply>, PeerError> {
        let mut requests = requests.peekable();
        if let Some(first) = Pin::new(&mut requests).peek().await {
            self.0.routes.check(first.route.as_ref())?;
        }
        let routes = Arc::clone(&self.0.routes);
        let leader_contact = Arc::clone(&self.0.leader_contact);
        let engine = Arc::downgrade(&self.0);
        let disk = self.0.disk.clone();
        let store = Arc::clone(&self.0.store);
        // In this order: the entry was committed in the term of the vote at the latest, so each leader since then must have it.
        let applied = store.read().header().applied;
        let term = self.0.log.vote().map_or(0, |vote| vote.leader_id.term);
        let readable = requests.scan((), move |(), request| {
            // Without entries, the request only shows that there is a leader. The leader repeats others until there is space.
            if !request.entries.is_empty()
                && !engine.upgrade().is_some_and(|engine| engine.takes_entries(&request))
            {
                return std::future::ready(None);
            }
            let read = routes
                .check(request.route.as_ref())
                .and_then(|_| wire::append_request_from::<R>(request));
            if let Err(error) = &read {
                // This ends the stream. The leader then starts another one.
                tracing::warn!(%error, "Rejected log entries from a peer");
                if let PeerError::UnknownEntry(reason) = error {
                    leader_contact.record_unknown_entry(reason.clone());
                }
            }
            if read.as_ref().is_ok_and(|request| lacks_applied_entry::<R>(request, applied, term)) {
                // Otherwise a snapshot would replace these writes after some restart.
                if let Err(error) = disk.open(DatabaseKind::Ahead) {
                    tracing::error!(%error, "Cannot mark the data of this replica; copy it before the next start");
                }
                let path = store.path().to_owned();
                store.fail(StoreError::Forgotten { path }.to_string());
                return std::future::ready(None);
            }
            std::future::ready(read.ok())
        });
        let leader_contact = Arc::clone(&self.0.leader_contact);
        let replies = self.0.raft.stream_append(readable).map(move |result| {
            let reply = wire::append_reply::<R>(&result.map_err(|fatal| stopped(&fatal))?);
            if !matches!(reply.outcome, Some(append_reply::Outcome::Higher(_))) {
                leader_contact.record();
            }
            Ok(reply)
        });
        Ok(Box::pin(replies))
    }

    async fn vote(&self, request: VoteRequest) -> Result<VoteReply, PeerError> {
        self.0.routes.check(request.route.as_ref())?;
        let asked = wire::vote_request_from::<R>(&request)?;
        let response = self.0.handle_vote(asked, request.leadership_transfer).await;
        Ok(wire::vote_reply::<R>(&response.map_err(|error| stopped(&error))?))
    }

    async fn pre_vote(&self, request: VoteRequest) -> Result<VoteReply, PeerError> {
        self.0.routes.check(request.route.as_ref())?;
        let response = self
            .0
            .handle_pre_vote(wire::vote_request_from::<R>(&request)?)
            .await;
        Ok(wire::vote_reply::<R>(&response.map_err(|error| stopped(&error))?))
    }

    async fn transfer_leader(
        &self,
        request: TransferLeaderRequest,
    ) -> Result<TransferLeaderReply, PeerError> {
        self.0.routes.check(request.route.as_ref())?;
        let request = wire::transfer_request_from::<R>(&request)?;
        let result = self.0.raft.handle_transfer_leader(request).await;
        Ok(wire::transfer_reply::<R>(
            &result.map_err(|error| stopped(&error))?,
        ))
    }

    async fn install(&self, requests: Requests<InstallRequest>) -> Result<Replies<InstallReply>, PeerError> {
        Ok(self.0.receive_snapshot(requests))
    }

    async fn read_index(&self, request: ReadIndexRequest) -> Result<ReadIndexReply, PeerError> {
        self.0.routes.check(request.route.as_ref())?;
        let outcome = match self.0.read_index().await {
            Ok(index) => read_index_reply::Outcome::Index(index),
            Err(EngineError::Failed { reason }) => return Err(PeerError::Stopped(reason)),
            Err(error) => read_index_reply::Outcome::Unavailable(error.to_string()),
        };
        Ok(ReadIndexReply {
            outcome: Some(outcome),
        })
    }

    async fn forward(&self, requests: Requests<ForwardRequest>) -> Result<Replies<ForwardReply>, PeerError> {
        self.0.handle_forward(requests).await
    }

    async fn greet(&self, request: GreetRequest) -> Result<GreetReply, PeerError> {
        Ok(self.0.handle_greet(&request))
    }

    async fn form(&self, request: FormRequest) -> Result<FormReply, PeerError> {
        Ok(self.0.handle_form(request).await)
    }

    async fn join(&self, request: JoinRequest) -> Result<JoinReply, PeerError> {
        Ok(self.0.handle_join(request).await)
    }

    async fn describe(&self, request: DescribeRequest) -> Result<DescribeReply, PeerError> {
        self.0.routes.check(request.route.as_ref())?;
        Ok(self.0.describe_members())
    }

    async fn change_cluster(&self, request: ChangeClusterRequest) -> Result<ChangeClusterReply, PeerError> {
        self.0.routes.check(request.route.as_ref())?;
        Ok(self.0.handle_change(request).await)
    }

    async fn report_stall(&self, report: StallReport) -> Result<StallReply, PeerError> {
        self.0.routes.check(report.route.as_ref())?;
        let leader = report.leader.ok_or_else(|| wire::malformed("no leader given"))?;
        let stalled = Duration::from_millis(report.stalled_ms.into());
        self.0.stalls.reported(leader, stalled);
        Ok(StallReply {})
    }

    async fn support_takeover(
        &self,
        request: SupportTakeoverRequest,
    ) -> Result<SupportTakeoverReply, PeerError> {
        self.0.routes.check(request.route.as_ref())?;
        self.0.support_takeover(request).await
    }
}

//! Conversion between openraft's types and the messages between replicas.

use std::io;

use openraft::impls::leader_id_std::LeaderId;
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, TransferLeaderError, TransferLeaderRequest, VoteRequest,
    VoteResponse,
};
use openraft::type_config::AsyncRuntime;
use openraft::type_config::alias::{LogIdOf, VoteOf};
use zephyrfs_proto::peer;
use zephyrfs_proto::peer::{append_reply, transfer_leader_reply};

use super::api::PeerError;
use crate::error::StoreError;
use crate::log::{decode_entry, encode_entry};
use crate::types::{LeaderTerm, RaftTypes};

type LogId<R> = LogIdOf<RaftTypes<R>>;
type Vote<R> = VoteOf<RaftTypes<R>>;

/// Converts a log id to a message.
pub(crate) fn log_id<R: AsyncRuntime>(log_id: &LogId<R>) -> peer::LogId {
    let term = log_id.leader_id.term;
    peer::LogId {
        term,
        index: log_id.index,
    }
}

/// Converts a log id from a message.
pub(crate) fn log_id_from<R: AsyncRuntime>(log_id: &peer::LogId) -> LogId<R> {
    let peer::LogId { term, index } = *log_id;
    openraft::LogId {
        leader_id: LeaderTerm::new(term),
        index,
    }
}

/// Converts a vote to a message.
pub(crate) const fn ballot<R: AsyncRuntime>(vote: &Vote<R>) -> peer::Ballot {
    peer::Ballot {
        term: vote.leader_id.term,
        node: vote.leader_id.voted_for,
        committed: vote.committed,
    }
}

/// Converts a vote from a message.
///
/// # Errors
/// If the vote is missing.
pub(crate) fn vote_from<R: AsyncRuntime>(ballot: Option<peer::Ballot>) -> Result<Vote<R>, PeerError> {
    let peer::Ballot {
        term,
        node,
        committed,
    } = ballot.ok_or_else(|| malformed("it has no ballot"))?;
    Ok(openraft::Vote {
        leader_id: LeaderId {
            term,
            voted_for: node,
        },
        committed,
    })
}

/// Converts the sender's own vote from a message: that of a leader if `leads` is set, otherwise that of a candidate.
///
/// # Errors
/// If the vote is missing or does not match.
fn own_vote_from<R: AsyncRuntime>(
    route: Option<&peer::Route>,
    ballot: Option<peer::Ballot>,
    leads: bool,
) -> Result<Vote<R>, PeerError> {
    let vote = vote_from::<R>(ballot)?;
    if route.map(|route| route.from) != Some(vote.leader_id.voted_for) {
        return Err(malformed("its ballot does not belong to the sender"));
    }
    if vote.committed != leads {
        return Err(malformed(if leads {
            "its ballot is not that of a leader"
        } else {
            "its ballot is already committed"
        }));
    }
    Ok(vote)
}

/// Converts log entries to a message.
///
/// # Errors
/// If an entry cannot be encoded.
pub(crate) fn append_request<R: AsyncRuntime>(
    route: peer::Route,
    request: &AppendEntriesRequest<RaftTypes<R>>,
) -> Result<peer::AppendRequest, StoreError> {
    let AppendEntriesRequest {
        vote,
        prev_log_id,
        entries,
        leader_commit,
    } = request;
    Ok(peer::AppendRequest {
        route: Some(route),
        ballot: Some(ballot::<R>(vote)),
        previous: prev_log_id.as_ref().map(log_id::<R>),
        entries: entries.iter().map(encode_entry::<R>).collect::<Result<_, _>>()?,
        committed: leader_commit.as_ref().map(log_id::<R>),
    })
}

/// Converts log entries from a message.
///
/// # Errors
/// If the message is invalid.
pub(crate) fn append_request_from<R: AsyncRuntime>(
    request: peer::AppendRequest,
) -> Result<AppendEntriesRequest<RaftTypes<R>>, PeerError> {
    let peer::AppendRequest {
        route,
        ballot,
        previous,
        entries,
        committed,
    } = request;
    let first = previous
        .as_ref()
        .map_or(0, |previous| previous.index.saturating_add(1));
    // Far above any real log, and low enough that counting the entries cannot overflow.
    if first > u64::MAX / 2 {
        return Err(malformed("its log index is too large"));
    }
    let entries = (first..).zip(entries).map(|(index, bytes)| {
        decode_entry::<R>(index, &bytes).map_err(|error| PeerError::UnknownEntry(error.to_string()))
    });
    Ok(AppendEntriesRequest {
        vote: own_vote_from::<R>(route.as_ref(), ballot, true)?,
        prev_log_id: previous.as_ref().map(log_id_from::<R>),
        entries: entries.collect::<Result<_, _>>()?,
        leader_commit: committed.as_ref().map(log_id_from::<R>),
    })
}

/// Converts a reply to log entries to a message.
pub(crate) fn append_reply<R: AsyncRuntime>(result: &AppendResult<RaftTypes<R>>) -> peer::AppendReply {
    let outcome = match result {
        Ok(up_to) => append_reply::Outcome::Matching(peer::Matching {
            up_to: up_to.as_ref().map(log_id::<R>),
        }),
        Err(AppendError::Conflict { log_id: at, .. }) => append_reply::Outcome::Conflict(log_id::<R>(at)),
        Err(AppendError::HigherVote(vote)) => append_reply::Outcome::Higher(ballot::<R>(vote)),
    };
    peer::AppendReply {
        outcome: Some(outcome),
    }
}

/// Converts a reply to log entries from a message.
///
/// # Errors
/// If the message is invalid.
pub(crate) fn append_reply_from<R: AsyncRuntime>(
    reply: peer::AppendReply,
) -> Result<AppendResult<RaftTypes<R>>, PeerError> {
    match reply.outcome.ok_or_else(|| malformed("it is empty"))? {
        append_reply::Outcome::Matching(peer::Matching { up_to }) => {
            Ok(Ok(up_to.as_ref().map(log_id_from::<R>)))
        }
        append_reply::Outcome::Conflict(at) => Ok(Err(AppendError::Conflict {
            log_id: log_id_from::<R>(&at),
            hint: None,
        })),
        append_reply::Outcome::Higher(ballot) => {
            Ok(Err(AppendError::HigherVote(vote_from::<R>(Some(ballot))?)))
        }
    }
}

/// Converts a vote request to a message.
pub(crate) fn vote_request<R: AsyncRuntime>(
    route: peer::Route,
    request: &VoteRequest<RaftTypes<R>>,
) -> peer::VoteRequest {
    peer::VoteRequest {
        route: Some(route),
        ballot: Some(ballot::<R>(&request.vote)),
        last: request.last_log_id.as_ref().map(log_id::<R>),
        leadership_transfer: request.leadership_transfer_from.is_some(),
    }
}

/// Converts a vote request from a message. The mark of a leadership transfer is for the engine, which has its own lease.
///
/// # Errors
/// If the message is invalid.
pub(crate) fn vote_request_from<R: AsyncRuntime>(
    request: &peer::VoteRequest,
) -> Result<VoteRequest<RaftTypes<R>>, PeerError> {
    let peer::VoteRequest {
        route,
        ballot,
        last,
        leadership_transfer: _,
    } = request;
    let vote = own_vote_from::<R>(route.as_ref(), *ballot, false)?;
    Ok(VoteRequest::new(vote, last.as_ref().map(log_id_from::<R>)))
}

/// Converts a reply to a vote request to a message.
pub(crate) fn vote_reply<R: AsyncRuntime>(response: &VoteResponse<RaftTypes<R>>) -> peer::VoteReply {
    peer::VoteReply {
        ballot: Some(ballot::<R>(&response.vote)),
        granted: response.vote_granted,
        last: response.last_log_id.as_ref().map(log_id::<R>),
    }
}

/// Converts a reply to a vote request from a message.
///
/// # Errors
/// If the message is invalid.
pub(crate) fn vote_reply_from<R: AsyncRuntime>(
    reply: &peer::VoteReply,
) -> Result<VoteResponse<RaftTypes<R>>, PeerError> {
    let peer::VoteReply {
        ballot,
        granted,
        last,
    } = reply;
    Ok(VoteResponse::new(
        vote_from::<R>(*ballot)?,
        last.as_ref().map(log_id_from::<R>),
        *granted,
    ))
}

/// Converts a leadership transfer to a message.
pub(crate) fn transfer_request<R: AsyncRuntime>(
    route: peer::Route,
    request: &TransferLeaderRequest<RaftTypes<R>>,
) -> peer::TransferLeaderRequest {
    peer::TransferLeaderRequest {
        route: Some(route),
        from_leader: Some(ballot::<R>(request.from_leader())),
        last: request.last_log_id().map(log_id::<R>),
        next: *request.to_node_id(),
    }
}

/// Converts a leadership transfer from a message.
///
/// # Errors
/// If the message is invalid.
pub(crate) fn transfer_request_from<R: AsyncRuntime>(
    request: &peer::TransferLeaderRequest,
) -> Result<TransferLeaderRequest<RaftTypes<R>>, PeerError> {
    let peer::TransferLeaderRequest {
        route,
        from_leader,
        last,
        next,
    } = request;
    Ok(TransferLeaderRequest::new(
        own_vote_from::<R>(route.as_ref(), *from_leader, true)?,
        *next,
        last.as_ref().map(log_id_from::<R>),
    ))
}

/// Converts a reply to a leadership transfer to a message.
pub(crate) fn transfer_reply<R: AsyncRuntime>(
    result: &Result<(), TransferLeaderError<RaftTypes<R>>>,
) -> peer::TransferLeaderReply {
    let outcome = match result {
        Ok(()) => transfer_leader_reply::Outcome::Started(peer::Started {}),
        Err(TransferLeaderError::VoteChanged { actual, .. }) => {
            transfer_leader_reply::Outcome::VoteChanged(ballot::<R>(actual))
        }
        Err(TransferLeaderError::LogNotFlushed { actual, .. }) => {
            transfer_leader_reply::Outcome::LogBehind(peer::Matching {
                up_to: actual.as_ref().map(log_id::<R>),
            })
        }
    };
    peer::TransferLeaderReply {
        outcome: Some(outcome),
    }
}

/// Converts a reply to a leadership transfer from a message.
///
/// # Errors
/// If the message is invalid.
pub(crate) fn transfer_reply_from<R: AsyncRuntime>(
    reply: peer::TransferLeaderReply,
    asked: &TransferLeaderRequest<RaftTypes<R>>,
) -> Result<Result<(), TransferLeaderError<RaftTypes<R>>>, PeerError> {
    match reply.outcome.ok_or_else(|| malformed("it is empty"))? {
        transfer_leader_reply::Outcome::Started(peer::Started {}) => Ok(Ok(())),
        transfer_leader_reply::Outcome::VoteChanged(ballot) => Ok(Err(TransferLeaderError::VoteChanged {
            expected: *asked.from_leader(),
            actual: vote_from::<R>(Some(ballot))?,
        })),
        transfer_leader_reply::Outcome::LogBehind(peer::Matching { up_to }) => {
            Ok(Err(TransferLeaderError::LogNotFlushed {
                expected: asked.last_log_id().copied(),
                actual: up_to.as_ref().map(log_id_from::<R>),
            }))
        }
    }
}

/// Creates an error for an invalid message.
pub(crate) fn malformed(what: &str) -> PeerError {
    PeerError::Malformed(what.to_owned())
}

impl From<PeerError> for io::Error {
    fn from(error: PeerError) -> Self {
        Self::other(error)
    }
}

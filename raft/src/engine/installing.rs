//! Receiving and installing a snapshot from the leader.

use std::sync::Arc;

use futures::channel::mpsc;
use futures::{SinkExt, StreamExt};
use openraft::LogId;
use openraft::async_runtime::WatchReceiver;
use openraft::error::{Fatal, RaftError};
use openraft::raft::AppendEntriesRequest;
use openraft::storage::Snapshot;
use openraft::type_config::AsyncRuntime;
use openraft::type_config::alias::{LogIdOf, SnapshotOf, VoteOf};
use zephyrfs_proto::peer::install_reply::Step as ReplyStep;
use zephyrfs_proto::peer::install_request::Step;
use zephyrfs_proto::peer::{Ballot, InstallReply, InstallRequest, InstallStart};

use super::RaftEngine;
use crate::disk::DatabaseKind;
use crate::machine::{Position, ReceiveError, SnapshotId, SnapshotView};
use crate::peers::{PeerError, Replies, Requests, wire};
use crate::state::LogIdRecord;
use crate::types::RaftTypes;

/// A snapshot that did not fit.
#[derive(Debug, Clone, Copy)]
pub(super) struct OversizedSnapshot {
    /// It takes at least this many bytes.
    needed: u64,
    /// Applied index of this replica at that time.
    applied: u64,
    /// A transfer has shown that, and not only the sender's estimate.
    was_tried: bool,
}

impl<R: AsyncRuntime> RaftEngine<R> {
    /// Returns true if the last snapshot did not fit, and the next one will not either.
    pub(super) fn lacks_space_for_snapshot(&self) -> bool {
        let failed = *self.oversized_snapshot.lock();
        failed.is_some_and(|failed| {
            failed.applied == self.applied_index() && self.room_for_snapshot() < failed.needed
        })
    }

    /// Returns the reason why the last snapshot could not be written, unless the replica has made progress since.
    pub(super) fn snapshot_failure(&self) -> Option<String> {
        let (applied, reason) = self.unwritten_snapshot.lock().clone()?;
        (applied == self.applied_index()).then(|| {
            format!("this replica cannot write the snapshot that it needs; check its disk: {reason}")
        })
    }

    /// Includes the space of a partial snapshot, which is continued or replaced.
    fn room_for_snapshot(&self) -> u64 {
        self.disk
            .space()
            .for_snapshot()
            .saturating_add(self.disk.size(DatabaseKind::Incoming))
    }

    /// Records that a snapshot does not fit, and returns the error for its sender.
    fn refuse_snapshot(&self, needed: u64, was_tried: bool) -> PeerError {
        let was_known = self.lacks_space_for_snapshot();
        let applied = self.applied_index();
        *self.oversized_snapshot.lock() = Some(OversizedSnapshot {
            needed,
            applied,
            was_tried,
        });
        self.store.abandon_snapshot();
        if !was_known {
            tracing::error!(
                available = self.disk.space().available,
                at_least = needed.saturating_add(self.disk.space().reserve / 2),
                "The disk cannot hold a snapshot beside the state, so this replica cannot catch up; add space"
            );
        }
        no_space()
    }

    /// Receives a snapshot in parts and installs it when it is complete.
    pub(super) fn receive_snapshot(
        self: &Arc<Self>,
        mut requests: Requests<InstallRequest>,
    ) -> Replies<InstallReply> {
        let engine = Arc::clone(self);
        let (mut send, replies) = mpsc::channel(1);
        drop(R::spawn(async move {
            let answer = engine.receive_and_install(&mut requests, &mut send).await;
            let answer = answer.map(|ballot| InstallReply {
                step: Some(ReplyStep::Installed(ballot)),
            });
            if let Err(error) = &answer {
                tracing::debug!(%error, "Receiving a snapshot failed");
            }
            // The leader may have closed the stream.
            drop(send.send(answer).await);
        }));
        Box::pin(replies)
    }

    async fn receive_and_install(
        &self,
        requests: &mut Requests<InstallRequest>,
        send: &mut mpsc::Sender<Result<InstallReply, PeerError>>,
    ) -> Result<Ballot, PeerError> {
        let Some(Step::Start(start)) = next(requests).await? else {
            return Err(wire::malformed(
                "a snapshot stream must begin with a start message",
            ));
        };
        let InstallStart {
            route,
            ballot,
            last,
            min_bytes,
        } = start;
        let sender = self.routes.check(route.as_ref())?;
        let vote = wire::vote_from::<R>(ballot)?;
        let applied = last.map(|last| LogIdRecord {
            term: last.term,
            index: last.index,
        });
        // openraft panics on these.
        if !vote.committed || applied.is_some_and(|applied| applied.term > vote.leader_id.term) {
            return Err(wire::malformed(
                "its ballot is not that of a leader with this snapshot",
            ));
        }
        if applied.is_some_and(|applied| applied.index <= self.applied_index()) {
            // The state already includes this snapshot, possibly from an attempt whose reply was lost.
            let ours = self.raft.server_metrics().borrow_watched().vote;
            return Ok(wire::ballot::<R>(&ours));
        }
        let was_tried = self
            .oversized_snapshot
            .lock()
            .is_some_and(|failed| failed.was_tried);
        if was_tried && self.lacks_space_for_snapshot() {
            return Err(no_space());
        }
        let room = self.room_for_snapshot();
        if min_bytes > room {
            return Err(self.refuse_snapshot(min_bytes, false));
        }
        *self.oversized_snapshot.lock() = None;
        let id = SnapshotId { sender, applied };
        let peer_error = |error: ReceiveError| {
            if matches!(error, ReceiveError::Discarded(_) | ReceiveError::Store(_)) {
                *self.unwritten_snapshot.lock() = Some((self.applied_index(), error.to_string()));
            }
            peer_error(error)
        };
        let mut incoming = self.store.receive(id).await.map_err(peer_error)?;
        let resume = InstallReply {
            step: Some(ReplyStep::Resume(
                incoming.position().map(Position::encode).unwrap_or_default(),
            )),
        };
        let closed = |_| PeerError::Broken("the leader closed the stream".to_owned());
        send.send(Ok(resume)).await.map_err(closed)?;
        let view = loop {
            match next(requests).await? {
                Some(Step::Rows(_)) if self.disk.space().for_snapshot() == 0 => {
                    return Err(self.refuse_snapshot(room.saturating_add(room / 8 + 1), true));
                }
                Some(Step::Rows(rows)) => incoming.take(rows).await.map_err(peer_error)?,
                Some(Step::End(end)) => break incoming.finish(end).await.map_err(peer_error)?,
                Some(Step::Start(_)) => {
                    return Err(wire::malformed(
                        "a snapshot stream contains a second start message",
                    ));
                }
                None => return Err(PeerError::Broken("the snapshot stream ended early".to_owned())),
            }
        };
        let meta = view
            .meta::<R>()
            .map_err(|error| PeerError::Stopped(error.to_string()))?;
        let index = meta.last_log_id.map(|last| last.index);
        tracing::info!(index, "Installing a snapshot from the leader");
        let installed = self
            .install_snapshot(vote, Snapshot { meta, snapshot: view })
            .await;
        let own_vote = installed.map_err(|fatal| PeerError::Stopped(fatal.to_string()))?;
        Ok(wire::ballot::<R>(&own_vote))
    }

    /// Installs a complete snapshot, unless its sender is no longer the leader. Returns the vote of this replica.
    pub(crate) async fn install_snapshot(
        &self,
        leader: VoteOf<RaftTypes<R>>,
        snapshot: SnapshotOf<RaftTypes<R>, SnapshotView>,
    ) -> Result<VoteOf<RaftTypes<R>>, Fatal<RaftTypes<R>>> {
        if let Some(last) = snapshot.meta.last_log_id {
            self.truncate_later_terms(leader, last).await?;
        }
        Ok(self.raft.install_full_snapshot(leader, snapshot).await?.vote)
    }

    /// Removes the entries that lie before the end of a snapshot, but have a later term. They cannot be committed. openraft 0.10.2
    /// looks for a conflict only at the snapshot's last index, and so misses them in a shorter log.
    async fn truncate_later_terms(
        &self,
        leader: VoteOf<RaftTypes<R>>,
        last: LogIdOf<RaftTypes<R>>,
    ) -> Result<(), Fatal<RaftTypes<R>>> {
        let unapplied = self.applied_index() + 1..last.index.min(self.log.last_index() + 1);
        let conflict = self.raft.with_raft_state(move |state| {
            let mut entries = unapplied.filter_map(|index| state.log_ids.get(index));
            entries.find(|entry| entry.leader_id > last.leader_id)
        });
        let Some(conflict) = conflict.await? else {
            return Ok(());
        };
        // A follower truncates its log at an entry that the leader contradicts. The reply only says so.
        let contradiction = AppendEntriesRequest {
            vote: leader,
            prev_log_id: Some(LogId::new(last.leader_id, conflict.index)),
            entries: Vec::new(),
            leader_commit: None,
        };
        self.raft
            .append_entries(contradiction)
            .await
            .map(drop)
            .map_err(|error| match error {
                RaftError::Fatal(fatal) => fatal,
                RaftError::APIError(never) => match never {},
            })
    }
}

fn no_space() -> PeerError {
    PeerError::Broken("its disk has no space for the snapshot".to_owned())
}

async fn next(requests: &mut Requests<InstallRequest>) -> Result<Option<Step>, PeerError> {
    match requests.next().await {
        None => Ok(None),
        Some(InstallRequest { step: Some(step) }) => Ok(Some(step)),
        Some(InstallRequest { step: None }) => {
            Err(wire::malformed("a message of a snapshot stream is empty"))
        }
    }
}

#[allow(clippy::needless_pass_by_value, reason = "what map_err passes")]
fn peer_error(error: ReceiveError) -> PeerError {
    match error {
        ReceiveError::Invalid(_) => PeerError::Malformed(error.to_string()),
        ReceiveError::Stopping => PeerError::Stopped(error.to_string()),
        ReceiveError::Superseded
        | ReceiveError::Busy
        | ReceiveError::Discarded(_)
        | ReceiveError::Store(_) => PeerError::Broken(error.to_string()),
    }
}

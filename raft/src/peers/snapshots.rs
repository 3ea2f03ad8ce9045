//! Sending a snapshot to a peer in parts. After a connection is lost, the transfer resumes at the position that the
//! peer reports.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use futures::channel::mpsc;
use futures::{SinkExt, StreamExt};
use openraft::Instant;
use openraft::raft::SnapshotResponse;
use openraft::type_config::AsyncRuntime;
use openraft::type_config::alias::{SnapshotOf, VoteOf};
use zephyrfs_proto::peer::install_reply::Step as ReplyStep;
use zephyrfs_proto::peer::install_request::Step;
use zephyrfs_proto::peer::{InstallReply, InstallRequest, InstallStart};

use super::api::{PeerError, PeerService, Replies};
use super::routes::Routes;
use super::wire;
use crate::machine::{Part, Position, SnapshotView};
use crate::types::RaftTypes;

/// Timeout for each part and each answer. The last answer includes installing the snapshot.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);

/// Maximum number of consecutive attempts without progress. After that, openraft decides again what to send.
const MAX_FAILED_ATTEMPTS: u32 = 5;

/// Delay between two attempts.
const RETRY_DELAY: Duration = Duration::from_millis(500);

/// Maximum delay of a part while heartbeats are late. Snapshots must make progress on any link.
const MAX_PAUSE: Duration = Duration::from_secs(1);

/// If pauses have not ended a stall in this time, it has another cause. Usually the quorum needs the receiver of the snapshot.
pub(crate) const LASTING_STALL: Duration = Duration::from_secs(5);

/// Polling interval during a pause.
const PAUSE_STEP: Duration = Duration::from_millis(20);

/// Parameters of a snapshot transfer.
pub(super) struct SnapshotTransfer<'a, R: AsyncRuntime> {
    pub(super) routes: &'a Routes<R>,
    pub(super) target: u64,
    pub(super) vote: VoteOf<RaftTypes<R>>,
    pub(super) snapshot: &'a SnapshotOf<RaftTypes<R>, SnapshotView>,
    /// Milliseconds for which this leader has been unable to commit.
    pub(super) stalled_ms: &'a AtomicU32,
    /// Pause while `stalled_ms` is at least this.
    pub(super) late_ms: u32,
}

impl<R: AsyncRuntime> SnapshotTransfer<'_, R> {
    /// Sends the snapshot until the peer has installed or refused it, and reconnects if necessary.
    pub(super) async fn send_until_installed(
        &self,
        service: &Arc<dyn PeerService>,
    ) -> Result<SnapshotResponse<RaftTypes<R>>, PeerError> {
        let mut failed_attempts = 0;
        let mut last_position: Option<Vec<u8>> = None;
        loop {
            let mut resumed_after = None;
            let error = match self.attempt(service, &mut resumed_after).await {
                Ok(vote) => return Ok(SnapshotResponse::new(vote)),
                Err(error) => error,
            };
            // Progress is what the peer reports, so that a peer that discards its data does not get the snapshot
            // forever.
            let is_further = resumed_after
                .as_ref()
                .is_some_and(|after| Some(after) != last_position.as_ref());
            failed_attempts = if is_further { 0 } else { failed_attempts + 1 };
            last_position = resumed_after.or(last_position);
            if failed_attempts >= MAX_FAILED_ATTEMPTS {
                return Err(error);
            }
            tracing::debug!(%error, "Sending a snapshot was interrupted; resuming");
            R::sleep(RETRY_DELAY).await;
        }
    }

    /// Pauses while heartbeats or entries are late, because they may share a slow link with the snapshot.
    async fn pause_while_late(&self) {
        let until = <R::Instant as Instant>::now() + MAX_PAUSE;
        let late = u128::from(self.late_ms)..LASTING_STALL.as_millis();
        while late.contains(&self.stalled_ms.load(Ordering::Relaxed).into())
            && <R::Instant as Instant>::now() < until
        {
            R::sleep(PAUSE_STEP).await;
        }
    }

    async fn attempt(
        &self,
        service: &Arc<dyn PeerService>,
        resumed_after: &mut Option<Vec<u8>>,
    ) -> Result<VoteOf<RaftTypes<R>>, PeerError> {
        let (mut send, requests) = mpsc::channel(0);
        let start = Step::Start(InstallStart {
            route: Some(self.routes.route_to(self.target)),
            ballot: Some(wire::ballot::<R>(&self.vote)),
            last: self.snapshot.meta.last_log_id.as_ref().map(wire::log_id::<R>),
            min_bytes: self.snapshot.snapshot.min_bytes(),
        });
        // The channel has room for one message, which the call consumes.
        send.try_send(InstallRequest { step: Some(start) })
            .map_err(|error| PeerError::Broken(error.to_string()))?;
        let mut replies = with_timeout::<R, _>(service.install(Box::pin(requests))).await??;
        let after = match next_reply::<R>(&mut replies).await? {
            ReplyStep::Resume(after) => after,
            ReplyStep::Installed(ballot) => return wire::vote_from::<R>(Some(ballot)),
        };
        *resumed_after = Some(after.clone());
        let after = if after.is_empty() {
            None
        } else {
            let position = Position::decode(&after);
            Some(position.map_err(|error| PeerError::Malformed(error.to_string()))?)
        };
        let read = |error: crate::error::StoreError| PeerError::Stopped(error.to_string());
        let mut parts = self.snapshot.snapshot.parts(after).map_err(read)?;
        while let Some(part) = parts.next().await {
            let step = match part.map_err(read)? {
                Part::Rows(bytes) => Step::Rows(bytes),
                Part::End(bytes) => Step::End(bytes),
            };
            self.pause_while_late().await;
            let taken = with_timeout::<R, _>(send.send(InstallRequest { step: Some(step) })).await?;
            if taken.is_err() {
                // The peer closed the stream. Its answer contains the reason.
                break;
            }
        }
        match next_reply::<R>(&mut replies).await? {
            ReplyStep::Installed(ballot) => wire::vote_from::<R>(Some(ballot)),
            ReplyStep::Resume(_) => Err(wire::malformed("a snapshot transfer got an unexpected answer")),
        }
    }
}

async fn next_reply<R: AsyncRuntime>(replies: &mut Replies<InstallReply>) -> Result<ReplyStep, PeerError> {
    let reply = with_timeout::<R, _>(replies.next()).await?;
    let reply = reply.ok_or_else(|| PeerError::Broken("the snapshot stream ended early".to_owned()))?;
    reply?.step.ok_or_else(|| wire::malformed("it is empty"))
}

/// Waits for a peer, with a timeout.
async fn with_timeout<R: AsyncRuntime, F: Future + Send>(peer: F) -> Result<F::Output, PeerError>
where
    F::Output: Send,
{
    R::timeout(IDLE_TIMEOUT, peer)
        .await
        .map_err(|_| PeerError::Broken(format!("no answer for {} s", IDLE_TIMEOUT.as_secs())))
}

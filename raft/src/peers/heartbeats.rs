//! Heartbeats, one at a time over a stream that stays open. Opening a stream costs more than everything else about a
//! heartbeat.

use std::sync::Arc;

use futures::StreamExt;
use futures::channel::mpsc;
use parking_lot::Mutex;
use zephyrfs_proto::peer::{AppendReply, AppendRequest};

use super::api::{PeerError, PeerService, Replies};

/// The stream of heartbeats to one peer. The mutex only makes this type `Sync`, which openraft requires; it is never
/// contended.
#[derive(Default)]
pub(super) struct HeartbeatStream(Mutex<Option<OpenStream>>);

/// A stream without unanswered requests.
struct OpenStream {
    service: Arc<dyn PeerService>,
    requests: mpsc::Sender<AppendRequest>,
    replies: Replies<AppendReply>,
}

impl HeartbeatStream {
    /// Sends a heartbeat and waits for the answer. Dropping the future closes the stream, so that a late answer is not
    /// mistaken for the answer to a later heartbeat.
    ///
    /// # Errors
    /// If no answer arrives.
    pub(super) async fn send(
        &mut self,
        service: &Arc<dyn PeerService>,
        request: AppendRequest,
    ) -> Result<AppendReply, PeerError> {
        let slot = self.0.get_mut();
        let open = slot.take().filter(|open| Arc::ptr_eq(&open.service, service));
        if let Some(mut open) = open
            && open.requests.try_send(request.clone()).is_ok()
            && let Some(Ok(reply)) = open.replies.next().await
        {
            *slot = Some(open);
            return Ok(reply);
        }
        // The peer may have closed an idle stream, so try a new one.
        let mut open = OpenStream::open(service, request).await?;
        let reply = open.replies.next().await.unwrap_or_else(|| {
            let reason = "the heartbeat stream ended without an answer";
            Err(PeerError::Broken(reason.to_owned()))
        })?;
        *slot = Some(open);
        Ok(reply)
    }
}

impl OpenStream {
    async fn open(service: &Arc<dyn PeerService>, first: AppendRequest) -> Result<Self, PeerError> {
        // The channel always has room for one request, and each request waits for the previous answer.
        let (requests, outbound) = mpsc::channel(0);
        // The peer reads the first request before it accepts the stream.
        let outbound = futures::stream::iter([first]).chain(outbound);
        Ok(Self {
            replies: service.append(Box::pin(outbound)).await?,
            service: Arc::clone(service),
            requests,
        })
    }
}

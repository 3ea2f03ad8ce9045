//! Heartbeat streams: clients send windows of heartbeats, and each window is acknowledged in order.
//!
//! A few windows of a stream are processed at a time. The next one is read when the transport has accepted the oldest
//! acknowledgement. So HTTP/2 flow control slows down clients that send too fast or do not read acknowledgements.
//!
//! Windows use memory that all requests share, so a stream is closed if its client reads no acknowledgement for too
//! long. Each stream has a task for that, because the transport does not poll a stream whose client does not read.

use std::sync::Arc;
use std::time::Duration;

use futures::stream::{BoxStream, Stream, StreamExt as _, unfold};
use tokio::sync::mpsc::OwnedPermit;
use tokio::sync::mpsc::error::SendTimeoutError;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status, Streaming};
use zephyrfs_proto::coordinator as wire;
use zephyrfs_runtime::panics;
use zephyrfs_service::{Scope, Service};

use super::middleware::{Deadline, MessageMemory, StreamMemory, decoding_error, wait_until};
use super::status::{status, stream_with_index};
use super::stream_age::{end_of_stream, too_old};
use crate::convert::acknowledgement;
use crate::metrics::HeartbeatStreamCounter;

/// Maximum number of windows of one stream that are processed at a time.
const MAX_CONCURRENT_WINDOWS: usize = 4;

/// The acknowledgements of a stream.
pub(super) type AckStream = BoxStream<'static, Ack>;

/// An acknowledgement, or the status that ends the stream.
type Ack = Result<wire::HeartbeatWindowAck, Status>;

/// Opens heartbeat streams.
pub(super) struct HeartbeatStreams {
    service: Arc<Service>,
    slots: Arc<Semaphore>,
    /// Maximum time for a client to read an acknowledgement.
    ack_timeout: Duration,
    /// Age at which the connections of streams should close.
    max_connection_age: Duration,
    stopping: CancellationToken,
}

/// Receives the windows of a stream.
struct WindowReceiver {
    messages: Streaming<wire::HeartbeatWindow>,
    /// Memory of the received messages.
    memory: Option<StreamMemory>,
    deadline: Option<Deadline>,
    /// Time at which the client has to open a new stream.
    end: tokio::time::Instant,
    stopping: CancellationToken,
    has_ended: bool,
    _slot: OwnedSemaphorePermit,
}

impl HeartbeatStreams {
    /// Up to `max_streams` can be open at a time. All of them end when `stopping` is cancelled.
    pub(super) fn new(
        service: Arc<Service>,
        max_streams: usize,
        ack_timeout: Duration,
        max_connection_age: Duration,
        stopping: CancellationToken,
    ) -> Self {
        Self {
            service,
            slots: Arc::new(Semaphore::new(max_streams.min(Semaphore::MAX_PERMITS))),
            ack_timeout,
            max_connection_age,
            stopping,
        }
    }

    /// Opens a stream.
    ///
    /// # Errors
    /// UNAVAILABLE if too many streams are open.
    pub(super) fn open(
        &self,
        request: Request<Streaming<wire::HeartbeatWindow>>,
    ) -> Result<Response<AckStream>, Status> {
        let slot = Arc::clone(&self.slots).try_acquire_owned().map_err(|_| {
            Status::unavailable(
                "too many heartbeat streams are open on this replica; use another replica or retry later",
            )
        })?;
        let (_, extensions, messages) = request.into_parts();
        let windows = WindowReceiver {
            messages,
            memory: extensions.get::<StreamMemory>().cloned(),
            deadline: extensions.get::<Deadline>().copied(),
            end: end_of_stream(self.max_connection_age),
            stopping: self.stopping.clone(),
            has_ended: false,
            _slot: slot,
        };
        let deadline = windows.deadline;
        let scope = extensions.get::<Scope>().cloned().unwrap_or_default();
        let beat_counter = extensions.get::<HeartbeatStreamCounter>().cloned();
        let service = Arc::clone(&self.service);
        let acks = unfold(windows, WindowReceiver::next)
            .map(move |window| {
                let (service, counter) = (Arc::clone(&service), beat_counter.clone());
                acknowledge(service, counter, deadline, scope.clone(), window)
            })
            .buffered(MAX_CONCURRENT_WINDOWS);
        // One slot is for an acknowledgement, so that windows are not processed faster than the client reads. The other
        // is reserved for the final status of a client that does not read.
        let (sender, receiver) = mpsc::channel(2);
        let final_status = sender.clone().try_reserve_owned();
        let final_status =
            final_status.map_err(|_| Status::internal("cannot reserve a slot in a new channel"))?;
        tokio::spawn(forward_acks(acks, sender, final_status, self.ack_timeout));
        Ok(stream_with_index(ReceiverStream::new(receiver).boxed(), None))
    }
}

/// Forwards acknowledgements until there are no more, the client disconnects, or it does not read one within
/// `ack_timeout`.
async fn forward_acks(
    acks: impl Stream<Item = Ack>,
    sender: mpsc::Sender<Ack>,
    final_status: OwnedPermit<Ack>,
    ack_timeout: Duration,
) {
    let mut acks = std::pin::pin!(acks);
    loop {
        let next = tokio::select! {
            biased;
            () = sender.closed() => return,
            ack = panics::isolate(acks.next()) => ack,
        };
        let Ok(next) = next else {
            final_status.send(Err(status(zephyrfs_service::ServiceError::Internal)));
            return;
        };
        let Some(ack) = next else {
            return;
        };
        match sender.send_timeout(ack, ack_timeout).await {
            Ok(()) => {}
            Err(SendTimeoutError::Closed(_)) => return,
            Err(SendTimeoutError::Timeout(_)) => {
                final_status.send(Err(unread_ack(ack_timeout)));
                return;
            }
        }
    }
}

/// A window, and the memory that it uses.
type ReceivedWindow = (wire::HeartbeatWindow, Option<MessageMemory>);

async fn acknowledge(
    service: Arc<Service>,
    beat_counter: Option<HeartbeatStreamCounter>,
    deadline: Option<Deadline>,
    scope: Scope,
    window: Result<ReceivedWindow, Status>,
) -> Ack {
    let (wire::HeartbeatWindow { sequence, beats }, _memory) = window?;
    for beat in &beats {
        scope.check(&beat.node_id).map_err(status)?;
    }
    if let Some(beat_counter) = beat_counter {
        beat_counter.count(beats.len());
    }
    let deadline = deadline.map(|deadline| deadline.0);
    let taken = service.nodes.heartbeats(beats, deadline).await.map_err(status)?;
    Ok(acknowledgement(sequence, taken))
}

impl WindowReceiver {
    /// Returns the next window, or the error that ends the stream. `None` after the client has closed its side.
    async fn next(mut self) -> Option<(Result<ReceivedWindow, Status>, Self)> {
        if self.has_ended {
            return None;
        }
        let next = tokio::select! {
            biased;
            () = self.stopping.cancelled() => Err(stopping()),
            () = wait_until(self.deadline) => Err(deadline_passed()),
            () = tokio::time::sleep_until(self.end) => Err(too_old(
                "open a new one and resend unacknowledged windows"
            )),
            message = self.messages.message() => {
                message.map_err(|status| decoding_error(&status).unwrap_or(status)).transpose()?
            }
        };
        self.has_ended = next.is_err();
        let next = next.map(|window| (window, self.memory.as_ref().map(StreamMemory::next_message)));
        Some((next, self))
    }
}

fn stopping() -> Status {
    Status::unavailable(
        "this replica is stopping; open a stream on another replica and resend unacknowledged windows",
    )
}

fn unread_ack(ack_timeout: Duration) -> Status {
    Status::unavailable(format!(
        "no acknowledgement was read for {} s; open a new stream and resend unacknowledged windows",
        ack_timeout.as_secs()
    ))
}

fn deadline_passed() -> Status {
    Status::deadline_exceeded("the deadline of the stream passed; unacknowledged windows can be resent")
}

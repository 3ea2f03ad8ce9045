//! Counts the memory of request bodies, while they arrive and while they are processed.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use axum::body::Bytes;
use http_body::{Frame, SizeHint};
use parking_lot::{Mutex, MutexGuard};
use pin_project_lite::pin_project;
use tonic::Status;
use tonic::body::Body;
use zephyrfs_trace::{Stage, StageTimer};

use crate::memory::{BodyMemory, Exhausted, Reservation};

impl From<Exhausted> for Status {
    fn from(exhausted: Exhausted) -> Self {
        Self::unavailable(exhausted.to_string())
    }
}

/// Memory used by one request. Keep this until the request is answered, because the handler keeps the message in memory
/// until then.
#[derive(Clone)]
pub(in crate::grpc) struct RequestMemory(Arc<Reservation>);

impl RequestMemory {
    pub(in crate::grpc) fn new(memory: &BodyMemory) -> Self {
        Self(Arc::new(memory.reservation()))
    }

    /// Reserves memory for a body as it arrives. The body ends with an error if no memory is available.
    pub(in crate::grpc) const fn track_body(self, body: Body) -> TrackedBody {
        TrackedBody {
            body,
            request: self,
            waiting: None,
        }
    }

    /// Starts to track the messages of a stream individually.
    pub(in crate::grpc) fn track_messages(&self) -> StreamMemory {
        StreamMemory {
            request: self.clone(),
            arrived: Arc::default(),
        }
    }

    pub(super) fn reserve(&self, bytes: usize) -> Result<(), Status> {
        Ok(self.0.grow(bytes)?)
    }

    pub(super) fn release(&self, bytes: usize) {
        self.0.shrink(bytes);
    }
}

/// Memory used by the messages of a stream. It is released after each message, because the request may last for days.
#[derive(Clone)]
pub(in crate::grpc) struct StreamMemory {
    request: RequestMemory,
    /// Lengths of the messages that have arrived and that the handler has not read yet.
    arrived: Arc<Mutex<VecDeque<usize>>>,
}

impl StreamMemory {
    /// Records the length of a message that has arrived.
    pub(super) fn record(&self, bytes: usize) {
        self.lengths().push_back(bytes);
    }

    /// Returns the memory of the oldest message. Keep it until the message is processed.
    pub(in crate::grpc) fn next_message(&self) -> MessageMemory {
        MessageMemory {
            request: self.request.clone(),
            bytes: self.lengths().pop_front().unwrap_or_default(),
        }
    }

    fn lengths(&self) -> MutexGuard<'_, VecDeque<usize>> {
        self.arrived.lock()
    }
}

/// Memory used by one message of a stream. Released on drop.
pub(in crate::grpc) struct MessageMemory {
    request: RequestMemory,
    bytes: usize,
}

impl Drop for MessageMemory {
    fn drop(&mut self) {
        self.request.release(self.bytes);
    }
}

pin_project! {
    /// A request body that reserves memory as it arrives.
    pub(in crate::grpc) struct TrackedBody {
        #[pin]
        body: Body,
        request: RequestMemory,
        // Runs while the client has to send more.
        waiting: Option<StageTimer>,
    }
}

impl http_body::Body for TrackedBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let this = self.project();
        let Poll::Ready(frame) = this.body.poll_frame(context) else {
            this.waiting
                .get_or_insert_with(|| StageTimer::start(Stage::RequestBody));
            return Poll::Pending;
        };
        *this.waiting = None;
        if let Some(Ok(frame)) = &frame
            && let Some(data) = frame.data_ref()
        {
            this.request.reserve(data.len())?;
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

#[cfg(test)]
mod tests {
    use super::{BodyMemory, RequestMemory};

    #[test]
    fn stream_releases_memory_after_each_message() {
        let memory = BodyMemory::new(10);
        let stream = RequestMemory::new(&memory);
        let messages = stream.track_messages();
        for length in [3, 4] {
            stream.reserve(length).unwrap();
            messages.record(length);
        }
        // A part of the next one.
        stream.reserve(1).unwrap();
        let (first, second) = (messages.next_message(), messages.next_message());
        drop(second);
        assert_eq!(memory.used(), 4);
        drop(first);
        assert_eq!(memory.used(), 1);
        drop((stream, messages));
        assert_eq!(memory.used(), 0);
    }

    #[test]
    fn request_releases_its_memory() {
        let memory = BodyMemory::new(8);
        let first = RequestMemory::new(&memory);
        first.reserve(4).unwrap();
        first.reserve(4).unwrap();
        let second = RequestMemory::new(&memory);
        // Small requests may use a quarter more.
        assert_eq!(second.reserve(3).unwrap_err().code(), tonic::Code::Unavailable);
        second.reserve(2).unwrap();
        drop(first);
        assert_eq!(memory.used(), 2);
        drop(second);
        assert_eq!(memory.used(), 0);
    }
}

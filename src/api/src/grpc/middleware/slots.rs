//! Limits the number of concurrent requests over all connections. Each one uses memory, and some wait for a long time,
//! such as a watch or a read of a future state.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use axum::body::Bytes;
use futures::FutureExt as _;
use http_body::{Frame, SizeHint};
use http_body_util::BodyExt as _;
use pin_project_lite::pin_project;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tonic::Status;
use tonic::body::Body;
use zephyrfs_runtime::panics;

use crate::grpc::status::overloaded;
use crate::memory::BodyMemory;

/// Slots for concurrent requests.
#[derive(Clone)]
pub(in crate::grpc) struct RequestSlots(Arc<Semaphore>);

impl RequestSlots {
    pub(in crate::grpc) fn new(max_requests: usize) -> Self {
        Self(Arc::new(Semaphore::new(max_requests.min(Semaphore::MAX_PERMITS))))
    }
}

/// The slot of one request.
pub(in crate::grpc) struct RequestSlot(OwnedSemaphorePermit);

impl RequestSlots {
    /// Acquires a slot.
    ///
    /// # Errors
    /// UNAVAILABLE if no slot is free.
    pub(in crate::grpc) fn acquire(&self) -> Result<RequestSlot, Status> {
        Arc::clone(&self.0)
            .try_acquire_owned()
            .map(RequestSlot)
            .map_err(|_| overloaded("too many requests are in progress; nothing was changed, retry later"))
    }
}

impl RequestSlot {
    /// Keeps the slot until the response body is sent or dropped.
    pub(in crate::grpc) fn hold_until_sent(self, body: Body) -> Body {
        Body::new(SlotBody {
            first: None,
            body,
            _slot: self.0,
        })
    }

    /// Does the same for a response with one message, and counts its memory. The message is encoded now, because the connection would
    /// ask for it only when the client is ready.
    ///
    /// # Errors
    /// UNAVAILABLE if there is no memory for the response of a read, or the reason why it cannot be encoded.
    pub(in crate::grpc) fn hold_message(
        self,
        mut body: Body,
        memory: &BodyMemory,
        is_read: bool,
    ) -> Result<Body, Status> {
        let first = match body
            .frame()
            .now_or_never()
            .flatten()
            .transpose()?
            .map(Frame::into_data)
        {
            Some(Ok(data)) => Some(Frame::data(memory.hold(data, is_read)?)),
            Some(Err(trailers)) => Some(trailers),
            None => None,
        };
        Ok(Body::new(SlotBody {
            first,
            body,
            _slot: self.0,
        }))
    }
}

pin_project! {
    /// A response body that keeps the slot of its request.
    struct SlotBody {
        // Taken from the body already.
        first: Option<Frame<Bytes>>,
        #[pin]
        body: Body,
        _slot: OwnedSemaphorePermit,
    }
}

impl http_body::Body for SlotBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let this = self.project();
        if let Some(first) = this.first.take() {
            return Poll::Ready(Some(Ok(first)));
        }
        // The handler of a stream runs here.
        let polled = panics::catch(|| this.body.poll_frame(context));
        polled.unwrap_or_else(|panicked| Poll::Ready(Some(Err(Status::internal(panicked.to_string())))))
    }

    fn is_end_stream(&self) -> bool {
        self.first.is_none() && self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        if self.first.is_some() {
            SizeHint::default()
        } else {
            self.body.size_hint()
        }
    }
}

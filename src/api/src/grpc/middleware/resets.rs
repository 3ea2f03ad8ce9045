//! Tells a request stream that was reset from one that is complete.
//!
//! tonic presents a cancelled stream as ended, and hyper does so for a reset without an error code. But the end of an
//! inventory says that all other chunks are missing.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use axum::body::Bytes;
use http_body::{Frame, SizeHint};
use tonic::body::Body;
use tonic::{Code, Status};

/// Returns a body that fails unless the client ends it. `body` must pass on the `is_end_stream` of its HTTP/2 stream.
pub(in crate::grpc) fn fail_on_reset(body: Body) -> Body {
    Body::new(FailOnReset(body))
}

struct FailOnReset(Body);

impl http_body::Body for FailOnReset {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let reset = || {
            Some(Err(Status::aborted(
                "the stream was reset before its end; send it again",
            )))
        };
        Poll::Ready(match ready!(Pin::new(&mut self.0).poll_frame(context)) {
            Some(Err(status)) if status.code() == Code::Cancelled => reset(),
            None if !self.0.is_end_stream() => reset(),
            frame => frame,
        })
    }

    fn is_end_stream(&self) -> bool {
        self.0.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.0.size_hint()
    }
}

#[cfg(test)]
mod tests {
    use axum::body::Bytes;
    use http_body::Frame;
    use http_body_util::{BodyExt as _, Full, StreamBody};
    use tonic::body::Body;
    use tonic::{Code, Status};

    use super::fail_on_reset;

    #[tokio::test]
    async fn only_a_stream_that_its_client_ends_is_complete() {
        let page = Bytes::from_static(b"page");
        let complete = fail_on_reset(Body::new(Full::new(page.clone())));
        assert_eq!(complete.collect().await.unwrap().to_bytes(), page);
        for end in [None, Some(Err(Status::cancelled("")))] {
            let frames = std::iter::once(Ok(Frame::data(page.clone()))).chain(end);
            let body = fail_on_reset(Body::new(StreamBody::new(futures::stream::iter(frames))));
            assert_eq!(body.collect().await.unwrap_err().code(), Code::Aborted);
        }
    }
}

//! Ends streams whose token has expired or was revoked. The connections of certificates are closed instead.

use std::pin::Pin;
use std::task::{Context, Poll};

use axum::body::Bytes;
use axum::http::HeaderMap;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use http_body::{Body, Frame};

/// Completes when the token of a stream is no longer valid.
pub(crate) type Lapse = BoxFuture<'static, ()>;

/// The body of a response, until its token lapses.
pub(crate) struct UntilLapse<B> {
    /// Dropped at the end, which stops the work for it.
    open: Option<(B, Lapse)>,
    trailers: Option<HeaderMap>,
}

impl<B> UntilLapse<B> {
    /// `trailers` tell the client the reason.
    pub(crate) const fn new(body: B, lapse: Lapse, trailers: Option<HeaderMap>) -> Self {
        Self {
            open: Some((body, lapse)),
            trailers,
        }
    }
}

impl<B: Body<Data = Bytes> + Unpin> Body for UntilLapse<B> {
    type Data = Bytes;
    type Error = B::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, B::Error>>> {
        if let Some((body, lapse)) = &mut self.open
            && lapse.poll_unpin(context).is_pending()
        {
            return Pin::new(body).poll_frame(context);
        }
        self.open = None;
        Poll::Ready(self.trailers.take().map(|trailers| Ok(Frame::trailers(trailers))))
    }

    fn is_end_stream(&self) -> bool {
        self.open.as_ref().is_some_and(|(body, _)| body.is_end_stream())
    }
}

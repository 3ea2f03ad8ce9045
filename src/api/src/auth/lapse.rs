//! Ends streams whose credential has expired, was revoked, or cannot be confirmed.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use axum::body::Bytes;
use axum::http::HeaderMap;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use http_body::{Body, Frame};
use zephyrfs_runtime::clock;
use zephyrfs_service::Caller as _;

use super::audit::Origin;
use super::doubt::{CATCH_UP_TIMEOUT, Doubt};
use super::gate::Denied;

/// Interval at which the credential of an open stream is checked.
const CHECK_INTERVAL: Duration = Duration::from_secs(3);

/// Completes with the reason why a stream must end.
pub(crate) type Lapse = BoxFuture<'static, Denied>;

/// Checks a stream until it must end. The ports close the connections of certificates that are known to be invalid.
pub(super) async fn wait_for_lapse(origin: Arc<Origin>, token: Option<String>) -> Denied {
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        // Writes may still reach the leader. A watch gets no later events before this replica knows the revocation.
        if !origin.operation.works_without_quorum()
            && let Some(doubt) = Doubt::about(&origin)
            && let Err(denied) = Box::pin(doubt.resolve(clock::now() + CATCH_UP_TIMEOUT)).await
        {
            return denied;
        }
        if let Some(token) = &token
            && let Err(denied @ Denied::InvalidToken(_)) =
                Box::pin(origin.gate.tokens().check(token, None)).await
        {
            origin.report_refusal(&denied);
            if !origin.is_enforced() {
                std::future::pending::<()>().await;
            }
            return Denied::invalid_token();
        }
    }
}

/// The body of a response, until its credential lapses.
pub(crate) struct UntilLapse<B> {
    /// Dropped at the end, which stops the work for it.
    open: Option<(B, Lapse)>,
    trailers: fn(&Denied) -> Option<HeaderMap>,
}

impl<B> UntilLapse<B> {
    /// `trailers` tell the client the reason.
    pub(crate) const fn new(body: B, lapse: Lapse, trailers: fn(&Denied) -> Option<HeaderMap>) -> Self {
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
        let Some((body, lapse)) = &mut self.open else {
            return Poll::Ready(None);
        };
        let Poll::Ready(denied) = lapse.poll_unpin(context) else {
            return Pin::new(body).poll_frame(context);
        };
        self.open = None;
        Poll::Ready((self.trailers)(&denied).map(|trailers| Ok(Frame::trailers(trailers))))
    }

    fn is_end_stream(&self) -> bool {
        self.open.as_ref().is_some_and(|(body, _)| body.is_end_stream())
    }
}

//! Reads what a handler leaves of a request body. If a connection is closed while its client is still sending, the client
//! may not receive the response.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use axum::body::{Body, Bytes};
use axum::extract::Request;
use axum::http::header;
use axum::middleware::Next;
use axum::response::Response;
use http_body::{Body as _, Frame, SizeHint};
use http_body_util::BodyExt as _;
use parking_lot::{Mutex, MutexGuard};
use tokio::time::timeout;

/// Maximum time for which the rest of a body is read.
const MAX_TIME: Duration = Duration::from_secs(2);

/// A body that the handler reads, and of which the rest is read afterwards.
#[derive(Debug, Clone)]
struct SharedBody(Arc<Mutex<State>>);

#[derive(Debug)]
struct State {
    body: Body,
    /// The handler has asked for the body. Only then does a client send it that waits for `100 Continue`.
    is_requested: bool,
}

impl SharedBody {
    fn state(&self) -> MutexGuard<'_, State> {
        // A panic between two polls leaves the body as it was.
        self.0.lock()
    }
}

impl http_body::Body for SharedBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let mut state = self.state();
        state.is_requested = true;
        Pin::new(&mut state.body).poll_frame(context)
    }

    fn is_end_stream(&self) -> bool {
        self.state().body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.state().body.size_hint()
    }
}

/// Middleware that reads the rest of the request body before it passes on the response.
pub(super) async fn read_rest(request: Request, next: Next) -> Response {
    if request.body().is_end_stream() {
        return next.run(request).await;
    }
    let waits_for_permission = request.headers().contains_key(header::EXPECT);
    let (parts, body) = request.into_parts();
    let mut body = SharedBody(Arc::new(Mutex::new(State {
        body,
        is_requested: false,
    })));
    let response = next
        .run(Request::from_parts(parts, Body::new(body.clone())))
        .await;
    if !waits_for_permission || body.state().is_requested {
        // After the timeout, or if the client is gone, nothing more can be done for it.
        let _ended = timeout(MAX_TIME, async { while let Some(Ok(_)) = body.frame().await {} }).await;
    }
    response
}

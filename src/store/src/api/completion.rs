//! Completes changes whose clients have left.
//!
//! The HTTP server drops the handler of a closed connection, but work on the disk continues. The chunk would lose its lock, and
//! the coordinator would not learn of the change.

use std::sync::Arc;

use axum::Router;
use axum::extract::{Request, State};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::Response;
use tokio::sync::Semaphore;
use zephyrfs_runtime::panics::{Panicked, isolate};

use super::error::ApiError;
use crate::node::NodeError;

/// Runs each change in a task of its own. These outlive their connections, so they need their own `limit`.
pub(crate) fn complete_changes(app: Router, limit: usize) -> Router {
    app.layer(from_fn_with_state(Arc::new(Semaphore::new(limit)), complete))
}

async fn complete(
    State(running): State<Arc<Semaphore>>,
    request: Request,
    next: Next,
) -> Result<Response, ApiError> {
    if request.method().is_safe() {
        return Ok(next.run(request).await);
    }
    // The semaphore is never closed.
    let permit = running.acquire_owned().await;
    let task = tokio::spawn(isolate(async move {
        let _permit = permit;
        next.run(request).await
    }));
    Ok(task.await.unwrap_or(Err(Panicked)).map_err(NodeError::from)?)
}

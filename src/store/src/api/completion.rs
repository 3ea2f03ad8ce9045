//! Completes changes whose clients have left.
//!
//! The HTTP server drops the handler of a closed connection, but work on the disk continues. The chunk would lose its lock, and
//! the coordinator would not learn of the change.

use std::sync::Arc;

use axum::Router;
use axum::extract::{Request, State};
use axum::http::{Method, StatusCode};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::Response;
use tokio::sync::Semaphore;
use zephyrfs_runtime::panics::{Panicked, isolate};

use super::error::ApiError;
use crate::node::ChunkError;

/// Runs up to `limit` changes in tasks that outlive their connections. Further uploads end with their connections, and
/// other changes are refused.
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
    // A request that waited here would keep its connection after its client has left, and so lock out reads and probes.
    let Ok(permit) = running.try_acquire_owned() else {
        // Repair makes up for an unreported copy, but not for an unreported removal.
        return if request.method() == Method::PUT {
            Ok(next.run(request).await)
        } else {
            Err(ApiError::new(
                StatusCode::SERVICE_UNAVAILABLE,
                &"too many changes are in progress; try again",
            ))
        };
    };
    let task = tokio::spawn(isolate(async move {
        let _permit = permit;
        next.run(request).await
    }));
    Ok(task.await.unwrap_or(Err(Panicked)).map_err(ChunkError::from)?)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use axum::Router;
    use axum::routing::any;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::{TcpListener, TcpStream};
    use tokio::sync::watch;
    use tokio::time::timeout;
    use tokio_util::sync::CancellationToken;
    use zephyrfs_server::http::{ServerOptions, serve};

    #[tokio::test]
    async fn no_request_waits_for_abandoned_changes() {
        let (begin, mut begun) = watch::channel(());
        let hang = any(move || {
            begin.send_replace(());
            std::future::pending::<()>()
        });
        let app = super::complete_changes(Router::new().route("/hang", hang).route("/", any(async || ())), 1);
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(serve(
            listener,
            app,
            ServerOptions::named("chunks"),
            CancellationToken::new(),
        ));
        let send = async |request: &str| {
            let mut connection = TcpStream::connect(address).await.unwrap();
            let head = format!("{request} HTTP/1.1\r\nHost: node\r\n\r\n");
            connection.write_all(head.as_bytes()).await.unwrap();
            connection
        };
        let abandoned = send("PUT /hang").await;
        begun.changed().await.unwrap();
        drop(abandoned);
        for (request, status) in [
            ("GET /", b"200"),
            ("PUT /", b"200"),
            ("POST /", b"503"),
            ("DELETE /", b"503"),
        ] {
            let (mut connection, mut answer) = (send(request).await, [0; 12]);
            timeout(Duration::from_secs(60), connection.read_exact(&mut answer))
                .await
                .unwrap()
                .unwrap();
            assert!(answer.ends_with(status), "{request}");
        }
    }
}

//! Closes the gRPC connections of a replica that is not ready.
//!
//! tonic closes connections gracefully only when their server shuts down. So the listener is handed from one server to the
//! next, and each finishes the requests that it has.

use std::sync::Arc;
use std::time::Duration;

use futures::stream::{BoxStream, FuturesUnordered, poll_fn};
use futures::{Stream, StreamExt as _, TryStreamExt as _};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

/// Time for which a server accepts connections at least. A load balancer sends further ones until it notices that the replica
/// is not ready, so they are closed again and again.
const MIN_LIFETIME: Duration = Duration::from_secs(1);

/// Serves `connections` until `stopping` is cancelled and all have closed. `start` returns a server, which must shut down when its
/// token is cancelled. Servers are replaced while `keep_alive` is false.
pub(super) async fn serve<C: 'static, E, F>(
    connections: impl Stream<Item = C> + Send + 'static,
    mut keep_alive: watch::Receiver<bool>,
    stopping: &CancellationToken,
    start: impl Fn(BoxStream<'static, C>, CancellationToken) -> F,
) -> Result<(), E>
where
    F: Future<Output = Result<(), E>>,
{
    let connections = Arc::new(Mutex::new(connections.boxed()));
    let mut servers = FuturesUnordered::new();
    while !stopping.is_cancelled() {
        let closing = stopping.child_token();
        let shared = Arc::clone(&connections);
        let own = poll_fn(move |context| shared.lock().poll_next_unpin(context))
            .take_until(closing.clone().cancelled_owned());
        servers.push(start(own.boxed(), closing.clone()));
        tokio::select! {
            ended = (&mut servers).try_collect::<()>() => return ended,
            () = stopping.cancelled() => {}
            () = until_replaced(&mut keep_alive) => closing.cancel(),
        }
    }
    // New clients are refused at once, instead of waiting in the listener's queue.
    drop(connections);
    servers.try_collect().await
}

async fn until_replaced(keep_alive: &mut watch::Receiver<bool>) {
    tokio::time::sleep(MIN_LIFETIME).await;
    let is_abandoned = keep_alive.wait_for(|is_kept| !is_kept).await.is_err();
    if is_abandoned {
        std::future::pending::<()>().await;
    }
}

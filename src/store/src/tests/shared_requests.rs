//! The client's batches at a real node.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use axum::Router;
use axum::http::{Request, Response, StatusCode};
use axum::routing::post;
use futures::future::{BoxFuture, join_all, pending};
use tonic::body::Body;
use tonic::codegen::Service as _;
use zephyrfs_api_client::{NodeClient, NodeError, Transport, TransportError};
use zephyrfs_testkit::disks::Machine;

use super::uploads::api_of;
use super::{id_of, start, store};

#[derive(Debug)]
struct Counting(Router, AtomicUsize);

impl Transport for Counting {
    fn send(&self, request: Request<Body>) -> BoxFuture<'static, Result<Response<Body>, TransportError>> {
        self.1.fetch_add(1, Ordering::Relaxed);
        let mut routes = self.0.clone();
        Box::pin(async move {
            tokio::task::yield_now().await;
            Ok(routes.call(request).await.unwrap().map(Body::new))
        })
    }
}

/// Reads 20 chunks at once, twice, and returns the number of requests. One is missing, and one is larger than expected.
async fn requests_behind(proxy: Router) -> usize {
    let machine = Machine::new(1);
    let contents: Vec<_> = (0..20_u8)
        .map(|number| vec![number; if number == 10 { 20_000 } else { 100 }])
        .collect();
    let disks = start(&machine);
    for content in &contents[..19] {
        store(&disks, content);
    }
    drop(disks);
    let link = Arc::new(Counting(
        proxy.fallback_service(api_of(machine)),
        AtomicUsize::new(0),
    ));
    let client = NodeClient::over(link.clone()).unwrap();
    let read = async |content: &Vec<u8>| {
        let (mut download, mut bytes) = (
            client.get_sized("node", &id_of(content).to_string(), 100).await?,
            Vec::new(),
        );
        while let Some(part) = download.next().await? {
            bytes.extend(part);
        }
        Ok(bytes)
    };
    for _ in 0..2 {
        let mut results = join_all(contents.iter().map(read)).await;
        assert!(matches!(
            results.pop(),
            Some(Err(NodeError::Refused {
                status: StatusCode::NOT_FOUND,
                ..
            }))
        ));
        assert!(
            results
                .into_iter()
                .map(Result::unwrap)
                .eq(contents[..19].iter().cloned())
        );
    }
    link.1.load(Ordering::Relaxed)
}

#[tokio::test(start_paused = true)]
async fn small_reads_share_a_request() {
    // The first two, the batch, and the large chunk.
    assert_eq!(requests_behind(Router::new()).await, 2 * 4);
}

#[tokio::test(start_paused = true)]
async fn node_that_refuses_garbles_or_ignores_a_batch_gets_single_requests() {
    for batches in [
        post(async || StatusCode::BAD_REQUEST),
        post(async || "ok"),
        post(pending::<()>),
    ] {
        assert_eq!(
            requests_behind(Router::new().route("/chunks/batch", batches)).await,
            1 + 2 * 20
        );
    }
}

//! Nodes that ask to try again.

use std::fs;
use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::Router;
use axum::body::to_bytes;
use axum::extract::Request;
use axum::http::StatusCode;
use axum::response::{AppendHeaders, IntoResponse as _};
use parking_lot::Mutex;
use tokio::net::TcpListener;
use zephyrfs_tests::{ProcessOutput, TestGateway, TestStore, binary};

use super::StorageNetwork;

/// The answers of a proxy in place of its node's.
#[derive(Default)]
struct Refusals {
    status: StatusCode,
    retry_after: Option<u64>,
    /// They last this long from the first refused request.
    duration: Duration,
    times: Vec<Instant>,
}

struct Proxy(Arc<Mutex<Refusals>>);

const FOREVER: Duration = Duration::MAX;
const A_MOMENT: Duration = Duration::from_millis(700);

impl Proxy {
    fn refuse(&self, status: u16, retry_after: Option<u64>, duration: Duration) {
        *self.0.lock() = Refusals {
            status: StatusCode::from_u16(status).unwrap(),
            retry_after,
            duration,
            times: Vec::new(),
        };
    }

    fn refused(&self) -> usize {
        self.0.lock().times.len()
    }
}

impl StorageNetwork {
    async fn add_store_behind_proxy(&mut self) -> Proxy {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = format!("http://{}", listener.local_addr().unwrap());
        let store = TestStore::start(&self.urls(), &["--advertise", &address]).await;
        let node = store.listening().await;
        self.stores.push(store);
        let refusals = Arc::new(Mutex::new(Refusals::default()));
        let proxy = Proxy(Arc::clone(&refusals));
        let http = self.http();
        let relay = async move |request: Request| {
            let (head, body) = request.into_parts();
            let body = to_bytes(body, usize::MAX).await.unwrap_or_default();
            // Nodes verify copies, also their own.
            if !head.headers["user-agent"].as_bytes().starts_with(b"store/") {
                let mut refusals = refusals.lock();
                let elapsed = refusals.times.first().map_or(Duration::ZERO, Instant::elapsed);
                if elapsed < refusals.duration {
                    refusals.times.push(Instant::now());
                    let header = refusals.retry_after.map(|seconds| ("retry-after", seconds));
                    return (refusals.status, AppendHeaders(header), "refused").into_response();
                }
            }
            let request = http.request(head.method, format!("http://{node}{}", head.uri));
            let response = request.body(body).send().await.unwrap();
            (response.status(), response.bytes().await.unwrap()).into_response()
        };
        tokio::spawn(axum::serve(listener, Router::new().fallback(relay)).into_future());
        proxy
    }

    async fn try_put(&self, name: &str, options: &[&str], code: i32) -> ProcessOutput {
        let path = self.path(name).display().to_string();
        let put = self
            .run(&[&["file", "put", &path, "--id", name], options].concat())
            .await;
        assert_eq!(put.code, Some(code), "{put:?}");
        put
    }
}

/// Starts a network in which each chunk is on all nodes.
async fn start(nodes: usize) -> (StorageNetwork, Vec<Proxy>) {
    let factor = format!("--set=coordinator.replication_factor={nodes}");
    let mut network = StorageNetwork::start_with(0, &[&factor]).await;
    network.coordinator.pause_repair().await;
    let mut proxies = Vec::new();
    for _ in 0..nodes {
        proxies.push(network.add_store_behind_proxy().await);
    }
    (network, proxies)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn commands_and_gateway_wait_for_a_busy_node() {
    let (network, proxies) = start(1).await;
    let proxy = &proxies[0];
    // Small files travel in batches.
    fs::create_dir(network.path("d")).unwrap();
    let contents: Vec<_> = (0..8)
        .map(|number| network.create(&format!("d/{number}"), 100))
        .collect();
    proxy.refuse(503, None, A_MOMENT);
    network.put("d", &["--durability", "1"]).await;
    assert!(proxy.refused() > 0);
    proxy.refuse(429, None, A_MOMENT);
    network.get_to("d", "copy", &[], 0).await;
    assert!(proxy.refused() > 0);
    for (number, content) in contents.iter().enumerate() {
        assert_eq!(&network.read(&format!("copy/{number}")), content);
    }

    let policy = network.run(&["policy", "set", "/", "--copies", "1"]).await;
    assert_eq!(policy.code, Some(0), "{policy:?}");
    let mut gateway = TestGateway::start(&binary("gateway"), network.rest().base(), &[]).await;
    let url = format!("{}/files/through", gateway.http());
    proxy.refuse(503, None, A_MOMENT);
    let stored = network.http().put(&url).body("content").send().await.unwrap();
    assert!(stored.status().is_success(), "{stored:?}");
    assert!(proxy.refused() > 0);
    proxy.refuse(503, None, A_MOMENT);
    let read = network.http().get(&url).send().await.unwrap();
    assert_eq!(read.text().await.unwrap(), "content");
    assert!(proxy.refused() > 0);
    assert_eq!(gateway.stop().await, Some(0));
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn node_gets_no_request_before_its_retry_after() {
    let (network, proxies) = start(1).await;
    let content = network.create("f", 50_000);
    proxies[0].refuse(503, Some(1), Duration::from_secs(1));
    network.put("f", &["--durability", "1"]).await;
    assert_eq!(proxies[0].refused(), 1);
    proxies[0].refuse(429, Some(1), Duration::from_secs(1));
    assert_eq!(network.get("f").await, content);
    assert_eq!(proxies[0].refused(), 1);
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn nodes_that_stay_busy_end_a_transfer_with_the_code_for_a_retry() {
    let (network, proxies) = start(1).await;
    network.create("old", 50_000);
    network.create("new", 50_000);
    network.put("old", &["--durability", "1"]).await;
    proxies[0].refuse(503, None, FOREVER);
    let (put, get) = tokio::join!(
        network.try_put("new", &["--durability", "1", "--timeout", "4s"], 4),
        network.get_to("old", "copy", &["--timeout", "4s"], 4)
    );
    for output in [put, get] {
        assert!(output.stderr.contains("storage nodes are busy"), "{output:?}");
    }
    assert!(proxies[0].refused() < 25, "{}", proxies[0].refused());
    network.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn busy_node_is_not_awaited_if_it_is_not_needed_or_not_enough() {
    let (network, proxies) = start(2).await;
    let content = network.create("f", 50_000);
    network.put("f", &["--durability", "2"]).await;
    // Any attempt to wait for this node would end with the code 4.
    proxies[0].refuse(503, Some(3_600), FOREVER);
    assert_eq!(network.get("f").await, content);
    network.create("g", 50_000);
    network.put("g", &["--durability", "1"]).await;

    network.create("h", 50_000);
    network.try_put("h", &["--durability", "2"], 4).await;
    proxies[1].refuse(507, None, FOREVER);
    let refused = network.try_put("h", &["--durability", "2"], 2).await;
    assert!(refused.stderr.contains("507"), "{refused:?}");
    network.end().await;
}

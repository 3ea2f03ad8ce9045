//! A replica with its REST API and health port, and a client for them.

use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use openraft::TokioRuntime;
use reqwest::{Method, RequestBuilder, StatusCode};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use zephyrfs_coordinator::api::rest::{Rest, RestOptions};
use zephyrfs_coordinator::auth::Gate;
use zephyrfs_coordinator::backups::Location;
use zephyrfs_coordinator::health::{self, HealthChecks, Lifecycle, Phase, Watchdog};
use zephyrfs_coordinator::metrics::Metrics;
use zephyrfs_coordinator::service::{IdSource, Limits, Policy, Service};
use zephyrfs_core::command::ExpireNodes;
use zephyrfs_core::encoding::Version;
use zephyrfs_core::id::{NodeId, RequestId};
use zephyrfs_core::units::Timestamp;
use zephyrfs_core::{Command, Engine, Proposal};
use zephyrfs_raft::{Clock, Files, Formation, NoTransport, Options, Peer, RaftEngine, Threads, Timing};
use zephyrfs_server::http::{self, ServerOptions};

/// Maximum wait for a response or an expected event.
pub const TIMEOUT: Duration = Duration::from_secs(20);

/// A replica and a client of it.
pub struct Server {
    pub rest: String,
    pub health: String,
    pub lifecycle: Lifecycle,
    pub stop: CancellationToken,
    pub serving: JoinHandle<()>,
    pub engine: Arc<RaftEngine<TokioRuntime, Files>>,
    pub service: Arc<Service>,
    client: reqwest::Client,
    directory: TempDir,
}

/// Settings that a test can change before the replica starts.
pub struct Settings {
    pub rest: RestOptions,
    pub limits: Limits,
    pub policy: Policy,
    pub shows_metrics: bool,
    pub version: Version,
}

/// Response with a JSON body.
#[derive(Debug)]
pub struct RestResponse {
    pub status: StatusCode,
    pub index: Option<u64>,
    pub body: Value,
}

impl Server {
    /// Starts a replica with the default settings.
    pub async fn start() -> Self {
        Self::start_with(|_| {}).await
    }

    /// Starts a replica with changed settings.
    pub async fn start_with(change: impl FnOnce(&mut Settings)) -> Self {
        let mut settings = Settings {
            rest: RestOptions::default(),
            limits: Limits::default(),
            policy: Policy::default(),
            shows_metrics: true,
            version: Version::NEWEST,
        };
        change(&mut settings);
        let Settings {
            rest,
            limits,
            policy,
            shows_metrics,
            version,
        } = settings;
        let directory = TempDir::new().unwrap();
        let raft = start_engine(&directory, version).await;
        let metrics = Metrics::new().unwrap();
        let engine = Arc::clone(&raft) as Arc<dyn Engine>;
        metrics.observe(&engine).unwrap();
        let lifecycle = Lifecycle::starting(&["rest"]);
        let checks = HealthChecks::new(lifecycle.clone(), Watchdog::begin());
        checks.observe(Arc::clone(&engine));
        let service = Arc::new(Service::new(
            engine,
            limits,
            policy,
            Location::Directory(directory.path().join("backups")),
            IdSource::random(),
            metrics.commands(),
        ));
        metrics.observe_watchers(service.watchers()).unwrap();
        metrics.observe_repair(&service).unwrap();
        let stop = CancellationToken::new();
        let (counter, counted, stop_counting) = (metrics.clone(), Arc::clone(&raft), stop.clone());
        tokio::spawn(async move { counter.count_removed_nodes(&*counted, stop_counting).await });
        let rest = Rest::new(Arc::clone(&service), checks.clone(), metrics.clone(), rest).unwrap();
        let (rest_listener, rest_url) = listener().await;
        let up = lifecycle.listener_up("rest");
        let stop_rest = stop.clone();
        let serving = tokio::spawn(async move {
            let _up = up;
            rest.serve(rest_listener, stop_rest).await;
        });
        let (health_listener, health_url) = listener().await;
        let app = health::router(checks, shows_metrics.then_some(metrics), Gate::open());
        let options = ServerOptions::named("health");
        tokio::spawn(http::serve(
            health_listener,
            app,
            options,
            CancellationToken::new(),
        ));
        lifecycle.enter(Phase::Serving);
        Self {
            rest: rest_url,
            health: health_url,
            lifecycle,
            stop,
            serving,
            engine: raft,
            service,
            client: zephyrfs_client::testing::http_client(),
            directory,
        }
    }

    /// Returns the data directory.
    pub fn directory(&self) -> &std::path::Path {
        self.directory.path()
    }

    /// Builds a request to the REST API.
    pub fn request(&self, method: Method, path: &str) -> RequestBuilder {
        self.client
            .request(method, format!("{}{path}", self.rest))
            .timeout(TIMEOUT)
    }

    pub async fn get(&self, path: &str) -> RestResponse {
        send(self.request(Method::GET, path)).await
    }

    pub async fn post(&self, path: &str, body: Value) -> RestResponse {
        send(self.request(Method::POST, path).json(&body)).await
    }

    pub async fn post_nothing(&self, path: &str) -> RestResponse {
        send(self.request(Method::POST, path)).await
    }

    pub async fn put(&self, path: &str, body: Value) -> RestResponse {
        send(self.request(Method::PUT, path).json(&body)).await
    }

    pub async fn delete(&self, path: &str) -> RestResponse {
        send(self.request(Method::DELETE, path)).await
    }

    /// Sends a GET request to the health port.
    pub async fn probe(&self, path: &str) -> RestResponse {
        send(self.client.get(format!("{}{path}", self.health)).timeout(TIMEOUT)).await
    }

    /// Returns the metrics as text.
    pub async fn metrics(&self) -> String {
        let response = self
            .client
            .get(format!("{}/metrics", self.health))
            .send()
            .await
            .unwrap();
        assert_eq!(response.status(), 200);
        response.text().await.unwrap()
    }

    /// Opens a TCP connection to the REST API, for raw bytes.
    pub async fn connect(&self) -> TcpStream {
        let address = self.rest.strip_prefix("http://").unwrap();
        TcpStream::connect(address).await.unwrap()
    }

    /// Registers a node of 1 GB.
    pub async fn register_node(&self, id: &str) -> RestResponse {
        let body = json!({
            "node_id": id,
            "addresses": [format!("{id}:9000")],
            "storage_capacity": 1_000_000_000,
        });
        self.post("/api/v1/nodes/register", body).await
    }

    /// Registers a file with the given chunk ids.
    pub async fn register_file(&self, id: &str, chunks: &[&str]) -> RestResponse {
        self.post("/api/v1/files/register", file(id, chunks)).await
    }

    /// Marks a node as inactive, as the leader does with a silent one.
    pub async fn expire(&self, id: &str) {
        let command = Command::ExpireNodes(ExpireNodes {
            nodes: vec![NodeId::from(id)],
            silent_since: Timestamp::from_millis(u64::MAX),
        });
        let proposal = Proposal {
            id: RequestId::from_bytes(rand::random()),
            idempotency: None,
            command,
        };
        self.engine.execute(proposal, TIMEOUT).await.unwrap();
    }

    /// Stops the server and the engine.
    pub async fn end(self) {
        self.stop.cancel();
        tokio::time::timeout(TIMEOUT, self.serving)
            .await
            .unwrap()
            .unwrap();
        self.engine.stop().await.unwrap();
    }
}

/// Returns the registration of a file with the given chunk ids.
pub fn file(id: &str, chunks: &[&str]) -> Value {
    let chunks: Vec<Value> = (0..)
        .zip(chunks)
        .map(|(index, chunk)| {
            json!({"chunk_id": chunk, "hash": format!("hash of {chunk}"), "size": 1_000, "index": index})
        })
        .collect();
    json!({
        "file_id": id,
        "file_name": format!("{id}.bin"),
        "file_size": 1_000 * chunks.len(),
        "file_hash": format!("hash of {id}"),
        "chunks": chunks,
        "owner_node_id": "owner",
    })
}

/// Sends a request and parses its JSON response.
pub async fn send(request: RequestBuilder) -> RestResponse {
    let response = request.send().await.unwrap();
    let status = response.status();
    let headers = response.headers();
    assert_eq!(headers["content-type"], "application/json", "{status}");
    let index = headers
        .get("x-applied-index")
        .map(|index| index.to_str().unwrap().parse().unwrap());
    let body = response.json().await.unwrap();
    RestResponse { status, index, body }
}

impl RestResponse {
    /// Asserts the status and the beginning of the details of an error.
    #[track_caller]
    pub fn assert_error(&self, status: u16, details: &str) {
        assert_eq!(self.status, status, "{self:?}");
        let found = self.body["details"]
            .as_str()
            .unwrap_or_else(|| panic!("no details: {self:?}"));
        assert!(found.starts_with(details), "expected {details:?}: {self:?}");
        assert!(self.body["error"].is_string(), "{self:?}");
        assert_eq!(self.body.as_object().unwrap().len(), 2, "{self:?}");
    }
}

/// Sends bytes and returns everything that the server sends until it closes the connection.
pub async fn exchange(mut stream: TcpStream, bytes: &[u8]) -> String {
    stream.write_all(bytes).await.unwrap();
    read_until_closed(&mut stream).await
}

/// Reads until the server closes the connection.
pub async fn read_until_closed(stream: &mut TcpStream) -> String {
    let mut received = Vec::new();
    tokio::time::timeout(TIMEOUT, stream.read_to_end(&mut received))
        .await
        .expect("the server must close the connection")
        .ok();
    String::from_utf8_lossy(&received).into_owned()
}

async fn listener() -> (TcpListener, String) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    (listener, url)
}

async fn start_engine(directory: &TempDir, newest_version: Version) -> Arc<RaftEngine<TokioRuntime, Files>> {
    let options = Options {
        peer: Peer {
            name: "alone".to_owned(),
            address: "127.0.0.1:8092".to_owned(),
            client_address: "127.0.0.1:8080".to_owned(),
        },
        formation: Formation::default(),
        transport: Arc::new(NoTransport),
        disk: Files::new(directory.path().join("coordinator.db")).unwrap(),
        workers: Arc::new(Threads),
        clock: Clock::new(|| {
            let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
            Timestamp::from_millis(now.as_millis() as u64)
        }),
        cache_size: 16 << 20,
        max_pending_bytes: 64 << 20,
        newest_version,
        settings: String::new(),
        observer: Arc::new(zephyrfs_raft::NoopObserver),
        timing: Timing {
            heartbeat: Duration::from_millis(80),
            election: (Duration::from_millis(250), Duration::from_millis(400)),
            flush: Duration::from_millis(50),
            snapshot_every: 100_000,
            keep_entries: 0,
            upgrade_after: Duration::ZERO,
        },
    };
    let engine = RaftEngine::start(options).await.unwrap();
    engine.recovered().await.unwrap();
    engine
}

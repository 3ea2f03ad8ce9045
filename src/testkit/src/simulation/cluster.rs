//! Replicas of the coordinator: the real APIs, service and jobs on the engine in memory.

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use parking_lot::Mutex;
use rand::RngExt as _;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use zephyrfs_api::auth::{AuthMode, Gate, TrustedProxies};
use zephyrfs_api::grpc;
use zephyrfs_api::health::{HealthChecks, Lifecycle, Watchdog};
use zephyrfs_api::metrics::Metrics;
use zephyrfs_api::rest::{Rest, RestOptions};
use zephyrfs_client::{Client, EncryptionKey};
use zephyrfs_core::Engine;
use zephyrfs_runtime::Random;
use zephyrfs_service::backups::{BackupSettings, Collector, Location, NodeBackupSettings};
use zephyrfs_service::jobs::Jobs;
use zephyrfs_service::{IdSource, Limits, Service, Settings};

use super::backups;
use super::engine::{MemoryEngine, Shared};
use super::network::{Network, Process};
use crate::story::{BACKUP_INTERVAL, CHUNK};

pub(super) struct Cluster {
    name: &'static str,
    pub(super) policy: Settings,
    pub(super) auth: AuthMode,
    pub(super) has_backups: bool,
    /// With a key, the nodes keep backups.
    pub(super) recovery_key: Option<EncryptionKey>,
    pub(super) shared: Arc<Mutex<Shared>>,
    pub(super) replicas: Vec<Process>,
    network: Arc<Network>,
    random: Random,
    began: Instant,
}

impl Cluster {
    /// Creates a cluster that does not run yet.
    pub(super) fn new(name: &'static str, policy: Settings, network: &Arc<Network>, random: &Random) -> Self {
        let mut shared = Shared::default();
        shared.stored.cluster_id = cluster_id(name);
        Self {
            name,
            policy,
            auth: AuthMode::Off,
            has_backups: false,
            recovery_key: None,
            shared: Arc::new(Mutex::new(shared)),
            replicas: Vec::new(),
            network: Arc::clone(network),
            random: random.clone(),
            began: Instant::now(),
        }
    }

    /// Returns the URLs of the replicas, beginning with a random one.
    pub(super) fn urls(&self) -> Vec<String> {
        let replicas = self.shared.lock().replicas();
        let first = self.random.draw(|random| random.random_range(0..replicas));
        (first..first + replicas)
            .map(|replica| format!("http://{}{}", self.name, replica % replicas))
            .collect()
    }

    pub(super) fn client(&self, from: &str) -> Client {
        Client::new(self.urls().join(",").parse().unwrap(), "simulation").over(self.network.link(from))
    }

    /// Replaces all processes. They keep nothing but the stored state.
    pub(super) fn start(&mut self) {
        self.shared.lock().term += 1;
        self.shared.lock().settings = self.policy.settings_text();
        let replicas = self.shared.lock().replicas();
        self.replicas = (0..replicas).map(|replica| self.start_replica(replica)).collect();
    }

    /// Starts a recovery at the address of the first replica.
    pub(super) fn start_recovery(&self, collector: &Arc<Collector>) -> Process {
        let collector = Arc::clone(collector);
        let answer = move |request: axum::extract::Request| {
            grpc::answer_in_recovery(Arc::clone(&collector), request.map(tonic::body::Body::new))
        };
        let routes = Router::new().fallback_service(tower::service_fn(answer));
        self.network
            .run(&format!("{}0", self.name), routes, std::future::pending())
    }

    pub(super) fn engine(&self, replica: u64) -> MemoryEngine {
        MemoryEngine {
            shared: Arc::clone(&self.shared),
            replica,
            began: self.began,
        }
    }

    fn start_replica(&self, replica: u64) -> Process {
        let engine: Arc<dyn Engine> = Arc::new(self.engine(replica));
        let (metrics, random) = (Metrics::new().unwrap(), self.random.clone());
        // Not drawn, because that would give the seeds that once failed other stories.
        let key_seed = blake3::hash(format!("{replica} {:?}", self.began.elapsed()).as_bytes());
        let ids =
            IdSource::from_fn(move || random.draw(|random| random.random())).with_key_seed(key_seed.into());
        let service = Arc::new(Service::new(
            Arc::clone(&engine),
            Limits {
                min_coded_chunk_size: CHUNK as u64,
                ..Limits::default()
            },
            self.policy.clone(),
            BackupSettings {
                on_nodes: self.recovery_key.clone().map(|key| NodeBackupSettings {
                    key,
                    scratch: std::env::temp_dir(),
                }),
                ..Location::Directory("unused".into()).into()
            },
            ids,
            metrics.commands(),
        ));
        let checks = HealthChecks::new(Lifecycle::starting(&[]), Watchdog::begin());
        let gate = Gate::new(self.auth, TrustedProxies::default(), None, None);
        gate.read_tokens_from(Arc::clone(&service));
        let options = RestOptions {
            gate: gate.clone(),
            ..RestOptions::default()
        };
        let rest = Rest::new(Arc::clone(&service), checks, metrics, options).unwrap();
        let grpc = grpc::in_process(
            &service,
            &grpc::Options {
                gate,
                ..grpc::Options::default()
            },
        )
        .unwrap();
        let routes = Router::new()
            .route_service(
                "/zephyrfs.coordinator.CoordinatorService/{method}",
                tower::ServiceExt::map_request(grpc, |request: axum::extract::Request| {
                    request.map(tonic::body::Body::new)
                }),
            )
            .fallback_service(rest.into_router());
        let shared = Arc::clone(&self.shared);
        let has_backups = self.has_backups;
        let has_node_backups = self.recovery_key.is_some();
        let interval = self.policy.heartbeat_interval * BACKUP_INTERVAL;
        self.network
            .run(&format!("{}{replica}", self.name), routes, async move {
                let stop = CancellationToken::new();
                let _killed = stop.clone().drop_guard();
                service.start_jobs(&Jobs::new(engine, stop.clone()));
                tokio::select! {
                    biased;
                    () = backups::schedule(&service, &shared, replica, interval), if has_backups => {}
                    () = tend_node_backups(&service), if has_node_backups => {}
                    () = service.nodes.flush_heartbeats_until(stop) => {}
                }
            })
    }
}

async fn tend_node_backups(service: &Service) {
    let follow_directory = async {
        loop {
            service.directory.refresh().await.unwrap();
            sleep(Duration::from_secs(1)).await;
        }
    };
    tokio::join!(biased; service.node_backups.run(), follow_directory);
}

/// Returns an id in the form that real engines generate.
pub(super) fn cluster_id(name: &str) -> String {
    crate::story::hash(name.as_bytes())[..32].to_owned()
}

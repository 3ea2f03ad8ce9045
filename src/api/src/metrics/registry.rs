//! Registry of all metrics of the process, created once at startup.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::{MatchedPath, Request, State};
use axum::middleware::Next;
use axum::response::Response;
#[cfg(target_os = "linux")]
use prometheus::process_collector::ProcessCollector;
use prometheus::{
    Encoder, HistogramOpts, HistogramVec, IntCounter, IntCounterVec, IntGauge, Opts, Registry, TextEncoder,
};
use tokio_util::sync::CancellationToken;
use zephyrfs_core::Engine;
use zephyrfs_core::engine::EngineStatus;
use zephyrfs_runtime::clock;
use zephyrfs_service::backups::BackupMetrics;
use zephyrfs_service::{Service, Watchers};

use super::access::AccessMetrics;
use super::certificates::CertificateMetrics;
use super::database::DatabaseMetrics;
use super::disk::DiskMetrics;
use super::engine_gauges::EngineGauges;
use super::labels::{self, Api};
use super::leader_changes::LeaderChanges;
use super::removed_nodes::RemovedNodes;
use super::repair_gauges::RepairGauges;
use super::stalls::Stalls;
use super::watcher_metrics::WatcherMetrics;
use super::write_stages::WriteStages;

/// Histogram buckets in seconds, from a read in memory to the default request timeout.
const DURATION_BUCKETS: [f64; 13] = [
    0.000_5, 0.001, 0.002_5, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 5.0, 30.0,
];

/// Metrics of the process. Clones share the same registry.
#[derive(Debug, Clone)]
pub struct Metrics {
    registry: Registry,
    requests: IntCounterVec,
    durations: HistogramVec,
    commands: IntCounterVec,
    heartbeats: IntCounter,
    leader_changes: LeaderChanges,
    removed_nodes: RemovedNodes,
}

impl Metrics {
    /// Creates the registry. Metrics of the engine are added by [`Self::observe`].
    ///
    /// # Errors
    /// [`MetricsError::Setup`].
    pub fn new() -> Result<Self, MetricsError> {
        Self::create().map_err(MetricsError::Setup)
    }

    fn create() -> prometheus::Result<Self> {
        let metrics = Self {
            registry: Registry::new(),
            requests: IntCounterVec::new(
                Opts::new(
                    "coordinator_api_requests_total",
                    "Number of answered requests by API, route or RPC, and HTTP or gRPC status.",
                ),
                &["api", "method", "code"],
            )?,
            durations: HistogramVec::new(
                HistogramOpts::new(
                    "coordinator_api_request_duration_seconds",
                    "Request duration in seconds, from the headers to the end of the response, by API and route or RPC.",
                )
                .buckets(DURATION_BUCKETS.to_vec()),
                &["api", "method"],
            )?,
            commands: IntCounterVec::new(
                Opts::new(
                    "coordinator_commands_total",
                    "Number of commands proposed by this replica, by command and outcome.",
                ),
                &["command", "outcome"],
            )?,
            heartbeats: IntCounter::new(
                "coordinator_heartbeats_received_total",
                "Number of heartbeats of storage nodes received by this replica.",
            )?,
            leader_changes: LeaderChanges::new()?,
            removed_nodes: RemovedNodes::default(),
        };
        let build = IntGauge::with_opts(
            Opts::new(
                "coordinator_build_info",
                "Always 1; the label contains the version.",
            )
            .const_label("version", env!("CARGO_PKG_VERSION")),
        )?;
        build.set(1);
        let registry = &metrics.registry;
        registry.register(Box::new(metrics.requests.clone()))?;
        registry.register(Box::new(metrics.durations.clone()))?;
        registry.register(Box::new(metrics.commands.clone()))?;
        registry.register(Box::new(metrics.heartbeats.clone()))?;
        registry.register(Box::new(build))?;
        #[cfg(target_os = "linux")]
        registry.register(Box::new(ProcessCollector::for_self()))?;
        Ok(metrics)
    }

    /// Adds the metrics of the engine, which is not kept alive by them. Call this once per process.
    ///
    /// # Errors
    /// [`MetricsError::Setup`] on the second call.
    pub fn observe(&self, engine: &Arc<dyn Engine>) -> Result<(), MetricsError> {
        let gauges = EngineGauges::new(engine, self.removed_nodes.clone(), self.leader_changes.clone())
            .map_err(MetricsError::Setup)?;
        self.registry
            .register(Box::new(gauges))
            .map_err(MetricsError::Setup)
    }

    /// Adds the longest stall of the runtime. Call this once per process.
    ///
    /// # Errors
    /// [`MetricsError::Setup`] on the second call.
    pub fn stalls(&self) -> Result<Stalls, MetricsError> {
        Stalls::register(&self.registry).map_err(MetricsError::Setup)
    }

    /// Adds the metrics of certificates. Call this once per process.
    ///
    /// # Errors
    /// [`MetricsError::Setup`] on the second call.
    pub fn certificates(&self) -> Result<CertificateMetrics, MetricsError> {
        CertificateMetrics::register(&self.registry).map_err(MetricsError::Setup)
    }

    /// Adds the metrics of scheduled backups. Call this once per process.
    ///
    /// # Errors
    /// [`MetricsError::Setup`] on the second call.
    pub fn backups(&self) -> Result<BackupMetrics, MetricsError> {
        BackupMetrics::register(&self.registry).map_err(MetricsError::Setup)
    }

    /// Adds the free and the used space for the data. Call this once per process.
    ///
    /// # Errors
    /// [`MetricsError::Setup`] on the second call.
    pub fn disk(&self) -> Result<DiskMetrics, MetricsError> {
        DiskMetrics::register(&self.registry).map_err(MetricsError::Setup)
    }

    /// Adds the durations of the steps of a write. Call this once per process.
    ///
    /// # Errors
    /// [`MetricsError::Setup`] on the second call.
    pub fn write_stages(&self) -> Result<WriteStages, MetricsError> {
        WriteStages::register(&self.registry).map_err(MetricsError::Setup)
    }

    /// Adds the metrics of the protection of the API. Call this once per process.
    ///
    /// # Errors
    /// [`MetricsError::Setup`] on the second call.
    pub fn access(&self) -> Result<AccessMetrics, MetricsError> {
        AccessMetrics::register(&self.registry).map_err(MetricsError::Setup)
    }

    /// Keeps the number of unregistered nodes current until `stop`.
    pub async fn count_removed_nodes(&self, engine: &dyn Engine, stop: CancellationToken) {
        self.removed_nodes.count_until(engine, stop).await;
    }

    /// Adds the metrics of watchers. Call this once per process.
    ///
    /// # Errors
    /// [`MetricsError::Setup`] on the second call.
    pub fn observe_watchers(&self, watchers: Arc<Watchers>) -> Result<(), MetricsError> {
        let counts = WatcherMetrics::new(watchers).map_err(MetricsError::Setup)?;
        self.registry
            .register(Box::new(counts))
            .map_err(MetricsError::Setup)
    }

    /// Adds the metrics of the PostgreSQL engine. Call this once per process.
    ///
    /// # Errors
    /// [`MetricsError::Setup`] on the second call.
    pub fn database(&self) -> Result<DatabaseMetrics, MetricsError> {
        DatabaseMetrics::register(&self.registry).map_err(MetricsError::Setup)
    }

    /// Adds the metrics of repair. They do not keep the service alive. Call this once per process.
    ///
    /// # Errors
    /// [`MetricsError::Setup`] on the second call.
    pub fn observe_repair(&self, service: &Arc<Service>) -> Result<(), MetricsError> {
        let gauges = RepairGauges::new(service).map_err(MetricsError::Setup)?;
        self.registry
            .register(Box::new(gauges))
            .map_err(MetricsError::Setup)
    }

    /// Formats all metrics in the Prometheus text format. Reads only memory and the files of this process in `/proc`.
    ///
    /// # Errors
    /// [`MetricsError::Render`].
    pub fn render(&self) -> Result<String, MetricsError> {
        TextEncoder::new()
            .encode_to_string(&self.registry.gather())
            .map_err(MetricsError::Render)
    }

    /// Returns the content type of [`Self::render`].
    pub fn content_type() -> String {
        TextEncoder::new().format_type().to_owned()
    }

    /// Counts a request and records its duration, if any.
    pub(super) fn request(&self, api: Api, method: &str, code: &str, took: Option<Duration>) {
        self.requests
            .with_label_values(&[api.as_str(), method, code])
            .inc();
        if let Some(took) = took {
            self.durations
                .with_label_values(&[api.as_str(), method])
                .observe(took.as_secs_f64());
        }
        if labels::is_heartbeat(api, method) {
            self.heartbeats.inc();
        }
    }

    /// Counts heartbeats received over a stream.
    pub(super) fn streamed_heartbeats(&self, count: usize) {
        self.heartbeats.inc_by(count as u64);
    }

    /// Counts leader changes. Call this periodically, because a scrape alone misses changes since the previous one.
    pub fn observe_status(&self, status: &EngineStatus) {
        self.leader_changes.observe_status(status);
    }

    /// Returns the counter of commands by name and outcome. The service updates it.
    pub fn commands(&self) -> IntCounterVec {
        self.commands.clone()
    }
}

/// Metrics could not be created or rendered.
#[derive(Debug, thiserror::Error)]
pub enum MetricsError {
    /// Invalid or duplicate metric name, which is a bug.
    #[error("cannot create metrics: {0}")]
    Setup(#[source] prometheus::Error),
    /// A collector returned invalid metrics.
    #[error("cannot render metrics: {0}")]
    Render(#[source] prometheus::Error),
    /// The embedded protobuf descriptors are invalid.
    #[error("cannot read the protobuf descriptors of the gRPC API: {0}")]
    Descriptors(#[source] prost::DecodeError),
}

/// Converts a number to the value of a gauge. Numbers above `i64::MAX` are clamped.
pub(super) fn gauge_value(number: u64) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}

/// Counts a request by its route and measures its duration. For `axum::middleware::from_fn_with_state`.
pub async fn count_rest_request(State(metrics): State<Metrics>, request: Request, next: Next) -> Response {
    let route = request.extensions().get::<MatchedPath>().map(MatchedPath::as_str);
    let method = labels::rest_method(request.method(), route);
    let start = clock::now();
    let response = next.run(request).await;
    let took = Some(clock::since(start));
    metrics.request(Api::Rest, &method, response.status().as_str(), took);
    response
}

//! Registry of all metrics of the process, created once at startup.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::{MatchedPath, Request, State};
use axum::middleware::Next;
use axum::response::Response;
#[cfg(target_os = "linux")]
use prometheus::process_collector::ProcessCollector;
use prometheus::{Encoder, HistogramVec, IntCounter, IntCounterVec, TextEncoder};
use tokio_util::sync::CancellationToken;
use zephyrfs_core::Engine;
use zephyrfs_core::engine::EngineStatus;
use zephyrfs_runtime::clock;
use zephyrfs_service::Service;

use super::declare::{Declarations, Group};
use super::labels::{self, Api};
use super::leader_changes::LeaderChanges;
use super::removed_nodes::RemovedNodes;
use super::{engine, service};

/// Histogram buckets in seconds, from a read in memory to the default request timeout.
const DURATION_BUCKETS: [f64; 13] = [
    0.000_5, 0.001, 0.002_5, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 5.0, 30.0,
];

/// Metrics of the process. Clones share the same registry.
#[derive(Debug, Clone)]
pub struct Metrics {
    declare: Declarations,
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
        let declare = Declarations::default();
        let build = declare.gauges(
            "coordinator_build_info",
            "Always 1; the label contains the version.",
            &["version"],
        )?;
        build.with_label_values(&[env!("CARGO_PKG_VERSION")]).set(1);
        #[cfg(target_os = "linux")]
        declare.0.register(Box::new(ProcessCollector::for_self()))?;
        Ok(Self {
            requests: declare.counters(
                "coordinator_api_requests_total",
                "Number of answered requests by API, route or RPC, and HTTP or gRPC status.",
                &["api", "method", "code"],
            )?,
            durations: declare.histograms(
                "coordinator_api_request_duration_seconds",
                "Request duration in seconds, from the headers to the end of the response, by API and route \
         or RPC.",
                &DURATION_BUCKETS,
                &["api", "method"],
            )?,
            commands: declare.counters(
                "coordinator_commands_total",
                "Number of commands proposed by this replica, by command and outcome.",
                &["command", "outcome"],
            )?,
            heartbeats: declare.add(IntCounter::new(
                "coordinator_heartbeats_received_total",
                "Number of heartbeats of storage nodes received by this replica.",
            )?)?,
            leader_changes: LeaderChanges::default(),
            removed_nodes: RemovedNodes::default(),
            declare,
        })
    }

    /// Adds the metrics of the engine, which is not kept alive by them. Call this once per process.
    ///
    /// # Errors
    /// [`MetricsError::Setup`] on the second call.
    pub fn observe(&self, engine: &Arc<dyn Engine>) -> Result<(), MetricsError> {
        let (removed, changes) = (self.removed_nodes.clone(), self.leader_changes.clone());
        let added = self.declare.read("engine", engine, move |engine, scrape| {
            let status = engine.status();
            // So that a scrape includes a change that it detects itself.
            changes.observe_status(&status);
            engine::totals(&engine.totals().value, removed.get(), scrape)?;
            engine::cluster(&status, changes.count(), scrape)
        });
        added.map_err(MetricsError::Setup)
    }

    /// Like [`Self::observe`], for the service.
    ///
    /// # Errors
    /// [`MetricsError::Setup`] on the second call.
    pub fn observe_service(&self, service: &Arc<Service>) -> Result<(), MetricsError> {
        self.declare
            .read("service", service, service::read)
            .map_err(MetricsError::Setup)
    }

    /// Adds a group of metrics.
    ///
    /// # Errors
    /// [`MetricsError::Setup`] if it was added before.
    pub fn add<G: Group>(&self) -> Result<G, MetricsError> {
        G::declare(&self.declare).map_err(MetricsError::Setup)
    }

    /// Keeps the number of unregistered nodes current until `stop`.
    pub async fn count_removed_nodes(&self, engine: &dyn Engine, stop: CancellationToken) {
        self.removed_nodes.count_until(engine, stop).await;
    }

    /// Formats all metrics in the Prometheus text format. Reads only memory and the files of this process in `/proc`.
    ///
    /// # Errors
    /// [`MetricsError::Render`].
    pub fn render(&self) -> Result<String, MetricsError> {
        TextEncoder::new()
            .encode_to_string(&self.declare.0.gather())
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

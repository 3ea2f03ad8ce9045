//! Probes and metrics.

use std::sync::Arc;

use axum::Router;
use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::Response;
use axum::routing::get;
use prometheus::core::Collector;
use prometheus::{
    HistogramOpts, HistogramVec, IntCounter, IntCounterVec, IntGauge, Opts, Registry, TextEncoder,
};

use crate::failure::{Failure, Result};
use crate::gateway::Gateway;

pub(crate) struct Metrics {
    pub(crate) registry: Registry,
    requests: IntCounterVec,
    durations: HistogramVec,
    spooled: IntGauge,
    pub(crate) received: IntCounter,
    pub(crate) sent: IntCounter,
    pub(crate) broken_reads: IntCounter,
    pub(crate) certificate_expiring: IntGauge,
}

impl Metrics {
    pub(crate) fn new() -> prometheus::Result<Self> {
        fn add<M: Collector + Clone + 'static>(registry: &Registry, metric: M) -> prometheus::Result<M> {
            registry.register(Box::new(metric.clone())).map(|()| metric)
        }
        let registry = new_registry()?;
        let counter = |name: &str, help: &str| add(&registry, IntCounter::new(name, help)?);
        let gauge = |name: &str, help: &str| add(&registry, IntGauge::new(name, help)?);
        Ok(Self {
            requests: add(
                &registry,
                IntCounterVec::new(
                    Opts::new("gateway_requests_total", "Answered requests"),
                    &["api", "method", "status"],
                )?,
            )?,
            durations: add(
                &registry,
                HistogramVec::new(
                    HistogramOpts::new("gateway_request_duration_seconds", "Time until a response begins"),
                    &["api", "method"],
                )?,
            )?,
            spooled: gauge(
                "gateway_spool_bytes",
                "Content of slow transfers in temporary files",
            )?,
            received: counter("gateway_received_bytes_total", "Content that was stored")?,
            sent: counter("gateway_sent_bytes_total", "Content that was read")?,
            broken_reads: counter(
                "gateway_broken_reads_total",
                "Downloads that failed after their response began",
            )?,
            certificate_expiring: gauge(
                "gateway_certificate_expiring",
                "1 if the certificate should be replaced",
            )?,
            registry,
        })
    }
}

/// Returns a registry with the metrics of the process.
pub(crate) fn new_registry() -> prometheus::Result<Registry> {
    let registry = Registry::new();
    #[cfg(target_os = "linux")]
    registry.register(Box::new(
        prometheus::process_collector::ProcessCollector::for_self(),
    ))?;
    Ok(registry)
}

pub(crate) fn router() -> Router<Arc<Gateway>> {
    Router::new()
        .route("/live", get(async || "alive\n"))
        .route("/ready", get(ready))
        .route("/metrics", get(metrics))
}

async fn ready(State(gateway): State<Arc<Gateway>>) -> Result<&'static str> {
    gateway.check_coordinator().await.map(|()| "ready\n")
}

async fn metrics(State(gateway): State<Arc<Gateway>>) -> Result<String> {
    let spooled = gateway.budgets.content.on_disk() + gateway.public_budgets.content.on_disk();
    gateway.metrics.spooled.set(spooled as i64);
    render(&gateway.metrics.registry)
}

pub(crate) fn render(registry: &Registry) -> Result<String> {
    TextEncoder::new()
        .encode_to_string(&registry.gather())
        .map_err(Failure::internal)
}

/// Counts and logs requests. Their queries stay out of the log, because links are secrets.
pub(crate) async fn observe(
    State((gateway, api)): State<(Arc<Gateway>, &'static str)>,
    request: Request,
    next: Next,
) -> Response {
    let method = ["GET", "HEAD", "PUT", "POST", "DELETE"]
        .into_iter()
        .find(|name| request.method() == *name)
        .unwrap_or("other");
    let metrics = &gateway.metrics;
    let uri = request.uri().clone();
    let _timer = metrics.durations.with_label_values(&[api, method]).start_timer();
    let response = next.run(request).await;
    let status = response.status();
    let path = uri.path();
    metrics
        .requests
        .with_label_values(&[api, method, status.as_str()])
        .inc();
    let failure = response.extensions().get::<Failure>();
    match failure.filter(|failure| failure.concerns_operator()) {
        Some(error) => tracing::warn!(api, method, path, %error, "Request failed"),
        None => tracing::debug!(api, method, path, status = status.as_u16(), "Request answered"),
    }
    response
}

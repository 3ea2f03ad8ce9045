//! Export of requests as OpenTelemetry spans. Off unless a collector is configured; then requests are not delayed by it, because
//! spans wait in a queue of limited length.

mod collector;
mod variables;

use std::sync::OnceLock;
use std::time::{Duration, SystemTime};

use axum::http::HeaderMap;
use opentelemetry::propagation::TextMapPropagator as _;
use opentelemetry::trace::{Span as _, SpanBuilder, SpanKind, Status, Tracer as _, TracerProvider as _};
use opentelemetry::{Context, KeyValue};
use opentelemetry_http::HeaderExtractor;
use opentelemetry_otlp::{Protocol, SpanExporter, WithExportConfig as _, WithHttpConfig as _};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::error::{OTelSdkError, OTelSdkResult};
use opentelemetry_sdk::propagation::TraceContextPropagator;
use opentelemetry_sdk::resource::EnvResourceDetector;
use opentelemetry_sdk::trace::{
    BatchConfigBuilder, BatchSpanProcessor, SdkTracer, SdkTracerProvider, SpanData,
};
use zephyrfs_runtime::panics;
use zephyrfs_tls::TlsError;
use zephyrfs_trace::{Stage, Trace};

use collector::Collector;

const SERVICE: &str = "coordinator";

/// Time to send the last spans when the process stops.
const LAST_EXPORT: Duration = Duration::from_secs(2);

/// Maximum number of spans that wait. The memory of the whole queue is taken at start.
const MAX_QUEUE: usize = 65_536;

/// Set once if requests are exported.
static TRACER: OnceLock<SdkTracer> = OnceLock::new();

/// Error while setting up the export.
#[derive(Debug, thiserror::Error)]
enum SpansError {
    /// The client for the collector cannot be created.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// The settings are invalid, for example `OTEL_EXPORTER_OTLP_HEADERS`.
    #[error(transparent)]
    Exporter(#[from] opentelemetry_otlp::ExporterBuildError),
}

/// The running export.
pub struct SpanExport(SdkTracerProvider);

/// The span of the client or proxy that a request continues. Empty without an export.
#[derive(Debug, Default)]
pub struct Parent(Option<Context>);

/// A request that was answered.
pub struct AnsweredRequest<'r> {
    /// Name of the operation, without any ids.
    pub name: String,
    /// Attributes as in the semantic conventions of OpenTelemetry.
    pub attributes: Vec<KeyValue>,
    /// The coordinator failed, not the client.
    pub is_failed: bool,
    /// Time from the request to the response.
    pub duration: Duration,
    /// Stages and id.
    pub trace: &'r Trace,
}

impl SpanExport {
    /// Starts to export requests if a collector is configured here or in the environment. `replica` is the name of this replica.
    /// The collector may be unreachable.
    pub fn start(collector: Option<&str>, replica: &str) -> Option<Self> {
        let started = Self::start_at(variables::traces_url(collector)?, replica);
        started
            .inspect_err(|error| tracing::warn!(%error, "Spans are not exported; check the OTEL_* variables"))
            .ok()
    }

    fn start_at(url: String, replica: &str) -> Result<Self, SpansError> {
        let exporter = SpanExporter::builder()
            .with_http()
            .with_protocol(Protocol::HttpBinary)
            .with_http_client(Collector::new()?)
            .with_endpoint(url)
            .build()?;
        // Later values override earlier ones.
        let mut resource = Resource::builder()
            .with_attributes([
                KeyValue::new("service.name", SERVICE),
                KeyValue::new("service.instance.id", replica.to_owned()),
                KeyValue::new("service.version", env!("CARGO_PKG_VERSION")),
            ])
            .with_detector(Box::new(EnvResourceDetector::new()));
        if let Some(name) = variables::variable("OTEL_SERVICE_NAME") {
            resource = resource.with_service_name(name);
        }
        let mut batches = BatchConfigBuilder::default();
        let queue = std::env::var("OTEL_BSP_MAX_QUEUE_SIZE")
            .ok()
            .and_then(|size| size.parse::<usize>().ok());
        if queue.is_some_and(|size| size > MAX_QUEUE) {
            tracing::warn!(
                maximum = MAX_QUEUE,
                "OTEL_BSP_MAX_QUEUE_SIZE is too large; using the maximum"
            );
            batches = batches.with_max_queue_size(MAX_QUEUE);
        }
        let processor =
            BatchSpanProcessor::builder(IsolatedExporter(exporter)).with_batch_config(batches.build());
        let provider = SdkTracerProvider::builder()
            .with_span_processor(processor.build())
            .with_resource(resource.build())
            .build();
        TRACER.get_or_init(|| provider.tracer(SERVICE));
        Ok(Self(provider))
    }

    /// Sends the last spans, if the collector answers soon.
    pub async fn stop(self) {
        let sent = panics::blocking(move || self.0.shutdown_with_timeout(LAST_EXPORT)).await;
        if !matches!(sent, Ok(Ok(()))) {
            tracing::warn!("The last spans were not sent to the collector");
        }
    }
}

/// An exporter that loses only one batch if it panics.
#[derive(Debug)]
struct IsolatedExporter(SpanExporter);

impl opentelemetry_sdk::trace::SpanExporter for IsolatedExporter {
    async fn export(&self, batch: Vec<SpanData>) -> OTelSdkResult {
        let exported = panics::isolate(self.0.export(batch)).await;
        exported.map_err(|panicked| OTelSdkError::InternalFailure(panicked.to_string()))?
    }

    fn set_resource(&mut self, resource: &Resource) {
        self.0.set_resource(resource);
    }
}

impl Parent {
    /// Returns the span that a request with these headers continues.
    pub fn of(headers: &HeaderMap) -> Self {
        let extract = |_| TraceContextPropagator::new().extract(&HeaderExtractor(headers));
        Self(TRACER.get().map(extract))
    }

    /// Exports a request, if requests are exported.
    pub fn export<'r>(&self, answered: impl FnOnce() -> AnsweredRequest<'r>) {
        let (Some(tracer), Some(parent)) = (TRACER.get(), &self.0) else {
            return;
        };
        let AnsweredRequest {
            name,
            mut attributes,
            is_failed,
            duration,
            trace,
        } = answered();
        let stages = Stage::ALL.into_iter().filter_map(|stage| {
            let time = trace.stages().get(stage);
            let millis = time.as_secs_f64() * 1_000.0;
            (!time.is_zero()).then(|| KeyValue::new(format!("zephyrfs.{}_ms", stage.name()), millis))
        });
        attributes.extend(stages);
        if let Some(id) = trace.known_id() {
            attributes.push(KeyValue::new("zephyrfs.request_id", id.as_str().to_owned()));
        }
        let end = SystemTime::now();
        let span = SpanBuilder::from_name(name)
            .with_kind(SpanKind::Server)
            .with_start_time(end.checked_sub(duration).unwrap_or(end))
            .with_attributes(attributes);
        let mut span = tracer.build_with_context(span, parent);
        if is_failed {
            span.set_status(Status::error(""));
        }
        span.end_with_timestamp(end);
    }
}

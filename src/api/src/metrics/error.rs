//! Errors of the metrics.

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

//! Metrics of the PostgreSQL engine.

use std::time::Duration;

use prometheus::{HistogramVec, IntCounterVec, IntGaugeVec};

use super::declare::{Declarations, Group};
use super::write_stages::STAGE_BUCKETS;

/// Histogram buckets in seconds, from a short statement to a complete dump.
const BUCKETS: [f64; 13] = [
    0.000_5, 0.001, 0.002_5, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 5.0, 30.0,
];

/// Metrics of database operations and connections.
#[derive(Debug, Clone)]
pub struct DatabaseMetrics {
    durations: HistogramVec,
    statements: HistogramVec,
    retries: IntCounterVec,
    connections: IntGaugeVec,
}

impl Group for DatabaseMetrics {
    fn declare(declare: &Declarations) -> prometheus::Result<Self> {
        Ok(Self {
            durations: declare.histograms(
                "coordinator_database_operation_duration_seconds",
                "Duration of database operations in seconds, including retries.",
                &BUCKETS,
                &["operation", "outcome"],
            )?,
            statements: declare.histograms(
                "coordinator_database_statement_duration_seconds",
                "Time in seconds until the database has executed a statement, by kind: `begin` and `commit` \
         of a transaction, or `query`. `begin` takes little more than a round trip.",
                &STAGE_BUCKETS,
                &["kind"],
            )?,
            retries: declare.counters(
                "coordinator_database_retries_total",
                "Retries by cause: `conflict`, `connection`, or `company` (its shared transaction failed).",
                &["operation", "cause"],
            )?,
            connections: declare.gauges(
                "coordinator_database_connections",
                "Number of database connections for requests by state.",
                &["state"],
            )?,
        })
    }
}

impl DatabaseMetrics {
    /// Records the duration and the result of an operation.
    pub fn operation_ended(&self, operation: &'static str, took: Duration, is_ok: bool) {
        let outcome = if is_ok { "ok" } else { "error" };
        let labels = [operation, outcome];
        self.durations
            .with_label_values(&labels)
            .observe(took.as_secs_f64());
    }

    /// Records the duration of a statement.
    pub fn statement_ended(&self, kind: &'static str, took: Duration) {
        self.statements
            .with_label_values(&[kind])
            .observe(took.as_secs_f64());
    }

    /// Counts a retry of an operation.
    pub fn operation_retried(&self, operation: &'static str, cause: &'static str) {
        self.retries.with_label_values(&[operation, cause]).inc();
    }

    /// Sets the number of open connections, of which `idle` are unused.
    pub fn connections(&self, open: u32, idle: u32) {
        let busy = open.saturating_sub(idle);
        self.connections.with_label_values(&["idle"]).set(idle.into());
        self.connections.with_label_values(&["busy"]).set(busy.into());
    }
}

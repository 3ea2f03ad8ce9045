//! Tests of one replica of three. The APIs, probes and metrics are real; the engine below them is scripted by each
//! test.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "everything here is a test"
)]

mod changes;
mod deadlines;
mod freshness;
mod heartbeat_streams;
mod jobs;
mod leader;
mod metrics;
mod panics;
mod readiness;
mod repair;
mod replica;
mod scripted_engine;
mod watch;

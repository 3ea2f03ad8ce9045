//! Tests of the REST API, the health port and the metrics over HTTP, with the embedded engine.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    unreachable_pub,
    reason = "everything here is a test"
)]

mod chunks;
mod cluster;
mod connections;
mod cors;
mod data_health;
mod description;
mod drains;
mod file_batches;
mod files;
mod health;
mod lists;
mod malformed;
mod metrics;
mod nodes;
mod operations;
mod server;
mod watch;

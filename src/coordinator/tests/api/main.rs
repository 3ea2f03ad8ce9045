//! Tests of one replica in the test process: the service, the REST and gRPC APIs, and the health port.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "everything here is a test"
)]

mod admin;
mod chunks;
mod cluster;
mod deadlines;
mod files;
mod freshness;
mod grpc;
mod harness;
mod health;
mod heartbeat_streams;
mod http;
mod inventories;
mod jobs;
mod lists;
mod metrics;
mod monitoring;
mod node_map;
mod nodes;
mod panics;
mod repair;
mod tasks;
mod watch;

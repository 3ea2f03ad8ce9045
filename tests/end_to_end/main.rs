//! End-to-end tests: real coordinator processes, driven through their APIs and command line.

#![allow(
    clippy::unwrap_used,
    clippy::panic,
    clippy::print_stdout,
    reason = "a panic fails the test, and stdout shows measurements"
)]

mod alerts;
mod backups;
mod changing_ids;
mod chart;
mod cluster;
mod connections;
mod contract;
mod database_metrics;
mod durability;
mod export_import;
mod fleet;
mod foreign_hosts;
mod heartbeats;
mod interface;
mod memory;
mod parameters;
mod postgres;
mod released;
mod security;
mod slips;
mod spans;
mod start_up;
mod status_page;
mod stop_signals;
mod stored_files;
mod tasks;
mod uploads;
mod watch;

//! ZephyrFS coordinator: server and command line. The binary only calls [`main`].
//!
//! `config` reads the settings, `app` connects the parts and runs the server, `hub` sets up a hub, and `tools` is the command line.
//!
//! Internal: any release may change this crate.

mod app;
mod config;
mod hub;
mod tools;

use std::process::ExitCode;

pub use zephyrfs_api::{self as api, auth, health, metrics};
pub use zephyrfs_service::{self as service, backups, dump_file, jobs};

use zephyrfs_server::{SignalThread, program};

use tools::Server;

const PROGRAM: &str = "coordinator";

/// Runs the command given on the command line.
pub fn main() -> ExitCode {
    // Commands that transfer files need this as much as the server.
    zephyrfs_runtime::memory::avoid_huge_pages();
    match SignalThread::start() {
        Ok(signals) => tools::run(std::env::args_os(), |server| match server {
            Server::Replica(config) => app::run(&config, None, signals),
            Server::Hub(command) => hub::serve(&command, signals),
        }),
        Err(error) => program::fail_without_log(PROGRAM, &format!("cannot handle signals: {error}")),
    }
}

//! ZephyrFS coordinator: server and command line. The binary only calls [`main`].
//!
//! `config` reads the settings, `app` connects the parts and runs the server, and `tools` is the command line.
//!
//! Internal: any release may change this crate.

mod app;
mod config;
mod signals;
mod tools;

use std::process::ExitCode;

pub use zephyrfs_api::{self as api, auth, health, metrics};
pub use zephyrfs_service::{self as service, backups, dump_file, jobs};

use signals::StopSignals;

/// Runs the command given on the command line.
#[allow(clippy::print_stderr, reason = "logging is not initialized yet")]
pub fn main() -> ExitCode {
    zephyrfs_runtime::memory::avoid_huge_pages();
    match StopSignals::listen() {
        Ok(signals) => tools::run(std::env::args_os(), |config| app::run(&config, signals)),
        Err(error) => {
            eprintln!("coordinator: cannot handle signals: {error}");
            ExitCode::FAILURE
        }
    }
}

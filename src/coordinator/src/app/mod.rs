//! Startup and shutdown of the server. Components stop in the reverse order of their start.
//!
//! Only this module and the command line depend on a specific engine.

mod descriptors;
mod disk_space;
mod error;
mod exposure;
mod hub;
mod keys;
mod listeners;
mod memory;
mod opened;
mod origin;
mod parts;
mod previous_server;
mod server;
mod settings;
mod start_report;
mod succession;
mod task_groups;
mod tls;

pub(crate) use hub::HubOptions;
pub(crate) use origin::database_origin;

use std::num::NonZero;
use std::process::ExitCode;

use zephyrfs_server::SignalThread;
use zephyrfs_server::program::{self, Threads};

use crate::PROGRAM;
use crate::config::{self, ConfigArgs, IGNORED_URL, Loaded, Sources};
use error::AppError;
pub(crate) use tls::Tls;

/// Runs the server until a signal stops it.
pub(crate) fn run(args: &ConfigArgs, hub: Option<&HubOptions>, signals: SignalThread) -> ExitCode {
    let environment = config::process::environment();
    let host_name = config::process::host_name();
    let sources = Sources {
        environment: &environment,
        read_file: &config::process::read_file,
        host_name: &host_name,
    };
    let loaded = match config::load(args, &sources) {
        Ok(loaded) => loaded,
        Err(error) => return program::fail_without_log(PROGRAM, &error),
    };
    if let Err(error) = program::prepare(&loaded.config.log, &environment) {
        return program::fail_without_log(PROGRAM, &error);
    }
    match run_logged(&loaded, hub, signals) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => program::fail(&error),
    }
}

fn run_logged(loaded: &Loaded, hub: Option<&HubOptions>, signals: SignalThread) -> Result<(), AppError> {
    let config_file = loaded.file.as_ref().map(|file| file.display().to_string());
    tracing::info!(
        version = env!("CARGO_PKG_VERSION"),
        config_file = config_file.as_deref().unwrap_or("none, using defaults"),
        "Coordinator starting"
    );
    if loaded.config.database.is_url_ignored() {
        tracing::warn!("{IGNORED_URL}");
    }
    if loaded.config.auth.legacy_node_access {
        tracing::warn!(
            "auth.legacy_node_access has no effect, because storage nodes always need tickets; remove it"
        );
    }
    if loaded.has_sample_origins {
        tracing::warn!(
            "http.cors_origins is ignored, because it is unchanged from an earlier sample; list the origins of your web pages there, or delete the comment above it to allow all"
        );
    }
    let threads = Threads {
        // The gateway of a hub needs all processors for hashes and encryption.
        workers: hub.is_none().then(worker_threads),
        ..Threads::default()
    };
    let serving = async {
        match server::run(&loaded.config, loaded.is_for_this_machine(), hub, signals).await {
            Ok(()) => Ok(()),
            Err(error) => Err(error.with_advice(&loaded.config).await),
        }
    };
    // Tasks that are aborted at the end may still hold the state open. Its rows are already on the disk.
    program::block_on(threads, serving).map_err(AppError::Runtime)?
}

/// Leaves one processor to the threads that write the log and the state. More workers would only take turns with them.
fn worker_threads() -> usize {
    let processors = std::thread::available_parallelism().map_or(1, NonZero::get);
    processors.saturating_sub(1).max(1)
}

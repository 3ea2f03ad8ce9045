//! Startup and shutdown of the server. Components stop in the reverse order of their start.
//!
//! Only this module and the command line depend on a specific engine.

mod descriptors;
mod disk_space;
mod error;
mod listeners;
mod memory;
mod opened;
mod origin;
mod previous_server;
mod server;
mod settings;
mod start_report;
mod tls;

use std::num::NonZero;
use std::process::ExitCode;
use std::time::Duration;

use zephyrfs_runtime::threads::chosen_workers;
use zephyrfs_server::logging;

use crate::config::{self, ConfigArgs, IGNORED_URL, Loaded, Sources};
use crate::signals::StopSignals;
use error::AppError;

/// Maximum time to abort tasks that are still running when the server has stopped.
const RUNTIME_SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(1);

/// Runs the server until a signal stops it.
pub(crate) fn run(args: &ConfigArgs, signals: StopSignals) -> ExitCode {
    let environment = config::process::environment();
    let host_name = config::process::host_name();
    let sources = Sources {
        environment: &environment,
        read_file: &config::process::read_file,
        host_name: &host_name,
    };
    let loaded = match config::load(args, &sources) {
        Ok(loaded) => loaded,
        Err(error) => return fail_before_logging(&error),
    };
    if let Err(error) = logging::init(&loaded.config.log, &environment) {
        return fail_before_logging(&error);
    }
    match run_logged(&loaded, signals) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            tracing::error!("{error}");
            ExitCode::FAILURE
        }
    }
}

fn run_logged(loaded: &Loaded, signals: StopSignals) -> Result<(), AppError> {
    let config_file = loaded.file.as_ref().map(|file| file.display().to_string());
    tracing::info!(
        version = env!("CARGO_PKG_VERSION"),
        config_file = config_file.as_deref().unwrap_or("none, using defaults"),
        "Coordinator starting"
    );
    if loaded.config.database.is_url_ignored() {
        tracing::warn!("{IGNORED_URL}");
    }
    let workers = chosen_workers().map_err(AppError::Runtime)?;
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(workers.unwrap_or_else(worker_threads))
        .enable_all()
        .build()
        .map_err(AppError::Runtime)?;
    let result = runtime.block_on(async {
        match server::run(&loaded.config, signals).await {
            Ok(()) => Ok(()),
            Err(error) => Err(error.with_advice(&loaded.config).await),
        }
    });
    // Remaining tasks, such as a connection that its client keeps open, may still hold the state open. Its rows are already
    // on the disk.
    runtime.shutdown_timeout(RUNTIME_SHUTDOWN_TIMEOUT);
    result
}

/// Leaves one processor to the threads that write the log and the state. More workers would only take turns with them.
fn worker_threads() -> usize {
    let processors = std::thread::available_parallelism().map_or(1, NonZero::get);
    processors.saturating_sub(1).max(1)
}

/// Prints errors to stderr that occur before logging is initialized.
#[allow(clippy::print_stderr, reason = "logging is not initialized yet")]
fn fail_before_logging(error: &dyn std::error::Error) -> ExitCode {
    eprintln!("coordinator: {error}");
    ExitCode::FAILURE
}

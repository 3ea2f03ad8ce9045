//! The steps that every server takes, in this order: [`prepare`] the process, [`block_on`] its work, and end with an exit code.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::io;
use std::process::ExitCode;
use std::time::Duration;

use tokio::runtime::Builder;
use zephyrfs_runtime::threads::chosen_workers;

use crate::logging::{self, Log, LoggingError};

/// Maximum time to abort tasks that are still running when the server has stopped, such as a connection that its client keeps open.
const RUNTIME_SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(1);

/// The threads of the async runtime. `None` means tokio's default.
#[derive(Debug, Clone, Copy, Default)]
pub struct Threads {
    /// Number of threads for tasks. `TOKIO_WORKER_THREADS` overrides it.
    pub workers: Option<usize>,
    /// Maximum number of threads for blocking work.
    pub max_blocking: Option<usize>,
}

/// Returns the environment variables that are valid Unicode.
pub fn environment() -> BTreeMap<String, String> {
    std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
        .collect()
}

/// Starts logging, turns off huge pages, and raises the limit of file descriptors.
///
/// # Errors
/// If logging cannot start.
pub fn prepare(log: &Log, environment: &BTreeMap<String, String>) -> Result<(), LoggingError> {
    logging::init(log, environment)?;
    zephyrfs_runtime::memory::avoid_huge_pages();
    zephyrfs_runtime::files::raise_descriptor_limit();
    Ok(())
}

/// Runs `work` on a new async runtime, and then aborts the remaining tasks.
///
/// # Errors
/// If the runtime cannot start.
pub fn block_on<T>(threads: Threads, work: impl Future<Output = T>) -> io::Result<T> {
    let mut builder = Builder::new_multi_thread();
    if let Some(workers) = chosen_workers()?.or(threads.workers) {
        builder.worker_threads(workers);
    }
    if let Some(max_blocking) = threads.max_blocking {
        builder.max_blocking_threads(max_blocking);
    }
    let runtime = builder.enable_all().build()?;
    let result = runtime.block_on(work);
    runtime.shutdown_timeout(RUNTIME_SHUTDOWN_TIMEOUT);
    Ok(result)
}

/// Logs the error that ends the program, and returns the exit code.
pub fn fail(error: &dyn Display) -> ExitCode {
    tracing::error!("{error}");
    ExitCode::FAILURE
}

/// Like [`fail`], but prints the error after the name of the program.
#[expect(clippy::print_stderr, reason = "logging may not be initialized")]
pub fn fail_without_log(program: &str, error: &dyn Display) -> ExitCode {
    eprintln!("{program}: {error}");
    ExitCode::FAILURE
}

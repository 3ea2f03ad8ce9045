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

/// Runs blocking work that borrows from the current task.
///
/// The runtime may shut down meanwhile, and its timers then panic. So the task yields afterwards, which lets the runtime abort it.
#[expect(clippy::disallowed_methods, reason = "this is the safe way to call it")]
pub async fn block_in_place<T>(work: impl FnOnce() -> T) -> T {
    let result = tokio::task::block_in_place(work);
    tokio::task::yield_now().await;
    result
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

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use tokio::sync::oneshot;

    use super::{Threads, block_in_place, block_on};

    #[test]
    fn task_that_blocks_beyond_the_shutdown_does_not_continue() {
        let (release, released) = mpsc::channel::<()>();
        let (report, has_continued) = mpsc::channel();
        let (start, started) = oneshot::channel();
        let task = async move {
            block_in_place(move || {
                start.send(()).unwrap();
                released.recv().unwrap();
            })
            .await;
            report.send(()).unwrap();
        };
        block_on(Threads::default(), async {
            tokio::spawn(task);
            started.await.unwrap();
        })
        .unwrap();

        release.send(()).unwrap();
        assert_eq!(has_continued.recv(), Err(mpsc::RecvError));
    }
}

//! Shutdown signals: the first Ctrl-C or SIGTERM ends the run gracefully, the second ends it at once.

use std::io;

use tokio::signal::unix::{SignalKind, signal};
use tokio_util::sync::CancellationToken;

/// The two stages of a shutdown, shared by all parts of a run.
#[derive(Clone, Debug, Default)]
pub struct Shutdown {
    /// Start no new work; then verify, if requested, and report.
    pub finish: CancellationToken,
    /// Report at once, with the results so far.
    pub abandon: CancellationToken,
}

impl Shutdown {
    /// Creates a shutdown that SIGINT and SIGTERM trigger.
    ///
    /// # Errors
    /// Fails if the signal handlers cannot be installed.
    pub fn on_signals() -> io::Result<Self> {
        let shutdown = Shutdown::default();
        let mut interrupt = signal(SignalKind::interrupt())?;
        let mut terminate = signal(SignalKind::terminate())?;
        let stages = [shutdown.finish.clone(), shutdown.abandon.clone()];
        tokio::spawn(async move {
            for stage in stages {
                tokio::select! {
                    _ = interrupt.recv() => {}
                    _ = terminate.recv() => {}
                }
                stage.cancel();
            }
        });
        Ok(shutdown)
    }
}

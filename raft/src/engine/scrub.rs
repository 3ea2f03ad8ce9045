//! Finds damage to the state and the log before a request needs them, and files that were deleted.

use std::sync::Arc;
use std::time::Duration;

use futures::channel::oneshot;
use openraft::type_config::AsyncRuntime;

use super::RaftEngine;
use crate::disk::{DatabaseKind, Disk, JournalKind};
use crate::error::StoreError;
use crate::log::LogStore;
use crate::machine::StateStore;

/// Interval between two steps.
const INTERVAL: Duration = Duration::from_secs(1);

/// Pages of the state in a step: 8 MiB.
const PAGES_PER_STEP: u64 = 2_048;

/// Steps between two passes.
const PAUSE: u32 = 30;

/// Position of the scrub.
enum Stage {
    Pause { steps: u32 },
    State { page: u64, suspects: Vec<u64> },
    Log { index: u64, end: u64 },
}

impl<R: AsyncRuntime> RaftEngine<R> {
    /// Starts the scrub. It runs until the engine stops.
    pub(super) fn start_scrub(self: &Arc<Self>) {
        let engine = Arc::downgrade(self);
        drop(R::spawn(async move {
            let mut stage = Stage::Pause { steps: 0 };
            loop {
                R::sleep(INTERVAL).await;
                let Some(engine) = engine.upgrade() else { return };
                if engine.admission.is_closed() || engine.failure().is_some() {
                    return;
                }
                let (send, next) = oneshot::channel();
                let workers = engine.store.workers();
                let scrub = Scrub {
                    store: Arc::clone(&engine.store),
                    disk: engine.disk.clone(),
                    log: engine.log.clone(),
                };
                drop(engine);
                let step = async move { drop(send.send(scrub.step(stage))) };
                if let Err(error) = workers.start("scrub", Box::pin(step)) {
                    tracing::warn!(%error, "Cannot start a thread; the scrub starts over");
                }
                stage = next.await.unwrap_or(Stage::Pause { steps: PAUSE });
            }
        }));
    }
}

/// What a step needs.
struct Scrub<R: AsyncRuntime> {
    store: Arc<StateStore>,
    disk: Arc<dyn Disk>,
    log: LogStore<R>,
}

impl<R: AsyncRuntime> Scrub<R> {
    /// Takes a step. Blocks.
    fn step(self, stage: Stage) -> Stage {
        let next = match (self.check_files(), stage) {
            (Err(error), _) => Err(error),
            (Ok(()), Stage::Pause { steps: 0 }) => self.scrub_state(0, Vec::new()),
            (Ok(()), Stage::Pause { steps }) => Ok(Stage::Pause { steps: steps - 1 }),
            (Ok(()), Stage::State { page, suspects }) => self.scrub_state(page, suspects),
            (Ok(()), Stage::Log { index, end }) => self.scrub_log(index, end),
        };
        next.unwrap_or_else(|error| {
            // Damage was recorded where it was found: the replica stops, or purges the log.
            tracing::debug!(%error, "The scrub ended early");
            Stage::Pause { steps: PAUSE }
        })
    }

    /// Writes to deleted or replaced files succeed, but the next start would not find them.
    fn check_files(&self) -> Result<(), StoreError> {
        let journal = self.disk.journal(JournalKind::Log)?;
        let has_state = self.disk.exists(DatabaseKind::State)? && !self.disk.is_state_gone();
        let missing = match (has_state, journal) {
            (true, Some(journal)) => match zephyrfs_journal::missing_file(journal)? {
                Some(path) => path,
                None => {
                    return self
                        .store
                        .file()
                        .check_last_write()
                        .map_err(|source| self.state_error(source));
                }
            },
            (true, None) => format!("the Raft log beside {}", self.store.path()),
            (false, _) => self.store.path().to_owned(),
        };
        let error = StoreError::Deleted { path: missing };
        self.store.fail(error.to_string());
        Err(error)
    }

    fn state_error(&self, source: std::io::Error) -> StoreError {
        StoreError::File {
            doing: "scrub",
            path: self.store.path().to_owned(),
            source,
        }
    }

    fn scrub_state(&self, page: u64, mut suspects: Vec<u64>) -> Result<Stage, StoreError> {
        let file = self.store.file();
        let scrubbed = file
            .scrub(page, PAGES_PER_STEP)
            .map_err(|source| self.state_error(source))?;
        suspects.extend(scrubbed.suspects);
        if let Some(page) = scrubbed.next {
            return Ok(Stage::State { page, suspects });
        }
        if !suspects.is_empty() {
            let base = self.store.read().base();
            base.read_all()?;
            file.acquit(&suspects);
        }
        // Later entries are in memory.
        let end = self.store.applied_index() + 1;
        Ok(Stage::Log { index: 0, end })
    }

    fn scrub_log(&self, index: u64, end: u64) -> Result<Stage, StoreError> {
        Ok(match self.log.scrub(index, end)? {
            Some(index) if index < end => Stage::Log { index, end },
            _ => Stage::Pause { steps: PAUSE },
        })
    }
}

//! Lets small files that are completed at the same time share their syncs.
//!
//! A file that finds the disk idle is finished at once, with its own syncs. Those that arrive meanwhile form the next batch. One
//! thread writes a batch, and syncs the whole file system.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::files::{OpenFile, SyncAll};
use crate::panics::{Panicked, blocking};

/// Time without batches after a file system could not be synced as a whole.
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// An open file whose content is still in memory. A shared sync may miss errors of earlier writes.
pub trait NewFile: Send + Sized + 'static {
    /// Result for one file.
    type Output: Send;

    /// Returns the open file.
    fn file(&self) -> &dyn OpenFile;

    /// Writes files and makes them durable. Returns their results in the same order.
    fn finish_all(files: Vec<Self>, syncs: &Syncs) -> Vec<Self::Output>;
}

/// The way in which some files are synced. By default, each has its own syncs.
#[derive(Debug, Default)]
pub struct Syncs(Option<Box<dyn SyncAll>>);

/// Result of [`Syncs::sync`]. By default, nothing was synced.
#[derive(Debug, Default)]
pub struct SharedSync(Option<io::Result<()>>);

impl Syncs {
    /// Returns `None` if the files cannot share syncs now.
    pub fn shared_by(files: &[impl NewFile]) -> Option<Self> {
        let (first, others) = files.split_first()?;
        let (all, id) = (first.file().sync_all_handle()?, first.file().file_system()?);
        let are_together = others.iter().all(|other| other.file().file_system() == Some(id));
        are_together.then_some(Self(Some(all)))
    }

    /// Makes all content and names durable, if the files share their syncs.
    #[must_use]
    pub fn sync(&self) -> SharedSync {
        SharedSync(self.0.as_ref().map(|all| all.sync()))
    }
}

impl SharedSync {
    /// Returns the result of the shared sync, or runs the file's own one if there was none.
    ///
    /// # Errors
    /// If either fails. A failed sync is never repeated: the kernel may have dropped the data, and would then report success.
    pub fn or_own(&self, sync: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        match &self.0 {
            None => sync(),
            Some(Ok(())) => Ok(()),
            Some(Err(error)) => Err(error
                .raw_os_error()
                .map_or_else(|| error.kind().into(), io::Error::from_raw_os_error)),
        }
    }
}

/// Gets the result of a file, or the file itself if no batch takes it.
type Reply<F> = oneshot::Sender<Result<<F as NewFile>::Output, F>>;

/// Finishes new files in batches. Each disk needs its own, so that a slow one delays no other.
pub struct Batches<F: NewFile>(Mutex<State<F>>);

enum State<F: NewFile> {
    Idle,
    Collecting(Vec<(F, Reply<F>)>),
    PausedUntil(Instant),
}

impl<F: NewFile> Default for Batches<F> {
    fn default() -> Self {
        Self(Mutex::new(State::Idle))
    }
}

impl<F: NewFile> std::fmt::Debug for Batches<F> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Batches").finish_non_exhaustive()
    }
}

/// Finishes a file with its own syncs.
///
/// # Errors
/// If that panics.
pub async fn finish_alone<F: NewFile>(file: F) -> Result<F::Output, Panicked> {
    let finished = blocking(|| F::finish_all(vec![file], &Syncs::default()).pop());
    finished.await?.ok_or(Panicked)
}

impl<F: NewFile> Batches<F> {
    /// Finishes a file.
    ///
    /// # Errors
    /// If that panics.
    pub async fn finish(self: &Arc<Self>, file: F) -> Result<F::Output, Panicked> {
        let (reply, result) = oneshot::channel();
        let file = match self.enqueue(file, reply) {
            Some(file) => file,
            None => match result.await.map_err(|_dropped| Panicked)? {
                Ok(output) => return Ok(output),
                Err(file) => file,
            },
        };
        finish_alone(file).await
    }

    /// Returns the file unless it joins a batch.
    fn enqueue(self: &Arc<Self>, file: F, reply: Reply<F>) -> Option<F> {
        match &mut *self.0.lock() {
            State::Collecting(waiting) => waiting.push((file, reply)),
            State::PausedUntil(end) if Instant::now() < *end => return Some(file),
            state => {
                *state = State::Collecting(vec![(file, reply)]);
                tokio::spawn(Arc::clone(self).finish_waiting());
            }
        }
        None
    }

    /// Finishes batches until no file waits.
    async fn finish_waiting(self: Arc<Self>) {
        while let Some(batch) = self.next_batch() {
            if blocking(|| finish_batch(batch)).await != Ok(true) {
                let paused = State::PausedUntil(Instant::now() + RETRY_AFTER);
                let before = std::mem::replace(&mut *self.0.lock(), paused);
                if let State::Collecting(waiting) = before {
                    hand_back(waiting);
                }
                return;
            }
        }
    }

    /// Takes the waiting files. Without any, the next file starts another task.
    fn next_batch(&self) -> Option<Vec<(F, Reply<F>)>> {
        match &mut *self.0.lock() {
            State::Collecting(waiting) if !waiting.is_empty() => Some(std::mem::take(waiting)),
            state => {
                *state = State::Idle;
                None
            }
        }
    }
}

/// Returns false if the files cannot share syncs.
fn finish_batch<F: NewFile>(mut batch: Vec<(F, Reply<F>)>) -> bool {
    batch.retain(|(_, reply)| !reply.is_closed());
    let (files, replies): (Vec<_>, Vec<_>) = batch.into_iter().unzip();
    let syncs = match files.len() {
        0 | 1 => Some(Syncs::default()),
        _ => Syncs::shared_by(&files),
    };
    let Some(syncs) = syncs else {
        hand_back(files.into_iter().zip(replies));
        return false;
    };
    for (output, reply) in F::finish_all(files, &syncs).into_iter().zip(replies) {
        let _caller_left = reply.send(Ok(output));
    }
    true
}

fn hand_back<F: NewFile>(files: impl IntoIterator<Item = (F, Reply<F>)>) {
    for (file, reply) in files {
        let _caller_left = reply.send(Err(file));
    }
}

//! Deadlines for the operations of one disk.
//!
//! A system call cannot be cancelled, and handing each one to another thread would cost more than most of them take. So they run
//! on the caller's thread and are only recorded. Once one is overdue, the disk *hangs*: further operations fail at once.
//! Time is counted in ticks, so that a machine that was suspended does not blame its disks.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::{Condvar, Mutex};
use zephyrfs_runtime::files::{FileSystem, Lock, OpenFile, Space, SyncAll};

/// Interval of [`Watchdog::tick`].
pub(crate) const TICK: Duration = Duration::from_secs(1);

/// Operations of one disk at the same time, and so the threads that it can keep when it hangs. Disks become hardly faster with more.
pub(crate) const MAX_OPERATIONS: usize = 24;

/// A sync gets one more tick for this many bytes.
const BYTES_PER_TICK: u64 = 1 << 20;

/// Watches the operations of one disk.
#[derive(Debug)]
pub(crate) struct Watchdog {
    /// Ticks that an operation may take.
    limit: u64,
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct State {
    now: u64,
    /// First and last tick of the running operations, by their numbers.
    running: BTreeMap<u64, (u64, u64)>,
    started: u64,
    /// Last tick at which the disk was seen to hang; `None` once it may be tried again.
    hung_at: Option<u64>,
}

/// A running operation.
struct Operation<'w>(&'w Watchdog, u64);

impl Drop for Operation<'_> {
    fn drop(&mut self) {
        self.0.state.lock().running.remove(&self.1);
        self.0.changed.notify_one();
    }
}

impl Watchdog {
    pub(super) fn new(timeout: Duration) -> Arc<Self> {
        let limit = timeout.div_duration_f64(TICK).ceil() as u64;
        Arc::new(Self {
            limit,
            state: Mutex::default(),
            changed: Condvar::new(),
        })
    }

    /// Lets time pass. Returns true if an operation has just become overdue.
    pub(crate) fn tick(&self) -> bool {
        let state = &mut *self.state.lock();
        state.now += 1;
        let is_overdue = state.running.values().any(|(_, last)| *last < state.now);
        let is_news = state.running.values().any(|(_, last)| *last == state.now - 1);
        if is_overdue || state.hung_at.is_some() && !state.running.is_empty() {
            state.hung_at = Some(state.now);
            self.changed.notify_all();
        }
        // Work that was stuck is outdated. It gets a whole tick to fail before the disk takes operations again.
        state.hung_at.take_if(|at| *at + 1 < state.now);
        is_news
    }

    pub(crate) fn hangs(&self) -> bool {
        self.state.lock().hung_at.is_some()
    }

    /// Returns true if an operation has taken more than a tick, so that other disks are the better choice.
    pub(crate) fn is_slow(&self) -> bool {
        let state = self.state.lock();
        state
            .running
            .values()
            .next()
            .is_some_and(|(first, _)| first + 1 < state.now)
    }

    fn run<T>(&self, extra_ticks: u64, operation: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        let _running = {
            let mut state = self.state.lock();
            self.changed.wait_while(&mut state, |state| {
                state.hung_at.is_none() && state.running.len() >= MAX_OPERATIONS
            });
            if state.hung_at.is_some() {
                return Err(ErrorKind::TimedOut.into());
            }
            state.started += 1;
            let (number, now) = (state.started, state.now);
            state
                .running
                .insert(number, (now, (now + extra_ticks).saturating_add(self.limit)));
            Operation(self, number)
        };
        // Network file systems have deadlines of their own.
        operation().inspect_err(|error| {
            if error.kind() == ErrorKind::TimedOut {
                let state = &mut *self.state.lock();
                state.hung_at = Some(state.now);
                self.changed.notify_all();
            }
        })
    }

    pub(super) fn watch<T>(self: &Arc<Self>, inner: T) -> Watched<T> {
        Watched {
            inner,
            watchdog: Arc::clone(self),
            written: AtomicU64::new(0),
        }
    }
}

/// A file system, file or lock whose operations have deadlines.
#[derive(Debug)]
pub(super) struct Watched<T> {
    inner: T,
    watchdog: Arc<Watchdog>,
    /// Bytes that a sync may have to write.
    written: AtomicU64,
}

impl<T> Watched<T> {
    fn run<R>(&self, operation: impl FnOnce(&T) -> io::Result<R>) -> io::Result<R> {
        self.watchdog.run(0, || operation(&self.inner))
    }
}

impl FileSystem for Watched<Arc<dyn FileSystem>> {
    fn create(&self, path: &Path) -> io::Result<Box<dyn OpenFile>> {
        Ok(Box::new(
            self.watchdog.watch(self.run(|files| files.create(path))?),
        ))
    }

    fn open(&self, path: &Path) -> io::Result<Box<dyn OpenFile>> {
        Ok(Box::new(self.watchdog.watch(self.run(|files| files.open(path))?)))
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn Lock>> {
        Ok(Box::new(self.watchdog.watch(self.run(|files| files.lock(path))?)))
    }

    fn size(&self, path: &Path) -> io::Result<u64> {
        self.run(|files| files.size(path))
    }

    fn revision(&self, path: &Path) -> io::Result<u64> {
        self.run(|files| files.revision(path))
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.run(|files| files.remove(path))
    }

    fn create_directory(&self, path: &Path) -> io::Result<()> {
        self.run(|files| files.create_directory(path))
    }

    fn list(&self, path: &Path) -> io::Result<Vec<OsString>> {
        self.run(|files| files.list(path))
    }

    fn sync_directory(&self, path: &Path) -> io::Result<()> {
        self.run(|files| files.sync_directory(path))
    }

    fn space(&self, path: &Path) -> io::Result<Space> {
        self.run(|files| files.space(path))
    }

    fn mount_level(&self, path: &Path) -> io::Result<usize> {
        self.run(|files| files.mount_level(path))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.run(|files| files.rename(from, to))
    }

    /// If the disk hangs, the caller's next operation fails.
    fn is_link(&self, path: &Path) -> bool {
        self.run(|files| Ok(files.is_link(path))).unwrap_or(false)
    }
}

impl OpenFile for Watched<Box<dyn OpenFile>> {
    fn size(&self) -> io::Result<u64> {
        self.run(|file| file.size())
    }

    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        self.run(|file| file.read_exact_at(buffer, offset))
    }

    fn write_all_at(&self, content: &[u8], offset: u64) -> io::Result<()> {
        self.written.fetch_add(content.len() as u64, Ordering::Relaxed);
        self.run(|file| file.write_all_at(content, offset))
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        self.run(|file| file.set_len(length))
    }

    fn sync(&self) -> io::Result<()> {
        self.watchdog
            .run(self.written.load(Ordering::Relaxed) / BYTES_PER_TICK, || {
                self.inner.sync()
            })
    }

    fn forget_cached(&self) -> io::Result<()> {
        self.run(|file| file.forget_cached())
    }

    fn file_system(&self) -> Option<u64> {
        self.run(|file| Ok(file.file_system())).ok()?
    }

    fn sync_all_handle(&self) -> Option<Box<dyn SyncAll>> {
        Some(Box::new(
            self.watchdog
                .watch(self.run(|file| Ok(file.sync_all_handle())).ok()??),
        ))
    }
}

impl SyncAll for Watched<Box<dyn SyncAll>> {
    fn sync(&self) -> io::Result<()> {
        self.run(|all| all.sync())
    }
}

impl Lock for Watched<Box<dyn Lock>> {
    fn is_in_place(&self) -> bool {
        self.run(|lock| Ok(lock.is_in_place())).unwrap_or(false)
    }
}

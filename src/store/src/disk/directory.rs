//! The chunks in one directory.

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::mem::{Discriminant, discriminant};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use rand::seq::IteratorRandom as _;
use zephyrfs_runtime::Random;
use zephyrfs_runtime::shared_syncs::SharedSync;

use super::error::DiskError;
use super::file_system::{FileSystem, OpenFile, Space, optional};
use super::incoming::Incoming;
use super::reader::ChunkReader;
use super::totals::{Totals, TotalsByPrefix};
use super::volume::{DAMAGED, Volume};
use super::watchdog::Watchdog;
use crate::chunk_id::ChunkId;

/// Share of a disk that stays free, as a divisor, and its maximum in bytes. File systems slow down when they are full.
const RESERVE_SHARE: u64 = 20;
const MAX_RESERVE: u64 = 1 << 30;

/// A disk with this many unreadable chunks has failed.
const MAX_UNREADABLE: usize = 10_000;
/// Number of moved chunks to remember. The disk must not count as failed if all are put back.
const MAX_MOVED: usize = MAX_UNREADABLE / 2;

/// File with the position of the scrub, and after it the number of damaged chunks that no sample covers yet.
const SCRUB: &str = "scrub";
const DAMAGE_OFFSET: u64 = 5;
/// File with the ids of bad copies that are still in place or may be put back, so that they do not count after a restart.
const UNREADABLE: &str = "unreadable";
/// Average number of chunks that a patrol lists. It keeps the load on a large disk low.
const PATROL_CHUNKS: u64 = 100;

/// Maximum number of checks between two attempts to read one of the unreadable chunks.
const MAX_RETRY_PAUSE: u64 = 64;

/// A directory with chunks, usually on its own disk.
#[derive(Debug)]
pub(crate) struct Directory {
    pub(crate) volume: Volume,
    pub(crate) watchdog: Arc<Watchdog>,
    /// The disk has hung, and has not passed a check since.
    has_hung: AtomicBool,
    /// Checks since a chunk last became unreadable.
    checks: AtomicU64,
    totals: TotalsByPrefix,
    /// Result of the last check. Chunks on other disks are served if possible, but they do not count as copies.
    is_usable: AtomicBool,
    /// Chunks have appeared or disappeared without a report to the coordinator.
    has_news: AtomicBool,
    /// Number of damaged chunks that were found since the disk last passed a sample.
    damaged: AtomicU64,
    /// Locked while that number is saved, so that the last write has the latest one.
    saving_damage: Mutex<()>,
    /// Bad copies that are still in place. They do not count.
    unreadable: Mutex<BTreeMap<ChunkId, Cause>>,
    /// Damaged chunks that were moved away. A file that is put in their place counts only once it was read.
    moved: Mutex<BTreeSet<ChunkId>>,
    /// Prefixes whose chunks could not be listed. Each patrol tries again.
    unlisted: Mutex<BTreeSet<u8>>,
    /// Prefixes that have lost chunks to damage or to another program. These may be put back, so the patrol lists them even if they are empty.
    changed: Mutex<BTreeSet<u8>>,
    patrol: Mutex<Patrol>,
    /// Kind of the problem that was logged last. Locked during a check.
    problem: Mutex<Option<Discriminant<DiskError>>>,
}

#[derive(Debug, Default)]
struct Patrol {
    /// The prefix that was listed last.
    prefix: u8,
    /// The same for prefixes without chunks. They have their own turns, so that they do not delay the others.
    empty_prefix: u8,
    /// Number of patrols before the next one lists chunks.
    pause: u64,
    /// Content of the file [`UNREADABLE`].
    saved: String,
}

/// Reason why a chunk cannot be read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Cause {
    /// It has the wrong permissions, or is behind a link. Trying again is cheap, so each check does.
    Forbidden,
    /// It was bad before a restart, before the disk recovered, or before it was moved away. The next patrol tries again.
    Earlier,
    /// Trying again may strain a failing disk, so it waits for a client, the scrub, another revision of the file, or a sign of recovery.
    Other { revision: Option<u64> },
}

/// A chunk that a scan found.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct StoredChunk {
    pub(crate) id: ChunkId,
    pub(crate) size: u64,
}

/// Result of reading a whole chunk, from the least to the most significant among several disks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Finding {
    Absent,
    /// The copy no longer counts.
    Damaged,
    Good {
        size: u64,
    },
}

impl Directory {
    /// Creates a directory that is unusable until it is checked.
    pub(crate) fn new(files: Arc<dyn FileSystem>, root: PathBuf, timeout: Duration, random: Random) -> Self {
        let watchdog = Watchdog::new(timeout);
        Self {
            volume: Volume::new(Arc::new(watchdog.watch(files)), root, random),
            watchdog,
            has_hung: AtomicBool::new(false),
            checks: AtomicU64::new(0),
            totals: TotalsByPrefix::unknown(),
            is_usable: AtomicBool::new(false),
            has_news: AtomicBool::new(false),
            damaged: AtomicU64::new(0),
            saving_damage: Mutex::default(),
            unreadable: Mutex::default(),
            moved: Mutex::default(),
            unlisted: Mutex::default(),
            changed: Mutex::default(),
            patrol: Mutex::default(),
            problem: Mutex::default(),
        }
    }

    /// Returns true if the disk could be used at the last check.
    pub(crate) fn is_usable(&self) -> bool {
        self.is_usable.load(Ordering::Relaxed)
    }

    /// Returns true if the disk can be used, and has not been unmounted since the last check.
    pub(crate) fn is_current(&self) -> bool {
        self.is_usable() && self.volume.is_present()
    }

    /// Returns true once if the coordinator needs an inventory.
    pub(crate) fn take_news(&self) -> bool {
        self.has_news.swap(false, Ordering::Relaxed)
    }

    /// Returns the number of damaged chunks that were found since the disk last passed a sample.
    pub(crate) fn damaged(&self) -> u64 {
        self.damaged.load(Ordering::Relaxed)
    }

    /// Returns true if the damage is no single case, so that the chunks that were not read yet are in doubt.
    pub(crate) fn is_rotting(&self) -> bool {
        self.damaged() > 1
    }

    /// Records that a sample found no damage beyond this number of chunks.
    pub(crate) fn pass_sample(&self, damaged: u64) {
        self.damaged.fetch_sub(damaged, Ordering::Relaxed);
        self.save_damage();
    }

    /// Without this, a restart would end the search for further damage, and the disk would count as healthy.
    fn save_damage(&self) {
        let _saving = self.saving_damage.lock();
        if let Err(error) = self.write_scrub(DAMAGE_OFFSET, &format!("{:016x}\n", self.damaged())) {
            tracing::warn!(%error, "Cannot record the damage of a disk, so a restart may forget it");
        }
    }

    /// Checks if the disk is there and can be written, and logs changes. The error says why it cannot be used.
    pub(crate) fn check(&self, node_id: &OnceLock<String>) -> Result<(), DiskError> {
        // An earlier check may be stuck with the lock.
        self.fail_if_hung()?;
        let mut logged = self.problem.lock();
        let checked = self.attach_and_probe(node_id);
        self.fail_if_hung()?;
        if checked.as_ref().is_err_and(DiskError::is_inconclusive) {
            return checked;
        }
        // A disk that disappears during its check would otherwise pass for a read-only one.
        if checked.is_err() {
            self.volume.detach_if_absent();
        }
        self.set_usable(checked.is_ok());
        let has_hung = self.has_hung.swap(false, Ordering::Relaxed);
        let disk = self.volume.root.display();
        match &checked {
            Err(DiskError::NotReady) => {}
            Err(error) if logged.replace(discriminant(error)) != Some(discriminant(error)) => {
                tracing::error!(%error, %disk, "A disk cannot be used; its chunks are copied elsewhere. Replace it, or mount it again");
            }
            Ok(()) if logged.take().is_some() || has_hung => {
                tracing::info!(%disk, "A disk can be used again");
                self.retry_unreadable();
            }
            Ok(()) | Err(_) => {}
        }
        checked
    }

    /// Takes a disk that hangs out of use.
    pub(crate) fn fail_if_hung(&self) -> Result<(), DiskError> {
        if !self.watchdog.hangs() {
            return Ok(());
        }
        if !self.has_hung.swap(true, Ordering::Relaxed) {
            tracing::error!(disk = %self.volume.root.display(), "A disk does not answer; its chunks are copied elsewhere. Check it and its cable, or raise --disk-timeout if it is only slow");
        }
        self.set_usable(false);
        Err(DiskError::Hung)
    }

    pub(crate) fn has_hung(&self) -> bool {
        self.has_hung.load(Ordering::Relaxed)
    }

    /// Has the next patrol read all unreadable chunks again.
    fn retry_unreadable(&self) {
        self.unreadable()
            .values_mut()
            .filter(|cause| **cause != Cause::Forbidden)
            .for_each(|cause| *cause = Cause::Earlier);
    }

    /// Tries one unreadable chunk, less and less often. Reads can fail and recover without any probe noticing.
    fn look_for_recovery(&self) -> Result<(), DiskError> {
        let checks = self.checks.fetch_add(1, Ordering::Relaxed) + 1;
        if checks < 2 || !checks.is_power_of_two() && !checks.is_multiple_of(MAX_RETRY_PAUSE) {
            return Ok(());
        }
        let unreadable = self.unreadable().clone().into_iter();
        let failed = unreadable.filter(|(_, cause)| matches!(cause, Cause::Other { .. }));
        let chosen = self.volume.random.draw(|rng| failed.choose(rng));
        if let Some((id, _)) = chosen
            && let Finding::Good { .. } = self.verify(id)?
        {
            self.retry_unreadable();
        }
        Ok(())
    }

    fn attach_and_probe(&self, node_id: &OnceLock<String>) -> Result<(), DiskError> {
        if self.volume.attach(node_id)? {
            self.set_usable(false);
            let damaged = self.read_scrub::<16>(DAMAGE_OFFSET).unwrap_or_default();
            self.damaged.fetch_max(damaged, Ordering::Relaxed);
            let saved = self.saved_unreadable().unwrap_or_else(|error| {
                tracing::warn!(%error, "Cannot read the list of bad chunks; the scrub will find them again");
                String::new()
            });
            *self.unreadable() = saved
                .lines()
                .filter_map(|id| Some((id.parse().ok()?, Cause::Earlier)))
                .take(MAX_UNREADABLE - 1)
                .collect();
            self.patrol.lock().saved = saved;
        }
        let unreadable = self.unreadable().clone();
        for (id, _) in unreadable
            .into_iter()
            .filter(|(_, cause)| *cause == Cause::Forbidden)
        {
            self.verify(id)?;
        }
        self.look_for_recovery()?;
        if self.unreadable().len() >= MAX_UNREADABLE {
            return Err(self.volume.error()(std::io::Error::other(
                "too many chunks cannot be read",
            )));
        }
        // The second attempt restores directories that the first one missed.
        match self.volume.probe().or_else(|_| self.volume.probe()) {
            // A full disk still keeps its chunks.
            Err(DiskError::Full) => Ok(()),
            probed => probed,
        }
    }

    fn saved_unreadable(&self) -> std::io::Result<String> {
        let Some(file) = optional(self.files().open(&self.volume.root.join(UNREADABLE)))? else {
            return Ok(String::new());
        };
        let mut text = vec![0; file.size()?.min(1 << 20) as usize];
        file.read_exact_at(&mut text, 0)?;
        Ok(String::from_utf8_lossy(&text).into_owned())
    }

    /// Looks for changes that other programs made, long before the scrub would, and saves the list of bad copies.
    pub(crate) fn patrol(&self) -> Result<(), DiskError> {
        self.count()?;
        let unlisted = self.unlisted.lock().clone();
        for prefix in unlisted {
            self.scan(prefix)?;
        }
        let unreadable = self.unreadable().clone();
        for (id, cause) in unreadable {
            let is_due = match cause {
                Cause::Forbidden => false,
                Cause::Earlier => true,
                Cause::Other { revision } => revision != self.revision_of(id),
            };
            if is_due {
                self.verify(id)?;
            }
        }
        let changed = self.changed.lock().clone();
        let patrol = &mut *self.patrol.lock();
        let after = |last: u8| (0..=u8::MAX).map(move |step| last.wrapping_add(1).wrapping_add(step));
        let is_in_use = |prefix: &u8| {
            changed.contains(prefix) || self.totals.of(*prefix).is_some_and(|totals| totals.chunks > 0)
        };
        if let Some(prefix) = after(patrol.empty_prefix).find(|prefix| !is_in_use(prefix)) {
            patrol.empty_prefix = prefix;
            self.scan(prefix)?;
        }
        if patrol.pause > 0 {
            patrol.pause -= 1;
        } else if let Some(prefix) = after(patrol.prefix).find(is_in_use) {
            // A difference causes an inventory, which finds all others.
            (patrol.prefix, patrol.pause) = (prefix, self.scan(prefix)?.len() as u64 / PATROL_CHUNKS);
        }
        let mut bad: Vec<_> = self.unreadable().keys().copied().collect();
        bad.extend(self.moved.lock().iter());
        let text: String = bad.iter().map(|id| format!("{id}\n")).collect();
        if text != patrol.saved {
            let mut file = self.volume.begin()?;
            file.write(text.as_bytes())?;
            file.sync()?;
            file.rename(&self.volume.root.join(UNREADABLE))?;
            patrol.saved = text;
        }
        Ok(())
    }

    fn set_usable(&self, is_usable: bool) {
        if self.is_usable() != is_usable {
            if is_usable {
                self.totals.forget();
            }
            self.is_usable.store(is_usable, Ordering::Relaxed);
            self.has_news.store(true, Ordering::Relaxed);
        }
    }

    /// Returns the space for new chunks.
    pub(crate) fn space(&self) -> Result<Space, DiskError> {
        let mut space = self
            .files()
            .space(&self.volume.root)
            .map_err(self.volume.error())?;
        space.available = space
            .available
            .saturating_sub((space.total / RESERVE_SHARE).min(MAX_RESERVE));
        Ok(space)
    }

    /// Returns the number and size of the chunks; `None` before they are counted.
    pub(crate) fn totals(&self) -> Option<Totals> {
        self.totals.sum()
    }

    /// Counts the chunks unless their totals are known.
    pub(crate) fn count(&self) -> Result<(), DiskError> {
        for prefix in 0..=u8::MAX {
            if self.totals.of(prefix).is_none() {
                self.scan(prefix)?;
            }
        }
        Ok(())
    }

    /// Gives a durable chunk its name, which [`Self::sync_name`] makes durable. Replaces an existing copy, which may be damaged.
    pub(crate) fn place(&self, id: ChunkId, incoming: Incoming) -> Result<(), DiskError> {
        self.change(id, || {
            // A directory with its name would keep the chunk out for good.
            let path = self.path_of(id);
            if self.files().size(&path).is_err() && self.files().list(&path).is_ok() {
                let aside = self.volume.root.join(DAMAGED).join(format!("{id}.directory"));
                self.files()
                    .rename(&path, &aside)
                    .map_err(DiskError::at(&aside))?;
                tracing::warn!(to = %aside.display(), "Moved a directory that occupied a chunk's path");
            }
            self.volume.place(incoming, id.prefix(), &id.to_string())?;
            self.unreadable().remove(&id);
            self.moved.lock().remove(&id);
            Ok(())
        })
    }

    /// Makes the name of a chunk durable.
    pub(crate) fn sync_name(&self, id: ChunkId, shared: &SharedSync) -> Result<(), DiskError> {
        let directory = self.volume.directory_of(id.prefix());
        shared
            .or_own(|| self.files().sync_directory(&directory))
            .map_err(DiskError::at(&directory))?;
        if self.volume.is_present() {
            Ok(())
        } else {
            Err(self.volume.missing())
        }
    }

    /// Returns the size of a chunk; `None` if there is no copy that counts.
    pub(crate) fn size_of(&self, id: ChunkId) -> Option<u64> {
        self.files()
            .size(&self.path_of(id))
            .ok()
            .filter(|_| !self.is_unreadable(id) && self.refuse_links(id).is_ok())
    }

    /// Returns true if the last attempt to verify a chunk failed.
    pub(crate) fn is_unreadable(&self, id: ChunkId) -> bool {
        self.unreadable().contains_key(&id)
    }

    /// Returns true if chunks may be intact, but the node cannot list them or may not read them.
    pub(crate) fn has_hidden_chunks(&self) -> bool {
        let is_forbidden = |cause: &Cause| *cause == Cause::Forbidden;
        !self.unlisted.lock().is_empty() || self.unreadable().values().any(is_forbidden)
    }

    /// Opens a chunk; `None` if it is not here.
    pub(crate) fn read(&self, id: ChunkId) -> Result<Option<ChunkReader>, DiskError> {
        let reader = self.open(id)?.map(|file| ChunkReader::new(id, file));
        reader.transpose().map_err(DiskError::at(&self.path_of(id)))
    }

    fn open(&self, id: ChunkId) -> Result<Option<Box<dyn OpenFile>>, DiskError> {
        let path = self.path_of(id);
        let file = optional(self.files().open(&path)).map_err(DiskError::at(&path))?;
        file.map(|file| self.refuse_links(id).map(|()| file)).transpose()
    }

    fn refuse_links(&self, id: ChunkId) -> Result<(), DiskError> {
        self.volume.refuse_link(&self.volume.directory_of(id.prefix()))?;
        self.volume.refuse_link(&self.path_of(id))
    }

    /// Reads a whole chunk. A damaged one is moved away, where an operator can still look at it.
    pub(crate) fn verify(&self, id: ChunkId) -> Result<Finding, DiskError> {
        let (path, revision) = (self.path_of(id), self.revision_of(id));
        let read = || -> Result<Finding, DiskError> {
            let Some(mut reader) = self.read(id)? else {
                return Ok(Finding::Absent);
            };
            reader.verify().map_err(DiskError::at(&path))?;
            Ok(Finding::Good { size: reader.size() })
        };
        let error = match read().or_else(|_| read()) {
            Ok(finding) => {
                if self.is_unreadable(id) {
                    self.change(id, || self.unreadable().remove(&id));
                    self.has_news.store(true, Ordering::Relaxed);
                }
                return Ok(finding);
            }
            Err(error) if error.is_inconclusive() => return Err(error),
            Err(error) => error,
        };
        // After any other error, the content may be good, and the last copy.
        let is_wrong = error.is(ErrorKind::InvalidData);
        let aside = self.volume.root.join(DAMAGED).join(id.to_string());
        let (is_new, is_forbidden) = (!self.is_unreadable(id), error.is_forbidden());
        self.change(id, || {
            let is_moved = is_wrong
                && self.is_current()
                && self
                    .files()
                    .rename(&path, &aside)
                    .map_err(DiskError::at(&aside))
                    .inspect_err(|error| self.volume.note_failure(error))
                    .is_ok();
            if is_moved {
                self.unreadable().remove(&id);
                self.changed.lock().insert(id.prefix());
                let mut moved = self.moved.lock();
                if moved.len() < MAX_MOVED {
                    moved.insert(id);
                }
            } else {
                self.note_unreadable(id, &error, revision);
            }
        });
        if !is_new {
            return Ok(Finding::Absent);
        }
        if is_forbidden {
            // A reported removal would make the coordinator forget the copy. After an inventory, it only misses it.
            self.has_news.store(true, Ordering::Relaxed);
            return Ok(Finding::Absent);
        }
        tracing::error!(%error, chunk_id = %id, "A chunk is damaged, and is replaced if another node has it; if this happens often, replace the disk");
        self.damaged.fetch_add(1, Ordering::Relaxed);
        self.save_damage();
        Ok(Finding::Damaged)
    }

    /// Stops counting a copy that stays in place.
    fn note_unreadable(&self, id: ChunkId, error: &DiskError, revision: Option<u64>) {
        let cause = if error.is_forbidden() {
            Cause::Forbidden
        } else {
            self.volume.suspect(id.prefix());
            Cause::Other { revision }
        };
        if cause == Cause::Forbidden && !self.has_hidden_chunks() {
            tracing::error!(%error, "No permission to read chunks, so they are copied from other nodes; they must be real files with the right owner and permissions");
        }
        let mut unreadable = self.unreadable();
        if unreadable.len() < MAX_UNREADABLE && unreadable.insert(id, cause).is_none() {
            self.checks.store(0, Ordering::Relaxed);
        }
    }

    /// Deletes a chunk. Returns false if it is not here.
    pub(crate) fn delete(&self, id: ChunkId) -> Result<bool, DiskError> {
        let path = self.path_of(id);
        // A read-only disk refuses to delete even what it does not have.
        if optional(self.files().size(&path))
            .map_err(DiskError::at(&path))?
            .is_none()
        {
            return Ok(false);
        }
        let deleted = self.volume.refuse_link(&self.volume.directory_of(id.prefix()));
        deleted
            .and_then(|()| {
                self.change(id, || self.files().remove(&path))
                    .map_err(DiskError::at(&path))
            })
            .inspect_err(|_| self.volume.suspect(id.prefix()))?;
        Ok(true)
    }

    /// Deletes a chunk that was just verified in `kept`.
    pub(crate) fn delete_duplicate(&self, id: ChunkId, kept: &Self) -> Result<(), DiskError> {
        kept.sync_name(id, &SharedSync::default())?;
        // A union mount can make both paths lead to one file. So the other copy must survive a move of this one.
        let path = self.path_of(id);
        let moved = path.with_extension("duplicate");
        let deleted = self.change(id, || {
            self.files().rename(&path, &moved)?;
            match kept.read(id) {
                Ok(Some(_)) => self.files().remove(&moved),
                Ok(None) | Err(_) => self.files().rename(&moved, &path),
            }
        });
        deleted.map_err(DiskError::at(&path))?;
        self.sync_name(id, &SharedSync::default())
    }

    /// Changes a chunk, and keeps the totals correct.
    fn change<T>(&self, id: ChunkId, change: impl FnOnce() -> T) -> T {
        let _unchanging = self.totals.lock(id.prefix());
        let before = self.size_of(id);
        let result = change();
        let after = self.size_of(id);
        if let Some(Totals { chunks, bytes }) = &mut *self.totals.of(id.prefix()) {
            *chunks = (*chunks + u64::from(after.is_some())).saturating_sub(before.is_some().into());
            *bytes = (*bytes + after.unwrap_or_default()).saturating_sub(before.unwrap_or_default());
        }
        result
    }

    /// Lists the chunks that count and whose ids begin with this byte. Fails only if the process is overloaded or the disk hangs.
    pub(crate) fn scan(&self, prefix: u8) -> Result<Vec<StoredChunk>, DiskError> {
        if !self.is_usable() {
            return Ok(Vec::new());
        }
        let _unchanging = self.totals.lock(prefix);
        let chunks = match self.list(prefix) {
            _ if !self.volume.is_present() => Vec::new(),
            Err(error) if error.is_inconclusive() => return Err(error),
            Err(error) if !error.is(ErrorKind::NotFound) => {
                if self.unlisted.lock().insert(prefix) {
                    tracing::warn!(%error, "Cannot list chunks; they are copied from other nodes");
                }
                Vec::new()
            }
            listed => {
                self.unlisted.lock().remove(&prefix);
                listed.unwrap_or_else(|error| {
                    tracing::warn!(%error, "A directory of chunks was deleted");
                    self.volume.note_failure(&error);
                    Vec::new()
                })
            }
        };
        let found = Totals {
            chunks: chunks.len() as u64,
            bytes: chunks.iter().map(|chunk| chunk.size).sum(),
        };
        if self
            .totals
            .of(prefix)
            .replace(found)
            .is_some_and(|expected| expected != found)
        {
            self.changed.lock().insert(prefix);
            self.has_news.store(true, Ordering::Relaxed);
        }
        Ok(chunks)
    }

    fn list(&self, prefix: u8) -> Result<Vec<StoredChunk>, DiskError> {
        let directory = self.volume.directory_of(prefix);
        let names = self.files().list(&directory).map_err(DiskError::at(&directory))?;
        // Other files are none of ours.
        let ids = names
            .iter()
            .filter_map(|name| name.to_str()?.parse::<ChunkId>().ok());
        let mut chunks = Vec::new();
        for id in ids.filter(|id| id.prefix() == prefix && !self.is_unreadable(*id)) {
            if self.moved.lock().remove(&id) {
                self.unreadable().insert(id, Cause::Earlier);
                continue;
            }
            // A wrong owner usually affects many chunks, and only opening each one finds them all.
            let path = self.path_of(id);
            let size = |file: Box<dyn OpenFile>| file.size().map_err(DiskError::at(&path));
            match self.open(id).and_then(|file| file.map(size).transpose()) {
                Ok(size) => chunks.extend(size.map(|size| StoredChunk { id, size })),
                Err(error) if error.is_inconclusive() => return Err(error),
                Err(error) => {
                    if !error.is_forbidden() {
                        tracing::warn!(%error, "Cannot open a chunk; it is copied from another node");
                    }
                    self.note_unreadable(id, &error, self.revision_of(id));
                }
            }
        }
        Ok(chunks)
    }

    /// Lists the chunks to scrub whose ids begin with this byte. Unreadable ones get another attempt.
    pub(crate) fn to_scrub(&self, prefix: u8) -> Result<Vec<ChunkId>, DiskError> {
        let mut ids: Vec<_> = self.scan(prefix)?.iter().map(|chunk| chunk.id).collect();
        ids.extend(self.unreadable().keys().filter(|id| id.prefix() == prefix));
        Ok(ids)
    }

    /// Returns the [position](ChunkId::position) at which the scrub continues; `None` if it is unknown.
    pub(crate) fn scrub_position(&self) -> Option<u16> {
        self.read_scrub::<4>(0)?.try_into().ok()
    }

    /// Losing this write only repeats some work.
    pub(crate) fn save_scrub_position(&self, position: u16) -> Result<(), DiskError> {
        self.write_scrub(0, &format!("{position:04x}\n"))
    }

    /// Reads a hexadecimal number from the file [`SCRUB`].
    fn read_scrub<const DIGITS: usize>(&self, offset: u64) -> Option<u64> {
        let mut digits = [0; DIGITS];
        let file = self.files().open(&self.volume.root.join(SCRUB)).ok()?;
        file.read_exact_at(&mut digits, offset).ok()?;
        u64::from_str_radix(str::from_utf8(&digits).ok()?, 16).ok()
    }

    /// Overwrites a part of that file in place, which also works on a full disk.
    fn write_scrub(&self, offset: u64, text: &str) -> Result<(), DiskError> {
        if !self.is_current() {
            return Err(self.volume.missing());
        }
        let file = self.files().create(&self.volume.root.join(SCRUB));
        file.and_then(|file| file.write_all_at(text.as_bytes(), offset))
            .map_err(self.volume.error())
    }

    fn files(&self) -> &dyn FileSystem {
        &*self.volume.files
    }

    fn unreadable(&self) -> MutexGuard<'_, BTreeMap<ChunkId, Cause>> {
        self.unreadable.lock()
    }

    fn revision_of(&self, id: ChunkId) -> Option<u64> {
        self.files().revision(&self.path_of(id)).ok()
    }

    fn path_of(&self, id: ChunkId) -> PathBuf {
        self.volume.directory_of(id.prefix()).join(id.to_string())
    }
}

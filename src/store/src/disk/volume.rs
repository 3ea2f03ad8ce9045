//! Finds out which disk is behind a data directory, and if it can be written.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use parking_lot::{Mutex, MutexGuard};
use rand::RngExt as _;
use zephyrfs_agent::SeenState;
use zephyrfs_runtime::Random;

use super::error::DiskError;
use super::file_system::{FileSystem, Lock};
use super::identity::Identity;
use super::incoming::{INCOMING, Incoming};
use super::marks::marked_by;
use super::mount::Mount;

/// Directory of damaged chunks.
pub(super) const DAMAGED: &str = "damaged";

/// An operator creates this file to accept a directory that looks like a missing disk.
pub(crate) const NEW_DISK: &str = "new-disk";
/// The process that uses the directory locks this file.
pub(crate) const LOCK: &str = "lock";
/// File with the newest state of the cluster that the node has seen.
const SEEN: &str = "seen";

/// A data directory. Disks come and go behind it.
#[derive(Debug)]
pub(crate) struct Volume {
    pub(super) files: Arc<dyn FileSystem>,
    pub(super) root: PathBuf,
    pub(super) random: Random,
    /// Never locked during I/O.
    state: Mutex<State>,
    /// Held while the identity is read and written again.
    changing_identity: Mutex<()>,
}

#[derive(Debug, Default)]
struct State {
    attached: Option<Arc<Attached>>,
    /// A disk was attached since the process started.
    was_attached: bool,
    /// All subdirectories exist durably.
    is_prepared: bool,
    /// A directory of chunks that refused a file. It is probed until it accepts one.
    failed_prefix: Option<u8>,
    /// The last such probe could be written, but not read.
    fails_reads: bool,
    /// A disk here has had shards since the process started.
    may_have_shards: bool,
    /// The last known disk; `None` until the coordinator was asked for it.
    former: Option<Mount>,
}

/// A disk of this node that this process has locked.
#[derive(Debug)]
struct Attached {
    identity: Identity,
    mount: Mount,
    lock: Box<dyn Lock>,
    /// Lock of the directory of chunks, once that exists.
    chunks_lock: Mutex<Option<Box<dyn Lock>>>,
    /// Its format for shards is durable.
    allows_shards: AtomicBool,
}

impl Volume {
    pub(super) fn new(files: Arc<dyn FileSystem>, root: PathBuf, random: Random) -> Self {
        Self {
            files,
            root,
            random,
            state: Mutex::default(),
            changing_identity: Mutex::default(),
        }
    }

    pub(crate) fn root(&self) -> &Path {
        &self.root
    }

    /// Sets the disk that the directory had before this process started.
    pub(crate) fn recall(&self, former: Mount) {
        self.state().former = Some(former);
    }

    /// Returns the last known disk.
    pub(crate) fn mount(&self) -> Mount {
        self.state().former.clone().unwrap_or_default()
    }

    /// Returns the cluster that the disk named when it was attached; `None` without a disk.
    pub(crate) fn cluster_id(&self) -> Option<String> {
        Some(self.attached()?.identity.cluster_id.clone())
    }

    /// Records the cluster that the node registered in.
    pub(crate) fn set_cluster(&self, cluster_id: &str) -> Result<(), DiskError> {
        let _changing = self.changing_identity.lock();
        match Identity::read(&*self.files, &self.root)? {
            Some(found) if found.cluster_id != cluster_id && self.is_present() => {
                found.in_cluster(cluster_id).write(&self.files, &self.root)
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Raises the format of the disk, before its first shard gets its name.
    pub(super) fn allow_shards(&self) -> Result<(), DiskError> {
        let disk = self.attached().ok_or_else(|| self.missing())?;
        if disk.allows_shards.load(Ordering::Relaxed) {
            return Ok(());
        }
        let _changing = self.changing_identity.lock();
        let found = Identity::read(&*self.files, &self.root)?.filter(|_| disk.lock.is_in_place());
        found
            .ok_or_else(|| self.missing())?
            .with_shards()
            .write(&self.files, &self.root)?;
        disk.allows_shards.store(true, Ordering::Relaxed);
        self.note_shards();
        Ok(())
    }

    /// Records that the disk has shards. Its format may not say so, if an operator has deleted its identity.
    pub(super) fn note_shards(&self) {
        self.state().may_have_shards = true;
    }

    /// Returns false if it is pointless to look for shards.
    pub(crate) fn may_have_shards(&self) -> bool {
        self.state().may_have_shards
    }

    /// Reads the file [`SEEN`]; `None` if it is missing, damaged or about another cluster.
    pub(crate) fn seen(&self, cluster_id: &str) -> Option<SeenState> {
        let mut line = seen_line(cluster_id, SeenState::default()).into_bytes();
        self.files
            .open(&self.root.join(SEEN))
            .ok()?
            .read_exact_at(&mut line, 0)
            .ok()?;
        let mut numbers = str::from_utf8(&line)
            .ok()?
            .split(' ')
            .map(|text| text.parse().ok());
        let seen = SeenState {
            time: numbers.next()??,
            index: numbers.next()??,
        };
        (seen_line(cluster_id, seen).as_bytes() == line).then_some(seen)
    }

    /// Overwrites the file in place, which also works on a full disk.
    pub(crate) fn save_seen(&self, cluster_id: &str, seen: SeenState) -> Result<(), DiskError> {
        if !self.is_present() {
            return Err(self.missing());
        }
        let file = self.files.create(&self.root.join(SEEN));
        file.and_then(|file| file.write_all_at(seen_line(cluster_id, seen).as_bytes(), 0))
            .map_err(self.error())
    }

    /// Returns true if the directory leads to the attached disk right now.
    pub(crate) fn is_present(&self) -> bool {
        self.attached().is_some_and(|disk| disk.lock.is_in_place())
    }

    /// Releases the disk if the directory no longer leads to it.
    pub(super) fn detach_if_absent(&self) {
        if !self.is_present() {
            self.state().attached = None;
        }
    }

    /// Returns true if the directory may have been in use, so that the node may have an id.
    pub(crate) fn may_have_identity(&self) -> bool {
        !matches!(self.examine(), Ok((None, _)))
    }

    /// Attaches the disk that is there now, if it belongs to this node or is new. Returns true unless it was attached already.
    /// The first disk with an identity sets `node_id`.
    pub(super) fn attach(&self, node_id: &OnceLock<String>) -> Result<bool, DiskError> {
        let examined = self.examine();
        let kept = self.attached().filter(|disk| match &examined {
            Ok((Some(found), _)) => found.disk_id == disk.identity.disk_id && disk.lock.is_in_place(),
            Ok((None, _)) => false,
            Err(error) => error.is_inconclusive(),
        });
        // This releases the lock of a disk that is gone, so that it can be mounted again.
        self.state().attached.clone_from(&kept);
        let (found, level) = examined?;
        let is_other = kept.is_none();
        let disk = match kept {
            Some(disk) => disk,
            None => Arc::new(self.claim(found, level, node_id)?),
        };
        self.lock_chunks(&disk)?;
        let mut state = self.state();
        if let Some(former) = &mut state.former {
            former.clone_from(&disk.mount);
        }
        state.is_prepared &= !is_other;
        state.was_attached = true;
        state.may_have_shards |= disk.identity.allows_shards();
        state.attached = Some(disk);
        Ok(is_other)
    }

    /// Fails if a link leads to the chunks of another node. Each would take the other's copy for a second one, and delete it.
    fn lock_chunks(&self, disk: &Attached) -> Result<(), DiskError> {
        let (path, mut held) = (self.root.join("chunks"), disk.chunks_lock.lock());
        if held.as_ref().is_some_and(|lock| lock.is_in_place()) {
            return Ok(());
        }
        *held = None;
        match self
            .files
            .list(&path)
            .and_then(|_| self.files.lock(&path.join(".")))
        {
            Ok(lock) => *held = Some(lock),
            Err(error) if error.kind() == ErrorKind::WouldBlock => return Err(DiskError::InUse { path }),
            // It may not exist yet, and some network file systems cannot lock directories.
            Err(error) => {
                tracing::debug!(%error, path = %path.display(), "Cannot lock the directory of chunks")
            }
        }
        Ok(())
    }

    /// Returns the identity and the mount level of what is there now, unless that shows that the disk is missing.
    fn examine(&self) -> Result<(Option<Identity>, usize), DiskError> {
        let level = self.files.mount_level(&self.root).map_err(self.error())?;
        let found = Identity::read(&*self.files, &self.root)?;
        let is_accepted = self.is_accepted();
        let mount = Mount::new(level, found.as_ref().map_or("", |found| &found.disk_id));
        let state = self.state();
        let is_missing = match &state.former {
            None if found.is_none() => return Err(DiskError::NotReady),
            None => false,
            Some(former) => mount.is_below(former) || (found.is_none() && state.was_attached),
        };
        if is_missing && !is_accepted {
            return Err(self.missing());
        }
        Ok((found, level))
    }

    /// Fails unless an earlier examination still holds.
    fn confirm(&self, examined: &(Option<Identity>, usize)) -> Result<(), DiskError> {
        if self.examine()? != *examined {
            return Err(DiskError::NotReady);
        }
        Ok(())
    }

    fn is_accepted(&self) -> bool {
        self.files.size(&self.root.join(NEW_DISK)).is_ok()
    }

    fn claim(
        &self,
        found: Option<Identity>,
        level: usize,
        node_id: &OnceLock<String>,
    ) -> Result<Attached, DiskError> {
        let identity = match &found {
            Some(found) => found.clone(),
            None => Identity::new(
                node_id.get().ok_or(DiskError::NotReady)?,
                self.random.draw(|random| random.random()),
            ),
        };
        let node = node_id.get_or_init(|| identity.node_id.clone());
        if identity.node_id != *node {
            return Err(DiskError::ForeignDisk {
                path: self.root.clone(),
                owner: identity.node_id,
                node: node.clone(),
            });
        }
        let is_new = found.is_none();
        let examined = (found, level);
        // The disk may have gone since, and nothing may be created below its mount point.
        self.confirm(&examined)?;
        if is_new {
            let incoming = std::path::absolute(self.root.join(INCOMING));
            incoming
                .and_then(|path| self.create_durably(&path))
                .map_err(self.error())?;
        }
        let lock = self
            .files
            .lock(&self.root.join(LOCK))
            .map_err(|error| match error.kind() {
                ErrorKind::WouldBlock => DiskError::InUse {
                    path: self.root.clone(),
                },
                _ => self.error()(error),
            })?;
        // Another disk may have been mounted in the meantime.
        self.confirm(&examined)?;
        if is_new {
            identity.write(&self.files, &self.root)?;
            tracing::info!(disk = %self.root.display(), "New disk");
        }
        Ok(Attached {
            mount: Mount::new(level, &identity.disk_id),
            allows_shards: identity.allows_shards().into(),
            identity,
            lock,
            chunks_lock: Mutex::default(),
        })
    }

    /// Creates a directory with its parents.
    fn create_durably(&self, path: &Path) -> io::Result<()> {
        let Some(parent) = path.parent() else {
            return Ok(());
        };
        match self.files.create_directory(path) {
            Err(error) if error.kind() == ErrorKind::NotFound => {
                self.create_durably(parent)?;
                self.files.create_directory(path)?;
            }
            created => created?,
        }
        self.files.sync_directory(parent)
    }

    /// Tests if the attached disk can be written.
    pub(super) fn probe(&self) -> Result<(), DiskError> {
        if !self.state().is_prepared {
            // The directories may be missing because the whole disk is.
            if !self.is_present() {
                return Err(self.missing());
            }
            self.prepare().map_err(self.error())?;
            let mut state = self.state();
            state.is_prepared = true;
            // Only a move shows that the chunks are on another file system.
            state.failed_prefix.get_or_insert(0);
        }
        // The acceptance must not cover a later absence of the disk.
        if self.is_accepted() && self.state().former.is_some() {
            self.files
                .remove(&self.root.join(NEW_DISK))
                .map_err(self.error())?;
        }
        let mut probe = self.begin()?;
        probe.write(b"probe")?;
        probe.sync()?;
        let Some(prefix) = self.state().failed_prefix.take() else {
            return Ok(());
        };
        let path = self.place(probe, prefix, "probe")?;
        // Otherwise a disk that takes writes but returns nothing would get the same copies again and again.
        let read = self
            .files
            .open(&path)
            .and_then(|file| file.read_exact_at(&mut [0], 0));
        self.state().fails_reads = read.is_err();
        let removed = self.files.remove(&path);
        read.inspect_err(|_| self.suspect(prefix))
            .and(removed)
            .map_err(DiskError::at(&path))
    }

    /// Returns true if the attached disk is still there, needs no probe, and is not mounted read-only. The kernel's caches can
    /// answer all of that.
    pub(super) fn looks_sound(&self) -> bool {
        let needs_probe = {
            let state = self.state();
            !state.is_prepared || state.failed_prefix.is_some()
        };
        let Some(disk) = self.attached().filter(|_| !needs_probe) else {
            return false;
        };
        let is_same =
            matches!(self.examine(), Ok((Some(found), _)) if found.disk_id == disk.identity.disk_id);
        // Opening a file for writing changes nothing.
        is_same && disk.lock.is_in_place() && self.files.create(&self.root.join(SEEN)).is_ok()
    }

    /// Returns true if the disk is there, and is not known to fail all reads.
    pub(crate) fn may_be_read(&self) -> bool {
        let state = self.state();
        state.attached.is_some() && !state.fails_reads
    }

    /// Moves a complete file into a directory of chunks, and returns its path.
    pub(super) fn place(&self, file: Incoming, prefix: u8, name: &str) -> Result<PathBuf, DiskError> {
        let path = self.directory_of(prefix).join(name);
        let placed = self.refuse_link(&self.directory_of(prefix));
        placed.and_then(|()| file.rename(&path)).inspect_err(|error| {
            self.note_failure(error);
            self.suspect(prefix);
        })?;
        Ok(path)
    }

    /// Fails for a symbolic link or a mount point. It may lead to the copy of another node, which would then count twice.
    pub(super) fn refuse_link(&self, path: &Path) -> Result<(), DiskError> {
        if self.files.is_link(path) {
            return Err(DiskError::Link {
                path: path.to_owned(),
            });
        }
        Ok(())
    }

    /// Makes the next probes include a directory of chunks that refused a change or a read.
    pub(super) fn suspect(&self, prefix: u8) {
        self.state().failed_prefix = Some(prefix);
    }

    /// Creates missing directories, and deletes incomplete chunks. Needs no space on a disk that was in use.
    fn prepare(&self) -> io::Result<()> {
        let [incoming, damaged, chunks] = [INCOMING, DAMAGED, "chunks"].map(|name| self.root.join(name));
        self.files.create_directory(&incoming)?;
        let names = self.files.list(&incoming)?;
        for name in names.into_iter().filter(|name| marked_by(name).is_none()) {
            if let Err(error) = self.files.remove(&incoming.join(name)) {
                tracing::debug!(%error, "Cannot delete an incomplete chunk");
            }
        }
        if let Err(error) = self.files.create_directory(&damaged) {
            tracing::warn!(%error, path = %damaged.display(), "Cannot create a directory, so damaged chunks stay in place");
        }
        self.files.create_directory(&chunks)?;
        for prefix in 0..=u8::MAX {
            self.files.create_directory(&self.directory_of(prefix))?;
        }
        // Otherwise a power cut could take a directory with its chunks.
        self.files.sync_directory(&chunks)?;
        self.files.sync_directory(&self.root)
    }

    /// Begins a new file on the attached disk.
    pub(crate) fn begin(&self) -> Result<Incoming, DiskError> {
        if !self.is_present() {
            return Err(self.missing());
        }
        if !self.state().is_prepared {
            return Err(DiskError::NotReady);
        }
        Incoming::create(&self.files, &self.root).inspect_err(|error| self.note_failure(error))
    }

    /// Makes the next probe restore the subdirectories if an error shows that one was deleted.
    pub(super) fn note_failure(&self, error: &DiskError) {
        if error.is(ErrorKind::NotFound) {
            self.state().is_prepared = false;
        }
    }

    pub(super) fn directory_of(&self, prefix: u8) -> PathBuf {
        self.root.join(format!("chunks/{prefix:02x}"))
    }

    pub(super) fn missing(&self) -> DiskError {
        DiskError::Missing {
            path: self.root.clone(),
        }
    }

    pub(crate) fn error(&self) -> impl Fn(io::Error) -> DiskError {
        DiskError::at(&self.root)
    }

    fn attached(&self) -> Option<Arc<Attached>> {
        self.state().attached.clone()
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }
}

/// Returns a line of fixed length. Its checksum covers the cluster too.
fn seen_line(cluster_id: &str, SeenState { time, index }: SeenState) -> String {
    let checksum = blake3::hash(format!("{cluster_id} {time} {index}").as_bytes()).to_hex();
    format!("{time:020} {index:020} {checksum:.16}\n")
}

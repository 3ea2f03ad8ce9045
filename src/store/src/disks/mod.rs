//! All disks of the node. A failure of one does not affect the others.

mod deadlines;

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use rand::RngExt as _;
use rand::seq::IndexedRandom as _;
use tokio::sync::watch;
use zephyrfs_agent::SeenState;
use zephyrfs_proto::capability::DiskFault;
use zephyrfs_runtime::Random;
use zephyrfs_runtime::direct::Block;
use zephyrfs_runtime::files::OpenFile;
use zephyrfs_runtime::panics::Panicked;
use zephyrfs_runtime::shared_syncs::{Batches, NewFile, SharedSync, Syncs, finish_alone};

use crate::chunk_id::ChunkId;
use crate::copy_name::CopyName;
use crate::disk::{
    ChunkReader, Directory, DiskError, FileSystem, Finding, Incoming, Mounts, PART, StoredChunk, TICK,
};

/// The disks of the node.
#[derive(Debug)]
pub(crate) struct Disks {
    files: Arc<dyn FileSystem>,
    directories: Vec<Arc<Directory>>,
    /// One for each directory.
    batches: Vec<Arc<Batches<ReceivedChunk>>>,
    /// Set before the first disk can be used.
    node_id: OnceLock<String>,
    /// Limit for the size of all chunks, in bytes.
    max_size: Option<u64>,
    /// Bytes of chunks that are being written.
    reserved: parking_lot::Mutex<u64>,
    /// Shared while such a chunk gets its name. Meanwhile it may count as reserved and as stored.
    placing: parking_lot::RwLock<()>,
    /// Changes when an operation of a disk misses its deadline.
    hangs: watch::Sender<()>,
    /// Cluster that this process has registered in.
    cluster: parking_lot::Mutex<String>,
    pub(crate) random: Random,
}

/// A new chunk, and the disk that it is written to.
#[derive(Debug)]
pub(crate) struct NewChunk {
    directory: Arc<Directory>,
    incoming: Incoming,
    reservation: Reservation,
}

/// A new chunk, and the rest of its content.
#[derive(Debug)]
pub(crate) struct ReceivedChunk {
    pub(crate) id: CopyName,
    pub(crate) chunk: NewChunk,
    pub(crate) rest: Vec<Bytes>,
    /// The chunk gets a mark before its name, so that no scan finds it without one.
    pub(crate) is_fresh: bool,
}

/// A part of the maximum size, held until it is dropped.
#[derive(Debug)]
struct Reservation {
    disks: Arc<Disks>,
    /// Size of the copy that the chunk replaces.
    replaced: u64,
    bytes: u64,
}

/// Space and content of all usable disks.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct DiskUsage {
    pub(crate) chunks: u64,
    /// Size of the chunks in bytes.
    pub(crate) used: u64,
    /// Space for new chunks in bytes.
    pub(crate) available: u64,
    /// Space that the node offers in bytes, including the used one.
    pub(crate) capacity: u64,
}

impl Disks {
    /// Opens the directories that have a disk of this node. Empty ones wait for [`Self::recall`]. Without `id`, the disks decide.
    pub(crate) fn open(
        files: &Arc<dyn FileSystem>,
        roots: &[PathBuf],
        id: Option<&str>,
        max_size: Option<u64>,
        timeout: Duration,
        random: Random,
    ) -> Result<Arc<Self>, DiskError> {
        let disks = Arc::new(Self {
            files: Arc::clone(files),
            placing: parking_lot::RwLock::default(),
            hangs: watch::Sender::default(),
            directories: roots
                .iter()
                .map(|root| {
                    Arc::new(Directory::new(
                        Arc::clone(files),
                        root.clone(),
                        timeout,
                        random.clone(),
                    ))
                })
                .collect(),
            batches: roots.iter().map(|_| Arc::default()).collect(),
            node_id: id.map_or_else(OnceLock::new, |id| id.to_owned().into()),
            max_size,
            reserved: parking_lot::Mutex::default(),
            cluster: parking_lot::Mutex::default(),
            random,
        });
        disks.check_at_start(true)?;
        Ok(disks)
    }

    /// Sets the mounts that the node registered before, and begins to use empty directories that were not among them.
    pub(crate) fn recall(self: &Arc<Self>, former: &Mounts) -> Result<(), DiskError> {
        for directory in &self.directories {
            directory.volume.recall(former.of(directory.volume.root()));
        }
        self.check_at_start(false)
    }

    /// Fails if a setting is wrong, or if all disks have failed.
    fn check_at_start(self: &Arc<Self>, counts_time: bool) -> Result<(), DiskError> {
        let mut failures = Vec::new();
        for directory in &self.directories {
            match self.check_in_time(directory, counts_time) {
                Ok(()) | Err(DiskError::Hung | DiskError::NotReady | DiskError::Missing { .. }) => {}
                Err(error) if error.is_wrong_setting() => return Err(error),
                // A read-only disk may have last copies.
                Err(_) if directory.volume.is_present() => {}
                Err(error) => failures.push(error),
            }
        }
        let is_all = failures.len() == self.directories.len();
        failures.pop().filter(|_| is_all).map_or(Ok(()), Err)
    }

    /// Checks one disk. The error says why it cannot be used, and was logged.
    pub(crate) fn check(&self, directory: &Directory) -> Result<(), DiskError> {
        if self.node_id().is_none() && !self.directories.iter().any(|any| any.volume.may_have_identity()) {
            self.node_id
                .get_or_init(|| format!("{:032x}", self.random.draw(|rng| rng.random::<u128>())));
        }
        directory.check(&self.node_id)
    }

    pub(crate) fn directories(&self) -> &[Arc<Directory>] {
        &self.directories
    }

    pub(crate) fn node_id(&self) -> Option<&str> {
        self.node_id.get().map(String::as_str)
    }

    /// Returns the cluster that the node registered in before, which may be empty; `None` if there is no disk.
    pub(crate) fn cluster_id(&self) -> Option<String> {
        self.directories
            .iter()
            .filter_map(|directory| directory.volume.cluster_id())
            .min_by_key(String::is_empty)
    }

    /// Records the cluster that the node registered in.
    pub(crate) fn set_cluster(&self, cluster_id: &str) {
        cluster_id.clone_into(&mut self.cluster.lock());
        for directory in self.current() {
            if let Err(error) = directory.volume.set_cluster(cluster_id) {
                tracing::warn!(%error, "Cannot record the cluster; the node sends its inventory again after a restart");
            }
        }
    }

    /// Returns the newest state of a cluster that an earlier process saw.
    pub(crate) fn seen(&self, cluster_id: &str) -> Option<SeenState> {
        self.directories
            .iter()
            .filter_map(|directory| directory.volume.seen(cluster_id))
            .max()
    }

    /// Records the newest state of the cluster on a disk.
    pub(crate) fn save_seen(&self, directory: &Directory, seen: impl FnOnce() -> Option<SeenState>) {
        let cluster_id = self.cluster.lock().clone();
        if let Some(seen) = seen()
            && let Err(error) = directory.volume.save_seen(&cluster_id, seen)
        {
            tracing::debug!(%error, "Cannot record the state of the cluster");
        }
    }

    /// Returns the reason why inventories leave out a disk or cannot be trusted, as of its last check.
    pub(crate) fn fault(&self) -> Option<DiskFault> {
        if self.directories.iter().any(|directory| directory.has_hung()) {
            return Some(DiskFault::Hung);
        }
        let unusable = self.directories.iter().filter(|directory| !directory.is_usable());
        unusable
            .map(|directory| directory.volume.may_be_read())
            .max()
            .map(|may_be_read| {
                if may_be_read {
                    DiskFault::ReadOnly
                } else {
                    DiskFault::Missing
                }
            })
            // Inventories leave these chunks out too, and they may be the last good copies.
            .or_else(|| {
                self.directories
                    .iter()
                    .any(|directory| directory.has_hidden_chunks())
                    .then_some(DiskFault::Missing)
            })
            .or_else(|| {
                let is_rotting = self.directories.iter().any(|directory| directory.is_rotting());
                is_rotting.then_some(DiskFault::Damaged)
            })
    }

    /// Returns the mounts to remember, also those of missing disks.
    pub(crate) fn mounts(&self) -> Mounts {
        let mut mounts = Mounts::default();
        for directory in &self.directories {
            mounts.insert(directory.volume.root(), directory.volume.mount());
        }
        mounts
    }

    /// Returns true once after a disk has come or gone, or another program has changed its chunks.
    pub(crate) fn take_news(&self) -> bool {
        self.directories
            .iter()
            .filter(|directory| directory.take_news())
            .count()
            > 0
    }

    /// Begins a chunk of this size, or of unknown size, on a disk with space. A chunk that exists is replaced.
    pub(crate) fn begin(
        self: &Arc<Self>,
        id: impl Into<CopyName>,
        size: Option<u64>,
    ) -> Result<NewChunk, DiskError> {
        let id = id.into();
        let size = size.unwrap_or_default();
        self.begin_among(id, size, false).or_else(|error| {
            if self.directories.iter().any(|any| is_last_resort(any)) {
                self.begin_among(id, size, true)
            } else {
                Err(error)
            }
        })
    }

    fn begin_among(
        self: &Arc<Self>,
        id: CopyName,
        size: u64,
        includes_last_resort: bool,
    ) -> Result<NewChunk, DiskError> {
        let current = self.directories.iter().filter(|directory| {
            (includes_last_resort || !is_last_resort(directory)) && directory.is_current()
        });
        let candidates = current.filter_map(|directory| {
            let (available, replaced) = (directory.space().ok()?.available, directory.size_of(id));
            // A replacement may use the reserve, because it returns the space.
            (available.saturating_add(replaced.unwrap_or_default()) >= size.max(1))
                .then_some((directory, available, replaced))
        });
        let mut candidates: Vec<_> = candidates.collect();
        let mut failure = DiskError::Full;
        // A disk may have failed since its last check.
        loop {
            let holder = candidates.iter().find(|(.., replaced)| replaced.is_some());
            let by_space = || {
                self.random
                    .draw(|rng| candidates.choose_weighted(rng, |(_, available, _)| u128::from(*available)))
                    .ok()
            };
            let Some(&(directory, _, replaced)) = holder.or_else(by_space) else {
                return Err(failure);
            };
            let mut reservation = Reservation {
                disks: Arc::clone(self),
                replaced: replaced.unwrap_or_default(),
                bytes: 0,
            };
            reservation.grow_to(size)?;
            directory.note_use();
            match directory.volume.begin() {
                Ok(incoming) => {
                    return Ok(NewChunk {
                        directory: Arc::clone(directory),
                        incoming,
                        reservation,
                    });
                }
                Err(error) => failure = error,
            }
            directory.note_failed_write(&failure, 0);
            candidates.retain(|(other, ..)| !Arc::ptr_eq(other, directory));
        }
    }

    /// Stores a chunk durably, and returns its size. Small ones may share their syncs.
    pub(crate) async fn finish(&self, received: ReceivedChunk) -> Result<Result<u64, DiskError>, Panicked> {
        let mut all = self.directories.iter().zip(&self.batches);
        match all.find(|(directory, _)| Arc::ptr_eq(directory, &received.chunk.directory)) {
            Some((_, batches)) if received.chunk.incoming.size() == 0 => batches.finish(received).await,
            _ => finish_alone(received).await,
        }
    }

    /// Opens a chunk; `None` if no disk has it. Disks that cannot be used are the last resort: the content is checked anyway.
    pub(crate) fn read(&self, id: impl Into<CopyName>) -> Result<Option<ChunkReader>, DiskError> {
        let id = id.into();
        let mut directories: Vec<_> = self.directories.iter().collect();
        directories.sort_by_cached_key(|directory| {
            (
                directory.is_unreadable(id),
                !directory.is_usable(),
                directory.watchdog.is_slow(),
            )
        });
        let mut failure = None;
        for directory in directories {
            match directory.read(id) {
                Ok(Some(found)) => return Ok(Some(found)),
                Err(error) if directory.is_usable() => failure = Some(error),
                Ok(None) | Err(_) => {}
            }
        }
        failure.map_or(Ok(None), Err)
    }

    /// Returns false if no disk has ever had a shard.
    pub(crate) fn may_have_shards(&self) -> bool {
        self.directories
            .iter()
            .any(|directory| directory.volume.may_have_shards())
    }

    /// Returns the shards of a chunk that any disk has, in their order.
    pub(crate) fn shards_of(&self, chunk: ChunkId) -> Result<BTreeSet<CopyName>, DiskError> {
        let mut shards = BTreeSet::new();
        for directory in &self.directories {
            match directory.shards_of(chunk) {
                Ok(found) => shards.extend(found),
                Err(error) if error.is_inconclusive() && directory.is_usable() => return Err(error),
                Err(error) => tracing::debug!(%error, "Cannot look for shards on a disk"),
            }
        }
        Ok(shards)
    }

    /// Reads each copy of a chunk, and keeps one good copy. There may be several if a disk was away for a while.
    pub(crate) fn verify(&self, id: impl Into<CopyName>) -> Result<Vec<Finding>, DiskError> {
        let id = id.into();
        let (mut findings, mut kept) = (Vec::new(), None);
        let check_time = self.guard();
        for directory in self
            .directories
            .iter()
            .filter(|directory| directory.volume.is_present())
        {
            check_time()?;
            let finding = directory.verify(id)?;
            check_time()?;
            // A copy on a read-only disk does not count. If it is bad, reads now prefer others.
            if !directory.is_usable() {
                continue;
            }
            findings.push(finding);
            match (finding, kept) {
                (Finding::Good { .. }, None) => kept = Some(directory),
                (Finding::Good { .. }, Some(kept)) => {
                    if let Err(error) = directory.delete_duplicate(id, kept) {
                        tracing::warn!(%error, chunk_id = %id, "Cannot delete a second copy of a chunk");
                    }
                }
                (Finding::Absent | Finding::Damaged, _) => {}
            }
        }
        Ok(findings)
    }

    /// Makes an existing chunk durable. The process that wrote it may have been killed before it did.
    pub(crate) fn sync(&self, id: impl Into<CopyName>) -> Result<(), DiskError> {
        let id = id.into();
        self.current()
            .filter(|directory| directory.size_of(id).is_some())
            .try_for_each(|directory| directory.sync_name(id, &SharedSync::default()))
    }

    /// Deletes all copies of a chunk that count. Returns false if there is none.
    pub(crate) fn delete(&self, id: impl Into<CopyName>) -> Result<bool, DiskError> {
        Ok(!self.delete_on_each_disk(id.into())?.is_empty())
    }

    /// Like [`Self::delete`], and a power cut does not bring the file back.
    pub(crate) fn delete_durably(&self, id: CopyName) -> Result<bool, DiskError> {
        let changed = self.delete_on_each_disk(id)?;
        for directory in &changed {
            directory.sync_name(id, &SharedSync::default())?;
        }
        Ok(!changed.is_empty())
    }

    /// Returns the directories that had the file.
    fn delete_on_each_disk(&self, id: CopyName) -> Result<Vec<&Arc<Directory>>, DiskError> {
        let check_time = self.guard();
        let mut changed = Vec::new();
        for directory in self.current() {
            check_time()?;
            if directory.delete(id)? {
                changed.push(directory);
            }
        }
        Ok(changed)
    }

    /// Stores a deleted chunk again, from its open file.
    pub(crate) fn put_back(
        self: &Arc<Self>,
        id: impl Into<CopyName>,
        mut deleted: ChunkReader,
    ) -> Result<(), DiskError> {
        let id = id.into();
        let (mut chunk, mut part) = (self.begin(id, Some(deleted.size()))?, Block::new(PART));
        loop {
            deleted.read(&mut part).map_err(chunk.directory.volume.error())?;
            if part.is_empty() {
                chunk.write(&deleted.trailer())?;
                return chunk.finish(id).map(drop);
            }
            chunk.write(&part)?;
        }
    }

    /// Lists the chunks on usable disks whose ids begin with this byte.
    pub(crate) fn scan(&self, prefix: u8) -> Result<Vec<StoredChunk>, DiskError> {
        Ok(self.scan_with_duplicates(prefix)?.0)
    }

    /// Like [`Self::scan`]. Also returns the further copies of those chunks.
    pub(crate) fn scan_with_duplicates(
        &self,
        prefix: u8,
    ) -> Result<(Vec<StoredChunk>, Vec<StoredChunk>), DiskError> {
        let (mut chunks, mut seen) = (Vec::new(), HashSet::new());
        for directory in &self.directories {
            chunks.extend(directory.scan(prefix)?);
            // A disk that has just disappeared must show as a fault, or its chunks would look deleted. The check logs it.
            if directory.is_usable()
                && !directory.is_current()
                && let Err(error) = self.check(directory)
                && error.is_inconclusive()
            {
                return Err(error);
            }
        }
        Ok(chunks.into_iter().partition(|chunk| seen.insert(chunk.id)))
    }

    /// Lists the chunks with the mark of a fresh one whose ids begin with this byte. A disk that cannot be read has none.
    pub(crate) fn fresh_chunks(&self, prefix: u8) -> BTreeSet<ChunkId> {
        let on_disk = |directory: &Arc<Directory>| {
            let listed = directory.volume.fresh_chunks();
            listed.inspect_err(|error| tracing::debug!(%error, "Cannot list the marks of fresh chunks"))
        };
        let all = self.current().filter_map(|directory| on_disk(directory).ok());
        all.flatten().filter(|id| id.prefix() == prefix).collect()
    }

    /// Removes the mark of a fresh chunk. One that stays only causes another report with the next inventory.
    pub(crate) fn remove_mark(&self, id: ChunkId) {
        for directory in self.current() {
            if let Err(error) = directory.volume.remove_mark(id) {
                tracing::debug!(%error, chunk_id = %id, "Cannot remove the mark of a fresh chunk");
            }
        }
    }

    /// Returns the usage of all usable disks; `None` before their chunks are counted.
    pub(crate) fn usage(&self) -> Option<DiskUsage> {
        let (mut chunks, mut used) = (0, 0);
        // Directories in one pool share its space. With quotas, they may see different parts of it.
        let mut spaces = BTreeMap::new();
        for directory in self.current() {
            let totals = directory.totals()?;
            chunks += totals.chunks;
            used += totals.bytes;
            if !directory.refuses_writes()
                && let Ok(space) = directory.space()
            {
                let available = spaces.entry(space.file_system).or_default();
                *available = space.available.max(*available);
            }
        }
        let capacity = spaces
            .into_values()
            .fold(used, u64::saturating_add)
            .min(self.max_size.unwrap_or(u64::MAX));
        Some(DiskUsage {
            chunks,
            used,
            available: capacity.saturating_sub(used),
            capacity,
        })
    }

    /// Returns each directory, and whether its disk can be used.
    pub(crate) fn states(&self) -> impl Iterator<Item = (&Path, bool)> {
        self.directories
            .iter()
            .map(|directory| (directory.volume.root(), directory.is_usable()))
    }

    /// Returns the file systems, for files beside the chunks.
    pub(crate) fn files(&self) -> &dyn FileSystem {
        &*self.files
    }

    fn reserve(&self, bytes: u64, max_size: u64) -> Result<(), DiskError> {
        let mut reserved = self.reserved.lock();
        let usable = self.directories.iter().filter(|directory| directory.is_usable());
        let used: Option<u64> = usable.map(|directory| Some(directory.totals()?.bytes)).sum();
        if used
            .ok_or(DiskError::NotReady)?
            .saturating_add(*reserved)
            .saturating_add(bytes)
            > max_size
        {
            return Err(DiskError::Limit);
        }
        *reserved += bytes;
        Ok(())
    }

    fn current(&self) -> impl Iterator<Item = &Arc<Directory>> {
        self.directories.iter().filter(|directory| directory.is_current())
    }
}

/// Returns true if a disk gets a new chunk only when no other disk takes it.
fn is_last_resort(directory: &Directory) -> bool {
    directory.watchdog.is_slow() || directory.refuses_writes()
}

impl NewChunk {
    /// Appends a part of the content.
    pub(crate) fn write(&mut self, part: &[u8]) -> Result<(), DiskError> {
        let size = self.incoming.size() + part.len() as u64;
        self.reservation.grow_to(size)?;
        self.incoming
            .write(part)
            .inspect_err(|error| self.directory.note_failed_write(error, size))
    }

    /// Stores the chunk durably, and returns its size.
    pub(crate) fn finish(self, id: impl Into<CopyName>) -> Result<u64, DiskError> {
        let id = id.into();
        let none = SharedSync::default();
        self.place(id, false, &none)?.finish(&none)
    }

    fn place(self, id: CopyName, is_fresh: bool, shared: &SharedSync) -> Result<PlacedChunk, DiskError> {
        let Self {
            directory,
            incoming,
            reservation,
        } = self;
        let size = incoming.size();
        let mark = |()| {
            if is_fresh {
                directory.volume.mark_fresh(id.chunk)?;
            }
            Ok(())
        };
        incoming
            .complete(id, shared)
            .and_then(mark)
            .and_then(|()| reservation.release_after(|| directory.place(id, incoming)))
            .inspect_err(|error| directory.note_failed_write(error, size))?;
        Ok(PlacedChunk { directory, id, size })
    }
}

/// A chunk whose name is not durable yet.
struct PlacedChunk {
    directory: Arc<Directory>,
    id: CopyName,
    size: u64,
}

impl PlacedChunk {
    fn finish(self, shared: &SharedSync) -> Result<u64, DiskError> {
        self.directory.sync_name(self.id, shared)?;
        Ok(self.size)
    }
}

impl NewFile for ReceivedChunk {
    type Output = Result<u64, DiskError>;

    fn file(&self) -> &dyn OpenFile {
        self.chunk.incoming.file()
    }

    fn finish_all(chunks: Vec<Self>, syncs: &Syncs) -> Vec<Self::Output> {
        let write = |mut received: Self| {
            let chunk = &mut received.chunk;
            received.rest.iter().try_for_each(|part| chunk.write(part))?;
            Ok((received.id, received.chunk, received.is_fresh))
        };
        let written: Vec<_> = chunks.into_iter().map(write).collect();
        let content = syncs.sync();
        let placed: Vec<_> = written
            .into_iter()
            .map(|written| written.and_then(|(id, chunk, is_fresh)| chunk.place(id, is_fresh, &content)))
            .collect();
        let names = syncs.sync();
        placed.into_iter().map(|placed| placed?.finish(&names)).collect()
    }
}

impl Reservation {
    /// Reserves space for a chunk of this size.
    fn grow_to(&mut self, size: u64) -> Result<(), DiskError> {
        let more = size.saturating_sub(self.replaced + self.bytes);
        let Some(max_size) = self.disks.max_size.filter(|_| more > 0) else {
            return Ok(());
        };
        self.disks.reserve(more, max_size).or_else(|_| {
            let _counted_once = self.disks.placing.try_write_for(TICK);
            self.disks.reserve(more, max_size)
        })?;
        self.bytes += more;
        Ok(())
    }

    /// Returns the space once `place` has used it.
    fn release_after<T>(mut self, place: impl FnOnce() -> T) -> T {
        let _placing = self.disks.placing.read();
        let placed = place();
        *self.disks.reserved.lock() -= std::mem::take(&mut self.bytes);
        placed
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        *self.disks.reserved.lock() -= self.bytes;
    }
}

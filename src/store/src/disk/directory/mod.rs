//! The copies in one directory. A copy counts if its file exists, it is not known to be bad, and the disk is usable.
//!
//! [`ChunkFiles`], [`BadCopies`] and [`DiskState`] each know one of these facts, and [`Directory`] combines them.

mod check;
mod patrol;
mod rest;
mod room;
mod saved;
mod scan;

use std::io::ErrorKind;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use zephyrfs_runtime::Random;
use zephyrfs_runtime::shared_syncs::SharedSync;

use super::bad_copies::{BadCopies, Cause};
use super::chunk_files::ChunkFiles;
use super::disk_state::DiskState;
use super::error::DiskError;
use super::file_system::FileSystem;
use super::incoming::Incoming;
use super::reader::ChunkReader;
use super::totals::{Totals, TotalsByPrefix};
use super::volume::Volume;
use super::watchdog::Watchdog;
use crate::chunk_id::ChunkId;
use crate::copy_name::CopyName;
use patrol::Patrol;
use rest::Rest;

/// A directory with chunks, usually on its own disk.
#[derive(Debug)]
pub(crate) struct Directory {
    pub(crate) volume: Arc<Volume>,
    pub(crate) watchdog: Arc<Watchdog>,
    chunk_files: ChunkFiles,
    state: DiskState,
    bad_copies: BadCopies,
    totals: TotalsByPrefix,
    /// Held during a check, so that an older result cannot overwrite a newer one.
    checking: Mutex<()>,
    /// Held while the number of damaged chunks is saved, so that the last write has the latest one.
    saving_damage: Mutex<()>,
    /// Held while a patrol lists chunks and saves the bad copies, for the same reason.
    patrol: Mutex<Patrol>,
    rest: Rest,
}

/// A chunk that a scan found.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct StoredChunk {
    pub(crate) id: CopyName,
    pub(crate) size: u64,
}

/// Result of reading a whole chunk, from the least to the most significant among several disks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Finding {
    Absent,
    /// The copy no longer counts.
    Damaged,
    Good {
        /// Size of the whole chunk.
        size: u64,
    },
}

impl Directory {
    /// Creates a directory that is unusable until it is checked.
    pub(crate) fn new(files: Arc<dyn FileSystem>, root: PathBuf, timeout: Duration, random: Random) -> Self {
        let watchdog = Watchdog::new(timeout);
        let volume = Arc::new(Volume::new(Arc::new(watchdog.watch(files)), root, random));
        Self {
            chunk_files: ChunkFiles::new(Arc::clone(&volume)),
            volume,
            watchdog,
            state: DiskState::default(),
            bad_copies: BadCopies::default(),
            totals: TotalsByPrefix::unknown(),
            checking: Mutex::default(),
            saving_damage: Mutex::default(),
            patrol: Mutex::default(),
            rest: Rest::default(),
        }
    }

    /// Returns true if the disk could be used at the last check.
    pub(crate) fn is_usable(&self) -> bool {
        self.state.is_usable()
    }

    /// Returns true if the disk can be used, and has not been unmounted since the last check.
    pub(crate) fn is_current(&self) -> bool {
        self.is_usable() && self.volume.is_present()
    }

    pub(crate) fn has_hung(&self) -> bool {
        self.state.has_hung()
    }

    /// Returns true once if the coordinator needs an inventory.
    pub(crate) fn take_news(&self) -> bool {
        self.state.take_news()
    }

    /// Returns the number of damaged chunks that were found since the disk last passed a sample.
    pub(crate) fn damaged(&self) -> u64 {
        self.state.damaged()
    }

    /// Returns true if the damage is no single case, so that the chunks that were not read yet are in doubt.
    pub(crate) fn is_rotting(&self) -> bool {
        self.damaged() > 1
    }

    /// Records that a sample found no damage beyond this number of chunks.
    pub(crate) fn pass_sample(&self, damaged: u64) {
        self.state.pass_sample(damaged);
        self.save_damage();
    }

    /// Returns true if the last attempt to verify a chunk failed.
    pub(crate) fn is_unreadable(&self, id: CopyName) -> bool {
        self.bad_copies.is_unreadable(id)
    }

    /// Returns true if chunks may be intact, but the node cannot list them or may not read them.
    pub(crate) fn has_hidden_chunks(&self) -> bool {
        self.bad_copies.has_hidden_chunks()
    }

    /// Returns the number and size of the chunks; `None` before they are counted.
    pub(crate) fn totals(&self) -> Option<Totals> {
        self.totals.sum()
    }

    /// Returns the size of a chunk; `None` if there is no copy that counts.
    pub(crate) fn size_of(&self, id: CopyName) -> Option<u64> {
        let Ok(Some(size)) = self.chunk_files.size(id) else {
            return None;
        };
        if self.is_unreadable(id) || self.chunk_files.refuse_links(id).is_err() {
            return None;
        }
        Some(size)
    }

    /// Returns the shards of a chunk that have a file here.
    pub(crate) fn shards_of(&self, chunk: ChunkId) -> Result<Vec<CopyName>, DiskError> {
        self.chunk_files.shards_of(chunk)
    }

    /// Opens a chunk; `None` if it is not here.
    pub(crate) fn read(&self, id: CopyName) -> Result<Option<ChunkReader>, DiskError> {
        let opened = self.chunk_files.read(id);
        if !matches!(opened, Ok(None)) {
            self.note_use();
        }
        opened
    }

    /// Gives a durable chunk its name, which [`Self::sync_name`] makes durable. Replaces an existing copy, which may be damaged.
    pub(crate) fn place(&self, id: CopyName, incoming: Incoming) -> Result<(), DiskError> {
        self.change(id, || {
            self.chunk_files.place(id, incoming)?;
            self.bad_copies.note_replaced(id);
            Ok(())
        })
    }

    /// Makes the name of a chunk durable.
    pub(crate) fn sync_name(&self, id: CopyName, shared: &SharedSync) -> Result<(), DiskError> {
        self.note_use();
        self.chunk_files.sync_name(id, shared)
    }

    /// Deletes a chunk. Returns false if it is not here.
    pub(crate) fn delete(&self, id: CopyName) -> Result<bool, DiskError> {
        // A read-only disk refuses to delete even what it does not have.
        if self.chunk_files.size(id)?.is_none() {
            return Ok(false);
        }
        self.chunk_files
            .refuse_linked_directory(id)
            .and_then(|()| self.change(id, || self.chunk_files.remove(id)))
            .inspect_err(|_| self.volume.suspect(id.prefix()))?;
        Ok(true)
    }

    /// Deletes a chunk that was just verified in `kept`.
    pub(crate) fn delete_duplicate(&self, id: CopyName, kept: &Self) -> Result<(), DiskError> {
        kept.sync_name(id, &SharedSync::default())?;
        self.change(id, || self.chunk_files.remove_duplicate(id, &kept.chunk_files))?;
        self.sync_name(id, &SharedSync::default())
    }

    /// Reads a whole chunk. A bad copy stops counting, and an unreadable one that has recovered counts again.
    pub(crate) fn verify(&self, id: CopyName) -> Result<Finding, DiskError> {
        let was_unreadable = self.is_unreadable(id);
        // A patrol or a check does not have the chunk's lock, so a good copy may have replaced the one that failed. The second
        // attempt holds the lock of the prefix, which keeps the file in place until it is rejected.
        let read_again = |_| self.change(id, || self.verify_or_reject(id));
        match self.chunk_files.verify(id).or_else(read_again) {
            Ok(size) => {
                if self.is_unreadable(id) {
                    self.change(id, || self.bad_copies.note_readable(id));
                    self.state.note_news();
                }
                Ok(size.map_or(Finding::Absent, |size| Finding::Good { size }))
            }
            Err(error) if error.is_inconclusive() => Err(error),
            Err(_) if was_unreadable => Ok(Finding::Absent),
            Err(error) => Ok(self.report_rejection(id, &error)),
        }
    }

    /// Reads a whole chunk, and stops counting it if it is bad. The caller holds the lock of its prefix.
    fn verify_or_reject(&self, id: CopyName) -> Result<Option<u64>, DiskError> {
        // Taken first, so that a file that an operator repairs during the read gets another attempt.
        let revision = self.chunk_files.revision(id);
        let error = match self.chunk_files.verify(id) {
            Err(error) if !error.is_inconclusive() => error,
            verified => return verified,
        };
        // After any other error, the content may be good, and the last copy.
        let has_wrong_hash = error.is(ErrorKind::InvalidData);
        let is_moved = has_wrong_hash && self.is_current() && self.chunk_files.move_to_damaged(id).is_ok();
        if is_moved {
            self.bad_copies.note_moved(id);
        } else {
            self.note_unreadable(id, &error, revision);
        }
        Err(error)
    }

    /// Logs and counts a copy that has just stopped counting.
    fn report_rejection(&self, id: CopyName, error: &DiskError) -> Finding {
        if error.is_forbidden() {
            // A reported removal would make the coordinator forget the copy. After an inventory, it only misses it.
            self.state.note_news();
            return Finding::Absent;
        }
        tracing::error!(%error, chunk_id = %id, "A chunk is damaged, and is replaced if another node has it; if this happens often, replace the disk");
        self.state.note_damaged_chunk();
        self.save_damage();
        Finding::Damaged
    }

    /// Stops counting a copy that stays in place. The caller holds the lock of its prefix.
    fn note_unreadable(&self, id: CopyName, error: &DiskError, revision: Option<u64>) {
        let cause = if error.is_forbidden() {
            Cause::Forbidden
        } else {
            self.volume.suspect(id.prefix());
            Cause::Failed { revision }
        };
        let is_first_hidden = self.bad_copies.note_unreadable(id, cause);
        if is_first_hidden {
            tracing::error!(%error, "No permission to read chunks, so they are copied from other nodes; they must be real files with the right owner and permissions");
        }
    }

    /// Changes a chunk's file or its entry among the bad copies, and keeps the totals correct. The lock of the prefix keeps a scan
    /// from seeing half of the change.
    fn change<T>(&self, id: CopyName, change: impl FnOnce() -> T) -> T {
        self.note_use();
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
}

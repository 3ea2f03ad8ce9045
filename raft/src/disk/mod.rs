//! Storage of the databases and the journal: files in a directory, or memory in tests.

/// Implements the locks of a `StorageBackend` by those of the backend that it wraps.
macro_rules! forward_locks {
    (|$this:ident| $inner:expr) => {
        forward_locks!($this, $inner, try_lock_range -> bool, try_lock_shared_range -> bool, query_lock_range -> bool);
        forward_locks!($this, $inner, lock_range -> (), lock_shared_range -> (), unlock_range -> ());
    };
    ($this:ident, $inner:expr, $($name:ident -> $output:ty),*) => {$(
        fn $name(&self, start: Bound<u64>, end: Bound<u64>) -> Result<$output, BackendError> {
            let $this = self;
            $inner.$name(start, end)
        }
    )*};
}

mod backend;
mod ballast;
mod checked;
mod checksums;
mod copy_on_write;
mod database_file;
mod databases;
mod files;
mod journal_file;
mod memory;
mod open;
mod space;

use std::sync::Arc;

use zephyrfs_journal::{SEGMENT_BYTES, Storage};

pub use backend::Backend;
pub(crate) use checked::CheckedFile;
pub use database_file::DatabaseFile;
pub use files::Files;
#[cfg(test)]
pub(crate) use journal_file::JournalFile;
pub use memory::Memory;
pub(crate) use open::{CheckedDatabase, open_checked, open_database, open_database_read_only, refuse_bbolt};
pub use space::DiskSpace;

use crate::error::StoreError;

/// A database of a replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum DatabaseKind {
    /// The log of an old release, or the lock of a directory that has no journal yet.
    Log,
    /// The applied rows.
    State,
    /// A snapshot from another replica. It replaces the state when it is complete.
    Incoming,
    /// Rows of an import that are waiting for related rows.
    Staging,
    /// A database that is being created. It gets its name when it is complete.
    New,
    /// A log that was replaced because the replica had lost data.
    DamagedLog,
    /// A state that was replaced because the replica had lost data.
    DamagedState,
    /// Checksums of the pages of the state.
    Checksums,
    /// Checksums of the pages of an incoming snapshot.
    IncomingChecksums,
    /// An empty file that says that the state differs from that of the majority.
    Outvoted,
    /// An empty file that says that this replica has given way to another cluster.
    Yielded,
    /// An empty file that says that the state has writes that the leader lacks.
    Ahead,
    /// A file with the raft id and the last index of the log at the time of a failure.
    Reached,
}

impl DatabaseKind {
    /// A table that every initialized database of this kind has.
    const fn marker_table(self) -> &'static str {
        match self {
            Self::Log | Self::DamagedLog => "values",
            _ => "meta",
        }
    }

    /// The file with the checksums of a state.
    const fn checksums(self) -> Self {
        match self {
            Self::Incoming => Self::IncomingChecksums,
            _ => Self::Checksums,
        }
    }
}

/// A directory for a journal of the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum JournalKind {
    /// The Raft log, vote and identity.
    Log,
    /// A journal that is being created.
    Unfinished,
    /// An empty log that is about to replace lost data.
    Replacement,
    /// A log that was replaced because the replica had lost data.
    Damaged,
}

/// Storage of the databases and the journal of one replica. Simulations use an implementation that loses
/// unsynced data.
pub trait Disk: Send + Sync + 'static {
    /// Returns another handle of this disk.
    fn shared(&self) -> Arc<dyn Disk>;

    /// Opens the storage of a database; creates an empty one if it does not exist. When this returns, a power cut
    /// cannot remove it.
    ///
    /// # Errors
    /// [`StoreError::File`].
    fn open(&self, kind: DatabaseKind) -> Result<Backend, StoreError>;

    /// Returns true if the database exists, even if it is empty.
    ///
    /// # Errors
    /// [`StoreError::File`].
    fn exists(&self, kind: DatabaseKind) -> Result<bool, StoreError>;

    /// Renames a database atomically and replaces the target. Readers of the replaced database can continue. A power
    /// cut can undo this until [`Disk::sync_directory`].
    ///
    /// # Errors
    /// [`StoreError::File`].
    fn rename(&self, from: DatabaseKind, to: DatabaseKind) -> Result<(), StoreError>;

    /// Deletes a database if it exists. Its space is freed when its last reader closes it. A power cut can undo this
    /// until [`Disk::sync_directory`].
    ///
    /// # Errors
    /// [`StoreError::File`].
    fn remove(&self, kind: DatabaseKind) -> Result<(), StoreError>;

    /// Makes renames and deletions durable.
    ///
    /// # Errors
    /// [`StoreError::File`].
    fn sync_directory(&self) -> Result<(), StoreError>;

    /// Name of the database in messages.
    fn name(&self, kind: DatabaseKind) -> String;

    /// Size of the database in bytes; zero if unknown. The size of the log includes its journal.
    fn size(&self, kind: DatabaseKind) -> u64;

    /// Returns the directory of a journal, or `None` if it does not exist.
    ///
    /// # Errors
    /// [`StoreError::File`].
    fn journal(&self, kind: JournalKind) -> Result<Option<Box<dyn Storage>>, StoreError>;

    /// Creates an empty directory for a journal, which must not exist.
    ///
    /// # Errors
    /// [`StoreError::File`].
    fn create_journal(&self, kind: JournalKind) -> Result<Box<dyn Storage>, StoreError>;

    /// Renames the directory of a closed journal. The target must not exist. A power cut can undo this until
    /// [`Disk::sync_directory`].
    ///
    /// # Errors
    /// [`StoreError::File`].
    fn rename_journal(&self, from: JournalKind, to: JournalKind) -> Result<(), StoreError>;

    /// Deletes a journal if it exists. A power cut can undo this, or leave a part of it.
    ///
    /// # Errors
    /// [`StoreError::File`].
    fn remove_journal(&self, kind: JournalKind) -> Result<(), StoreError>;

    /// Returns true if another program has deleted or moved the open state, or has put a different file in its place.
    fn is_state_gone(&self) -> bool {
        false
    }

    /// Free space for the databases and the journal.
    fn space(&self) -> DiskSpace {
        DiskSpace::UNLIMITED
    }

    /// Size of the segments of a journal in bytes.
    fn segment_bytes(&self) -> u32 {
        SEGMENT_BYTES
    }
}

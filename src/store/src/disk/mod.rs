//! Directories with chunks, one for each disk.
//!
//! A chunk is the file `chunks/XX/ID`, where `XX` are the first digits of its id. A shard is `ID.DATA-INDEX` there. Each is written to `incoming` first, synced and
//! renamed, so a file below `chunks` is complete. `store.json` identifies the node and the disk.

mod bad_copies;
mod chunk_files;
mod directory;
mod disk_state;
mod error;
mod file_system;
mod identity;
mod incoming;
mod marks;
mod mount;
mod notes;
mod pools;
mod reader;
mod totals;
mod volume;
mod watchdog;

pub(crate) use directory::{Directory, Finding, StoredChunk};
pub(crate) use error::DiskError;
pub(crate) use file_system::LocalFileSystem;
pub use file_system::{FileSystem, Lock, OpenFile, Space};
pub(crate) use incoming::Incoming;
pub(crate) use mount::{Mount, Mounts, mount_point};
pub(crate) use reader::{ChunkReader, PART, RangeReader};
pub(crate) use volume::{LOCK, NEW_DISK};
pub(crate) use watchdog::{MAX_OPERATIONS, TICK};

pub(crate) use identity::node_id_on;

//! A durable journal of opaque records in segment files.
//!
//! - [`Journal`] appends batches of records. Each batch is synced.
//! - [`Reader`] replays the records of the last segment, reads records by key, and verifies segments.
//! - [`Storage`] is the interface to the disk. [`Directory`] implements it.
//!
//! An interrupted write is removed when the journal is opened. Damage of acknowledged records is always an error. See
//! `DESIGN.md` for the format and the limits of these guarantees.
//!
//! ```
//! use zephyrfs_journal::{Directory, Journal, Record, SEGMENT_BYTES};
//!
//! # let directory = tempfile::TempDir::new()?;
//! # let path = directory.path();
//! # let random_id = [1; 16];
//! let mut journal = Journal::create(Directory::new(path), random_id, SEGMENT_BYTES)?;
//! let vote = b"vote of term 7";
//! let records = [Record::without_key(vote), Record::with_key(1, b"first entry")];
//! // The next segment starts with the vote, so this one can be released.
//! journal.append(records, || vote.to_vec())?;
//! journal.mark_durable()?;
//!
//! let entry = journal.reader().read(1).next().transpose()?;
//! assert_eq!(entry, Some(Record::with_key(1, b"first entry")));
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! Internal: any release may change this crate.

mod active;
mod batch;
mod cursor;
mod directory;
mod disk;
mod error;
mod index;
mod journal;
mod load;
mod names;
mod open;
mod presence;
mod reader;
mod record;
mod scan;
mod sector;
mod sectors;
mod segment_start;
mod shared;
mod spares;
mod state;
mod storage;
#[cfg(test)]
mod tests;

pub use directory::Directory;
pub use error::Error;
pub use journal::Journal;
pub use open::SEGMENT_BYTES;
pub use presence::missing_file;
pub use reader::{Reader, Records, Replay};
pub use record::{MAX_RECORD_BYTES, Record};
pub use storage::{Access, Storage, StorageFile};

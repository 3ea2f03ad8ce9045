//! Dump files: all rows of one state, independent of the engine. Backups and exports write them, imports read them.
//!
//! Format, with little-endian numbers:
//!
//! 1. the 8 bytes `ZFSDUMP` and NUL, and the format version as u32;
//! 2. each row, grouped by kind: its length as u32, and its bytes as encoded by [`zephyrfs_core::Dumper`];
//! 3. from data version 17 on, the [timeline](zephyrfs_core::row::Timeline), framed like a row. It is not counted as one,
//!    so that equal rows keep equal digests;
//! 4. a u32 zero, the number of rows as u64, the applied index as u64, and the BLAKE3 hash of all previous bytes, as 64
//!    hex digits.
//!
//! A dump is written sequentially, so it can be sent through a pipe.

mod file;
mod reader;
mod writer;

use std::io;

use zephyrfs_core::DumpDigest;
use zephyrfs_core::units::AppliedIndex;

pub use file::DumpFile;
pub use reader::{DumpEntry, DumpReadError, DumpReader};
pub use writer::DumpWriter;

const MAGIC: [u8; 8] = *b"ZFSDUMP\0";

/// Must be incremented when the format of the file changes. Each row has its own version, so most dumps of a newer program
/// can also be read by an older one.
const FORMAT_VERSION: u32 = 2;

/// Start of the timeline. Earlier releases take it for a row of data version 17, and no kind of row has its last byte.
const TIMELINE_MARK: [u8; 3] = [0xff, 17, 0xfa];

/// Summary of a complete dump.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DumpSummary {
    /// Number of rows.
    pub rows: u64,
    /// Applied index of the dumped state.
    pub index: AppliedIndex,
    /// Digest of the rows. Equal states have equal digests on all engines.
    pub digest: DumpDigest,
    /// Length of the dump.
    pub bytes: u64,
}

/// Error while writing a dump.
#[derive(Debug, thiserror::Error)]
pub enum WriteError {
    /// I/O error of the file or pipe.
    #[error("cannot write {name}: {source}")]
    Io {
        /// File or pipe.
        name: String,
        /// Cause.
        source: io::Error,
    },
    /// The file exists. It is not overwritten, since it may be the only copy of some data.
    #[error("{name} already exists; choose another file name")]
    Exists {
        /// File.
        name: String,
    },
    /// The temporary file of another dump with the same name exists.
    #[error(
        "{name} exists: a process is writing it or was interrupted; delete it if unused, or choose another name"
    )]
    Unfinished {
        /// Temporary file.
        name: String,
    },
    /// The dump is complete, but its directory entry may be lost in a power failure.
    #[error("{name} is complete, but its directory cannot be synced to disk: {source}")]
    NotDurable {
        /// File.
        name: String,
        /// Cause.
        source: io::Error,
    },
    /// A row cannot be encoded. This is a bug.
    #[error("a row cannot be encoded: {0}")]
    Row(String),
}

/// The hash of a dump. BLAKE3 is several times as fast with long blocks as with single rows.
#[derive(Default)]
struct Checksum {
    hasher: blake3::Hasher,
    pending: Vec<u8>,
}

impl Checksum {
    const BLOCK: usize = 64 << 10;

    fn update(&mut self, bytes: &[u8]) {
        for part in bytes.chunks(Self::BLOCK) {
            self.pending.extend_from_slice(part);
            if self.pending.len() >= Self::BLOCK {
                self.hasher.update(self.pending.drain(..Self::BLOCK).as_slice());
            }
        }
    }

    fn finalize(&self) -> blake3::Hash {
        self.hasher.clone().update(&self.pending).finalize()
    }
}

//! The place of a chunk in an incomplete file. Blocks of zeros stay holes.

use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::sync::Arc;

use zephyrfs_api_client::ClientError;

use super::partial::cannot_write;

/// Size of the blocks of common file systems.
const BLOCK: usize = 4 << 10;

/// The place of a chunk in a file.
#[derive(Debug)]
pub(super) struct Place {
    pub(super) file: Arc<File>,
    /// For errors.
    pub(super) path: Arc<Path>,
    pub(super) offset: u64,
    /// Bytes from the offset on that may have other content than zeros.
    pub(super) used: u64,
}

impl Place {
    /// Writes a part of the chunk.
    pub(super) fn write_at(&mut self, at: u64, bytes: &[u8]) -> Result<(), ClientError> {
        let is_fresh = at >= self.used || punch_hole(&self.file, self.offset + at, bytes.len() as u64);
        let mut start = 0;
        self.used = self.used.max(at + bytes.len() as u64);
        let write = |from: usize, to: usize| {
            let written = self
                .file
                .write_all_at(&bytes[from..to], self.offset + at + from as u64);
            written.map_err(|error| cannot_write(&self.path, error))
        };
        for (from, block) in (0..).step_by(BLOCK).zip(bytes.chunks(BLOCK)) {
            if is_fresh && block == [0; BLOCK] {
                write(start, from)?;
                start = from + BLOCK;
            }
        }
        write(start, bytes.len())?;
        #[cfg(target_os = "linux")]
        start_writeback(&self.file, self.offset + at, bytes.len() as u64);
        Ok(())
    }
}

/// Replaces old content with a hole. Returns false if the file system cannot.
#[cfg(target_os = "linux")]
fn punch_hole(file: &File, offset: u64, length: u64) -> bool {
    use rustix::fs::{FallocateFlags, fallocate};

    fallocate(
        file,
        FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE,
        offset,
        length,
    )
    .is_ok()
}

#[cfg(not(target_os = "linux"))]
const fn punch_hole(_: &File, _: u64, _: u64) -> bool {
    false
}

/// Lets the disk work during the transfer, instead of only at the final sync. Linux starts writing dirty pages on this advice.
#[cfg(target_os = "linux")]
fn start_writeback(file: &File, offset: u64, length: u64) {
    use rustix::fs::{Advice, fadvise};

    const MIN_LENGTH: u64 = 1 << 20;
    if length >= MIN_LENGTH
        && let Err(error) = fadvise(file, offset, std::num::NonZero::new(length), Advice::DontNeed)
    {
        tracing::debug!(%error, "Cannot start writing a chunk to the disk early");
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt as _;
    use std::sync::Arc;

    use super::{BLOCK, Place};

    #[test]
    fn zeros_are_holes_and_replace_a_bad_attempt() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let mut place = Place {
            file: Arc::new(file.reopen().unwrap()),
            path: file.path().into(),
            offset: 0,
            used: 0,
        };
        let content = [vec![1], vec![0; 100 * BLOCK], vec![2]].concat();
        place.write_at(0, &content).unwrap();
        assert!(file.path().metadata().unwrap().blocks() * 512 < 10 * BLOCK as u64);
        assert!(std::fs::read(file.path()).unwrap() == content);
        place.write_at(0, &vec![0; content.len()]).unwrap();
        assert!(std::fs::read(file.path()).unwrap() == vec![0; content.len()]);
        #[cfg(target_os = "linux")]
        assert!(file.path().metadata().unwrap().blocks() * 512 < 10 * BLOCK as u64);
    }
}

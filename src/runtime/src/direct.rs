//! Reads and writes large parts of files past the page cache. Filling the cache costs more than the transfer itself, and displaces
//! what other programs on the machine need.

use std::fs::File;
use std::io;
use std::ops::{Deref, DerefMut};

use parking_lot::Mutex;

/// Direct transfers need memory, offsets and lengths that are multiples of the disk's sector. No usual one is larger.
const ALIGNMENT: usize = 4 << 10;

/// Smaller parts are faster through the cache.
const MIN_LENGTH: usize = 256 << 10;

/// Large buffers that are kept for the next block, which then needs neither fresh pages nor zeros.
static SPARE: Mutex<Vec<Vec<u8>>> = Mutex::new(Vec::new());

/// Limit of their memory.
const MAX_SPARE_BYTES: usize = 4 << 20;

/// A buffer of limited size that is aligned for direct transfers.
#[derive(Debug)]
pub struct Block {
    /// All bytes that were ever written. Only those from `start` to `end` are the content.
    bytes: Vec<u8>,
    start: usize,
    end: usize,
    limit: usize,
}

impl Block {
    /// Returns an empty buffer for this many bytes.
    pub fn new(limit: usize) -> Self {
        let alignment = if limit < MIN_LENGTH { 1 } else { ALIGNMENT };
        let mut bytes = allocate(limit + alignment - 1);
        let start = bytes.as_ptr().addr().wrapping_neg() % alignment;
        bytes.resize(bytes.len().max(start), 0);
        Self {
            bytes,
            start,
            end: start,
            limit,
        }
    }

    /// Appends as much as fits, and returns the rest.
    pub fn fill<'c>(&mut self, content: &'c [u8]) -> &'c [u8] {
        let (taken, rest) = content.split_at(content.len().min(self.limit - self.len()));
        self.bytes.truncate(self.end);
        self.bytes.extend_from_slice(taken);
        self.end = self.bytes.len();
        rest
    }

    /// Changes the length, to the limit at most. The caller must overwrite new bytes, which may be those of an earlier block.
    pub fn resize(&mut self, length: u64) {
        self.end = self.start + length.min(self.limit as u64) as usize;
        self.bytes.resize(self.bytes.len().max(self.end), 0);
    }
}

fn allocate(capacity: usize) -> Vec<u8> {
    if capacity >= MIN_LENGTH {
        let mut spare = SPARE.lock();
        if let Some(position) = spare.iter().rposition(|bytes| bytes.capacity() == capacity) {
            return spare.remove(position);
        }
    }
    Vec::with_capacity(capacity)
}

impl Drop for Block {
    fn drop(&mut self) {
        if self.limit < MIN_LENGTH {
            return;
        }
        let mut spare = SPARE.lock();
        spare.push(std::mem::take(&mut self.bytes));
        while spare.iter().map(Vec::capacity).sum::<usize>() > MAX_SPARE_BYTES {
            spare.remove(0);
        }
    }
}

impl Deref for Block {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.bytes[self.start..self.end]
    }
}

impl DerefMut for Block {
    fn deref_mut(&mut self) -> &mut [u8] {
        &mut self.bytes[self.start..self.end]
    }
}

impl AsRef<[u8]> for Block {
    fn as_ref(&self) -> &[u8] {
        self
    }
}

pub(crate) fn is_suitable(buffer: &[u8], offset: u64) -> bool {
    buffer.len() >= MIN_LENGTH
        && (buffer.as_ptr().addr() | buffer.len() | offset as usize).is_multiple_of(ALIGNMENT)
}

/// Runs a read or write, past the cache if it `is_suitable` and the file system can do that. A write still needs its sync.
pub(crate) fn transfer(
    file: &File,
    is_suitable: bool,
    mut run: impl FnMut() -> io::Result<()>,
) -> io::Result<()> {
    if is_suitable && set_direct(file, true).is_ok() {
        let result = run();
        set_direct(file, false)?;
        if !result
            .as_ref()
            .is_err_and(|error| error.kind() == io::ErrorKind::InvalidInput)
        {
            return result;
        }
    }
    run()
}

#[cfg(target_os = "linux")]
fn set_direct(file: &File, is_direct: bool) -> io::Result<()> {
    let mut flags = rustix::fs::fcntl_getfl(file)?;
    flags.set(rustix::fs::OFlags::DIRECT, is_direct);
    Ok(rustix::fs::fcntl_setfl(file, flags)?)
}

#[cfg(not(target_os = "linux"))]
fn set_direct(_: &File, _: bool) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::FileExt;

    use super::*;
    use crate::files::OpenFile;

    #[test]
    fn large_buffer_is_used_again_and_starts_empty() {
        let limit = MIN_LENGTH + 3 * ALIGNMENT;
        let mut first = Block::new(limit);
        first.fill(&vec![7; limit]);
        drop(first);

        let mut second = Block::new(limit);
        assert!(second.is_empty());
        second.resize(2);
        assert_eq!(*second, [7, 7], "it was not filled with zeros");
        second.resize(0);
        second.fill(b"new");
        assert_eq!(&*second, b"new");
    }

    #[test]
    fn direct_and_cached_transfers_see_the_same_content() {
        let (file, mut block) = (tempfile::tempfile().unwrap(), Block::new(MIN_LENGTH));
        let content: Vec<u8> = (0..=250).cycle().take(MIN_LENGTH + 7).collect();
        let rest = block.fill(&content);
        assert!(is_suitable(&block, 0) && !is_suitable(&block, 1));
        OpenFile::write_all_at(&file, &block, 0).unwrap();
        // The file system refuses this as a direct write.
        transfer(&file, true, || {
            FileExt::write_all_at(&file, rest, MIN_LENGTH as u64)
        })
        .unwrap();
        for offset in [7, 0] {
            OpenFile::read_exact_at(&file, &mut block, offset as u64).unwrap();
            assert!(*block == content[offset..][..MIN_LENGTH]);
        }
        let beyond = OpenFile::read_exact_at(&file, &mut block, ALIGNMENT as u64);
        assert_eq!(beyond.unwrap_err().kind(), io::ErrorKind::UnexpectedEof);
    }
}

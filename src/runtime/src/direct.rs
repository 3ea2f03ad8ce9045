//! Reads and writes large parts of files past the page cache. Filling the cache costs more than the transfer itself, and displaces
//! what other programs on the machine need.

use std::fs::File;
use std::io;
use std::ops::{Deref, DerefMut};

/// Direct transfers need memory, offsets and lengths that are multiples of the disk's sector. No usual one is larger.
const ALIGNMENT: usize = 4 << 10;

/// Smaller parts are faster through the cache.
const MIN_LENGTH: usize = 256 << 10;

/// A buffer of limited size that is aligned for direct transfers.
#[derive(Debug)]
pub struct Block {
    bytes: Vec<u8>,
    start: usize,
    limit: usize,
}

impl Block {
    /// Returns an empty buffer for this many bytes.
    pub fn new(limit: usize) -> Self {
        let alignment = if limit < MIN_LENGTH { 1 } else { ALIGNMENT };
        let mut bytes = Vec::<u8>::with_capacity(limit + alignment - 1);
        let start = bytes.as_ptr().addr().wrapping_neg() % alignment;
        bytes.resize(start, 0);
        Self { bytes, start, limit }
    }

    /// Appends as much as fits, and returns the rest.
    pub fn fill<'c>(&mut self, content: &'c [u8]) -> &'c [u8] {
        let (taken, rest) = content.split_at(content.len().min(self.limit - self.len()));
        self.bytes.extend_from_slice(taken);
        rest
    }

    /// Changes the length, to the limit at most. New bytes are zeros.
    pub fn resize(&mut self, length: u64) {
        self.bytes
            .resize(self.start + length.min(self.limit as u64) as usize, 0);
    }
}

impl Deref for Block {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.bytes[self.start..]
    }
}

impl DerefMut for Block {
    fn deref_mut(&mut self) -> &mut [u8] {
        &mut self.bytes[self.start..]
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

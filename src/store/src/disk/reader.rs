//! Reads chunks and checks their content.

use std::io;
use std::ops::Range;

use blake3::Hasher;
use zephyrfs_api_client::proofs::{Mismatch, ProofCheck, ProvenRange};
use zephyrfs_coding::Trailer;
use zephyrfs_runtime::direct::Block;

use super::file_system::OpenFile;
use crate::copy_name::CopyName;

/// Maximum length of the parts, in bytes.
pub(crate) const PART: usize = 256 << 10;

/// An open chunk or shard. Reads it from start to end, and returns the last part only if the content is undamaged.
#[derive(Debug)]
pub(crate) struct ChunkReader {
    name: CopyName,
    /// The end of a shard's file. It is not part of the content.
    trailer: Option<Trailer>,
    file: Box<dyn OpenFile>,
    /// Boxed, because it has two kilobytes and moves between threads.
    hasher: Box<Hasher>,
    size: u64,
    position: u64,
}

impl ChunkReader {
    pub(super) fn new(id: CopyName, file: Box<dyn OpenFile>) -> io::Result<Self> {
        let mut reader = Self {
            name: id,
            trailer: None,
            size: file.size()?,
            file,
            hasher: Box::default(),
            position: 0,
        };
        if let Some(shard) = id.shard {
            reader.size = reader
                .size
                .checked_sub(Trailer::LENGTH as u64)
                .ok_or_else(|| damaged(Mismatch))?;
            let mut bytes = [0; Trailer::LENGTH];
            reader.file.read_exact_at(&mut bytes, reader.size)?;
            let trailer = Trailer::from_bytes(&bytes);
            if shard.length(trailer.chunk_size) != reader.size {
                return Err(damaged(Mismatch));
            }
            reader.trailer = Some(trailer);
        }
        Ok(reader)
    }

    /// Returns the size of the content.
    pub(crate) const fn size(&self) -> u64 {
        self.size
    }

    /// Returns the size of the whole chunk.
    pub(crate) fn chunk_size(&self) -> u64 {
        self.trailer.map_or(self.size, |trailer| trailer.chunk_size)
    }

    /// Returns what follows the content in the file.
    pub(crate) fn trailer(&self) -> Vec<u8> {
        self.trailer.map(Trailer::to_bytes).unwrap_or_default()
    }

    /// Makes the reads come from the disk. Small chunks and the ends of large ones may otherwise be good only in the page cache.
    pub(crate) fn forget_cached(&self) -> io::Result<()> {
        self.file.forget_cached()
    }

    /// Replaces the content of `part` with the next part, which is empty at the end.
    ///
    /// # Errors
    /// `InvalidData` if the content is damaged, or another error of the disk.
    pub(crate) fn read(&mut self, part: &mut Block) -> io::Result<()> {
        read_part(&*self.file, self.position..self.size, part)?;
        self.hasher.update(part);
        self.position += part.len() as u64;
        if self.position == self.size && !self.is_intact() {
            return Err(damaged(Mismatch));
        }
        Ok(())
    }

    /// Returns true if what was read has the chunk's id, or the checksum of the shard.
    fn is_intact(&self) -> bool {
        let chunk = self.name.chunk.hash();
        let found = self.hasher.finalize();
        match self.name.shard.zip(self.trailer) {
            Some((shard, trailer)) => {
                Trailer::checksum(chunk, trailer.chunk_size, shard, found) == trailer.checksum
            }
            None => found == chunk,
        }
    }

    /// Reads everything to check it.
    pub(crate) fn verify(&mut self) -> io::Result<()> {
        self.verify_with(|_| {})
    }

    /// Shows each part to `visit`, which has to check them.
    pub(crate) fn visit_unchecked(&self, mut visit: impl FnMut(&[u8])) -> io::Result<()> {
        let mut part = Block::new(PART);
        let mut left = 0..self.size;
        while !left.is_empty() {
            read_part(&*self.file, left.clone(), &mut part)?;
            left.start += part.len() as u64;
            visit(&part);
        }
        Ok(())
    }

    /// Like [`Self::verify`], and shows each part to `visit`.
    pub(crate) fn verify_with(&mut self, mut visit: impl FnMut(&[u8])) -> io::Result<()> {
        let mut part = Block::new(PART);
        loop {
            self.read(&mut part)?;
            if part.is_empty() {
                return Ok(());
            }
            visit(&part);
        }
    }

    /// Checks the whole content, and then reads only a part of it.
    pub(crate) fn restrict(mut self, range: Range<u64>) -> io::Result<RangeReader> {
        self.verify()?;
        Ok(self.unchecked(range))
    }

    /// Reads a part of the content without checking it.
    pub(crate) fn unchecked(self, range: Range<u64>) -> RangeReader {
        RangeReader {
            file: self.file,
            left: range,
            check: None,
        }
    }

    /// Checks a proof against the id, and then reads only its leaves. Each of them is checked against the proof.
    pub(crate) fn leaves(self, range: &ProvenRange, proof: &[u8]) -> io::Result<RangeReader> {
        let mut check = ProofCheck::new(range.clone(), self.name.chunk.hash());
        check.accept(proof).map_err(damaged)?;
        Ok(RangeReader {
            file: self.file,
            left: range.bytes(),
            check: Some(check),
        })
    }
}

/// Reads a part of a chunk.
#[derive(Debug)]
pub(crate) struct RangeReader {
    file: Box<dyn OpenFile>,
    left: Range<u64>,
    /// `None` if the whole chunk was checked just before, or the receiver checks it.
    check: Option<ProofCheck>,
}

impl RangeReader {
    /// Leaves the check of the content to its receiver.
    pub(crate) fn unchecked(self) -> Self {
        Self { check: None, ..self }
    }

    /// Replaces the content of `part` with the next part, which is empty at the end.
    pub(crate) fn read(&mut self, part: &mut Block) -> io::Result<()> {
        read_part(&*self.file, self.left.clone(), part)?;
        self.left.start += part.len() as u64;
        if let Some(check) = &mut self.check {
            check.accept(part).map_err(damaged)?;
        }
        Ok(())
    }
}

fn damaged(mismatch: Mismatch) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, mismatch)
}

/// Reads the first part of `left`. Fails if the file is shorter.
fn read_part(file: &dyn OpenFile, left: Range<u64>, part: &mut Block) -> io::Result<()> {
    part.resize(left.end - left.start);
    file.read_exact_at(part, left.start)
}

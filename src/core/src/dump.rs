//! Dumps: all rows, kind by kind. Backups, exports and comparisons use them.
//!
//! Each engine lists the rows within a kind in its own order. Digests and totals of a dump do not depend on that order.

use serde::Serialize;

use crate::encoding::{self, DecodeError, EncodeError, Mark};
use crate::id::PackedId;
use crate::row::{PackedChunk, Row};
use crate::totals::Totals;

/// Digest of all rows, independent of their order: replicas at the same applied index have equal digests, and so do
/// different engines with the same rows. It is the sum of the digests of the rows (Bellare and Micciancio, "A New
/// Paradigm for Collision-Free Hashing", 1997). It detects accidental differences, not deliberate manipulation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DumpDigest([u8; 32]);

impl std::fmt::Display for DumpDigest {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

/// Maximum size of an encoded row. A file of a million chunks with long ids takes a fifth of it.
pub const MAX_ROW_BYTES: usize = 256 << 20;

/// Decodes a row that [`Dumper::add`] encoded.
///
/// # Errors
/// If the bytes are not exactly one row.
pub fn decode_row(bytes: &[u8]) -> Result<Row, DecodeError> {
    encoding::decode_marked(bytes, Mark::Byte)
}

/// Position of [`Row::Chunk`] among the variants.
const CHUNK_VARIANT: u32 = 3;

/// Consecutive rows of a dump in one buffer, with their digest and totals.
#[derive(Debug, Default)]
pub struct EncodedRows {
    bytes: Vec<u8>,
    ends: Vec<usize>,
    summary: Dumper,
}

impl EncodedRows {
    /// Encodes a single row.
    ///
    /// # Errors
    /// As [`Dumper::add`].
    pub fn of(row: &Row) -> Result<Self, EncodeError> {
        let mut summary = Dumper::default();
        let bytes = summary.add(row)?;
        Ok(Self {
            ends: vec![bytes.len()],
            bytes,
            summary,
        })
    }

    /// Adds a row.
    ///
    /// # Errors
    /// As [`Dumper::add`]. A failure discards the earlier rows too.
    pub fn push(&mut self, row: &Row) -> Result<(), EncodeError> {
        self.summary.totals.count(row);
        self.append(row)
    }

    /// Adds the row of a chunk.
    ///
    /// # Errors
    /// As [`Self::push`].
    pub fn push_chunk(&mut self, id: &PackedId, chunk: &PackedChunk<'_>) -> Result<(), EncodeError> {
        *self.summary.totals.chunk_count_mut(chunk.home.is_some()) += 1;
        self.append(&(CHUNK_VARIANT, id, chunk))
    }

    fn append(&mut self, row: &impl Serialize) -> Result<(), EncodeError> {
        let start = self.bytes.len();
        self.bytes = encoding::append_marked(std::mem::take(&mut self.bytes), row, Mark::Byte)
            .inspect_err(|_| *self = Self::default())?;
        self.summary.add_bytes(&self.bytes[start..]);
        self.ends.push(self.bytes.len());
        Ok(())
    }

    /// Returns each row, as [`decode_row`] reads it.
    pub fn iter(&self) -> impl Iterator<Item = &[u8]> {
        let starts = std::iter::once(&0).chain(&self.ends);
        starts
            .zip(&self.ends)
            .map(|(&start, &end)| &self.bytes[start..end])
    }

    /// Returns the size of all rows.
    pub const fn bytes(&self) -> usize {
        self.bytes.len()
    }
}

/// Encodes rows while it computes their digest and totals.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Dumper {
    sum: [u64; 4],
    totals: Totals,
    rows: u64,
}

impl Dumper {
    /// Adds a row and returns its encoded form.
    ///
    /// # Errors
    /// If the row cannot be encoded. This cannot happen for rows that were stored before.
    pub fn add(&mut self, row: &Row) -> Result<Vec<u8>, EncodeError> {
        let bytes = encoding::encode_marked(row, Mark::Byte)?;
        self.add_bytes(&bytes);
        self.totals.count(row);
        Ok(bytes)
    }

    /// Adds rows that are encoded already.
    pub fn add_all(&mut self, rows: &EncodedRows) {
        self.add_digest(&rows.summary.digest().0);
        self.totals.add(&rows.summary.totals);
        self.rows += rows.summary.rows;
    }

    fn add_bytes(&mut self, row: &[u8]) {
        self.add_digest(blake3::hash(row).as_bytes());
        self.rows += 1;
    }

    fn add_digest(&mut self, digest: &[u8; 32]) {
        for (sum, part) in self.sum.iter_mut().zip(digest.as_chunks::<8>().0) {
            *sum = sum.wrapping_add(u64::from_le_bytes(*part));
        }
    }

    /// Returns the digest of the rows so far.
    pub fn digest(&self) -> DumpDigest {
        let mut digest = [0; 32];
        for (part, sum) in digest.chunks_exact_mut(8).zip(self.sum) {
            part.copy_from_slice(&sum.to_le_bytes());
        }
        DumpDigest(digest)
    }

    /// Returns the totals of the rows so far.
    pub const fn totals(&self) -> &Totals {
        &self.totals
    }

    /// Returns the number of rows so far.
    pub const fn rows(&self) -> u64 {
        self.rows
    }
}

#[cfg(test)]
mod tests {
    use super::{Dumper, decode_row};
    use crate::id::{ChunkId, FileId};
    use crate::row::Row;

    fn digest_of(rows: &[Row]) -> String {
        let mut dumper = Dumper::default();
        for row in rows {
            let bytes = dumper.add(row).unwrap();
            assert_eq!(decode_row(&bytes).unwrap(), *row);
            decode_row(&bytes[1..]).unwrap_err();
            decode_row(&[&bytes[..], b"x"].concat()).unwrap_err();
        }
        dumper.digest().to_string()
    }

    #[test]
    fn digest_depends_on_the_rows_but_not_on_their_order() {
        let row = |index| Row::Sharer(ChunkId::from("c"), FileId::from("f"), index);
        let digest = digest_of(&[row(1), row(2)]);
        assert_eq!(digest, digest_of(&[row(2), row(1)]));
        for other in [&[row(1)][..], &[row(1), row(3)], &[row(1), row(2), row(2)], &[]] {
            assert_ne!(digest, digest_of(other));
        }
    }
}

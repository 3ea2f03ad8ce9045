//! Writer for dumps.

use std::io;
use std::io::{BufWriter, Write};

use zephyrfs_core::encoding::{Mark, encode_marked};
use zephyrfs_core::row::{Row, Timeline};
use zephyrfs_core::units::AppliedIndex;
use zephyrfs_core::{Dumper, EncodedRows, MAX_ROW_BYTES, Totals};

use super::{Checksum, DumpSummary, FORMAT_VERSION, MAGIC, TIMELINE_MARK, WriteError};

/// Size of the output buffer.
const BUFFER_BYTES: usize = 1 << 20;

/// Writes a dump to a file or pipe.
pub struct DumpWriter<W: Write> {
    out: BufWriter<W>,
    name: String,
    hasher: Checksum,
    bytes: u64,
    dumper: Dumper,
}

impl<W: Write> DumpWriter<W> {
    /// Starts a dump. Errors refer to the output by `name`.
    ///
    /// # Errors
    /// [`WriteError::Io`].
    pub fn begin(out: W, name: impl Into<String>) -> Result<Self, WriteError> {
        let mut writer = Self {
            out: BufWriter::with_capacity(BUFFER_BYTES, out),
            name: name.into(),
            hasher: Checksum::default(),
            bytes: 0,
            dumper: Dumper::default(),
        };
        writer.write(&MAGIC)?;
        writer.write(&FORMAT_VERSION.to_le_bytes())?;
        Ok(writer)
    }

    /// Adds a row. Rows must be grouped by kind.
    ///
    /// # Errors
    /// [`WriteError`].
    pub fn add(&mut self, row: &Row) -> Result<(), WriteError> {
        let row = self
            .dumper
            .add(row)
            .map_err(|error| WriteError::Row(error.to_string()))?;
        self.write_row(&row)
    }

    /// Like [`Self::add`], for rows that are encoded already.
    ///
    /// # Errors
    /// [`WriteError`].
    pub fn add_all(&mut self, rows: &EncodedRows) -> Result<(), WriteError> {
        self.dumper.add_all(rows);
        rows.iter().try_for_each(|row| self.write_row(row))
    }

    /// Adds the history of the state, if it has one, after the rows.
    ///
    /// # Errors
    /// [`WriteError`].
    pub fn add_timeline(&mut self, timeline: Option<&Timeline>) -> Result<(), WriteError> {
        let Some(timeline) = timeline else { return Ok(()) };
        let encoded =
            encode_marked(timeline, Mark::Byte).map_err(|error| WriteError::Row(error.to_string()))?;
        self.write_row(&[&TIMELINE_MARK[..], &encoded].concat())
    }

    fn write_row(&mut self, row: &[u8]) -> Result<(), WriteError> {
        let length = u32::try_from(row.len())
            .ok()
            .filter(|_| row.len() <= MAX_ROW_BYTES)
            .ok_or_else(|| WriteError::Row(format!("its size of {} bytes exceeds the limit", row.len())))?;
        self.write(&length.to_le_bytes())?;
        self.write(row)
    }

    /// Returns the number of rows added so far.
    pub const fn rows(&self) -> u64 {
        self.dumper.rows()
    }

    /// Returns the totals of the rows added so far.
    pub const fn totals(&self) -> &Totals {
        self.dumper.totals()
    }

    /// Completes the dump of the state at `index`. Returns the flushed output.
    ///
    /// # Errors
    /// [`WriteError::Io`].
    pub fn finish(mut self, index: AppliedIndex) -> Result<(W, DumpSummary), WriteError> {
        self.write(&0_u32.to_le_bytes())?;
        self.write(&self.dumper.rows().to_le_bytes())?;
        self.write(&index.get().to_le_bytes())?;
        let hash = self.hasher.finalize().to_hex();
        self.write(hash.as_bytes())?;
        let Self {
            mut out,
            name,
            bytes,
            dumper,
            ..
        } = self;
        let flushed = out.flush();
        let out = flushed.and_then(|()| out.into_inner().map_err(io::IntoInnerError::into_error));
        let out = out.map_err(|source| WriteError::Io { name, source })?;
        let summary = DumpSummary {
            rows: dumper.rows(),
            index,
            digest: dumper.digest(),
            bytes,
        };
        Ok((out, summary))
    }

    fn write(&mut self, bytes: &[u8]) -> Result<(), WriteError> {
        self.hasher.update(bytes);
        self.bytes += bytes.len() as u64;
        self.out.write_all(bytes).map_err(|source| WriteError::Io {
            name: self.name.clone(),
            source,
        })
    }
}

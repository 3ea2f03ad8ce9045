//! Reader for dumps. Verifies the checksum at the end.

use std::io;
use std::io::{BufReader, Read};

use zephyrfs_core::encoding::{DecodeError, Mark, Version, decode_marked};
use zephyrfs_core::row::{Row, Timeline};
use zephyrfs_core::units::AppliedIndex;
use zephyrfs_core::{Dumper, MAX_ROW_BYTES, decode_row};

use super::{Checksum, DumpSummary, FORMAT_VERSION, MAGIC, TIMELINE_MARK};

const BUFFER_BYTES: usize = 1 << 20;

/// First bytes of files compressed with gzip, zstd and xz.
const COMPRESSION_MAGIC: [&[u8]; 3] = [
    &[0x1f, 0x8b],
    &[0x28, 0xb5, 0x2f, 0xfd],
    &[0xfd, 0x37, 0x7a, 0x58],
];

/// Highest valid index. It leaves room for the indexes of the service that imports the dump.
const MAX_INDEX: u64 = 1 << 62;

/// Error while reading a dump. The rows that were read before it must not be used.
#[derive(Debug, thiserror::Error)]
pub enum DumpReadError {
    /// I/O error of the file or pipe.
    #[error("cannot read {name}: {source}")]
    Io {
        /// File or pipe.
        name: String,
        /// Cause.
        source: io::Error,
    },
    /// The input is not a dump.
    #[error("{name} is not a coordinator dump{}", if *.is_compressed { ", it is compressed; decompress it first" } else { "" })]
    NotADump {
        /// File or pipe.
        name: String,
        /// The input seems to be compressed.
        is_compressed: bool,
    },
    /// The dump has another format version.
    #[error(
        "{name} has dump format {found}, but this version reads only format {FORMAT_VERSION}; use a matching version, \
         or another copy if this one may be damaged"
    )]
    UnsupportedFormat {
        /// File or pipe.
        name: String,
        /// Format version of the dump.
        found: u32,
    },
    /// The dump contains a row that only newer programs can read.
    #[error(
        "{name} contains rows of data version {found}, but this binary reads only versions up to {newest}; use the \
         release that wrote it, or a newer one",
        newest = Version::NEWEST
    )]
    NewerRows {
        /// File or pipe.
        name: String,
        /// Data version of the row.
        found: Version,
    },
    /// The dump is incomplete.
    #[error("{name} is truncated after {rows} rows; use another copy")]
    Truncated {
        /// File or pipe.
        name: String,
        /// Number of complete rows.
        rows: u64,
    },
    /// The content was modified.
    #[error("{name} is corrupt ({problem}); use another copy")]
    Corrupt {
        /// File or pipe.
        name: String,
        /// Detected error.
        problem: String,
    },
}

/// Reads a dump from a file or pipe.
pub struct DumpReader<R: Read> {
    input: BufReader<R>,
    name: String,
    hasher: Checksum,
    bytes: u64,
    dumper: Dumper,
    row: Vec<u8>,
    timeline: Option<Timeline>,
}

/// Next part of a dump.
#[derive(Debug)]
#[allow(clippy::large_enum_variant, reason = "only one value exists at a time")]
pub enum DumpEntry {
    /// Row.
    Row(Row),
    /// End of the dump, after successful verification of its checksum.
    End(DumpSummary),
}

impl<R: Read> DumpReader<R> {
    /// Reads the header. Errors refer to the input by `name`.
    ///
    /// # Errors
    /// [`DumpReadError`].
    pub fn begin(input: R, name: impl Into<String>) -> Result<Self, DumpReadError> {
        let mut reader = Self {
            input: BufReader::with_capacity(BUFFER_BYTES, input),
            name: name.into(),
            hasher: Checksum::default(),
            bytes: 0,
            dumper: Dumper::default(),
            row: Vec::new(),
            timeline: None,
        };
        let mut start = Vec::new();
        let read = (&mut reader.input)
            .take(MAGIC.len() as u64)
            .read_to_end(&mut start);
        reader.bytes = read.map_err(|source| reader.io(source))? as u64;
        reader.hasher.update(&start);
        // An input that ends within the magic number is truncated, as the next read shows.
        if !MAGIC.starts_with(&start) {
            return Err(DumpReadError::NotADump {
                name: reader.name,
                is_compressed: COMPRESSION_MAGIC.iter().any(|prefix| start.starts_with(prefix)),
            });
        }
        let found = u32::from_le_bytes(reader.array()?);
        if found != FORMAT_VERSION {
            return Err(DumpReadError::UnsupportedFormat {
                name: reader.name,
                found,
            });
        }
        Ok(reader)
    }

    /// Returns the next row, or the end. The rows are verified only after the end was returned.
    ///
    /// # Errors
    /// [`DumpReadError`].
    #[expect(
        clippy::should_implement_trait,
        reason = "an iterator cannot return a summary at its end"
    )]
    pub fn next(&mut self) -> Result<DumpEntry, DumpReadError> {
        let row = loop {
            if !self.read_row()? {
                return self.end().map(DumpEntry::End);
            }
            let Some(timeline) = self.row.strip_prefix(&TIMELINE_MARK) else {
                break decode_row(&self.row).map_err(|error| self.undecodable(&error))?;
            };
            let timeline = decode_marked(timeline, Mark::Byte);
            self.timeline = Some(timeline.map_err(|error| self.undecodable(&error))?);
        };
        let encoded = self
            .dumper
            .add(&row)
            .map_err(|error| self.corrupt(error.to_string()))?;
        if encoded != self.row {
            return Err(self.corrupt("row with non-canonical encoding".to_owned()));
        }
        Ok(DumpEntry::Row(row))
    }

    fn undecodable(&mut self, error: &DecodeError) -> DumpReadError {
        let DecodeError::TooNew(found) = *error else {
            return self.corrupt(format!("row {} is invalid", self.dumper.rows() + 1));
        };
        let name = self.name.clone();
        self.check_rest()
            .err()
            .unwrap_or(DumpReadError::NewerRows { name, found })
    }

    /// Returns the history of the dumped state, once the end was read.
    pub const fn timeline(&self) -> Option<&Timeline> {
        self.timeline.as_ref()
    }

    /// Returns the number of bytes read so far.
    pub const fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Skips the remaining rows and verifies the checksum. Damage can look like a row that is inconsistent or too new, so
    /// call this before blaming a row.
    ///
    /// # Errors
    /// [`DumpReadError`].
    pub fn check_rest(&mut self) -> Result<(), DumpReadError> {
        while self.read_row()? {}
        self.read_trailer().map(drop)
    }

    /// Reads the bytes of the next row. Returns false at the end of the rows.
    fn read_row(&mut self) -> Result<bool, DumpReadError> {
        let length = u32::from_le_bytes(self.array()?);
        if length == 0 {
            return Ok(false);
        }
        if length as usize > MAX_ROW_BYTES {
            return Err(self.corrupt(format!("row of {length} bytes")));
        }
        // Allocates memory only for bytes that exist, even if the length is wrong.
        self.row.clear();
        let read = (&mut self.input)
            .take(u64::from(length))
            .read_to_end(&mut self.row);
        let read = read.map_err(|source| self.io(source))?;
        if read as u64 != u64::from(length) {
            return Err(self.truncated());
        }
        self.hasher.update(&self.row);
        self.bytes += u64::from(length);
        Ok(true)
    }

    /// Verifies the checksum. Returns the number of rows and the applied index.
    fn read_trailer(&mut self) -> Result<(u64, u64), DumpReadError> {
        let rows = u64::from_le_bytes(self.array()?);
        let index = u64::from_le_bytes(self.array()?);
        let expected = self.hasher.finalize().to_hex();
        if self.array::<64>()? != *expected.as_bytes() {
            return Err(self.corrupt("wrong checksum".to_owned()));
        }
        Ok((rows, index))
    }

    fn end(&mut self) -> Result<DumpSummary, DumpReadError> {
        let (rows, index) = self.read_trailer()?;
        if rows != self.dumper.rows() {
            return Err(self.corrupt("wrong number of rows".to_owned()));
        }
        if index > MAX_INDEX {
            return Err(self.corrupt(format!("invalid index {index}")));
        }
        let after = (&mut self.input).take(1).read_to_end(&mut self.row);
        if after.map_err(|source| self.io(source))? > 0 {
            return Err(self.corrupt("unexpected data after the end".to_owned()));
        }
        Ok(DumpSummary {
            rows,
            index: AppliedIndex::new(index),
            digest: self.dumper.digest(),
            bytes: self.bytes,
        })
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], DumpReadError> {
        let mut bytes = [0; N];
        match self.input.read_exact(&mut bytes) {
            Ok(()) => {
                self.hasher.update(&bytes);
                self.bytes += N as u64;
                Ok(bytes)
            }
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Err(self.truncated()),
            Err(error) => Err(self.io(error)),
        }
    }

    fn io(&self, source: io::Error) -> DumpReadError {
        DumpReadError::Io {
            name: self.name.clone(),
            source,
        }
    }

    fn truncated(&self) -> DumpReadError {
        DumpReadError::Truncated {
            name: self.name.clone(),
            rows: self.dumper.rows(),
        }
    }

    fn corrupt(&self, problem: String) -> DumpReadError {
        DumpReadError::Corrupt {
            name: self.name.clone(),
            problem,
        }
    }
}

#[cfg(test)]
mod tests {
    use zephyrfs_core::id::{ChunkId, ContentHash, FileId};
    use zephyrfs_core::row::{FileRow, Fingerprint, RequestRow, Row};
    use zephyrfs_core::units::{AppliedIndex, ByteSize, Timestamp};
    use zephyrfs_core::{Dumper, Response};

    use super::super::{DumpSummary, DumpWriter};
    use super::{DumpEntry, DumpReadError, DumpReader};

    #[test]
    fn timeline_is_read_back_and_is_no_row() {
        let timeline = zephyrfs_core::row::Timeline {
            complete_until: Timestamp::from_millis(7),
            history: zephyrfs_core::row::History::default(),
            retention: zephyrfs_core::units::Millis::new(9),
        };
        let read = |timeline| {
            let mut writer = DumpWriter::begin(Vec::new(), "test").unwrap();
            writer.add(&rows()[0]).unwrap();
            writer.add_timeline(timeline).unwrap();
            let (bytes, _) = writer.finish(AppliedIndex::new(1)).unwrap();
            let mut reader = DumpReader::begin(&bytes[..], "test").unwrap();
            assert!(matches!(reader.next().unwrap(), DumpEntry::Row(_)));
            let DumpEntry::End(summary) = reader.next().unwrap() else {
                panic!("a second row")
            };
            assert_eq!(reader.timeline(), timeline);
            (summary.rows, summary.digest)
        };
        assert_eq!(read(Some(&timeline)), read(None));
    }

    /// Rows with and without text fields.
    fn rows() -> [Row; 3] {
        let file = FileRow {
            provenance: zephyrfs_core::row::Provenance::default(),
            metadata: None,

            name: "a name of some length".to_owned(),
            size: ByteSize::new(1),
            hash: ContentHash::from("hash"),
            owner: None,
            created_at: Timestamp::from_millis(1),
            chunks: [].into(),
            attributes: None,
            policies: Default::default(),
        };
        let request = RequestRow::new(
            Fingerprint::from_bytes([7; 32]),
            Response::FileDeleted,
            Timestamp::from_millis(2),
        );
        [
            Row::File(FileId::from("f"), file),
            Row::Sharer(ChunkId::from("c"), FileId::from("f"), 1),
            Row::Request("a key of some length".to_owned(), request),
        ]
    }

    fn dump() -> (Vec<u8>, DumpSummary) {
        let mut writer = DumpWriter::begin(Vec::new(), "memory").unwrap();
        for row in &rows() {
            writer.add(row).unwrap();
        }
        writer.finish(AppliedIndex::new(77)).unwrap()
    }

    fn read(bytes: &[u8]) -> Result<(Vec<Row>, DumpSummary), DumpReadError> {
        let mut reader = DumpReader::begin(bytes, "memory")?;
        let mut rows = Vec::new();
        loop {
            match reader.next()? {
                DumpEntry::Row(row) => rows.push(row),
                DumpEntry::End(summary) => return Ok((rows, summary)),
            }
        }
    }

    #[test]
    fn written_rows_can_be_read() {
        let (bytes, written) = dump();
        assert_eq!(written.bytes, bytes.len() as u64);
        let mut expected = Dumper::default();
        for row in &rows() {
            expected.add(row).unwrap();
        }
        assert_eq!((written.rows, written.digest), (3, expected.digest()));
        assert_eq!(read(&bytes).unwrap(), (rows().to_vec(), written));
    }

    #[test]
    fn changed_missing_and_additional_bytes_are_detected() {
        let (bytes, _) = dump();
        for at in 0..bytes.len() {
            // In the row encoding, these bytes announce a multi-byte number, such as a large length.
            let number_prefixes = 0xFB..=0xFF;
            let changes = [bytes[at] ^ 1, bytes[at] ^ 0x80]
                .into_iter()
                .chain(number_prefixes);
            for changed in changes.filter(|changed| *changed != bytes[at]) {
                let mut bytes = bytes.clone();
                bytes[at] = changed;
                read(&bytes).unwrap_err();
            }
            let error = read(&bytes[..at]).unwrap_err();
            assert!(matches!(error, DumpReadError::Truncated { .. }), "{error}");
        }
        let mut longer = bytes;
        longer.push(0);
        let error = read(&longer).unwrap_err().to_string();
        assert!(error.contains("unexpected data after the end"), "{error}");
    }

    #[test]
    fn rows_of_a_newer_program_are_reported_as_such_if_the_checksum_is_right() {
        let row = b"\x03\0\0\0\xff\x63\0";
        let mut bytes = [&b"ZFSDUMP\0\x02\0\0\0"[..], row, row, &[0; 20]].concat();
        let checksum = blake3::hash(&bytes).to_hex();
        bytes.extend(checksum.as_bytes());
        let error = read(&bytes).unwrap_err().to_string();
        assert!(error.contains("rows of data version 99"), "{error}");

        let version = bytes.iter().position(|byte| *byte == 99).unwrap();
        bytes[version] ^= 1;
        let error = read(&bytes).unwrap_err().to_string();
        assert!(error.contains("is corrupt (wrong checksum)"), "{error}");
    }

    #[test]
    fn foreign_files_and_invalid_lengths_are_rejected() {
        for bytes in [&b"{}"[..], b"SQLite format 3\0 and more", b"ZFSDUMP!"] {
            let error = read(bytes).unwrap_err().to_string();
            assert_eq!(error, "memory is not a coordinator dump");
        }
        let error = read(b"\x28\xb5\x2f\xfd and more").unwrap_err().to_string();
        assert!(error.contains("decompress it first"), "{error}");
        let error = read(b"ZFSDUMP\0\x63\0\0\0").unwrap_err().to_string();
        assert!(error.contains("format 99"), "{error}");
        // A wrong length must not cause a large allocation.
        let error = read(b"ZFSDUMP\0\x02\0\0\0\xff\xff\xff\x001").unwrap_err();
        assert!(
            matches!(error, DumpReadError::Truncated { rows: 0, .. }),
            "{error}"
        );
        let error = read(b"ZFSDUMP\0\x02\0\0\0\xff\xff\xff\xff1").unwrap_err();
        assert!(matches!(error, DumpReadError::Corrupt { .. }), "{error}");
    }
}

//! The content of a [chain](read_links): a [sealed] base, and segments with the rows that have changed since.
//!
//! A segment is a gzip stream of [`ChangedRows`], in frames of [`zephyrfs_cipher`].

use std::collections::HashSet;
use std::fs::File;
use std::io::{self, BufRead as _, BufReader, BufWriter, Read as _, Seek as _, Write};
use std::ops::Range;
use std::path::Path;

use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use zephyrfs_cipher::EncryptionKey;
use zephyrfs_core::changed_rows::{ChangedRows, RowKey, is_audit};
use zephyrfs_core::decode_row;
use zephyrfs_core::encoding::{Mark, decode_marked, encode_marked};
use zephyrfs_core::row::{ClusterRow, Row};
use zephyrfs_core::units::Timestamp;
use zephyrfs_proto::following::{BackupLabel, LINK_HEADER_BYTES, read_links};

use super::dump_file::{DumpEntry, DumpReadError, DumpWriter, WriteError};
use super::error::BackupError;
use super::labels;
use super::sealed::{self, Header, Sealer, section, unreadable};
use crate::base::Settings;

/// Number of the variants of [`Row`].
const KINDS: usize = 10;

/// Returns the content of a link with these rows.
pub(super) fn seal_segment(rows: &ChangedRows, key: &EncryptionKey) -> io::Result<Vec<u8>> {
    let mut compressed = GzEncoder::new(Vec::new(), Compression::fast());
    compressed.write_all(&encode_marked(rows, Mark::Byte).map_err(io::Error::other)?)?;
    key.encrypt(&compressed.finish()?).map_err(io::Error::other)
}

fn open_segment(file: &File, part: Range<u64>, key: &EncryptionKey) -> io::Result<ChangedRows> {
    let mut compressed = Vec::new();
    let mut encoded = Vec::new();
    section(file, part)?.read_to_end(&mut compressed)?;
    key.decrypt(&mut compressed).map_err(io::Error::other)?;
    GzDecoder::new(compressed.as_slice()).read_to_end(&mut encoded)?;
    decode_marked(&encoded, Mark::Byte).map_err(io::Error::other)
}

/// A backup from a node, with all its changes in one [sealed] dump.
#[derive(Debug)]
pub struct Merged {
    /// The dump.
    pub file: File,
    /// The label of the last intact link; `None` if the backup was no chain.
    pub label: Option<BackupLabel>,
    /// The state of the cluster at that link; `None` if only a whole backup is intact.
    pub cluster: Option<ClusterRow>,
    /// Damaged or incomplete bytes follow that link.
    pub is_cut: bool,
}

/// Reason why a backup from a node cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum MergeError {
    /// It is damaged, or for another key.
    #[error(transparent)]
    Read(#[from] DumpReadError),
    /// The result cannot be written.
    #[error(transparent)]
    Write(#[from] WriteError),
    /// A temporary file cannot be used.
    #[error(transparent)]
    Scratch(#[from] BackupError),
}

/// Merges the links of a backup into a temporary file in `scratch`. Errors refer to the backup by `name`.
///
/// Memory is needed only for the largest segment, and for a digest of each changed key.
///
/// # Errors
/// [`MergeError`], also for another key.
pub fn merge(file: File, name: &str, key: &EncryptionKey, scratch: &Path) -> Result<Merged, MergeError> {
    let Some(links) = Links::read(&file).map_err(unreadable(name))? else {
        return Ok(Merged {
            file,
            label: None,
            cluster: None,
            is_cut: false,
        });
    };
    let (base_header, mut base) = sealed::open_part(&file, links.base, name, key)?;
    if !labels::is_authentic(&links.last, key) {
        return Err(unreadable(name)(io::Error::other("its last label was changed")).into());
    }
    let no_room = |source| {
        let path = scratch.to_owned();
        MergeError::from(BackupError::Scratch { path, source })
    };
    std::fs::create_dir_all(scratch).map_err(no_room)?;

    // The last value of each row counts, so the segments are read backwards.
    let mut changes = Changes::new(scratch).map_err(no_room)?;
    let mut cluster = None;
    for part in links.segments.into_iter().rev() {
        let segment = open_segment(&file, part, key).map_err(unreadable(name))?;
        changes.add_earlier(&segment).map_err(no_room)?;
        cluster.get_or_insert(segment.cluster);
    }

    let mut header = Header {
        created_at: Timestamp::from_millis(links.last.created_at_ms),
        ..base_header
    };
    if let Some(cluster) = &cluster {
        header.settings = Settings::describe(&cluster.settings);
    }
    let merged = tempfile::tempfile_in(scratch).map_err(no_room)?;
    let mut sealer = Sealer::begin(&merged, key, &header, Compression::fast()).map_err(no_room)?;
    let mut dump = DumpWriter::begin(sealer.dump(), name)?;
    let index = loop {
        match base.next()? {
            DumpEntry::Row(row) => {
                changes.write_kinds_before(kind_of(&row), &mut dump, no_room)?;
                if !changes.has(&row).map_err(no_room)? && !is_audit(&row) {
                    dump.add(&row)?;
                }
            }
            DumpEntry::End(summary) => break summary.index,
        }
    };
    changes.write_kinds_before(KINDS, &mut dump, no_room)?;
    let timeline = cluster.as_ref().and_then(|row| row.timeline(header.created_at));
    dump.add_timeline(timeline.as_ref().or(base.timeline()))?;
    dump.finish(index.max(labels::mark_of(&links.last).index))?;
    sealer.finish().map_err(no_room)?;
    Ok(Merged {
        file: merged,
        label: Some(links.last),
        cluster,
        is_cut: links.is_cut,
    })
}

/// The places of the content of the intact links.
struct Links {
    base: Range<u64>,
    segments: Vec<Range<u64>>,
    last: BackupLabel,
    is_cut: bool,
}

impl Links {
    /// Returns `None` if the file is no chain.
    fn read(file: &File) -> io::Result<Option<Self>> {
        let length = file.metadata()?.len();
        let mut input = BufReader::new(section(file, 0..length)?);
        if BackupLabel::from_header(input.fill_buf()?).is_none() {
            return Ok(None);
        }
        let mut segments = Vec::new();
        let mut start = 0;
        let note = |label: &BackupLabel| {
            segments.push(start + LINK_HEADER_BYTES as u64..label.bytes);
            start = label.bytes;
        };
        let last = read_links(input, None, note)?;
        let last = last.ok_or_else(|| io::Error::other("its content was changed or cut"))?;
        Ok(Some(Self {
            base: segments.remove(0),
            segments,
            is_cut: last.bytes < length,
            last,
        }))
    }
}

/// The rows of the segments, in a temporary file for each kind. A dump needs them in the order of their kinds.
struct Changes {
    /// Digests of the keys that were written or deleted.
    keys: HashSet<u128>,
    /// The files of the kinds that are not in the dump yet, the next one last.
    unwritten: Vec<BufWriter<File>>,
}

impl Changes {
    fn new(scratch: &Path) -> io::Result<Self> {
        let files = (0..KINDS).map(|_| tempfile::tempfile_in(scratch).map(BufWriter::new));
        Ok(Self {
            keys: HashSet::new(),
            unwritten: files.collect::<io::Result<_>>()?,
        })
    }

    fn add_earlier(&mut self, segment: &ChangedRows) -> io::Result<()> {
        for row in &segment.rows {
            if !self.has(row)? && !is_audit(row) {
                let bytes = encode_marked(row, Mark::Byte).map_err(io::Error::other)?;
                let file = &mut self.unwritten[KINDS - 1 - kind_of(row)];
                file.write_all(&(bytes.len() as u64).to_le_bytes())?;
                file.write_all(&bytes)?;
            }
        }
        // Only now, because a node and its heartbeat have the same key.
        let written = segment.rows.iter().filter_map(RowKey::of);
        for key in written.chain(segment.deleted.iter().cloned()) {
            self.keys.insert(digest_of(&key)?);
        }
        Ok(())
    }

    fn has(&self, row: &Row) -> io::Result<bool> {
        let digest = RowKey::of(row).as_ref().map(digest_of).transpose()?;
        Ok(digest.is_some_and(|digest| self.keys.contains(&digest)))
    }

    fn write_kinds_before(
        &mut self,
        kind: usize,
        dump: &mut DumpWriter<impl Write>,
        failed: impl Fn(io::Error) -> MergeError,
    ) -> Result<(), MergeError> {
        while self.unwritten.len() > KINDS - kind
            && let Some(writer) = self.unwritten.pop()
        {
            let mut file = writer.into_inner().map_err(|error| failed(error.into_error()))?;
            file.rewind().map_err(&failed)?;
            let mut input = BufReader::new(file);
            while let Some(row) = next_row(&mut input).map_err(&failed)? {
                dump.add(&row)?;
            }
        }
        Ok(())
    }
}

fn next_row(input: &mut BufReader<File>) -> io::Result<Option<Row>> {
    if input.fill_buf()?.is_empty() {
        return Ok(None);
    }
    let mut length = [0; 8];
    let mut bytes = Vec::new();
    input.read_exact(&mut length)?;
    input.take(u64::from_le_bytes(length)).read_to_end(&mut bytes)?;
    decode_row(&bytes).map(Some).map_err(io::Error::other)
}

fn digest_of(key: &RowKey) -> io::Result<u128> {
    let encoded = encode_marked(key, Mark::Byte).map_err(io::Error::other)?;
    Ok(BackupLabel::shorten(blake3::hash(&encoded).as_bytes()))
}

const fn kind_of(row: &Row) -> usize {
    match row {
        Row::Node(..) => 0,
        Row::Beat(..) => 1,
        Row::File(..) => 2,
        Row::Chunk(..) => 3,
        Row::Sharer(..) => 4,
        Row::Release(..) => 5,
        Row::Request(..) => 6,
        Row::Task(..) => 7,
        Row::Named(..) => 8,
        Row::Policy(..) => 9,
    }
}

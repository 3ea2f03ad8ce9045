//! The format of a whole backup on storage nodes, which is also the base of a [chain](super::chain).
//! Only the recovery key reads or creates them.
//!
//! 1. the 8 bytes `ZFSSEAL1`, and the id of the key as 16 hex digits;
//! 2. frames of [`zephyrfs_cipher`]. Their content is one gzip stream: a [`Header`] as a line of JSON, and a [dump](super::dump_file).
//!
//! Each frame is authenticated. The checksum at the end of the dump reveals frames that were reordered, left out, or taken from another backup.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, BufRead as _, BufReader, Cursor, Read, Write};
use std::ops::Range;

use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use serde::{Deserialize, Serialize};
use zephyrfs_cipher::{EncryptionKey, FRAME, TAG};
use zephyrfs_core::id::NodeId;
use zephyrfs_core::row::{Announcement, NamedRow, Row};
use zephyrfs_core::units::Timestamp;
use zephyrfs_runtime::files::Section;

use super::dump_file::{DumpEntry, DumpReadError, DumpReader};

const MAGIC: &str = "ZFSSEAL1";
const MAX_HEADER_BYTES: u64 = 1 << 16;

/// The facts about a backup that its dump lacks.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Header {
    /// Cluster that wrote it.
    pub cluster_id: String,
    /// It has every write that was acknowledged before this time.
    pub created_at: Timestamp,
    /// The settings that controlled how data was kept, in words.
    pub settings: String,
}

/// A summary of a backup that was read completely.
#[derive(Debug, Clone)]
pub struct Contents {
    /// Its header.
    pub header: Header,
    /// Number of files.
    pub files: u64,
    /// All storage nodes.
    pub nodes: BTreeSet<NodeId>,
    /// The announcements of the replicas, by name.
    pub replicas: BTreeMap<String, Announcement>,
}

/// Writes a sealed backup.
pub(super) struct Sealer<W: Write>(GzEncoder<Encryptor<W>>);

impl<W: Write> Sealer<W> {
    /// Writes everything before the dump.
    pub(super) fn begin(
        mut out: W,
        key: &EncryptionKey,
        header: &Header,
        level: Compression,
    ) -> io::Result<Self> {
        write!(out, "{MAGIC}{}", key.id())?;
        let encryptor = Encryptor {
            out,
            key: key.clone(),
            frame: Vec::new(),
        };
        let mut compressed = GzEncoder::new(encryptor, level);
        writeln!(compressed, "{}", serde_json::to_string(header)?)?;
        Ok(Self(compressed))
    }

    /// Returns the place for the dump.
    pub(super) fn dump(&mut self) -> &mut (impl Write + use<W>) {
        &mut self.0
    }

    pub(super) fn finish(self) -> io::Result<()> {
        self.0.finish()?.write_frame()
    }
}

struct Encryptor<W> {
    out: W,
    key: EncryptionKey,
    frame: Vec<u8>,
}

impl<W: Write> Encryptor<W> {
    fn write_frame(&mut self) -> io::Result<()> {
        let encrypted = self.key.encrypt(&self.frame).map_err(io::Error::other)?;
        self.frame.clear();
        self.out.write_all(&encrypted)
    }
}

impl<W: Write> Write for Encryptor<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.frame.len() == FRAME {
            self.write_frame()?;
        }
        let taken = bytes.len().min(FRAME - self.frame.len());
        self.frame.extend_from_slice(&bytes[..taken]);
        Ok(taken)
    }

    /// Only the last frame may be short.
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

struct Decryptor {
    input: Section,
    key: EncryptionKey,
    frame: Cursor<Vec<u8>>,
}

impl Read for Decryptor {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.frame.fill_buf()?.is_empty() {
            let mut frame = Vec::new();
            (&mut self.input)
                .take((FRAME + TAG) as u64)
                .read_to_end(&mut frame)?;
            self.key.decrypt(&mut frame).map_err(io::Error::other)?;
            self.frame = Cursor::new(frame);
        }
        self.frame.read(buffer)
    }
}

/// Starts to read a sealed backup from its beginning. Errors refer to it by `name`.
///
/// # Errors
/// [`DumpReadError`], also for another key.
pub fn open(
    file: &File,
    name: &str,
    key: &EncryptionKey,
) -> Result<(Header, DumpReader<Box<dyn Read>>), DumpReadError> {
    let length = file.metadata().map_err(unreadable(name))?.len();
    open_part(file, 0..length, name, key)
}

/// Like [`open`], for a backup in a part of a file.
pub(super) fn open_part(
    file: &File,
    part: Range<u64>,
    name: &str,
    key: &EncryptionKey,
) -> Result<(Header, DumpReader<Box<dyn Read>>), DumpReadError> {
    let input = section(file, part).map_err(unreadable(name))?;
    let (header, dump) = read_header(input, key).map_err(unreadable(name))?;
    Ok((header, DumpReader::begin(dump, name)?))
}

pub(super) fn section(file: &File, part: Range<u64>) -> io::Result<Section> {
    Ok(Section::new(Box::new(file.try_clone()?), part))
}

pub(super) fn unreadable(name: &str) -> impl Fn(io::Error) -> DumpReadError {
    move |source| DumpReadError::Io {
        name: name.to_owned(),
        source,
    }
}

fn read_header(mut input: Section, key: &EncryptionKey) -> io::Result<(Header, Box<dyn Read>)> {
    let mut start = Vec::new();
    (&mut input)
        .take((MAGIC.len() + key.id().len()) as u64)
        .read_to_end(&mut start)?;
    let Some(key_id) = start.strip_prefix(MAGIC.as_bytes()) else {
        return Err(io::Error::other(
            "it is not a file from the folder `backups` of a storage node",
        ));
    };
    if key_id != key.id().as_bytes() {
        let needed = key_id.escape_ascii();
        return Err(io::Error::other(format!(
            "it needs the recovery key {needed}, but this one is {}",
            key.id()
        )));
    }
    let decryptor = Decryptor {
        input,
        key: key.clone(),
        frame: Cursor::default(),
    };
    let mut content = BufReader::new(GzDecoder::new(decryptor));
    let mut line = String::new();
    (&mut content).take(MAX_HEADER_BYTES).read_line(&mut line)?;
    Ok((serde_json::from_str(&line)?, Box::new(content)))
}

/// Reads and verifies a whole backup.
///
/// # Errors
/// [`DumpReadError`].
pub fn inspect(file: &File, name: &str, key: &EncryptionKey) -> Result<Contents, DumpReadError> {
    let (header, mut dump) = open(file, name, key)?;
    let mut contents = Contents {
        header,
        files: 0,
        nodes: BTreeSet::new(),
        replicas: BTreeMap::new(),
    };
    while let DumpEntry::Row(row) = dump.next()? {
        match row {
            Row::File(id, _) if id.is_current() => contents.files += 1,
            Row::Node(id, _) => drop(contents.nodes.insert(id)),
            Row::Named(_, NamedRow::Announcement(row)) => {
                contents.replicas.insert(row.replica, *row.announcement);
            }
            _ => {}
        }
    }
    Ok(contents)
}

#[cfg(test)]
pub(super) mod tests {
    use std::fs::File;
    use std::io::Write as _;

    use zephyrfs_cipher::{EncryptionKey, FRAME, TAG};
    use zephyrfs_core::row::Row;
    use zephyrfs_core::units::{AppliedIndex, Timestamp};
    use zephyrfs_proto::following::BackupLabel;

    use super::{Compression, GzDecoder, Header, Sealer, inspect};
    use crate::backups::labels::{authentic, signed};
    use crate::dump_file::DumpWriter;

    pub(in crate::backups) fn key() -> EncryptionKey {
        EncryptionKey::generate().unwrap().parse().unwrap()
    }

    pub(in crate::backups) fn file_with(bytes: &[u8]) -> File {
        let mut file = tempfile::tempfile().unwrap();
        file.write_all(bytes).unwrap();
        file
    }

    /// Returns a backup with rows of about a kilobyte that hardly compress.
    pub(in crate::backups) fn sealed(key: &EncryptionKey, rows: u32) -> (BackupLabel, Vec<u8>) {
        let header = Header {
            cluster_id: "c".to_owned(),
            created_at: Timestamp::from_millis(5),
            settings: String::new(),
        };
        let mut bytes = Vec::new();
        let mut sealer = Sealer::begin(&mut bytes, key, &header, Compression::default()).unwrap();
        let mut dump = DumpWriter::begin(sealer.dump(), "test").unwrap();
        for index in 0..rows {
            let mut noise = [0; 1_300];
            blake3::Hasher::new()
                .update(&index.to_le_bytes())
                .finalize_xof()
                .fill(&mut noise);
            let name: String = noise.iter().map(|byte| char::from(b'!' + byte % 90)).collect();
            dump.add(&Row::Sharer("c".into(), name.as_str().into(), index))
                .unwrap();
        }
        dump.finish(AppliedIndex::new(1)).unwrap();
        sealer.finish().unwrap();
        let file = file_with(&bytes);
        let contents = inspect(&file, "test", key).unwrap();
        assert_eq!(contents.header, header);
        let label = BackupLabel {
            created_at_ms: 5,
            bytes: bytes.len() as u64,
            hash: BackupLabel::shorten(blake3::hash(&bytes).as_bytes()),
            ..BackupLabel::default()
        };
        (signed(label, key), bytes)
    }

    #[test]
    fn changed_cut_or_reordered_backup_does_not_open() {
        let key = key();
        let (_, bytes) = sealed(&key, 2_100);
        let (start, rest) = bytes.split_at(24);
        let frames: Vec<_> = rest.chunks(FRAME + TAG).collect();
        assert_eq!(frames.len(), 3);
        let mut flipped = bytes.clone();
        flipped[100] ^= 1;
        for wrong in [
            flipped,
            Vec::new(),
            [start, frames[0], frames[1]].concat(),
            [start, frames[0], frames[2]].concat(),
            [start, frames[1], frames[0], frames[2]].concat(),
        ] {
            assert!(inspect(&file_with(&wrong), "test", &key).is_err());
        }
        let error = inspect(&file_with(&bytes), "test", &self::key()).unwrap_err();
        assert!(error.to_string().contains(key.id()), "{error}");
    }

    #[test]
    fn backup_is_readable_only_after_its_decryption() {
        let key = key();
        let (_, bytes) = sealed(&key, 1);
        let unpack = |bytes: &[u8]| std::io::copy(&mut GzDecoder::new(bytes), &mut std::io::sink());
        assert!((0..bytes.len()).all(|start| unpack(&bytes[start..]).is_err()));
        let mut frames = bytes[24..].to_vec();
        key.decrypt(&mut frames).unwrap();
        assert!(unpack(&frames).unwrap() > 1_000);
    }

    #[test]
    fn node_cannot_make_its_backup_look_newer() {
        let key = key();
        let (label, _) = sealed(&key, 1);
        let newer = BackupLabel {
            created_at_ms: 6,
            ..label
        };
        let of_other_key = sealed(&self::key(), 1).0;
        let claims = [&newer, &label, &of_other_key].map(ToString::to_string);
        assert_eq!(authentic(&claims, &key), [label]);
    }
}

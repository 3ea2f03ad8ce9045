//! Reads the bbolt file of the previous server without changing it.
//!
//! The file consists of pages. The first two describe the last two commits, and each names the root of a B+ tree of buckets. A
//! bucket is a further tree, or a single leaf inside of its value.

use std::collections::BTreeSet;
use std::fs::{File, TryLockError};
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use zephyrfs_postgres::PreviousValue;

const BUCKETS: [&str; 3] = ["chunks", "files", "nodes"];

const MAGIC: u32 = 0xED0C_DAED;
const VERSION: u32 = 2;

/// Length of the header of a page or bucket, and of the description of each element of a page.
const HEADER: usize = 16;
/// Length of the description of a commit, without its checksum.
const COMMIT: usize = 56;

/// Kinds of pages.
const BRANCH: u16 = 1;
const LEAF: u16 = 2;
/// Flag of a leaf's element.
const IS_BUCKET: u32 = 1;

/// Reason why a file cannot be imported.
#[derive(Debug, thiserror::Error)]
pub(super) enum BboltError {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("the previous server still uses it; stop that first")]
    InUse,
    #[error("it is not a bbolt file, or both of its first pages are damaged")]
    NoCommit,
    #[error(
        "page {page} is damaged ({problem}); use a complete copy that was made while the previous server was stopped"
    )]
    Damaged { page: u64, problem: &'static str },
    #[error(
        "it has none of the buckets nodes, files and chunks, so it does not belong to the previous server"
    )]
    NoBuckets,
}

/// The values of the last commit.
#[derive(Debug)]
pub(super) struct Content {
    /// By bucket and key.
    pub(super) values: Vec<PreviousValue>,
    /// What the operator should know about them.
    pub(super) notes: Vec<String>,
}

/// Reads a file.
pub(super) fn read(path: &Path) -> Result<Content, BboltError> {
    // Opening a pipe would block.
    if !path.metadata()?.is_file() {
        return Err(io::Error::other("it is not a regular file").into());
    }
    let file = File::open(path)?;
    // The previous server holds an exclusive lock. Where locks fail, it cannot have run.
    if let Err(TryLockError::WouldBlock) = file.try_lock_shared() {
        return Err(BboltError::InUse);
    }
    parse(file.metadata()?.len(), &|buffer, offset| {
        file.read_exact_at(buffer, offset)
    })
}

type ReadAt<'f> = &'f dyn Fn(&mut [u8], u64) -> io::Result<()>;

fn parse(length: u64, read_at: ReadAt<'_>) -> Result<Content, BboltError> {
    let mut pages = Pages {
        length,
        read_at,
        page_size: 0,
        visited: BTreeSet::new(),
    };
    let (commit, has_both) = pages.last_commit()?;
    pages.page_size = commit.page_size;
    let (mut values, mut notes) = (Vec::new(), Vec::new());
    if !has_both {
        notes.push(
            "one of the last two commits is incomplete or damaged, so the last change may be missing"
                .to_owned(),
        );
    }
    let mut buckets = pages.tree(commit.root, None)?;
    buckets.retain(|entry| entry.is_bucket && BUCKETS.iter().any(|name| name.as_bytes() == entry.key));
    if buckets.is_empty() {
        return Err(BboltError::NoBuckets);
    }
    for Entry { key, value, .. } in buckets {
        let bucket = String::from_utf8_lossy(&key).into_owned();
        let root = field(&value, 0).map(u64::from_le_bytes);
        let (root, inline) = root.zip(value.get(HEADER..)).ok_or(BboltError::Damaged {
            page: commit.root,
            problem: "a bucket is incomplete",
        })?;
        for entry in pages.tree(root, (root == 0).then_some(inline))? {
            match String::from_utf8(entry.key) {
                Ok(key) if entry.is_bucket => notes.push(format!("left out {bucket}/{key}: it is a bucket")),
                Ok(key) => values.push(PreviousValue {
                    bucket: bucket.clone(),
                    key,
                    json: entry.value,
                }),
                Err(error) => {
                    let key = String::from_utf8_lossy(error.as_bytes());
                    notes.push(format!("left out {bucket}/{key}: the id is not UTF-8"));
                }
            }
        }
    }
    Ok(Content { values, notes })
}

fn field<const N: usize>(bytes: &[u8], at: usize) -> Option<[u8; N]> {
    bytes.get(at..)?.first_chunk().copied()
}

#[derive(Clone, Copy)]
struct Commit {
    transaction: u64,
    page_size: u64,
    root: u64,
}

impl Commit {
    fn parse(page: &[u8]) -> Option<Self> {
        let bytes = page.get(HEADER..)?;
        let short = |at| field(bytes, at).map(u32::from_le_bytes);
        let long = |at| field(bytes, at).map(u64::from_le_bytes);
        // FNV-1a.
        let checksum = bytes
            .get(..COMMIT)?
            .iter()
            .fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| {
                (hash ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3)
            });
        let commit = Self {
            page_size: short(8)?.into(),
            root: long(16)?,
            transaction: long(48)?,
        };
        let is_valid = (short(0)?, short(4)?, long(COMMIT)?) == (MAGIC, VERSION, checksum);
        (is_valid && commit.page_size >= 512).then_some(commit)
    }
}

struct Entry {
    key: Vec<u8>,
    value: Vec<u8>,
    is_bucket: bool,
}

struct Pages<'f> {
    length: u64,
    read_at: ReadAt<'f>,
    page_size: u64,
    /// Each page is read once at most, which bounds time and memory.
    visited: BTreeSet<u64>,
}

impl Pages<'_> {
    /// Returns `None` if the file is too short.
    fn bytes(&self, offset: u64, length: u64) -> io::Result<Option<Vec<u8>>> {
        let is_inside = offset.checked_add(length).is_some_and(|end| end <= self.length);
        let Some(length) = usize::try_from(length).ok().filter(|_| is_inside) else {
            return Ok(None);
        };
        let mut bytes = vec![0; length];
        (self.read_at)(&mut bytes, offset).map(|()| Some(bytes))
    }

    /// Returns the newest valid commit, and true if both are valid.
    fn last_commit(&self) -> Result<(Commit, bool), BboltError> {
        let commit_at = |offset| -> io::Result<_> {
            let page = self.bytes(offset, (HEADER + COMMIT + 8) as u64)?;
            Ok(page.and_then(|page| Commit::parse(&page)))
        };
        if let Some(first) = commit_at(0)? {
            let second = commit_at(first.page_size)?;
            let newer = second.filter(|second| second.transaction > first.transaction);
            return Ok((newer.unwrap_or(first), second.is_some()));
        }
        // The damaged first page had the size of the pages.
        for page_size in (9..=24).map(|bits| 1 << bits) {
            if let Some(second) = commit_at(page_size)?.filter(|second| second.page_size == page_size) {
                return Ok((second, false));
            }
        }
        Err(BboltError::NoCommit)
    }

    /// Returns a page with its overflow pages.
    fn page(&mut self, page: u64) -> Result<Vec<u8>, BboltError> {
        let damaged = |problem| BboltError::Damaged { page, problem };
        let offset = page.saturating_mul(self.page_size);
        let header = self
            .bytes(offset, HEADER as u64)?
            .ok_or(damaged("the file ends before it"))?;
        let overflow = field(&header, 12).filter(|_| field(&header, 0) == Some(page.to_le_bytes()));
        let count = u64::from(u32::from_le_bytes(
            overflow.ok_or(damaged("it has another number"))?,
        )) + 1;
        let bytes = self.bytes(offset, count.saturating_mul(self.page_size))?;
        let bytes = bytes.ok_or(damaged("the file ends within it"))?;
        if !(page..page + count).all(|part| self.visited.insert(part)) {
            return Err(damaged("it is used twice"));
        }
        Ok(bytes)
    }

    /// Returns the entries of a tree in ascending order. `inline` is its only page, if it has no number.
    fn tree(&mut self, root: u64, mut inline: Option<&[u8]>) -> Result<Vec<Entry>, BboltError> {
        let (mut entries, mut waiting) = (Vec::<Entry>::new(), vec![(root, None)]);
        while let Some((page, first_key)) = waiting.pop() {
            let damaged = |problem| BboltError::Damaged { page, problem };
            let bytes = inline
                .take()
                .map_or_else(|| self.page(page), |bytes| Ok(bytes.to_vec()))?;
            let elements = elements(&bytes).ok_or(damaged("its elements are invalid"))?;
            // Pages have no checksums, but this finds most that belong to another commit.
            if first_key.is_some_and(|first: Vec<u8>| elements.first().is_none_or(|(key, _)| **key != first))
            {
                return Err(damaged("it does not match its parent"));
            }
            let mut children = Vec::new();
            for (key, element) in elements {
                match element {
                    Element::Child(child) => children.push((child, Some(key.to_vec()))),
                    Element::Value { .. } if entries.last().is_some_and(|last| *last.key >= *key) => {
                        return Err(damaged("its keys are out of order"));
                    }
                    Element::Value { value, is_bucket } => entries.push(Entry {
                        key: key.to_vec(),
                        value: value.to_vec(),
                        is_bucket,
                    }),
                }
            }
            waiting.extend(children.into_iter().rev());
        }
        Ok(entries)
    }
}

enum Element<'p> {
    Child(u64),
    Value { value: &'p [u8], is_bucket: bool },
}

/// Returns the elements of a page with their keys; `None` unless their data follows without gaps, as bbolt writes it.
fn elements(page: &[u8]) -> Option<Vec<(&[u8], Element<'_>)>> {
    let kind = u16::from_le_bytes(field(page, 8)?);
    let count = usize::from(u16::from_le_bytes(field(page, 10)?));
    if kind != LEAF && (kind != BRANCH || count == 0) {
        return None;
    }
    let mut end = HEADER * (count + 1);
    let element = |at: usize| {
        let number = |offset| field(page, at + offset).map(u32::from_le_bytes);
        let size = |offset| usize::try_from(number(offset)?).ok();
        let (position, key_size, value_size) = match kind {
            LEAF => (size(4)?, size(8)?, size(12)?),
            _ => (size(0)?, size(4)?, 0),
        };
        let data = page
            .get(end..)
            .filter(|_| at.checked_add(position) == Some(end))?;
        let (key, rest) = data.split_at_checked(key_size)?;
        let element = match kind {
            LEAF => Element::Value {
                value: rest.get(..value_size)?,
                is_bucket: number(0)? & IS_BUCKET != 0,
            },
            _ => Element::Child(u64::from_le_bytes(field(page, at + 8)?)),
        };
        end += key_size + value_size;
        Some((key, element))
    };
    (1..=count).map(|index| index * HEADER).map(element).collect()
}

/// Returns true if a file can be read, and begins like a bbolt database.
pub(crate) fn is_bbolt(path: &Path) -> bool {
    let mut magic = [0; 4];
    path.is_file()
        && File::open(path)
            .and_then(|file| file.read_exact_at(&mut magic, 16))
            .is_ok()
        && magic == MAGIC.to_le_bytes()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::io::Read as _;

    use proptest::prelude::*;
    use proptest::sample::Index;

    use super::{BboltError, Content, parse, read};

    fn fixture(name: &str) -> Vec<u8> {
        let path = format!(
            "{}/../../tests/end_to_end/bbolt/{name}.gz",
            env!("CARGO_MANIFEST_DIR")
        );
        let mut bytes = Vec::new();
        let file = std::fs::File::open(path).unwrap();
        flate2::read::GzDecoder::new(file)
            .read_to_end(&mut bytes)
            .unwrap();
        bytes
    }

    fn parse_bytes(bytes: &[u8]) -> Result<Content, BboltError> {
        parse(bytes.len() as u64, &|buffer, offset| {
            buffer.copy_from_slice(&bytes[offset as usize..][..buffer.len()]);
            Ok(())
        })
    }

    #[test]
    fn values_are_those_that_the_go_library_reads() {
        for (name, notes) in [("closed", 0), ("large-pages", 0), ("killed", 0), ("torn", 1)] {
            let content = parse_bytes(&fixture(&format!("{name}.db"))).unwrap();
            let expected: BTreeMap<String, String> =
                serde_json::from_slice(&fixture(&format!("{name}.json"))).unwrap();
            let found = content.values.into_iter().map(|value| {
                (
                    format!("{}/{}", value.bucket, value.key),
                    String::from_utf8(value.json).unwrap(),
                )
            });
            assert!(expected.len() > 100 && found.eq(expected), "{name}");
            assert_eq!(content.notes.len(), notes, "{name}");
        }
    }

    #[test]
    fn either_of_the_first_pages_is_enough() {
        let bytes = fixture("large-pages.db");
        for (pages, is_read) in [(&[0][..], true), (&[1], true), (&[0, 1], false)] {
            let mut bytes = bytes.clone();
            pages.iter().for_each(|page| bytes[page * 16_384 + 40] ^= 1);
            assert_eq!(
                parse_bytes(&bytes).ok().map(|content| content.notes.len()),
                is_read.then_some(1)
            );
        }
    }

    #[test]
    fn lost_page_is_noticed_unless_it_was_free() {
        let bytes = fixture("closed.db");
        let (complete, mut noticed) = (parse_bytes(&bytes).unwrap().values, 0);
        for start in (2 * 4_096..bytes.len()).step_by(4_096) {
            let mut zeroed = bytes.clone();
            zeroed[start..start + 4_096].fill(0);
            match parse_bytes(&bytes[..start]) {
                Ok(content) => assert!(content.values == complete, "cut at {start}"),
                Err(_) => noticed += 1,
            }
            // In an overflow page, the zeros make the JSON invalid.
            let is_valid = |json: &[u8]| serde_json::from_slice::<serde::de::IgnoredAny>(json).is_ok();
            if let Ok(Content { values, .. }) = parse_bytes(&zeroed) {
                assert!(
                    values == complete || values.iter().any(|value| !is_valid(&value.json)),
                    "{start}"
                );
            }
        }
        assert!(noticed > 10);
    }

    #[test]
    fn file_of_a_running_server_is_refused() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, fixture("closed.db")).unwrap();
        file.as_file().lock().unwrap();
        assert!(matches!(read(file.path()), Err(BboltError::InUse)));
        file.as_file().unlock().unwrap();
        read(file.path()).unwrap();
    }

    #[test]
    fn random_damage_causes_no_panic_and_no_growth() {
        let bytes = fixture("closed.db");
        let byte = prop_oneof![any::<u8>(), 0..40_u8, Just(u8::MAX)];
        let offset = prop_oneof![0..48_usize, 0..4_096_usize];
        let damage = prop::collection::vec((any::<Index>(), offset, byte), 1..12);
        proptest!(|(damage in damage)| {
            let mut bytes = bytes.clone();
            for (page, offset, byte) in damage {
                let at = page.index(bytes.len() / 4_096) * 4_096 + offset;
                bytes[at] = byte;
            }
            if let Ok(Content { values, .. }) = parse_bytes(&bytes) {
                let size: usize = values.iter().map(|value| value.key.len() + value.json.len()).sum();
                prop_assert!(size < bytes.len());
            }
        });
    }
}

//! The label of a backup on a storage node.

use std::cmp::Ordering;
use std::fmt;

use super::PART_BYTES;

/// Describes an encrypted backup to those who cannot read it. The text of its first label is also the name of the file on a node.
///
/// Labels are ordered by their [reach](Self::reach).
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct BackupLabel {
    /// The backup has every change before this time, in milliseconds since the Unix epoch.
    pub created_at_ms: u64,
    /// Digest of the cluster id.
    pub cluster: u64,
    /// Number of nodes that were chosen to keep it.
    pub holders: u8,
    /// Length of the file.
    pub bytes: u64,
    /// First half of the BLAKE3 hash of the file, or for a chain the [hash of its last link](super::link_hash).
    pub hash: u128,
    /// Digest of the id of the lost cluster that this one has replaced, or 0. It has no meaning before release 0.21.
    pub replaces: u64,
    /// Authenticates the other fields with the recovery key.
    pub tag: u128,
    /// Present if the file is a [chain](super::read_links), to which the node appends changes.
    pub chain: Option<Chain>,
}

/// The part of a label that only a chain has.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Chain {
    /// Digest of the id of the node that keeps it.
    pub holder: u64,
    /// Identifies its first link, the base.
    pub base: u64,
    /// Length of that link.
    pub base_bytes: u64,
    /// Index of its last change.
    pub index: u64,
    /// Time of that change.
    pub changed_at_ms: u64,
}

impl BackupLabel {
    /// Parses a label; `None` unless the text is exactly that of one.
    pub fn parse(text: &str) -> Option<Self> {
        let mut parts = text.split('-');
        let mut label = Self {
            created_at_ms: parts.next()?.parse().ok()?,
            cluster: u64::from_str_radix(parts.next()?, 16).ok()?,
            holders: parts.next()?.parse().ok()?,
            bytes: parts.next()?.parse().ok()?,
            hash: u128::from_str_radix(parts.next()?, 16).ok()?,
            replaces: u64::from_str_radix(parts.next()?, 16).ok()?,
            tag: u128::from_str_radix(parts.next()?, 16).ok()?,
            chain: None,
        };
        if let Some(holder) = parts.next() {
            label.chain = Some(Chain {
                holder: u64::from_str_radix(holder, 16).ok()?,
                base: u64::from_str_radix(parts.next()?, 16).ok()?,
                base_bytes: parts.next()?.parse().ok()?,
                index: parts.next()?.parse().ok()?,
                changed_at_ms: parts.next()?.parse().ok()?,
            });
        }
        (label.to_string() == text).then_some(label)
    }

    /// Returns the part of a BLAKE3 hash that a label contains.
    pub fn shorten(hash: &[u8; 32]) -> u128 {
        u128::from_be_bytes(std::array::from_fn(|at| hash[at]))
    }

    /// Returns the length of the part that begins at an offset; 0 at or after the end.
    pub fn part_length(&self, offset: u64) -> usize {
        self.bytes.saturating_sub(offset).min(PART_BYTES) as usize
    }

    /// Returns the time and the index of the last change that the backup may have.
    pub fn reach(&self) -> (u64, u64) {
        self.chain.map_or((self.created_at_ms, 0), |chain| {
            (chain.changed_at_ms, chain.index)
        })
    }

    /// Returns true if this is a chain with more than its base.
    pub fn has_changes(&self) -> bool {
        self.chain.is_some_and(|chain| self.bytes > chain.base_bytes)
    }

    /// Returns true if both describe the same file, perhaps at different lengths.
    pub fn is_of_same_file(&self, other: &Self) -> bool {
        match (self.chain, other.chain) {
            (Some(own), Some(theirs)) => (own.holder, own.base) == (theirs.holder, theirs.base),
            _ => self == other,
        }
    }

    /// Returns true if the file of this label begins with that of the other.
    pub fn contains(&self, other: &Self) -> bool {
        self.is_of_same_file(other) && self.bytes >= other.bytes
    }
}

impl Ord for BackupLabel {
    fn cmp(&self, other: &Self) -> Ordering {
        let key = |label: &Self| {
            let rest = (
                label.cluster,
                label.holders,
                label.bytes,
                label.replaces,
                label.chain,
            );
            let identity = (label.hash, label.tag);
            (
                label.reach(),
                label.has_changes(),
                label.created_at_ms,
                identity,
                rest,
            )
        };
        key(self).cmp(&key(other))
    }
}

impl PartialOrd for BackupLabel {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl fmt::Display for BackupLabel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            created_at_ms,
            cluster,
            holders,
            bytes,
            hash,
            replaces,
            tag,
            chain,
        } = self;
        write!(
            f,
            "{created_at_ms}-{cluster:016x}-{holders}-{bytes}-{hash:032x}-{replaces:016x}-{tag:032x}"
        )?;
        let Some(chain) = chain else { return Ok(()) };
        write!(
            f,
            "-{:016x}-{:016x}-{}-{}-{}",
            chain.holder, chain.base, chain.base_bytes, chain.index, chain.changed_at_ms
        )
    }
}

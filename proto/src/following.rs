//! Names and formats with which storage nodes follow their cluster and keep its backups.

use std::fmt;

/// Metadata of a heartbeat's response: the version of the directory.
pub const DIRECTORY_METADATA: &str = "directory";
/// Metadata of a heartbeat's response: present while the node should ask for a backup.
pub const BACKUP_DUE_METADATA: &str = "backup-due";
/// Metadata of a heartbeat's response: the IP address that the heartbeat came from.
pub const SEEN_IP_METADATA: &str = "seen-ip";
/// Metadata of an error: the server is no replica, and waits for the backups of the nodes.
pub const RECOVERING_METADATA: &str = "recovering";

/// Bytes of a backup in one message. A line with 128 kbit/s carries them within the timeout of a call.
pub const PART_BYTES: u64 = 64 << 10;
/// Maximum length of the lists in a node's report.
pub const MAX_REPORTED: usize = 64;

/// Describes an encrypted backup to those who cannot read it. Its text is also the name of the file on a node.
///
/// Labels are ordered by their time.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct BackupLabel {
    /// Time of the backup, in milliseconds since the Unix epoch.
    pub created_at_ms: u64,
    /// Digest of the cluster id.
    pub cluster: u64,
    /// Number of nodes that were chosen to keep it.
    pub holders: u8,
    /// Length of the encrypted file.
    pub bytes: u64,
    /// First half of the BLAKE3 hash of the encrypted file.
    pub hash: u128,
    /// Equal for backups with the same files, policies and credentials.
    pub content: u64,
    /// Authenticates the other fields with the recovery key.
    pub tag: u128,
}

impl BackupLabel {
    /// Parses a label; `None` unless the text is exactly that of one.
    pub fn parse(text: &str) -> Option<Self> {
        let mut parts = text.split('-');
        let label = Self {
            created_at_ms: parts.next()?.parse().ok()?,
            cluster: u64::from_str_radix(parts.next()?, 16).ok()?,
            holders: parts.next()?.parse().ok()?,
            bytes: parts.next()?.parse().ok()?,
            hash: u128::from_str_radix(parts.next()?, 16).ok()?,
            content: u64::from_str_radix(parts.next()?, 16).ok()?,
            tag: u128::from_str_radix(parts.next()?, 16).ok()?,
        };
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
}

impl fmt::Display for BackupLabel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            created_at_ms,
            cluster,
            holders,
            bytes,
            hash,
            content,
            tag,
        } = self;
        write!(
            f,
            "{created_at_ms}-{cluster:016x}-{holders}-{bytes}-{hash:032x}-{content:016x}-{tag:032x}"
        )
    }
}

//! Names and formats with which storage nodes follow their cluster and keep its backups.

mod label;
mod links;

pub use label::{BackupLabel, Chain};
pub use links::{LINK_HEADER_BYTES, MAX_LINK_BYTES, link_hash, read_links};

/// Metadata of a heartbeat's response: the version of the directory.
pub const DIRECTORY_METADATA: &str = "directory";
/// Metadata of a heartbeat's response: present while the node should ask for a backup.
pub const BACKUP_DUE_METADATA: &str = "backup-due";
/// Metadata of a heartbeat's response: present while the node should call `FollowChanges`.
pub const FOLLOW_CHANGES_METADATA: &str = "follow-changes";
/// Metadata of a heartbeat's response: the IP address that the heartbeat came from.
pub const SEEN_IP_METADATA: &str = "seen-ip";
/// Metadata of an error: the server is no replica, and waits for the backups of the nodes.
pub const RECOVERING_METADATA: &str = "recovering";

/// Bytes of a backup in one message. A line with 128 kbit/s carries them within the timeout of a call.
pub const PART_BYTES: u64 = 64 << 10;
/// Maximum length of the lists in a node's report.
pub const MAX_REPORTED: usize = 64;

/// Header of the REST response to a write, while the only replica has acknowledged a change that no node has.
pub const UNCONFIRMED_HEADER: &str = "x-only-on-this-server";

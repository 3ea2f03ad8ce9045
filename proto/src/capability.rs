//! Capabilities: the keys and values with which a storage node describes itself when it registers.

pub use zephyrfs_capability::*;

/// Value of [`DISK_FAULT`] that a node reports.
pub type DiskFault = zephyrfs_capability::DiskFault<'static>;

//! Database administration.

use std::collections::BTreeMap;

use serde::Serialize;
use utoipa::ToSchema;
use zephyrfs_core::engine::StorageReport;
use zephyrfs_core::row::NodeStatus;
use zephyrfs_service::backups::WrittenBackup;
use zephyrfs_service::{DatabaseStats, HousekeepingResult};

/// Database statistics of this replica.
#[derive(Debug, Serialize, ToSchema)]
pub(in crate::rest) struct DatabaseStatsResponse {
    /// Total size on disk in bytes.
    size_bytes: u64,
    /// Size on disk in bytes, by purpose.
    bytes_on_disk: BTreeMap<&'static str, u64>,
    /// Number of rows by table.
    rows: BTreeMap<&'static str, u64>,
    /// Number of nodes by status.
    nodes: BTreeMap<&'static str, u64>,
    /// Number of files.
    files: u64,
    /// Number of chunks that belong to a file.
    chunks: u64,
    /// Number of chunks that belong to no file and are kept for a grace period.
    unreferenced_chunks: u64,
}

impl From<DatabaseStats> for DatabaseStatsResponse {
    fn from(stats: DatabaseStats) -> Self {
        let DatabaseStats {
            storage: StorageReport { bytes_on_disk, rows },
            totals,
        } = stats;
        let nodes = NodeStatus::ALL.map(|status| (status.as_str(), totals.nodes_with(status)));
        Self {
            size_bytes: bytes_on_disk.iter().map(|(_, bytes)| bytes).sum(),
            bytes_on_disk: bytes_on_disk.into_iter().collect(),
            rows: rows.into_iter().collect(),
            nodes: BTreeMap::from(nodes),
            files: totals.files,
            chunks: totals.chunks,
            unreferenced_chunks: totals.unreferenced_chunks,
        }
    }
}

/// A completed backup.
#[derive(Debug, Serialize, ToSchema)]
pub(in crate::rest) struct BackupResponse {
    success: bool,
    message: String,
    /// Path of the backup on this replica, or its URL.
    path: String,
    /// Size of the backup in bytes.
    size_bytes: u64,
    /// Number of rows in the backup.
    rows: u64,
    /// Checksum of the rows, in hex.
    digest: String,
}

impl From<WrittenBackup> for BackupResponse {
    fn from(backup: WrittenBackup) -> Self {
        let WrittenBackup {
            path,
            bytes,
            rows,
            digest,
        } = backup;
        Self {
            success: true,
            message: "Backup written".to_owned(),
            path,
            size_bytes: bytes,
            rows,
            digest: digest.to_string(),
        }
    }
}

/// Numbers of removed rows.
#[derive(Debug, Serialize, ToSchema)]
pub(in crate::rest) struct CleanupResponse {
    success: bool,
    message: String,
    /// Expired responses of requests with an idempotency key.
    requests: u64,
    /// Chunks that no longer belonged to a file and were stored on no node.
    chunks: u64,
    /// Deleted or replaced files whose last chunks were released.
    releases: u64,
}

impl From<HousekeepingResult> for CleanupResponse {
    fn from(reclaimed: HousekeepingResult) -> Self {
        let HousekeepingResult {
            requests,
            chunks,
            releases,
            keeps_chunks,
        } = reclaimed;
        let message = if keeps_chunks {
            "Cleanup done, except for chunks: repair is stopped because many nodes fell silent together; see \
             /api/v1/repair"
        } else {
            "Cleanup done"
        };
        Self {
            success: true,
            message: message.to_owned(),
            requests,
            chunks,
            releases,
        }
    }
}

//! Administration of the stored data: size and cleanup.

use zephyrfs_core::Totals;
use zephyrfs_core::engine::{At, StorageReport};

use super::Cluster;
use super::housekeeping::{HousekeepingResult, Round};
use crate::base::{RequestContext, ServiceError, wait_until};

/// Size of the data on this replica.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DatabaseStats {
    /// Bytes on disk, and rows per table.
    pub storage: StorageReport,
    /// Numbers of nodes by status, files and chunks.
    pub totals: Totals,
}

impl Cluster {
    /// Returns the size of the data on this replica.
    ///
    /// # Errors
    /// [`ServiceError`].
    pub async fn database_stats(&self, context: RequestContext) -> Result<At<DatabaseStats>, ServiceError> {
        let storage = self
            .base
            .read(
                "the size of the data",
                context.deadline,
                self.base.engine.storage(),
            )
            .await?;
        let At { index, value: totals } = self.base.engine.totals();
        let value = DatabaseStats { storage, totals };
        Ok(At { index, value })
    }

    /// Runs one round of housekeeping.
    ///
    /// # Errors
    /// [`ServiceError`].
    pub async fn cleanup(&self, context: RequestContext) -> Result<At<HousekeepingResult>, ServiceError> {
        let round = self.run_cleanup();
        wait_until(context.deadline, round).await.unwrap_or_else(|| {
            Err(ServiceError::UnknownOutcome {
                reason: "the deadline passed before the cleanup finished; completed steps are kept, and it is safe to \
                         run it again"
                    .to_owned(),
            })
        })
    }

    async fn run_cleanup(&self) -> Result<At<HousekeepingResult>, ServiceError> {
        let At { index, value } = Round::run(self).await?;
        // Runs after the releases, since they may leave further unreferenced chunks.
        let deleted = self.repair.delete_all_unreferenced().await?;
        let value = HousekeepingResult {
            chunks: deleted.map_or(0, |deleted| deleted.forgotten),
            keeps_chunks: deleted.is_none(),
            ..value
        };
        let index = index.max(self.base.engine.totals().index);
        Ok(At { index, value })
    }
}

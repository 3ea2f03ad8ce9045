//! Records that the operator has a copy of the keys that a recovery needs.

use zephyrfs_core::command::{ChangeNamedRow, NamedChange};
use zephyrfs_core::encoding::Version;
use zephyrfs_core::engine::{At, EngineStatus};
use zephyrfs_core::row::{KeyRecord, KeyRow, NewRow, SavedKeys};
use zephyrfs_proto::rest::ConfirmKitRequest;

use super::DirectoryKeeper;
use crate::base::{RequestContext, ServiceError, local};

impl DirectoryKeeper {
    /// Checks the ids of the keys in the operator's copy, and records them.
    ///
    /// # Errors
    /// [`ServiceError`]; `ClusterRefused` if the copy would not recover this cluster.
    pub async fn confirm_kit(
        &self,
        request: ConfirmKitRequest,
        context: RequestContext,
    ) -> Result<At<String>, ServiceError> {
        let refuse = |reason: &str| {
            let reason = reason.to_owned();
            Err(ServiceError::ClusterRefused { reason })
        };
        let Some(own) = self.backups.key_id() else {
            return refuse("this cluster has no recovery key; set backup.recovery_key_file");
        };
        let saved = SavedKeys {
            recovery_key: request.recovery_key_id,
            ca: request.ca_id,
        };
        if saved.recovery_key != own {
            return refuse(
                "your copy would bring no files back, because it has another recovery key than this server; save the current kit or key",
            );
        }
        if !saved.fit(own, &self.ca_key_id()) {
            return refuse(
                "your kit is outdated, because the CAs were replaced since; save the one that \
                 `coordinator hub --show-kit` shows",
            );
        }
        let command = ChangeNamedRow {
            id: SavedKeys::ID.to_owned(),
            change: NamedChange::Create(NewRow::saved_keys(saved)),
        };
        let At { index, .. } = self.base.propose(command, None, context.deadline).await?;
        // The operator's next command is often `status`.
        self.refresh().await?;
        Ok(At {
            index,
            value: "Your copy fits this cluster. Keep it away from the servers".to_owned(),
        })
    }

    pub(super) async fn is_kit_unconfirmed(&self, status: &EngineStatus) -> Result<bool, ServiceError> {
        // Before this version, a confirmation cannot be stored.
        let can_confirm = status.version.current >= Version::CHANGED_ROWS;
        let Some(own) = self.backups.key_id().filter(|_| can_confirm) else {
            return Ok(false);
        };
        let reading = self
            .base
            .named_row::<KeyRow>(SavedKeys::ID.to_owned(), local(), None);
        let record = reading.await?.value.map(|row| *row.record);
        Ok(!matches!(record, Some(KeyRecord::Saved(saved)) if saved.fit(own, &self.ca_key_id())))
    }
}

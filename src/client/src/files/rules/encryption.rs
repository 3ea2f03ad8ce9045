//! A writer without a key does not replace an encrypted file, because the key was probably forgotten.

use zephyrfs_cipher::key_id_of;
use zephyrfs_proto::coordinator::FileSummary;

use crate::files::Transfer;
use crate::{Api, ApiError, StatusCode, TransferError};

/// Returns true if an encrypted file has this id.
pub async fn is_encrypted(api: &Api, id: &str) -> Result<bool, ApiError> {
    let stored = api.file_summary(id).await?;
    Ok(stored.as_ref().is_some_and(has_key))
}

fn has_key(file: &FileSummary) -> bool {
    key_id_of(&file.file_hash).is_some()
}

/// Refuses to replace this file if it is encrypted.
pub(in crate::files) fn require_plain(file: &FileSummary) -> Result<(), TransferError> {
    if has_key(file) {
        return Err(refusal(&file.file_id));
    }
    Ok(())
}

fn refusal(id: &str) -> TransferError {
    TransferError::Rejected(format!(
        "{id} is encrypted, so nothing was stored; add --encryption-key, or --allow-unencrypted to store plain content"
    ))
}

impl Transfer {
    /// Refuses to replace the file with this id if it is encrypted.
    pub(in crate::files) async fn require_plain(&self, id: &str) -> Result<(), TransferError> {
        match is_encrypted(&self.api, id).await {
            Ok(false) => Ok(()),
            Ok(true) => Err(refusal(id)),
            // The upload explains what is wrong with the id.
            Err(error) if error.is_forbidden() || error.status() == Some(StatusCode::BAD_REQUEST) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }
}

//! A writer without a key does not replace an encrypted file, because the key was probably forgotten.

use zephyrfs_cipher::key_id_of;
use zephyrfs_proto::coordinator::FileSummary;

use crate::files::Transfer;
use crate::{StatusCode, TransferError};

/// Returns true if a writer without a key must leave this file alone.
pub fn is_encrypted(file: &FileSummary) -> bool {
    key_id_of(&file.file_hash).is_some()
}

/// Refuses to replace this file if it is encrypted.
pub(in crate::files) fn require_plain(file: &FileSummary) -> Result<(), TransferError> {
    if is_encrypted(file) {
        return Err(TransferError::Rejected(format!(
            "{} is encrypted, so nothing was stored; add --encryption-key, or --allow-unencrypted to store plain content",
            file.file_id
        )));
    }
    Ok(())
}

impl Transfer {
    /// Refuses to replace the file with this id if it is encrypted.
    pub(in crate::files) async fn require_plain(&self, id: &str) -> Result<(), TransferError> {
        // Unlike the list of a folder, this one never waits behind slow searches.
        match self.api.entries(id).first().await {
            Ok(Some(file)) if file.file_id == id => require_plain(&file),
            Ok(_) => Ok(()),
            // The upload explains what is wrong with the id.
            Err(error) if error.is_forbidden() || error.status() == Some(StatusCode::BAD_REQUEST) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }
}

//! The keys of files: the gateway's own, or those that the cluster keeps.

use std::time::Duration;

use zephyrfs_cipher::cluster_key_id_of;
use zephyrfs_client::proxy::{FileKeys, Layout};
use zephyrfs_client::{ClientError, EncryptionKey, StatusCode};
use zephyrfs_proto::coordinator::FileRecord;
use zephyrfs_runtime::{Throttle, clock};

use super::CallerFiles;
use crate::failure::{Code, Failure, Result};

const NO_CREDENTIAL: &str = "the gateway gets no key for a public file; its operator must give it a --credential with the role gateway";

pub(crate) fn ids_and_hashes<'f>(files: impl Iterator<Item = &'f FileRecord>) -> Vec<(&'f str, &'f str)> {
    files.map(|file| (&*file.file_id, &*file.file_hash)).collect()
}

impl CallerFiles {
    /// Returns the keys of files with these ids and hashes, as far as the caller may have them. Known keys cost no request.
    pub(crate) async fn keys_of(&self, files: &[(&str, &str)]) -> Result<FileKeys> {
        self.look_up(Box::pin(self.caller.keys_for_reading(files))).await
    }

    /// Asks the coordinator for the key with which this id is written now, unless the gateway has its own.
    pub(crate) async fn current_key(&self, id: &str) -> Result<Option<EncryptionKey>> {
        self.look_up(Box::pin(self.caller.fresh_key_for_writing(id)))
            .await
    }

    /// Returns true if content that the caller writes to this id is encrypted.
    pub(crate) async fn encrypts(&self, id: &str) -> Result<bool> {
        let cached = self.look_up(Box::pin(self.caller.key_for_writing(id))).await?;
        // The cluster may have begun to encrypt since it was last asked.
        Ok(cached.is_some() || self.current_key(id).await?.is_some())
    }

    /// Gets the key of a file, and checks its seal.
    pub(super) async fn layout_of(&self, record: FileRecord) -> Result<Layout> {
        if cluster_key_id_of(&record.file_hash).is_none() {
            return Ok(self.caller.layout(record)?);
        }
        let _turn = self.budgets().lookup().await?;
        let opened = Box::pin(self.caller.open(record)).await;
        opened.map_err(|error| self.explain_missing_key(error))
    }

    /// The caller has looked up the file, so a refusal of its key must not look like a missing file or missing rights to it.
    fn explain_missing_key(&self, error: ClientError) -> Failure {
        static THROTTLE: Throttle = Throttle::new(Duration::from_secs(60));
        match error.status() {
            Some(StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN) if self.is_public() => {
                if THROTTLE.allows(clock::now()) {
                    tracing::warn!(%error, remedy = NO_CREDENTIAL, "A public file cannot be decrypted");
                }
                Code::InvalidObjectState.with(NO_CREDENTIAL)
            }
            Some(StatusCode::FORBIDDEN | StatusCode::NOT_FOUND) => {
                Code::InvalidObjectState.with(Failure::from(error))
            }
            _ => error.into(),
        }
    }
}

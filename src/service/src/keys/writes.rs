//! Refuses new content that is plain in a cluster that encrypts, or that has the wrong key of the cluster.

use zephyrfs_core::engine::Freshness;
use zephyrfs_core::id::{FileId, Stage};
use zephyrfs_core::row::{cluster_key_of, has_own_key, key_folder_of};
use zephyrfs_core::units::ByteSize;
use zephyrfs_core::{ReadSet, Rejection};

use super::Keys;
use crate::base::{RequestContext, ServiceError, local, local_at};

/// Uploads of one file that are searched for an earlier key. Each can list many chunks.
const MAX_UPLOADS: usize = 16;

impl Keys {
    /// Checks the key of content that is about to be stored.
    pub(crate) async fn check_write(
        &self,
        file: &FileId,
        hash: &str,
        size: ByteSize,
        context: &RequestContext,
    ) -> Result<(), ServiceError> {
        let key = cluster_key_of(hash);
        if key.is_none() && (has_own_key(hash) || size == ByteSize::ZERO || !self.are_relevant()) {
            return Ok(());
        }
        let check = async |freshness| match key {
            Some(key) => self.check_key(file, key, freshness, context).await,
            None => self.check_plain(file, freshness, context).await,
        };
        // Only a refusal is worth a round trip to the leader.
        match check(local()).await {
            Err(ServiceError::Rejected { .. } | ServiceError::PlainRefused { .. }) => {
                check(Freshness::default()).await
            }
            checked => checked,
        }
    }

    async fn check_plain(
        &self,
        file: &FileId,
        freshness: Freshness,
        context: &RequestContext,
    ) -> Result<(), ServiceError> {
        let keys = self.current_keys(&[], freshness, context.deadline).await?;
        if keys.value.master_secret().is_none() {
            return Ok(());
        }
        let reads = ReadSet {
            file_policies: vec![file.clone()],
            ..ReadSet::default()
        };
        let view = self
            .base
            .view("the policies", reads, local_at(keys.index), context.deadline)
            .await?;
        // A policy that requires an own key has a refusal of its own.
        if view.value.policies.decide_encryption(file) {
            return Ok(());
        }
        Err(ServiceError::PlainRefused {
            file: file.to_string(),
        })
    }

    async fn check_key(
        &self,
        file: &FileId,
        key: &str,
        freshness: Freshness,
        context: &RequestContext,
    ) -> Result<(), ServiceError> {
        let name = key_folder_of(file.as_str());
        let keyring = self.keyring(&[name].into(), freshness, context.deadline).await?;
        let index = keyring.index;
        let stale = || ServiceError::Rejected {
            rejection: Rejection::StaleKey { file: file.clone() },
            index,
        };
        let folder = keyring.value.ok_or_else(stale)?.keys_of(name).await?;
        let position = folder
            .keys
            .iter()
            .position(|own| own.id == key)
            .ok_or_else(stale)?;
        if position == 0 {
            return Ok(());
        }
        // An upload that began before the key was replaced may go on, also with further parts.
        let uploads = (Stage::Upload, &*file.staged_prefix());
        let reading = self
            .base
            .files_below(uploads, None, MAX_UPLOADS, local_at(index), context.deadline);
        let uploads = reading.await?.value.items;
        if uploads
            .iter()
            .any(|(_, row)| cluster_key_of(row.hash.as_str()) == Some(key))
        {
            return Ok(());
        }
        Err(stale())
    }
}

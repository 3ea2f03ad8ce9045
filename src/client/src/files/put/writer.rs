//! The state that all uploads of one call share, and what the cluster allows them.

use std::sync::atomic::AtomicU64;

use zephyrfs_cipher::EncryptionKey;
use zephyrfs_proto::coordinator::UploadLimits;

use super::{StoreOptions, registration};
use crate::files::boundaries::CONTENT_DEFINED_SIZES;
use crate::files::keys::content_size;
use crate::files::transfer::Transfer;
use crate::{ApiError, Files, IdempotencyKey, MAX_CHUNK, StatusCode, TransferError};

/// The way in which a cluster accepts files.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Protocol {
    /// A file is begun as an upload, and appears with its commit.
    Uploads,
    /// The cluster is not upgraded yet; see [`registration`].
    Registration,
}

/// Writes the files of one call.
pub(super) struct Writer {
    pub(super) transfer: Transfer,
    pub(super) options: StoreOptions,
    /// The user gets a notice if the folder's files need a key that this writer lacks.
    pub(super) compares_keys: bool,
    pub(super) protocol: Protocol,
    pub(super) limits: UploadLimits,
    /// Bytes that storage nodes have accepted.
    pub(super) sent: AtomicU64,
}

impl Writer {
    /// Checks the options against the cluster. With an id, the limits include the quota of that file.
    pub(super) async fn new(
        files: &Files,
        options: &StoreOptions,
        id: Option<&str>,
    ) -> Result<Self, TransferError> {
        Self::check_options(options)?;
        let transfer = Transfer::new(files);
        let limits = limits(&transfer, id).await?;
        Self::with_limits(transfer, options, limits)
    }

    /// Returns a writer that can only describe uploads until it [gets the limits](Self::set_limits) of a cluster with compositions.
    pub(super) fn before_limits(files: &Files, options: &StoreOptions) -> Result<Self, TransferError> {
        Self::check_options(options)?;
        let assumed = UploadLimits {
            can_compose: true,
            ..UploadLimits::default()
        };
        Self::with_limits(Transfer::new(files), options, Some(assumed))
    }

    /// Takes the limits as the coordinator has sent them.
    pub(super) fn set_limits(&mut self, limits: UploadLimits) {
        self.limits = for_content(limits, self.key());
    }

    fn check_options(options: &StoreOptions) -> Result<(), TransferError> {
        if options.durability == Some(0) || !matches!(options.chunk_size, None | Some(1..=MAX_CHUNK)) {
            let rule = "the durability must be at least 1, and the chunk size 1 byte to 1 GiB";
            return Err(TransferError::Invalid(rule.to_owned()));
        }
        if options.content_defined_chunks
            && options
                .chunk_size
                .is_some_and(|size| !CONTENT_DEFINED_SIZES.contains(&size))
        {
            let rule = "with content-defined chunks, the chunk size must be 4 KiB to 32 MiB";
            return Err(TransferError::Invalid(rule.to_owned()));
        }
        Ok(())
    }

    fn with_limits(
        transfer: Transfer,
        options: &StoreOptions,
        limits: Option<UploadLimits>,
    ) -> Result<Self, TransferError> {
        let key = transfer.files.keys.for_writing();
        if key.is_some() {
            require_compositions(limits.as_ref(), "encrypted files")?;
        }
        if options.has_metadata() {
            require_compositions(limits.as_ref(), "content types and metadata")?;
        }

        let mut options = options.clone();
        // A cluster without compositions has no encrypted files to protect.
        let compares_keys = options.keep_encrypted && limits.is_some_and(|limits| limits.can_compose);
        options.keep_encrypted = compares_keys && key.is_none();
        if let Some(chunk_size) = &mut options.chunk_size {
            *chunk_size = content_size(key, MAX_CHUNK).min(*chunk_size);
        }
        let protocol = match limits {
            Some(_) => Protocol::Uploads,
            None => Protocol::Registration,
        };
        Ok(Self {
            transfer,
            options,
            compares_keys,
            protocol,
            limits: limits.unwrap_or(registration::LIMITS),
            sent: AtomicU64::new(0),
        })
    }

    /// Returns the key with which new content is encrypted.
    pub(super) fn key(&self) -> Option<&EncryptionKey> {
        self.transfer.files.keys.for_writing()
    }

    /// Returns true if the cluster stores links, folders, times and modes.
    pub(super) fn stores_attributes(&self) -> bool {
        self.protocol == Protocol::Uploads
    }

    /// Returns the durability as requests state it, where 0 leaves it to the coordinator.
    pub(super) fn requested_copies(&self) -> u32 {
        let durability = self.options.durability.unwrap_or(0);
        u32::try_from(durability).unwrap_or(u32::MAX)
    }

    /// Returns the limits for one file, including its quota. This costs a request.
    pub(super) async fn limits_for(&self, id: &str) -> Result<UploadLimits, ApiError> {
        let own = match self.protocol {
            Protocol::Uploads => limits(&self.transfer, Some(id)).await?,
            Protocol::Registration => None,
        };
        Ok(own.unwrap_or(self.limits))
    }

    /// Returns a name that no other writer uses.
    pub(super) fn random_name(&self) -> String {
        IdempotencyKey::draw(&self.transfer.files.random).to_string()
    }

    /// Returns the ids of the nodes that have failed recently. New uploads avoid them.
    pub(super) fn suspected_nodes(&self) -> Vec<String> {
        let suspects = self.transfer.suspects.all();
        suspects.into_iter().map(|(id, _)| id).collect()
    }
}

/// Returns the limits of uploads, optionally for one file; `None` if the cluster has no uploads yet.
pub(in crate::files) async fn limits(
    transfer: &Transfer,
    id: Option<&str>,
) -> Result<Option<UploadLimits>, ApiError> {
    match transfer.api.upload_limits(id).await {
        Ok(limits) => Ok(Some(for_content(limits, transfer.files.keys.for_writing()))),
        Err(error) if matches!(error.status(), Some(StatusCode::NOT_FOUND | StatusCode::CONFLICT)) => {
            Ok(None)
        }
        Err(error) => Err(error),
    }
}

/// Gives the size of a chunk in bytes of content, which is less than the stored size if that is encrypted.
fn for_content(mut limits: UploadLimits, key: Option<&EncryptionKey>) -> UploadLimits {
    let largest_stored = limits.max_chunk_size.unsigned_abs().min(MAX_CHUNK);
    limits.max_chunk_size = content_size(key, largest_stored).cast_signed();
    limits
}

/// Refuses a feature unless the cluster has compositions and metadata.
pub(in crate::files) fn require_compositions(
    limits: Option<&UploadLimits>,
    feature: &str,
) -> Result<(), TransferError> {
    if limits.is_some_and(|limits| limits.can_compose) {
        return Ok(());
    }
    Err(TransferError::Rejected(format!(
        "{feature} need data version 15; `coordinator cluster status` shows when the cluster upgrades"
    )))
}

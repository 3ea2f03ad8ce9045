//! Deletion of files.

use zephyrfs_core::command::{DeleteFile, DeleteFileIf, DeleteWithFolder};
use zephyrfs_core::engine::At;
use zephyrfs_core::id::{ContentHash, FileId};
use zephyrfs_tls::Permission;

use super::Catalogue;
use super::commands::Deletion;
use super::prepared::{Audit, Prepared};
use crate::base::{Fingerprinter, RequestContext, ServiceError, validate};

/// The route admits all who may write files, but not each of them may delete, restore and lock.
pub(crate) fn require_deleter(
    action: &str,
    file_id: &str,
    context: &RequestContext,
) -> Result<(), ServiceError> {
    match context.scope.identity() {
        Some(identity) if identity.reach(Permission::DeleteFiles).is_none() => context
            .scope
            .forbid(format!("{} may not {action} file {file_id:?}", identity.name)),
        _ => Ok(()),
    }
}

impl Catalogue {
    /// Deletes a file. It can be restored for a while if its chunks were stored.
    ///
    /// # Errors
    /// [`ServiceError`]; `Rejected` if the file does not exist.
    pub async fn delete_file(
        &self,
        file_id: String,
        context: RequestContext,
    ) -> Result<At<()>, ServiceError> {
        self.delete_file_if(file_id, None, context).await
    }

    /// Deletes a file like [`Self::delete_file`]. With `expected_hash`, the file must have this hash.
    ///
    /// # Errors
    /// [`ServiceError`]; `Rejected` if the file does not exist or has another hash.
    pub async fn delete_file_if(
        &self,
        file_id: String,
        expected_hash: Option<String>,
        context: RequestContext,
    ) -> Result<At<()>, ServiceError> {
        self.delete_file_with(file_id, expected_hash, None, context).await
    }

    /// Deletes a file like [`Self::delete_file_if`]. With `folder`, the caller is deleting that whole folder.
    ///
    /// # Errors
    /// As [`Self::delete_file_if`].
    pub async fn delete_file_with(
        &self,
        file_id: String,
        expected_hash: Option<String>,
        folder: Option<String>,
        context: RequestContext,
    ) -> Result<At<()>, ServiceError> {
        let change = self
            .prepare_deletion(file_id, expected_hash, folder, &context)
            .await?;
        let _turn = self.base.turns.take(0, &context).await?;
        let At { index, .. } = self.carry_out(change, &context).await?;
        Ok(At { index, value: () })
    }

    pub(crate) async fn prepare_deletion(
        &self,
        file_id: String,
        expected_hash: Option<String>,
        folder: Option<String>,
        context: &RequestContext,
    ) -> Result<Prepared<Deletion>, ServiceError> {
        let file: FileId = validate::id(&self.base.limits.for_files(), "file_id", file_id)?;
        let levels = folder.map(|folder| levels_up_to(&folder, &file)).transpose()?;
        context.scope.check_file(&file)?;
        let fingerprint = Fingerprinter::of("delete_file").text(file.as_str());
        self.base.refresh_cluster_state().await?;
        let deletion = DeleteFile {
            file: file.clone(),
            keep_for: self.base.keep_for(),
        };
        let (fingerprint, command) = match expected_hash {
            None => match levels {
                Some(levels) => (
                    fingerprint,
                    Deletion::WithFolder(DeleteWithFolder { deletion, levels }),
                ),
                None => (fingerprint, Deletion::Plain(deletion)),
            },
            Some(hash) => {
                let hash = ContentHash::from(validate::plain_text(
                    "expected_hash",
                    hash,
                    self.base.limits.max_id_length,
                )?);
                (
                    fingerprint.text(hash.as_str()),
                    Deletion::IfUnchanged(DeleteFileIf { deletion, hash }),
                )
            }
        };
        Ok(Prepared {
            command,
            idempotency: self.base.idempotency(context, || fingerprint.finish())?,
            audit: Audit {
                file,
                moved: Vec::new(),
                is_restore: false,
            },
        })
    }
}

/// Returns the number of folders from that of a file up to `folder`, including both.
fn levels_up_to(folder: &str, file: &FileId) -> Result<u32, ServiceError> {
    match file.as_str().strip_prefix(folder) {
        Some(rest) if folder.ends_with('/') => Ok(u32::try_from(rest.split('/').count()).unwrap_or(u32::MAX)),
        _ => validate::invalid("with_folder", "must be the start of the file's id, up to a slash"),
    }
}

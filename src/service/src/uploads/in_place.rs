//! Lets operators encrypt stored files and versions in place. A client reads and encrypts the content.

use zephyrfs_core::command::EncryptInPlace;
use zephyrfs_core::engine::At;
use zephyrfs_core::id::{FileId, Stage};
use zephyrfs_core::row::{FileRow, cluster_key_of};
use zephyrfs_proto::rest::{EncryptInPlaceRequest, EncryptableFile};

use super::Uploads;
use crate::base::{
    Fingerprinter, ListPage, RequestContext, Scope, ServiceError, decode_token_pair, encode_token_pair,
    validate,
};
use crate::catalogue::FileListQuery;

/// Stands in a page token for the version, which a current file lacks.
const CURRENT: &str = "current";

/// Checks that the caller may begin an upload that no quota limits.
pub(super) fn check_operator(scope: &Scope) -> Result<(), ServiceError> {
    if !scope.is_operator() {
        scope.forbid("only operators may encrypt content in place".to_owned())?;
    }
    Ok(())
}

impl Uploads {
    /// Returns a page of the current files, or of the versions, that are plain or have a key of the cluster.
    ///
    /// Unlike the list of deleted files, it has the versions that were restored, because reading a past moment needs them.
    ///
    /// # Errors
    /// [`ServiceError`].
    pub async fn list_encryptable(
        &self,
        stage: Stage,
        query: FileListQuery,
        context: RequestContext,
    ) -> Result<At<ListPage<EncryptableFile>>, ServiceError> {
        let limits = self.base.limits.for_files();
        let limit = validate::page_size(&limits, query.page.limit)?;
        let prefix = validate::plain_text("prefix", query.prefix, limits.max_id_length)?;
        let after: Option<(FileId, String)> = decode_token_pair(&limits, &query.page.token)?;
        let after = after.map(|(file, token)| match stage {
            Stage::Current => file,
            _ => file.staged(stage, &token),
        });
        let policies = self
            .base
            .policies(context.freshness, context.deadline)
            .await?
            .value;
        let reading = self
            .catalogue
            .visible_files((stage, &prefix), after, limit, &context);
        let At { index, value: page } = reading.await?;
        let item = |(id, row): (FileId, FileRow)| EncryptableFile {
            file_id: id.parts().0.to_owned(),
            version: id.parts().1.to_owned(),
            file_size: row.size.get(),
            key_id: cluster_key_of(row.hash.as_str()).unwrap_or_default().to_owned(),
            is_plain_permitted: policies.permit_plain(&id),
        };
        let token = |id: FileId| match id.parts() {
            (file, "") => encode_token_pair(file, CURRENT),
            (file, version) => encode_token_pair(file, version),
        };
        let rows = page.items.into_iter().filter(|(_, row)| row.is_encryptable());
        let value = ListPage {
            items: rows.map(item).collect(),
            next_page_token: page.next.map(token),
        };
        Ok(At { index, value })
    }

    /// Swaps the chunks of a file or a version for those of a part.
    ///
    /// # Errors
    /// [`ServiceError`]; `Rejected` if the file has changed, or the part does not fit it.
    pub async fn encrypt_in_place(
        &self,
        request: EncryptInPlaceRequest,
        context: RequestContext,
    ) -> Result<At<()>, ServiceError> {
        let limits = self.base.limits.for_files();
        let target = if request.version.is_empty() {
            validate::id(&limits, "file_id", request.file_id)?
        } else {
            validate::staged_id(
                &self.base.limits,
                request.file_id,
                Stage::Deleted,
                request.version,
            )?
        };
        let part_of: FileId = validate::id(&limits, "part_of", request.part_of)?;
        let part: String = validate::id(&self.base.limits, "part", request.part)?;
        context.scope.check_file(&target)?;
        context.scope.check_file(&part_of)?;
        let text = |field, text| validate::plain_text(field, text, limits.max_id_length);
        let command = EncryptInPlace {
            content_id: text("content_id", request.content_id)?,
            hash: text("file_hash", request.file_hash)?.into(),
            digests: validate::plain_text("digests", request.digests, super::validate::MAX_METADATA_BYTES)?,
            part: part_of.part(&part),
            target,
        };
        let idempotency = self.base.idempotency(&context, || {
            let digest = Fingerprinter::of("encrypt_in_place").text(command.target.as_str());
            digest.text(command.part.as_str()).finish()
        })?;
        context
            .scope
            .describe(format_args!("{}", command.target.describe()));
        let _turn = self.base.turns.take(0, &context).await?;
        let proposing = self.base.propose(command, idempotency, context.deadline);
        let index = proposing.await?.index;
        Ok(At { index, value: () })
    }
}

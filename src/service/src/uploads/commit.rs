//! Makes an upload or a deleted version the current file, under its own name.

use zephyrfs_core::command::{Author, BeginUpload, ComposeFile, NewVersion, PromoteFile};
use zephyrfs_core::engine::At;
use zephyrfs_core::id::{FileId, Stage};
use zephyrfs_core::{Rejection, View};
use zephyrfs_proto::coordinator as wire;

use super::Uploads;
use super::begin::discard;
use super::compose::with_lock;
use crate::base::{FileResults, Fingerprinter, Promoted, RequestContext, ServiceError, validate};
use crate::catalogue::{Audit, Prepared, Promotion};
use crate::history::new_version;

/// The parts of a commit that only the long form of its command can express.
#[derive(Default)]
struct Additions {
    deferred: Option<Box<BeginUpload>>,
    new_version: Option<Box<NewVersion>>,
}

impl Uploads {
    /// Makes uploads the current files. Each has its own result.
    ///
    /// # Errors
    /// As [`Self::begin_uploads`].
    pub async fn commit_uploads(
        &self,
        uploads: Vec<wire::UploadCommit>,
        context: RequestContext,
    ) -> Result<FileResults<Promoted>, ServiceError> {
        let commit = |commit: wire::UploadCommit, context: RequestContext| async move {
            let source =
                validate::staged_id(&self.base.limits, commit.file_id, Stage::Upload, commit.upload_id)?;
            let copies = validate::copies(self.base.settings().max_nodes_per_chunk, commit.copies)?;
            let mut author = self
                .access
                .author_for(&[&source, &source.public()], |_| false, &context)
                .await?;
            let deferred = self.deferred_begin(commit.deferred, &context).await?;
            let is_deferred = deferred.is_some();
            Box::pin(self.apply_rules_again(&source.public(), commit.rules.as_ref(), is_deferred, &context))
                .await?;
            if context.scope.prefixes().is_some()
                && self
                    .access
                    .check_receipts(&source, deferred.as_deref(), commit.receipts, &context)
                    .await?
            {
                author = Author::Trusted;
            }
            self.base.refresh_cluster_state().await?;
            let new_version = new_version(commit.new_version, &source, &context)?;
            let deadline = context.deadline;
            let promoted = self
                .promote(
                    (source.clone(), author),
                    copies,
                    commit.replaces,
                    &commit.vouchers,
                    Additions {
                        deferred,
                        new_version,
                    },
                    context,
                )
                .await;
            // No later commit can succeed.
            if let Err(ServiceError::Rejected {
                rejection: Rejection::WrongSize { .. },
                ..
            }) = promoted
                && !is_deferred
                && let Err(error) = self.base.propose(discard(source), None, deadline).await
            {
                tracing::debug!(%error, "Cannot end a refused upload; it will expire");
            }
            promoted
        };
        self.base
            .for_each_file(
                "uploads",
                uploads,
                |commit| commit.receipts.len(),
                context,
                commit,
            )
            .await
    }

    /// Makes a deleted version the current file.
    ///
    /// # Errors
    /// [`ServiceError`]; `Rejected` if the version does not exist, cannot be read now, or exceeds a quota.
    pub async fn restore_file(
        &self,
        request: wire::RestoreFileRequest,
        context: RequestContext,
    ) -> Result<At<Promoted>, ServiceError> {
        let change = self.prepare_restore(request, None, &context).await?;
        let _turn = self.base.turns.take(0, &context).await?;
        self.catalogue.carry_out(change, &context).await
    }

    /// `known` is as for [`Self::prepare_composition`].
    pub(super) async fn prepare_restore(
        &self,
        request: wire::RestoreFileRequest,
        known: Option<&View>,
        context: &RequestContext,
    ) -> Result<Prepared<Promotion>, ServiceError> {
        let source = validate::staged_id(
            &self.base.limits,
            request.file_id.clone(),
            Stage::Deleted,
            request.version.clone(),
        )?;
        if Box::pin(self.history.stored_version(source.clone(), known, context)).await? != source {
            // The short form of the command cannot change the name.
            let composition = wire::ComposeFileRequest {
                file_id: request.file_id.clone(),
                sources: vec![wire::FileSource {
                    file_id: request.file_id,
                    version: request.version,
                    ..wire::FileSource::default()
                }],
                replaces: request.replaces,
                copies: 1,
                ..wire::ComposeFileRequest::default()
            };
            return Box::pin(self.prepare_composition(composition, None, known, context)).await;
        }
        let author = self.access.author_for(&[&source], |_| false, context).await?;
        self.prepare_promotion(
            (source, author),
            1,
            request.replaces,
            &[],
            Additions::default(),
            context,
        )
        .await
    }

    async fn promote(
        &self,
        (source, author): (FileId, Author),
        copies: u32,
        replaces: Option<String>,
        vouchers: &[String],
        additions: Additions,
        context: RequestContext,
    ) -> Result<At<Promoted>, ServiceError> {
        let preparing =
            self.prepare_promotion((source, author), copies, replaces, vouchers, additions, &context);
        self.catalogue.carry_out(preparing.await?, &context).await
    }

    async fn prepare_promotion(
        &self,
        (source, author): (FileId, Author),
        copies: u32,
        replaces: Option<String>,
        vouchers: &[String],
        additions: Additions,
        context: &RequestContext,
    ) -> Result<Prepared<Promotion>, ServiceError> {
        let replaces = replaces
            .map(|hash| validate::plain_text("replaces", hash, self.base.limits.max_id_length))
            .transpose()?;
        let idempotency = self.base.idempotency(context, || {
            let digest = Fingerprinter::of("promote_file")
                .text(source.as_str())
                .number(copies.into());
            let digest = digest.list(replaces.as_slice(), |digest, hash| digest.text(hash));
            with_lock(digest, additions.new_version.as_deref()).finish()
        })?;
        self.base.refresh_cluster_state().await?;
        let command = PromoteFile {
            source: source.clone(),
            author,
            copies,
            replaces: replaces.map(Into::into),
            keep_for: self.base.keep_for(),
            vouched: self.vouched_copies(vouchers, context).await?,
        };
        let Additions {
            deferred,
            new_version,
        } = additions;
        let command = if deferred.is_none() && new_version.is_none() {
            Promotion::Short(command)
        } else {
            Promotion::Long(ComposeFile {
                deferred,
                new_version,
                ..command.composition()
            })
        };
        Ok(Prepared {
            command,
            idempotency,
            audit: Audit {
                file: source.public(),
                moved: Vec::new(),
                is_restore: source.stage() == Stage::Deleted,
            },
        })
    }
}

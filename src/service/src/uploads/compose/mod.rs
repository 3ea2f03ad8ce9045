//! Commits, joins, copies, moves and restores files without transferring their content.

mod protection;
mod request;

use zephyrfs_core::View;
use zephyrfs_core::command::{ComposeFile, FolderRename};
use zephyrfs_core::engine::At;
use zephyrfs_core::id::Stage;
use zephyrfs_core::row::is_encrypted;
use zephyrfs_core::units::ByteSize;
use zephyrfs_proto::coordinator as wire;

use super::Uploads;
use crate::base::validate::{at_most, byte_size, invalid};
use crate::base::{Promoted, RequestContext, ServiceError};
use crate::catalogue::{Audit, Prepared, Promotion};
use request::{Composition, Kind, fingerprint_of};

pub(super) use request::{with_lock, with_metadata};

/// Sources whose rows are read at the same time. Each can be large.
const SOURCES_AT_ONCE: usize = 4;

impl Uploads {
    /// Makes a file, or a part of one, of stored content.
    ///
    /// # Errors
    /// [`ServiceError`]; `Rejected` if a source is missing or a condition fails.
    pub async fn compose_file(
        &self,
        request: wire::ComposeFileRequest,
        context: RequestContext,
    ) -> Result<At<Promoted>, ServiceError> {
        self.compose_with_origin(request, None, context).await
    }

    /// Like [`Self::compose_file`]. An `origin` is a current file whose content the sources have under another key. It is moved to
    /// the target. Only its id and its hash count.
    ///
    /// # Errors
    /// As [`Self::compose_file`].
    pub async fn compose_with_origin(
        &self,
        request: wire::ComposeFileRequest,
        origin: Option<wire::FileSource>,
        context: RequestContext,
    ) -> Result<At<Promoted>, ServiceError> {
        let is_dry_run = request.dry_run;
        let change = self.prepare_composition(request, origin, None, &context).await?;
        let _turn = self.base.turns.take(0, &context).await?;
        if is_dry_run {
            return self.base.rehearse(change.command, &context).await;
        }
        self.catalogue.carry_out(change, &context).await
    }

    /// Checks a composition. A batch has read its files and their policies already, and passes them as `known`.
    pub(super) async fn prepare_composition(
        &self,
        request: wire::ComposeFileRequest,
        origin: Option<wire::FileSource>,
        known: Option<&View>,
        context: &RequestContext,
    ) -> Result<Prepared<Promotion>, ServiceError> {
        self.base.refresh_cluster_state().await?;
        let mut composition = self.read_composition(request, origin, context).await?;
        let Composition { command, rules, .. } = &composition;
        let is_deferred = command.deferred.is_some();
        Box::pin(self.apply_rules_again(&command.target, rules.as_ref(), is_deferred, context)).await?;
        let idempotency = self.base.idempotency(context, || fingerprint_of(command))?;
        let audit = Audit {
            file: command.target.clone(),
            moved: composition.moved(),
            is_restore: command.is_restore(),
        };
        match composition.kind() {
            Kind::Commit => self.check_commit(&mut composition, context).await?,
            Kind::Copy => self.check_copy(&mut composition, known, context).await?,
            Kind::Move => self.check_move(&mut composition, known, context).await?,
            Kind::Restore => self.check_restore(&mut composition, known, context).await?,
            Kind::Join => self.check_join(&mut composition, known, context).await?,
        }
        Ok(Prepared {
            command: Promotion::Long(composition.command),
            idempotency,
            audit,
        })
    }

    async fn check_commit(
        &self,
        composition: &mut Composition,
        context: &RequestContext,
    ) -> Result<(), ServiceError> {
        self.authorize(composition, context).await?;
        composition.command.vouched = self.vouched_copies(&composition.vouchers, context).await?;
        self.admit_part(&composition.command, context).await
    }

    async fn check_copy(
        &self,
        composition: &mut Composition,
        known: Option<&View>,
        context: &RequestContext,
    ) -> Result<(), ServiceError> {
        let copied = composition.copied_positions();
        self.find_versions(&mut composition.command, known, context)
            .await?;
        self.authorize(composition, context).await?;
        Box::pin(self.check_exposure(composition, &copied, known, context)).await
    }

    async fn check_move(
        &self,
        composition: &mut Composition,
        known: Option<&View>,
        context: &RequestContext,
    ) -> Result<(), ServiceError> {
        note_rename(composition, context);
        self.authorize(composition, context).await?;
        self.check_protection(composition, known, context).await
    }

    async fn check_restore(
        &self,
        composition: &mut Composition,
        known: Option<&View>,
        context: &RequestContext,
    ) -> Result<(), ServiceError> {
        self.find_versions(&mut composition.command, known, context)
            .await?;
        self.authorize(composition, context).await
    }

    /// Each source may be committed, copied or moved, so a join needs the checks of all these.
    async fn check_join(
        &self,
        composition: &mut Composition,
        known: Option<&View>,
        context: &RequestContext,
    ) -> Result<(), ServiceError> {
        note_rename(composition, context);
        let copied = composition.copied_positions();
        self.find_versions(&mut composition.command, known, context)
            .await?;
        self.authorize(composition, context).await?;
        self.check_protection(composition, known, context).await?;
        Box::pin(self.check_exposure(composition, &copied, known, context)).await?;
        composition.command.vouched = self.vouched_copies(&composition.vouchers, context).await?;
        if composition.command.sources.len() > 1 {
            self.bound(&mut composition.command, context).await?;
        }
        self.admit_part(&composition.command, context).await
    }

    async fn authorize(
        &self,
        composition: &mut Composition,
        context: &RequestContext,
    ) -> Result<(), ServiceError> {
        let receipts = std::mem::take(&mut composition.receipts);
        self.access
            .authorize(&mut composition.command, receipts, context)
            .await
    }

    /// Gives the versions among the sources the ids under which they are stored. Those differ after a rename, so the file's own
    /// versions then look like those of another file.
    async fn find_versions(
        &self,
        command: &mut ComposeFile,
        known: Option<&View>,
        context: &RequestContext,
    ) -> Result<(), ServiceError> {
        let is_restore = command.is_restore();
        for source in &mut command.sources {
            if source.file.stage() == Stage::Deleted {
                source.file =
                    Box::pin(self.history.stored_version(source.file.clone(), known, context)).await?;
            }
        }
        command.restores_earlier_name = is_restore && !command.is_restore();
        Ok(())
    }

    /// Checks the limits of a file before the command loads the chunks of all sources.
    async fn bound(&self, command: &mut ComposeFile, context: &RequestContext) -> Result<(), ServiceError> {
        let deferred = command.deferred.as_ref().map(|begin| &begin.registration);
        let lacks_seal = command.hash.is_none() && command.target.is_current();
        let (mut chunks, mut size) = (0, ByteSize::ZERO);
        for group in command.sources.chunks_mut(SOURCES_AT_ONCE) {
            let ids: Vec<_> = group.iter().map(|source| &source.file).collect();
            let view = self.base.view_of_files(&ids, context).await?.value;
            for source in group {
                // The command reports a missing source, or repeats its earlier result.
                let own = match deferred.filter(|upload| upload.file == source.file) {
                    Some(upload) => (upload.chunks.len() + upload.repeats.len(), upload.size),
                    None => {
                        let row = view.files.get(&source.file);
                        // Only a holder of the key can seal the joined chunks, and readers need that seal.
                        if lacks_seal && row.is_some_and(|row| is_encrypted(row.hash.as_str())) {
                            return invalid(
                                "file_hash",
                                "is needed to join encrypted files; read them, and store their content as one file",
                            );
                        }
                        row.map_or((0, ByteSize::ZERO), |row| (row.chunks.len(), row.size))
                    }
                };
                (chunks, size) = (chunks + own.0, size.plus(own.1));
                source.bounds = Some((u32::try_from(own.0).unwrap_or(u32::MAX), own.1));
            }
            at_most("sources", "chunks", chunks, self.base.limits.max_chunks_per_file)?;
        }
        byte_size("sources", size.to_wire(), self.base.limits.max_file_size).map(drop)
    }
}

/// Lets a move record the rename of its folder, if the caller may see both names.
fn note_rename(composition: &mut Composition, context: &RequestContext) {
    let Some(folder) = &composition.renamed_folder else {
        return;
    };
    let is_visible = |rename: &FolderRename| {
        context.scope.shows(rename.old.as_str()) && context.scope.shows(rename.new.as_str())
    };
    let rename = rename_of(folder, &composition.command).filter(is_visible);
    composition.command.begins_rename = rename.map(Box::new);
}

/// Returns the rename of a folder that a move begins; `None` unless one file leaves it and keeps its path below it.
fn rename_of(old: &str, command: &ComposeFile) -> Option<FolderRename> {
    let path = command.moved_file()?.as_str().strip_prefix(old)?;
    let new = command.target.as_str().strip_suffix(path)?;
    let are_folders = old.ends_with('/') && new.ends_with('/');
    let is_nested = old.starts_with(new) || new.starts_with(old);
    (command.target.is_current() && are_folders && !is_nested).then(|| FolderRename {
        old: old.into(),
        new: new.into(),
    })
}

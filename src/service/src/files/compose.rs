//! Copies, moves and joins files without transferring their content.

use std::borrow::Cow;

use zephyrfs_core::command::{ComposeFile, FolderRename, NewVersion, Source};
use zephyrfs_core::engine::{At, Freshness};
use zephyrfs_core::id::{ContentHash, FileId, Stage};
use zephyrfs_core::row::{Fingerprint, Metadata, is_encrypted};
use zephyrfs_core::units::ByteSize;
use zephyrfs_core::{ReadSet, View, protection};
use zephyrfs_proto::coordinator as wire;

use super::commands::Promotion;
use super::prepared::{Audit, Prepared};
use super::{Files, validate};
use crate::base::validate::{at_most, byte_size, id, invalid, optional_id, plain_text};
use crate::base::{Fingerprinter, Promoted, RequestContext, ServiceError};

const MAX_PART_NAME: usize = 100;
/// Sources whose rows are read at the same time. Each can be large.
const SOURCES_AT_ONCE: usize = 4;

impl Files {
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
        let _turn = self.turns.take(0, &context).await?;
        if is_dry_run {
            return self.base.rehearse(change.command, &context).await;
        }
        self.carry_out(change, &context).await
    }

    /// Checks a composition. A batch has read its files and their policies already, and passes them as `known`.
    pub(super) async fn prepare_composition(
        &self,
        mut request: wire::ComposeFileRequest,
        origin: Option<wire::FileSource>,
        known: Option<&View>,
        context: &RequestContext,
    ) -> Result<Prepared<Promotion>, ServiceError> {
        self.base.refresh_cluster_state().await?;
        let receipts: Vec<_> = request
            .sources
            .iter_mut()
            .map(|source| std::mem::take(&mut source.receipts))
            .collect();
        let allows_weaker_policy = request.allow_weaker_policy;
        let vouchers = std::mem::take(&mut request.vouchers);
        let renamed_folder = request.renames_folder.take();
        let rules = request.rules.take();
        let deferred = request.deferred.take();
        let new_version = request.new_version.take();
        let mut command = self.composition(request)?;
        command.new_version = self.new_version(new_version, &command.target, context)?;
        command.origin = origin
            .map(|origin| self.origin_of_move(origin))
            .transpose()?
            .map(Box::new);
        command.deferred = self.deferred_begin(deferred, context).await?;
        let is_deferred = command.deferred.is_some();
        Box::pin(self.check_commit(&command.target, rules.as_ref(), is_deferred, context)).await?;
        if let Some(folder) = renamed_folder {
            let is_visible = |rename: &FolderRename| {
                context.scope.shows(rename.old.as_str()) && context.scope.shows(rename.new.as_str())
            };
            command.begins_rename = rename_of(&folder, &command).filter(is_visible).map(Box::new);
        }
        let idempotency = self.base.idempotency(context, || fingerprint_of(&command))?;
        let is_restore = command.is_restore();
        let target_file = command.target.public();
        // The file's own versions and uploads are no copies, even if they are stored under an earlier name.
        let is_copied = |source: &Source| !command.removes_sources && source.file.public() != target_file;
        let are_copied: Vec<bool> = command.sources.iter().map(is_copied).collect();
        for source in &mut command.sources {
            if source.file.stage() == Stage::Deleted {
                source.file = Box::pin(self.stored_version(source.file.clone(), known, context)).await?;
            }
        }
        command.restores_earlier_name = is_restore && !command.is_restore();
        self.access.authorize(&mut command, receipts, context).await?;
        let moved: Vec<FileId> = command
            .sources
            .iter()
            .map(|source| source.file.clone())
            .filter(|file| command.removes_sources && file.is_current() && *file != command.target)
            .chain(command.origin.iter().map(|origin| origin.file.clone()))
            .collect();
        if !allows_weaker_policy {
            self.check_protection(&moved, &target_file, known, context)
                .await?;
            let sources = command.sources.iter().zip(are_copied);
            let copied = sources.filter(|(_, is_copied)| *is_copied);
            let copied: Vec<FileId> = copied.map(|(source, _)| source.file.clone()).collect();
            Box::pin(self.check_exposure(&copied, &target_file, known, context)).await?;
        }
        command.vouched = self.vouched_copies(&vouchers, context).await?;
        if command.sources.len() > 1 {
            self.bound(&mut command, context).await?;
        }
        self.admit_part(&command, context).await?;
        let audit = Audit {
            file: command.target.clone(),
            moved,
            is_restore,
        };
        Ok(Prepared {
            command: Promotion::Long(command),
            idempotency,
            audit,
        })
    }

    /// Refuses a move that would make a file public, or protect it less.
    async fn check_protection(
        &self,
        moved: &[FileId],
        target: &FileId,
        known: Option<&View>,
        context: &RequestContext,
    ) -> Result<(), ServiceError> {
        // The entry of a folder has nothing to protect.
        if moved.is_empty() || target.as_str().ends_with('/') {
            return Ok(());
        }
        let reads = ReadSet {
            file_policies: moved.iter().chain([target]).cloned().collect(),
            cluster: true,
            ..ReadSet::default()
        };
        let view = self.known_or_read(known, reads, context).await?;
        let factor = self.base.settings().replication_factor;
        for source in moved {
            if let Some(loss) = protection::loss(&view, factor, source, target) {
                let reason = format!(
                    "{source} was not moved, because as {target} it would {loss}; if that is intended, add \
                     --allow-weaker-policy, or allow_weaker_policy in a request"
                );
                return Err(ServiceError::ClusterRefused { reason });
            }
        }
        Ok(())
    }

    /// Refuses a copy that would make a file public.
    async fn check_exposure(
        &self,
        copied: &[FileId],
        target: &FileId,
        known: Option<&View>,
        context: &RequestContext,
    ) -> Result<(), ServiceError> {
        for group in copied.chunks(SOURCES_AT_ONCE) {
            let reads = ReadSet {
                files: group.to_vec(),
                file_policies: group.iter().chain([target]).cloned().collect(),
                ..ReadSet::default()
            };
            // The batch does not know a version that is stored under a much earlier name.
            let known = known.filter(|known| group.iter().all(|file| known.files.contains_key(file)));
            let view = self.known_or_read(known, reads, context).await?;
            if let Some(source) = group
                .iter()
                .find(|source| protection::publishes(&view, source, target))
            {
                let reason = format!(
                    "{} was not copied, because as {target} it would be public; if that is intended, add \
                     --allow-weaker-policy, or allow_weaker_policy in a request",
                    source.public()
                );
                return Err(ServiceError::ClusterRefused { reason });
            }
        }
        Ok(())
    }

    async fn known_or_read<'v>(
        &self,
        known: Option<&'v View>,
        reads: ReadSet,
        context: &RequestContext,
    ) -> Result<Cow<'v, View>, ServiceError> {
        if let Some(known) = known {
            return Ok(Cow::Borrowed(known));
        }
        let reading = self
            .base
            .view("the policies", reads, Freshness::default(), context.deadline);
        Ok(Cow::Owned(reading.await?.value))
    }

    fn composition(&self, request: wire::ComposeFileRequest) -> Result<ComposeFile, ServiceError> {
        let wire::ComposeFileRequest {
            file_id,
            sources,
            remove_sources,
            part,
            replaces,
            file_hash,
            copies,
            content_type,
            metadata,
            clear_metadata,
            merge_metadata,
            keep_attributes,
            dry_run: _,
            vouchers: _,
            rules: _,
            deferred: _,
            allow_weaker_policy: _,
            renames_folder: _,
            new_version: _,
        } = request;
        let limits = &self.base.limits;
        let file: FileId = id(&limits.for_files(), "file_id", file_id)?;
        at_most("sources", "sources", sources.len(), ComposeFile::MAX_SOURCES)?;
        let hash = |field, text: Option<String>| {
            text.map(|text| plain_text(field, text, limits.max_id_length).map(ContentHash::from))
                .transpose()
        };
        let source = |(at, source): (usize, wire::FileSource)| {
            let file = match (source.version.is_empty(), source.upload_id.is_empty()) {
                (true, true) => id(
                    &limits.for_files(),
                    format_args!("sources[{at}].file_id"),
                    source.file_id,
                )?,
                (false, true) => self.staged_id(source.file_id, Stage::Deleted, source.version)?,
                (true, false) if source.file_id == file.as_str() => {
                    self.staged_id(source.file_id, Stage::Upload, source.upload_id)?
                }
                _ => {
                    return invalid(
                        format_args!("sources[{at}].upload_id"),
                        "must be an upload of the target, and have no version",
                    );
                }
            };
            Ok(Source {
                hash: hash("sources.file_hash", source.file_hash)?,
                ..Source::new(file)
            })
        };
        let sources = sources
            .into_iter()
            .enumerate()
            .map(source)
            .collect::<Result<_, ServiceError>>()?;
        let (part, metadata) = (
            plain_text("part", part, MAX_PART_NAME)?,
            validate::metadata(content_type, metadata)?,
        );
        let target = if part.is_empty() { file } else { file.part(&part) };
        Ok(ComposeFile {
            merges_metadata: merge_metadata,
            keeps_attributes: keep_attributes,
            removes_sources: remove_sources,
            hash: optional_id(limits, "file_hash", file_hash)?,
            metadata: (clear_metadata || metadata.is_some()).then_some(metadata),
            copies: validate::copies(self.base.settings().max_nodes_per_chunk, copies)?,
            replaces: hash("replaces", replaces)?,
            ..ComposeFile::new(sources, target, self.keep_for())
        })
    }

    fn origin_of_move(&self, origin: wire::FileSource) -> Result<Source, ServiceError> {
        let limits = &self.base.limits;
        let file: FileId = id(&limits.for_files(), "moved_from", origin.file_id)?;
        let hash = origin
            .file_hash
            .map(|text| plain_text("moved_hash", text, limits.max_id_length));
        Ok(Source {
            hash: hash.transpose()?.map(ContentHash::from),
            ..Source::new(file)
        })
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

pub(super) fn with_metadata(digest: Fingerprinter, metadata: Option<&Metadata>) -> Fingerprinter {
    digest.list(
        metadata.as_slice(),
        |digest, Metadata { content_type, values }| {
            digest
                .text(content_type)
                .list(&Vec::from_iter(values), |digest, (name, value)| {
                    digest.text(name).text(value)
                })
        },
    )
}

/// Without a lock, the fingerprint stays that of earlier releases.
pub(super) fn with_lock(mut digest: Fingerprinter, version: Option<&NewVersion>) -> Fingerprinter {
    if let Some((mode, until)) = version.and_then(|version| version.retention) {
        digest = digest.text(mode.as_str()).number(until.as_millis());
    }
    if version.is_some_and(|version| version.is_held) {
        digest = digest.text("held");
    }
    digest
}

fn fingerprint_of(command: &ComposeFile) -> Fingerprint {
    let hash = |digest: Fingerprinter, hash: &ContentHash| digest.text(hash.as_str());
    let source = |digest: Fingerprinter, source: &Source| {
        digest
            .text(source.file.as_str())
            .list(source.hash.as_slice(), hash)
    };
    let digest = Fingerprinter::of("compose_file")
        .text(command.target.as_str())
        .list(&command.sources, source)
        .number(command.removes_sources.into())
        .number(command.copies.into())
        .list(command.hash.as_slice(), hash)
        .list(command.replaces.as_slice(), hash)
        .list(command.metadata.as_slice(), |digest, metadata| {
            with_metadata(digest, metadata.as_deref())
        });
    let digest = with_lock(digest, command.new_version.as_deref());
    // Without an origin, the fingerprint stays that of earlier releases.
    match command.origin.as_deref() {
        Some(origin) => source(digest, origin).finish(),
        None => digest.finish(),
    }
}

//! Reads a request for a composition, and decides what it is.

use zephyrfs_core::command::{ComposeFile, NewVersion, Source};
use zephyrfs_core::id::{ContentHash, FileId, Stage};
use zephyrfs_core::row::{Fingerprint, Metadata};
use zephyrfs_proto::coordinator as wire;

use crate::base::validate::{at_most, id, invalid, optional_id, plain_text};
use crate::base::{Fingerprinter, RequestContext, ServiceError};
use crate::history::new_version;
use crate::uploads::{Uploads, validate};

const MAX_PART_NAME: usize = 100;

/// A valid request, and the command that it becomes once it has passed its checks.
pub(super) struct Composition {
    pub(super) command: ComposeFile,
    /// By source.
    pub(super) receipts: Vec<Vec<String>>,
    pub(super) vouchers: Vec<String>,
    pub(super) rules: Option<wire::WriteRules>,
    /// The old prefix of the folder whose rename a move begins.
    pub(super) renamed_folder: Option<String>,
    pub(super) allows_weaker_policy: bool,
}

/// The meaning of a composition. The stored command is the same for all.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// One upload or part becomes the file, or a part.
    Commit,
    /// One file or version also becomes another file.
    Copy,
    /// One file gets another name.
    Move,
    /// One of the file's own versions becomes current again.
    Restore,
    /// The general form: several sources, or content that takes the place of a moved file, or any other combination.
    Join,
}

impl Composition {
    pub(super) fn kind(&self) -> Kind {
        let command = &self.command;
        let ([source], None) = (&command.sources[..], &command.origin) else {
            return Kind::Join;
        };
        match (source.file.stage(), command.removes_sources) {
            (Stage::Upload, _) => Kind::Commit,
            _ if !self.vouchers.is_empty() || !command.target.is_current() => Kind::Join,
            _ if command.is_restore() => Kind::Restore,
            (_, false) => Kind::Copy,
            (Stage::Current, true) => Kind::Move,
            (Stage::Deleted, true) => Kind::Join,
        }
    }

    /// Returns the current files that disappear.
    pub(super) fn moved(&self) -> Vec<FileId> {
        let command = &self.command;
        let is_moved = |source: &&Source| {
            command.removes_sources && source.file.is_current() && source.file != command.target
        };
        let moved = command
            .sources
            .iter()
            .filter(is_moved)
            .chain(command.origin.as_deref());
        moved.map(|source| source.file.clone()).collect()
    }

    /// Returns the positions of the sources that are copied. The file's own versions and uploads are no copies.
    pub(super) fn copied_positions(&self) -> Vec<usize> {
        let command = &self.command;
        let target = command.target.public();
        let is_copied = |at: &usize| {
            let file = &command.sources[*at].file;
            // A version is history, so it stays even if the request asks to remove its sources.
            let stays = !command.removes_sources || file.stage() == Stage::Deleted;
            stays && file.public() != target
        };
        (0..command.sources.len()).filter(is_copied).collect()
    }
}

impl Uploads {
    pub(super) async fn read_composition(
        &self,
        mut request: wire::ComposeFileRequest,
        origin: Option<wire::FileSource>,
        context: &RequestContext,
    ) -> Result<Composition, ServiceError> {
        let sources = request.sources.iter_mut();
        let receipts = sources
            .map(|source| std::mem::take(&mut source.receipts))
            .collect();
        let vouchers = std::mem::take(&mut request.vouchers);
        let rules = request.rules.take();
        let renamed_folder = request.renames_folder.take();
        let allows_weaker_policy = request.allow_weaker_policy;
        let deferred = request.deferred.take();
        let version = request.new_version.take();
        let mut command = self.command_of(request)?;
        command.new_version = new_version(version, &command.target, context)?;
        if let Some(origin) = origin {
            command.origin = Some(Box::new(self.origin_of_move(origin)?));
        }
        command.deferred = self.deferred_begin(deferred, context).await?;
        Ok(Composition {
            command,
            receipts,
            vouchers,
            rules,
            renamed_folder,
            allows_weaker_policy,
        })
    }

    fn command_of(&self, request: wire::ComposeFileRequest) -> Result<ComposeFile, ServiceError> {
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
                (false, true) => {
                    validate::staged_id(&self.base.limits, source.file_id, Stage::Deleted, source.version)?
                }
                (true, false) if source.file_id == file.as_str() => {
                    validate::staged_id(&self.base.limits, source.file_id, Stage::Upload, source.upload_id)?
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
            ..ComposeFile::new(sources, target, self.base.keep_for())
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
}

pub(crate) fn with_metadata(digest: Fingerprinter, metadata: Option<&Metadata>) -> Fingerprinter {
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
pub(crate) fn with_lock(mut digest: Fingerprinter, version: Option<&NewVersion>) -> Fingerprinter {
    if let Some((mode, until)) = version.and_then(|version| version.retention) {
        digest = digest.text(mode.as_str()).number(until.as_millis());
    }
    if version.is_some_and(|version| version.is_held) {
        digest = digest.text("held");
    }
    digest
}

pub(super) fn fingerprint_of(command: &ComposeFile) -> Fingerprint {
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

#[cfg(test)]
mod tests {
    use zephyrfs_core::command::{ComposeFile, Source};
    use zephyrfs_core::id::{FileId, Stage};
    use zephyrfs_core::units::Millis;

    use super::{Composition, Kind};

    fn composition(sources: &[&FileId], target: &FileId, removes_sources: bool) -> Composition {
        let sources = sources.iter().map(|file| Source::new((*file).clone())).collect();
        Composition {
            command: ComposeFile {
                removes_sources,
                ..ComposeFile::new(sources, target.clone(), Millis::from_seconds(0))
            },
            receipts: Vec::new(),
            vouchers: Vec::new(),
            rules: None,
            renamed_folder: None,
            allows_weaker_policy: false,
        }
    }

    #[test]
    fn only_the_plain_forms_skip_checks_of_a_join() {
        let [file, other] = ["file", "other"].map(FileId::from);
        let upload = file.staged(Stage::Upload, "1");
        let version = file.staged(Stage::Deleted, "1");
        let part = file.part("1");
        for (source, target, removes_source, kind) in [
            (&upload, &file, true, Kind::Commit),
            (&upload, &part, true, Kind::Commit),
            (&file, &other, false, Kind::Copy),
            (&version, &other, false, Kind::Copy),
            (&file, &other, true, Kind::Move),
            (&version, &file, false, Kind::Restore),
            (&version, &other, true, Kind::Join),
            (&other, &part, true, Kind::Join),
        ] {
            let mut single = composition(&[source], target, removes_source);
            assert_eq!(single.kind(), kind, "{source} as {target}");
            single.command.origin = Some(Box::new(Source::new(other.clone())));
            assert_eq!(single.kind(), Kind::Join);
            assert_eq!(
                composition(&[source, source], target, removes_source).kind(),
                Kind::Join
            );
        }
    }
}

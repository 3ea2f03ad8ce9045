//! Makes a file of chunks that are already stored: commits, restores, copies, moves and joins.

mod attributes;
mod checks;
mod deferred;
mod folder_rename;
mod heirs;
mod keys;
mod origin;
mod steps;
#[cfg(test)]
mod tests;
mod vouchers;

use serde::{Deserialize, Serialize};

use super::draft::{Draft, is_kept};
use super::editions::{Editions, hand_over};
use super::register_file::check_replaced;
use super::{Author, BeginUpload, NewVersion};
use crate::context::Context;
use crate::effects::Effects;
use crate::gate::versions::has_same_sizes;
use crate::id::{ChunkId, ContentHash, FileId, RequestId, Stage};
use crate::rejection::Rejection;
use crate::response::{FileOutcome, Response};
use crate::row::{Fate, FileChunk, FileKind, FileRow, Metadata, MovedFrom, Provenance};
use crate::units::{ByteSize, Millis};
use crate::view::{ReadSet, View};
pub use checks::confirmed_copies;
pub use folder_rename::FolderRename;
use steps::Steps;
pub use vouchers::VouchedCopy;

/// Joins the content of files in any stage. A file that the result replaces becomes a deleted version.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ComposeFile {
    /// In the order of their content. The first one supplies the attributes and the metadata.
    pub sources: Vec<Source>,
    /// A current file or a [part](FileId::part).
    pub target: FileId,
    /// Uploads end, and current files are moved. Deleted versions always stay, because they are history.
    pub removes_sources: bool,
    /// Hash of the result. By default that of a single source, or else [`FileRow::content_id`].
    pub hash: Option<ContentHash>,
    /// Replaces the metadata.
    pub metadata: Option<Option<Box<Metadata>>>,
    /// As [`super::PromoteFile::copies`].
    pub copies: u32,
    /// As [`super::RegisterFile::replaces`].
    pub replaces: Option<ContentHash>,
    /// As [`super::DeleteFile::keep_for`].
    pub keep_for: Millis,
    /// The caller.
    pub author: Author,
    /// A target with equal content keeps what [`Self::metadata`] leaves out.
    #[serde(default, rename = "merges_metadata@16")]
    pub merges_metadata: bool,
    /// A target with equal content keeps its mode and time, even if the source has others.
    #[serde(default, rename = "keeps_attributes@16")]
    pub keeps_attributes: bool,
    /// Copies of the sources' chunks that their nodes may not have reported yet.
    #[serde(default, rename = "vouched@16")]
    pub vouched: Vec<VouchedCopy>,
    /// The only source is a version from before the target was renamed, so this is a restore and not a copy.
    #[serde(default, rename = "restores_earlier_name@17")]
    pub restores_earlier_name: bool,
    /// This move begins the rename of a whole folder.
    #[serde(default, rename = "begins_rename@17")]
    pub begins_rename: Option<Box<FolderRename>>,
    /// Begins one of the sources in the same decision.
    #[serde(default, rename = "deferred@17")]
    pub deferred: Option<Box<BeginUpload>>,
    /// A current file whose content the sources have under another key. It is moved to the target, but supplies nothing.
    #[serde(default, rename = "origin@17")]
    pub origin: Option<Box<Source>>,
    /// The result is a version of its own, perhaps with a lock.
    #[serde(default, rename = "new_version@17")]
    pub new_version: Option<Box<NewVersion>>,
}

/// A source of a composition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Source {
    /// A file in any stage.
    pub file: FileId,
    /// Hash that it must have.
    pub hash: Option<ContentHash>,
    /// Number of chunks and size that it may have. The proposer has checked their sums.
    pub bounds: Option<(u32, ByteSize)>,
    /// The caller may read all chunks of this upload, even if another one began it.
    pub is_proven: bool,
}

/// The file that a composition replaces, by what remains of it.
#[derive(Clone, Copy)]
struct Predecessors<'v> {
    known: Option<&'v FileRow>,
    /// The known file if its content stays.
    same: Option<&'v FileRow>,
    /// The known file if its version goes on.
    continued: Option<&'v FileRow>,
}

fn mode_of(row: &FileRow) -> Option<u32> {
    row.attributes.as_ref().map(|attributes| attributes.mode)
}

impl Source {
    /// Returns a source without conditions.
    pub const fn new(file: FileId) -> Self {
        Self {
            file,
            hash: None,
            bounds: None,
            is_proven: false,
        }
    }

    /// Returns true for an upload whose chunks a client has only named so far.
    pub fn is_fresh(&self) -> bool {
        self.file.stage() == Stage::Upload && !self.file.is_part()
    }

    fn row<'v>(&self, view: &'v View, context: &Context) -> Result<&'v FileRow, Rejection> {
        let row = view
            .files
            .get(&self.file)
            .filter(|row| row.provenance.fate != Fate::Purged)
            .ok_or_else(|| Rejection::missing(&self.file))?;
        if self
            .hash
            .as_ref()
            .is_some_and(|hash| !context.is_same_hash(hash, &row.hash))
            || self
                .bounds
                .is_some_and(|(chunks, size)| row.chunks.len() > chunks as usize || row.size > size)
        {
            return Err(Rejection::FileChanged {
                file: self.file.public(),
                hash: Some(row.hash.clone()),
            });
        }
        Ok(row)
    }
}

impl ComposeFile {
    /// Maximum number of sources. Each costs a lookup for every shared chunk; more are joined through parts.
    pub const MAX_SOURCES: usize = 32;

    /// Returns a copy without conditions.
    pub const fn new(sources: Vec<Source>, target: FileId, keep_for: Millis) -> Self {
        Self {
            sources,
            target,
            removes_sources: false,
            hash: None,
            metadata: None,
            copies: 0,
            replaces: None,
            keep_for,
            author: Author::Trusted,
            merges_metadata: false,
            keeps_attributes: false,
            vouched: Vec::new(),
            restores_earlier_name: false,
            begins_rename: None,
            deferred: None,
            origin: None,
            new_version: None,
        }
    }

    /// Returns the rows that the command needs.
    pub fn reads(&self) -> ReadSet {
        let sources = self.sources.iter().chain(self.origin.as_deref()).map(|source| {
            (
                source.file.clone(),
                source.bounds.map_or(usize::MAX, |(chunks, _)| chunks as usize),
            )
        });
        let file_chunks: Vec<_> = sources.chain([(self.target.clone(), usize::MAX)]).collect();
        let files: Vec<_> = file_chunks.iter().map(|(file, _)| file.clone()).collect();
        // The rest of what a begin reads belongs to its upload, which is a source.
        let begin = self
            .deferred
            .as_ref()
            .map(|begin| begin.reads())
            .unwrap_or_default();
        ReadSet {
            sharers: Some(files.clone()),
            file_policies: files,
            file_chunks,
            copy_nodes: true,
            nodes: begin.nodes,
            files: begin.files,
            chunks: begin.chunks,
            named: vec![self.row_of_keys()],
            ..ReadSet::default()
        }
    }

    /// Returns true if a version becomes current again.
    pub fn is_restore(&self) -> bool {
        let [Source { file, .. }] = &self.sources[..] else {
            return false;
        };
        file.stage() == Stage::Deleted && (self.restores_earlier_name || file.public() == self.target)
    }

    /// Returns the file that gets the name of the target, if this command moves exactly one.
    pub fn moved_file(&self) -> Option<&FileId> {
        let file = match (self.origin.as_deref(), &self.sources[..]) {
            (Some(origin), _) => &origin.file,
            (None, [only]) if self.removes_sources => &only.file,
            (None, _) => return None,
        };
        (file.is_current() && *file != self.target).then_some(file)
    }

    pub(super) fn decide(&self, id: RequestId, view: &View, context: &Context) -> Result<Effects, Rejection> {
        if self.deferred.is_none() && self.vouched.is_empty() {
            return self.compose(id, view, context);
        }
        let mut steps = Steps::new(view);
        if let Some(begin) = &self.deferred {
            steps.apply(self.begin(begin, id, view, context)?);
            self.check_heirs_after_begin(&steps.view)?;
        }
        for copy in &self.vouched {
            if let Some(report) = copy.as_report(&steps.view, context) {
                steps.apply(report);
            }
        }
        let effects = self.compose(id, &steps.view, context)?;
        Ok(steps.finish(effects))
    }

    fn compose(&self, id: RequestId, view: &View, context: &Context) -> Result<Effects, Rejection> {
        let rows = self
            .sources
            .iter()
            .map(|source| source.row(view, context))
            .collect::<Result<Vec<_>, _>>()?;
        let (target, known) = (&self.target, view.files.get(&self.target));
        self.check(&rows, view, context)?;
        let mut row = self.joined(&rows)?;
        self.check_origin(&row, view, context)?;
        row.provenance.is_uploaded = context.keeps_uploads_longer() && self.has_uploaded_source(&rows);
        if target.is_current() && context.records_attributes() {
            self.settle_attributes(&mut row, known);
        }
        let stored_size = |id: &ChunkId| view.chunks.get(id).map(|chunk| chunk.size);
        let same = known
            .filter(|known| known.has_same_content(&row) && known.kind() == row.kind())
            .filter(|known| !context.has_gate() || has_same_sizes(known, &row, stored_size));
        if let Some(same) = same.filter(|_| context.has_gate()) {
            // Otherwise, an author who has only named the chunks could lock the readers of the file out.
            row.provenance.is_unproven &= same.provenance.is_unproven;
            row.inherit_retention(same);
        }
        let outcome = match (known, same) {
            (None, _) => FileOutcome::New,
            (_, None) => FileOutcome::Replaced,
            (_, Some(same)) if same.attributes == row.attributes && same.metadata == row.metadata => {
                FileOutcome::Unchanged
            }
            _ => FileOutcome::Updated,
        };
        let mut draft = Draft::new(view, context);
        draft.is_restore = self
            .sources
            .iter()
            .all(|source| source.file.stage() == Stage::Deleted);
        let mut version = None;
        if target.is_current() {
            let editions = Editions::of(target, &view.policies, context);
            let request = self.new_version.as_deref();
            let same_version = same.filter(|same| !editions.renews(same, &row, request));
            let is_update = outcome == FileOutcome::Updated
                && context.records_attributes()
                && same.is_some_and(|same| same.attributes_id() != row.attributes_id());
            let continued = same_version.filter(|_| !is_update);
            self.date(
                &mut row,
                Predecessors {
                    known,
                    same,
                    continued,
                },
                context,
            );
            row.provenance.moved_from = self
                .recorded_move(context)
                .or_else(|| continued?.provenance.moved_from.clone());
            match same_version {
                Some(same) => row.provenance.edition.clone_from(&same.provenance.edition),
                None => editions.begin(id, &mut row, known, request)?,
            }
            if let Some(old) = known
                && continued.is_none()
                && is_kept(target, old, self.keep_for, (view, context))
            {
                let mut ended = old.clone();
                if same.is_some() {
                    ended.provenance.fate = Fate::Updated;
                }
                if same_version.is_some() && (old.edition().is_some() || editions.lists(old)) {
                    hand_over(&mut ended, &mut row);
                }
                draft.keep_version(id, target, &ended);
            }
            version = editions.shown_id(&row);
        } else {
            row.created_at = context.now;
            row.provenance.replaces = rows.iter().find_map(|row| row.provenance.replaces.clone());
        }
        // First, so that each chunk of the sources has an heir.
        draft.put_file(target, row);
        self.end_sources(id, &mut draft, context);
        self.end_origin(id, &mut draft);
        if let Some(old) = known {
            draft.release(target, old, context.now);
        }
        if let Some(rename) = &self.begins_rename {
            rename.record(id, &mut draft, context.now);
        }
        self.check_heirs(view, &draft.view)?;
        let effects = draft.finish(Response::FilePromoted { outcome, version })?;
        // Last, because clients answer this refusal with a transfer, which every other one makes pointless.
        self.check_keys(&rows, view)?;
        Ok(effects)
    }

    fn check(&self, rows: &[&FileRow], view: &View, context: &Context) -> Result<(), Rejection> {
        let (file, known) = (self.target.public(), view.files.get(&self.target));
        let moves_file = self.removes_sources && self.sources.iter().any(|source| source.file.is_current());
        if !self.target.is_current() && (moves_file || !self.target.is_part()) {
            return Err(self.refusal("a file can only be moved to a file"));
        }
        if rows.len() > 1 && rows.iter().any(|row| *row.kind() != FileKind::Regular) {
            return Err(self.refusal("folders and links have no content to join"));
        }
        for (source, row) in self.sources.iter().zip(rows) {
            self.author.check(&source.file, Some(row))?;
        }
        self.author.check(&file, known)?;
        let inherited = rows
            .iter()
            .filter(|_| self.target.is_current())
            .map(|row| &row.provenance.replaces);
        for condition in [&self.replaces].into_iter().chain(inherited) {
            check_replaced(&file, condition.as_ref(), known, context)?;
        }
        self.check_copies(view, context)?;
        let mut fresh = self
            .sources
            .iter()
            .zip(rows)
            .filter(|(source, _)| source.is_fresh() && context.checks_uploads());
        fresh.try_for_each(|(_, row)| checks::check_sizes(&file, row, view))
    }

    fn has_uploaded_source(&self, rows: &[&FileRow]) -> bool {
        let is_upload = |source: &Source| source.file.stage() == Stage::Upload;
        self.sources.iter().any(is_upload) || rows.iter().any(|row| row.is_uploaded())
    }

    fn refusal(&self, reason: &str) -> Rejection {
        Rejection::CannotCompose {
            file: self.target.public(),
            reason: reason.to_owned(),
        }
    }

    /// Returns the new row, without its history.
    fn joined(&self, rows: &[&FileRow]) -> Result<FileRow, Rejection> {
        let mut row = FileRow::clone(rows.first().ok_or_else(|| self.refusal("there is no source"))?);
        row.provenance =
            Provenance {
                is_unproven: self.sources.iter().zip(rows).any(|(source, row)| {
                    row.provenance.is_unproven && !(source.is_proven && source.is_fresh())
                }),
                sizes: rows.iter().flat_map(|row| row.provenance.sizes.clone()).collect(),
                ..Provenance::default()
            };
        if rows.len() > 1 {
            let chunks = rows.iter().flat_map(|row| row.chunks.iter()).zip(0..);
            row.chunks = chunks
                .map(|(chunk, index)| FileChunk {
                    id: chunk.id.clone(),
                    index,
                })
                .collect();
            row.size = rows
                .iter()
                .map(|row| row.size)
                .fold(ByteSize::ZERO, ByteSize::plus);
            row.hash = row.content_id().into();
        }
        let id = self.target.parts().0;
        if self.sources.iter().any(|source| source.file.parts().0 != id) {
            id.trim_end_matches('/')
                .rsplit('/')
                .next()
                .unwrap_or(id)
                .clone_into(&mut row.name);
            // The owner could replace the file, wherever it is now.
            row.owner = None;
        }
        Ok(FileRow {
            hash: self.hash.clone().unwrap_or(row.hash),
            metadata: self.metadata.clone().unwrap_or(row.metadata),
            ..row
        })
    }

    /// Gives a current file its times.
    fn date(&self, row: &mut FileRow, predecessors: Predecessors<'_>, context: &Context) {
        let Predecessors {
            known,
            same,
            continued,
        } = predecessors;
        // A restored file keeps its creation time, which tells a repeated restore that nothing is left to undo.
        if !self.is_restore() {
            // A folder with a new mode counts as newly created, so that `FileRow::valid_since` never dates that mode back.
            let is_other_folder = |same: &&FileRow| {
                continued.is_none() && *row.kind() == FileKind::Folder && mode_of(same) != mode_of(row)
            };
            let origin = same.filter(|same| !is_other_folder(same));
            row.created_at = origin.map_or(context.now, |origin| origin.created_at);
        }
        let provenance = &mut row.provenance;
        provenance.is_restored = self.is_restore() && context.records_provenance()
            || same.is_some_and(|same| same.provenance.is_restored);
        if context.records_history() {
            provenance.restored_at = Some(continued.map_or(context.now, FileRow::current_since))
                .filter(|since| *since != row.created_at);
            provenance.rewritten_at = same.map(|_| context.now);
            provenance.named_since = known.map(FileRow::named_since);
        }
    }

    /// Returns the earlier name, if this command moves one file.
    fn recorded_move(&self, context: &Context) -> Option<Box<MovedFrom>> {
        let file = self.moved_file()?;
        context.records_renames().then(|| {
            Box::new(MovedFrom {
                id: file.clone(),
                at: context.now,
            })
        })
    }

    fn end_sources(&self, id: RequestId, draft: &mut Draft<'_>, context: &Context) {
        for Source { file, .. } in self.sources.iter().filter(|source| source.file != self.target) {
            match file.stage() {
                // The history of the earlier name stays as it was.
                Stage::Deleted if self.restores_earlier_name => {}
                Stage::Deleted if context.records_history() => {
                    if let Some(version) = draft.view.files.get_mut(file).filter(|_| self.is_restore()) {
                        version.provenance.fate = Fate::Restored;
                    }
                }
                _ if !self.removes_sources => {}
                Stage::Current => draft.retire(id, file, self.keep_for, Fate::Moved),
                Stage::Upload | Stage::Deleted => draft.delete_file(file, context.now),
            }
        }
    }
}

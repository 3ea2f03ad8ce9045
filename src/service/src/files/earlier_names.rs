//! Finds the names that a file or a folder had before it was renamed.
//!
//! Versions stay under the name with which they ended, and a moved file records where it came from. A folder is only the start of
//! ids, and moves file by file, so its rename is concluded from those records.

use std::collections::{BTreeMap, HashMap};

use zephyrfs_core::id::{FileId, Stage};
use zephyrfs_core::row::{Fate, FileRow, MovedFrom};
use zephyrfs_core::units::{Millis, Timestamp};

use super::Files;
use super::history::{Past, Selection};
use crate::base::{RequestContext, ServiceError};

/// Limits for the names that one search follows, and for the folders above each.
const MAX_NAMES: usize = 32;
const MAX_DEPTH: usize = 32;
/// A folder is judged by this number of its first files, and of its first versions.
const SAMPLE: usize = 128;
/// Limit for the folders that may be earlier names of one folder. Each costs several reads.
const MAX_CANDIDATES: usize = 4;

const NEVER: Timestamp = Timestamp::from_millis(u64::MAX);

/// An earlier id of a file, or prefix of a folder.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct EarlierName {
    pub(super) name: String,
    /// The versions that ended before this time belong to another file.
    pub(super) since: Timestamp,
    /// The times of the first and the last move of the rename. They are equal for a single file.
    first_move: Timestamp,
    pub(super) last_move: Timestamp,
    /// The name has changed because that of a folder has.
    is_of_folder: bool,
}

impl EarlierName {
    fn new(name: &str, moved_at: Timestamp, is_of_folder: bool) -> Self {
        Self {
            name: name.to_owned(),
            since: Timestamp::EPOCH,
            first_move: moved_at,
            last_move: moved_at,
            is_of_folder,
        }
    }

    /// Returns true if a version under this name belongs in a list of the new name. That which the rename has left does not,
    /// because the file went on with its content.
    pub(super) fn includes(&self, version: &FileId, row: &FileRow) -> bool {
        let is_during_rename = version.deleted_at().is_some_and(|end| self.first_move <= end);
        let is_left_by_rename = row.provenance.fate == Fate::Moved && is_during_rename;
        self.spans(version) && !is_left_by_rename
    }

    /// Returns true if a version under this name ended while the file had the name.
    pub(super) fn spans(&self, version: &FileId) -> bool {
        let end = version.deleted_at();
        end.is_some_and(|end| (self.since..=self.last_move).contains(&end))
    }
}

/// Adds a rename of a folder, or further moves of a known one.
fn merge(renames: &mut BTreeMap<String, EarlierName>, new: EarlierName) {
    let first_move = new.first_move;
    let last_move = new.last_move;
    let known = renames.entry(new.name.clone()).or_insert(new);
    known.first_move = known.first_move.min(first_move);
    known.last_move = known.last_move.max(last_move);
}

/// Returns the folder from which a file has come into `folder`, if it has kept its path below that.
fn source_folder<'m>(folder: &str, id: &str, from: &'m MovedFrom) -> Option<&'m str> {
    let source = from.id.as_str().strip_suffix(id.strip_prefix(folder)?)?;
    let is_nested = source.starts_with(folder) || folder.starts_with(source);
    (source.ends_with('/') && !is_nested).then_some(source)
}

/// The facts about a version that tell to which file it belongs.
struct Step {
    end: Timestamp,
    named_since: Timestamp,
    is_restored: bool,
    moved_from: Option<Box<MovedFrom>>,
}

impl Step {
    fn of(id: &FileId, row: FileRow) -> Self {
        Self {
            end: id.deleted_at().unwrap_or(NEVER),
            named_since: row.named_since(),
            is_restored: row.provenance.is_restored,
            moved_from: row.provenance.moved_from,
        }
    }
}

/// One search. It reads only the names that the caller may see.
pub(super) struct NameSearch<'s> {
    files: &'s Files,
    context: &'s RequestContext,
    /// The renames that led to each folder that was examined.
    folders: HashMap<String, Vec<EarlierName>>,
}

impl<'s> NameSearch<'s> {
    pub(super) fn new(files: &'s Files, context: &'s RequestContext) -> Self {
        Self {
            files,
            context,
            folders: HashMap::new(),
        }
    }

    /// Returns the earlier names of a file, or of a folder if `name` ends with a slash. Those behind fewer renames come first.
    pub(super) async fn earlier_names(&mut self, name: &str) -> Result<Vec<EarlierName>, ServiceError> {
        if name.is_empty() || !self.context.scope.shows(name) {
            return Ok(Vec::new());
        }
        let mut found = vec![EarlierName::new(name, NEVER, true)];
        let mut position = 0;
        while let Some(later) = found.get(position).cloned() {
            let mut names = self.names_in_renamed_folders(&later).await?;
            if !name.ends_with('/') {
                let (since, moves) = self.moves_of_file(&later).await?;
                if !later.is_of_folder {
                    found[position].since = since;
                }
                names.extend(moves);
            }
            for earlier in names {
                let is_known =
                    |known: &EarlierName| known.name == earlier.name && known.last_move == earlier.last_move;
                if found.len() <= MAX_NAMES && !found.iter().any(is_known) {
                    found.push(earlier);
                }
            }
            position += 1;
        }
        Ok(found.split_off(1))
    }

    /// Returns the start of the last file with a name, and the moves that brought its versions there, the latest first.
    async fn moves_of_file(
        &self,
        later: &EarlierName,
    ) -> Result<(Timestamp, Vec<EarlierName>), ServiceError> {
        let base = &self.files.base;
        let context = self.context;
        let file = FileId::from(later.name.as_str());
        let current = base.view_of_files(&[&file], context).await?.value.files;
        let current = current.into_iter().next().map(|(id, row)| Step::of(&id, row));
        let prefix = file.staged_prefix();
        let mut steps = Vec::new();
        let mut scan = base.scan_files((Stage::Deleted, &prefix), context.freshness, context.deadline);
        while let Some(page) = scan.next_page().await? {
            steps.extend(page.into_iter().map(|(id, row)| Step::of(&id, row)));
        }
        steps.extend(current);
        steps.retain(|step| step.end <= later.last_move);

        let mut moves = Vec::new();
        let mut since = later.last_move;
        // A restored file is the one that had the name before.
        let mut goes_on = true;
        for step in steps.into_iter().rev() {
            if !goes_on && step.end <= since {
                break;
            }
            since = step.named_since;
            goes_on = step.is_restored;
            let visible = step
                .moved_from
                .filter(|from| context.scope.shows(from.id.as_str()));
            moves.extend(visible.map(|from| EarlierName::new(from.id.as_str(), from.at, false)));
        }
        Ok((since, moves))
    }

    /// Returns what a name was before the folders on its path were renamed.
    async fn names_in_renamed_folders(
        &mut self,
        later: &EarlierName,
    ) -> Result<Vec<EarlierName>, ServiceError> {
        let mut names = BTreeMap::new();
        let slashes = later.name.rmatch_indices('/').take(MAX_DEPTH);
        let ends: Vec<usize> = slashes.map(|(slash, _)| slash + 1).collect();
        for end in ends {
            let (folder, rest) = later.name.split_at(end);
            if !self.context.scope.shows(folder) {
                break;
            }
            if !self.folders.contains_key(folder) {
                let renames = self.renames_of_folder(folder).await?;
                self.folders.insert(folder.to_owned(), renames);
            }
            for rename in self.folders.get(folder).into_iter().flatten() {
                if rename.first_move <= later.last_move {
                    let earlier = EarlierName {
                        name: format!("{}{rest}", rename.name),
                        last_move: rename.last_move.min(later.last_move),
                        ..*rename
                    };
                    merge(&mut names, earlier);
                }
            }
        }
        Ok(names.into_values().collect())
    }

    async fn renames_of_folder(&self, folder: &str) -> Result<Vec<EarlierName>, ServiceError> {
        let base = &self.files.base;
        let context = self.context;
        let mut candidates = BTreeMap::new();
        // The folders whose own entries have moved here.
        let mut certain = Vec::new();
        for stage in [Stage::Current, Stage::Deleted] {
            let sample = base.files_below((stage, folder), None, SAMPLE, context.freshness, context.deadline);
            for (id, row) in sample.await?.value.items {
                let name = id.parts().0;
                if let Some(from) = &row.provenance.moved_from
                    && let Some(source) = source_folder(folder, name, from)
                    && context.scope.shows(source)
                {
                    merge(&mut candidates, EarlierName::new(source, from.at, true));
                    certain.extend((name == folder).then(|| source.to_owned()));
                }
            }
        }
        let (mut renames, mut uncertain): (Vec<_>, Vec<_>) = candidates
            .into_values()
            .partition(|candidate| certain.contains(&candidate.name));
        // A rename creates the folder, so it comes before the files that were moved into it.
        uncertain.sort_by_key(|candidate| candidate.first_move);
        for candidate in uncertain.into_iter().take(MAX_CANDIDATES) {
            if self.is_rename(&candidate, folder).await? {
                renames.push(candidate);
            }
        }
        Ok(renames)
    }

    /// Returns true if all files of one folder have moved away, and the other one had none before.
    async fn is_rename(&self, source: &EarlierName, folder: &str) -> Result<bool, ServiceError> {
        let moment = source.first_move.minus(Millis::new(1));
        let has_left = |row: &FileRow| matches!(row.provenance.fate, Fate::Moved | Fate::Restored);
        if !self.sample_at(&source.name, moment).await?.iter().all(has_left) {
            return Ok(false);
        }
        let has_arrived = |row: &FileRow| {
            let from = row.provenance.moved_from.as_ref();
            from.is_some_and(|from| from.id.as_str().starts_with(&source.name))
        };
        Ok(self.sample_at(folder, moment).await?.iter().all(has_arrived))
    }

    /// Returns the first files that a folder had at a moment.
    async fn sample_at(&self, folder: &str, moment: Timestamp) -> Result<Vec<FileRow>, ServiceError> {
        let past = Past {
            moment,
            with_later: false,
        };
        let page = self
            .files
            .versions_at(Some(past), Selection::Below(folder), (None, SAMPLE), self.context)
            .await?;
        let rows = page.items.into_iter().map(|(_, row)| row);
        Ok(rows.filter(|row| row.named_since() <= moment).collect())
    }
}

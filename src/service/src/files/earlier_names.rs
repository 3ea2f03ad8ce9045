//! Finds the names that a file or a folder had before it was renamed.
//!
//! Versions stay under the name with which they ended, and a moved file records where it came from. The first move of a folder
//! leaves a [record](zephyrfs_core::command::FolderRename) under both of its names.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use zephyrfs_core::id::{FileId, Stage};
use zephyrfs_core::row::{Fate, FileRow, MovedFrom};
use zephyrfs_core::units::Timestamp;

use super::Files;
use crate::base::{RequestContext, ServiceError};

/// Limits for the names that one search follows, and for the folders above each.
const MAX_NAMES: usize = 32;
const MAX_DEPTH: usize = 32;

const NEVER: Timestamp = Timestamp::from_millis(u64::MAX);

/// An earlier id of a file, or prefix of a folder.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct EarlierName {
    pub(super) name: String,
    /// The versions that ended before this time belong to another file.
    pub(super) since: Timestamp,
    /// The time of the move. A folder has several if its rename was interrupted and repeated.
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
        self.spans(version, row) && !is_left_by_rename
    }

    /// Returns true if a version under this name is one of the renamed file or folder.
    pub(super) fn spans(&self, version: &FileId, row: &FileRow) -> bool {
        let Some(end) = version.deleted_at() else {
            return false;
        };
        if !self.is_of_folder {
            return (self.since..=self.last_move).contains(&end);
        }
        // The files of a folder move after its rename has begun, so their starts count.
        let start = row.current_since();
        let is_of_earlier_folder = start <= self.since && end < self.first_move;
        start <= self.last_move && !is_of_earlier_folder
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

/// Returns the folders on a path, the innermost first, each with the rest of the path.
fn folders_on(path: &str) -> Vec<(&str, &str)> {
    let slashes = path.rmatch_indices('/').take(MAX_DEPTH);
    slashes.map(|(slash, _)| path.split_at(slash + 1)).collect()
}

/// The renames that are recorded under the name of a folder, the oldest first.
#[derive(Default)]
struct Records {
    arrivals: Vec<MovedFrom>,
    /// Each with its time and the new name.
    departures: Vec<(Timestamp, FileId)>,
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
        for (folder, rest) in folders_on(&later.name) {
            if !self.context.scope.shows(folder) {
                break;
            }
            if !self.folders.contains_key(folder) {
                let renames = self.renames_of_folder(folder).await?;
                self.folders.insert(folder.to_owned(), renames);
            }
            for rename in self.folders.get(folder).into_iter().flatten() {
                if rename.first_move <= later.last_move && later.since <= rename.last_move {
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
        let mut renames = BTreeMap::new();
        for from in self.records(folder).await?.arrivals {
            if self.context.scope.shows(from.id.as_str()) {
                merge(&mut renames, EarlierName::new(from.id.as_str(), from.at, true));
            }
        }
        let mut renames: Vec<_> = renames.into_values().collect();
        renames.sort_by_key(|rename| rename.first_move);
        renames.truncate(MAX_NAMES);
        for rename in &mut renames {
            // A folder that had the old name before has taken its own history along.
            let departures = self.records(&rename.name).await?.departures;
            let times = departures.into_iter().map(|(at, _)| at);
            let previous = times.filter(|at| *at < rename.first_move).max();
            rename.since = previous.unwrap_or(Timestamp::EPOCH);
        }
        Ok(renames)
    }

    /// Returns the names under which renamed folders show versions that are stored in this one.
    pub(super) async fn later_names(&self, folder: &str) -> Result<BTreeSet<String>, ServiceError> {
        let mut found = vec![(folder.to_owned(), Timestamp::EPOCH)];
        let mut position = 0;
        while let Some((name, since)) = found.get(position).cloned() {
            for (outer, rest) in folders_on(&name) {
                for (at, new) in self.records(outer).await?.departures {
                    let later = format!("{new}{rest}");
                    let is_new = found.iter().all(|(known, _)| *known != later);
                    if since <= at && is_new && found.len() <= MAX_NAMES && self.context.scope.shows(&later) {
                        found.push((later, at));
                    }
                }
            }
            position += 1;
        }
        Ok(found.into_iter().skip(1).map(|(name, _)| name).collect())
    }

    async fn records(&self, folder: &str) -> Result<Records, ServiceError> {
        let context = self.context;
        let prefix = FileId::from(folder).staged_prefix();
        let below = (Stage::Deleted, prefix.as_str());
        let mut scan = self
            .files
            .base
            .scan_files(below, context.freshness, context.deadline);
        let mut records = Records::default();
        while let Some(page) = scan.next_page().await? {
            for (id, row) in page {
                let end = id.deleted_at();
                let provenance = row.provenance;
                // The folder's own entry may have moved too, but that version lasted beyond its move.
                let arrival = provenance.moved_from.filter(|from| Some(from.at) == end);
                records.arrivals.extend(arrival.map(|from| *from));
                records.departures.extend(end.zip(provenance.moved_to));
            }
        }
        Ok(records)
    }
}

//! Finds the names that a file or a folder had before it was renamed, and those that it got later.
//!
//! Versions stay under the name with which they ended, and a moved file records where it came from and went to. The first move of a
//! folder leaves a [record](zephyrfs_core::command::FolderRename) under both of its names.

use std::collections::hash_map::Entry;
use std::collections::{BTreeMap, HashMap};

use zephyrfs_core::id::{FileId, Stage};
use zephyrfs_core::row::{Fate, FileRow, MovedFrom};
use zephyrfs_core::units::Timestamp;

use super::History;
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
    pub(super) fn new(name: &str, moved_at: Timestamp, is_of_folder: bool) -> Self {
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

    /// Returns true if another name stands for one of the same moves.
    pub(super) fn repeats(&self, other: &Self) -> bool {
        self.name == other.name && (self.first_move..=self.last_move).contains(&other.last_move)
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

/// A name under which a renamed file shows a version of an earlier one.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct LaterName {
    pub(super) file: String,
    /// The file, or the renamed folder around it.
    pub(super) root: String,
    since: Timestamp,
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
    history: &'s History,
    context: &'s RequestContext,
    /// The renames that led to each folder that was examined.
    folders: HashMap<String, Vec<EarlierName>>,
    records: HashMap<String, Records>,
}

impl<'s> NameSearch<'s> {
    pub(super) fn new(history: &'s History, context: &'s RequestContext) -> Self {
        Self {
            history,
            context,
            folders: HashMap::new(),
            records: HashMap::new(),
        }
    }

    /// Returns the earlier names of a file, or of a folder if `name` ends with a slash. Those behind fewer renames come first.
    pub(super) async fn earlier_names(&mut self, name: &str) -> Result<Vec<EarlierName>, ServiceError> {
        let names = self.names_from(EarlierName::new(name, NEVER, true)).await?;
        Ok(names.into_iter().skip(1).collect())
    }

    /// Returns the name from which a file or a folder was moved, and the names before that.
    pub(super) async fn names_behind(&mut self, from: &MovedFrom) -> Result<Vec<EarlierName>, ServiceError> {
        let is_folder = from.id.as_str().ends_with('/');
        let mut name = EarlierName::new(from.id.as_str(), from.at, is_folder);
        if is_folder {
            name.since = self.previous_departure(&name).await?;
        }
        self.names_from(name).await
    }

    /// Returns a name, followed by those that its file or folder had before.
    pub(super) async fn names_from(&mut self, last: EarlierName) -> Result<Vec<EarlierName>, ServiceError> {
        if last.name.is_empty() || !self.context.scope.shows(&last.name) {
            return Ok(Vec::new());
        }
        let is_file = !last.name.ends_with('/');
        let mut found = vec![last];
        let mut position = 0;
        while let Some(later) = found.get(position).cloned() {
            let mut names = self.names_in_renamed_folders(&later).await?;
            if is_file {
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
        Ok(found)
    }

    /// Returns the start of the last file with a name, and the moves that brought its versions there, the latest first.
    async fn moves_of_file(
        &self,
        later: &EarlierName,
    ) -> Result<(Timestamp, Vec<EarlierName>), ServiceError> {
        let base = &self.history.base;
        let context = self.context;
        let file = FileId::from(later.name.as_str());
        let mut current = None;
        if later.last_move == NEVER {
            let rows = base.view_of_files(&[&file], context).await?.value.files;
            current = rows.into_iter().next().map(|(id, row)| Step::of(&id, row));
        }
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

    async fn renames_of_folder(&mut self, folder: &str) -> Result<Vec<EarlierName>, ServiceError> {
        let scope = &self.context.scope;
        let mut renames = BTreeMap::new();
        for from in &self.records(folder).await?.arrivals {
            if scope.shows(from.id.as_str()) {
                merge(&mut renames, EarlierName::new(from.id.as_str(), from.at, true));
            }
        }
        let mut renames: Vec<_> = renames.into_values().collect();
        renames.sort_by_key(|rename| rename.first_move);
        renames.truncate(MAX_NAMES);
        for rename in &mut renames {
            rename.since = self.previous_departure(rename).await?;
        }
        Ok(renames)
    }

    /// Returns when a folder that had the old name before took its own history along.
    async fn previous_departure(&mut self, rename: &EarlierName) -> Result<Timestamp, ServiceError> {
        let departures = &self.records(&rename.name).await?.departures;
        let times = departures.iter().map(|(at, _)| *at);
        let previous = times.filter(|at| *at < rename.first_move).max();
        Ok(previous.unwrap_or(Timestamp::EPOCH))
    }

    /// Returns the later names under which a version is shown. `root` is its file, or a folder around it.
    pub(super) async fn later_names(
        &mut self,
        root: &str,
        version: &FileId,
        row: &FileRow,
    ) -> Result<Vec<LaterName>, ServiceError> {
        let mut found = vec![LaterName {
            file: version.parts().0.to_owned(),
            root: root.to_owned(),
            since: row.current_since(),
        }];
        let mut next_move = version.deleted_at().zip(row.provenance.moved_to.clone());
        let mut position = 0;
        for _ in 0..MAX_NAMES {
            self.follow_folders(&mut found, position).await?;
            position = found.len();
            let Some((at, target)) = next_move else { break };
            // A file that has moved with its folder needs no name of its own.
            if found.iter().all(|known| known.file != target.as_str()) {
                found.push(LaterName {
                    file: target.to_string(),
                    root: target.to_string(),
                    since: at,
                });
            }
            next_move = self.next_move(&target, at).await?;
        }
        let visible = |later: &LaterName| self.context.scope.shows(&later.root);
        Ok(found.into_iter().skip(1).filter(visible).collect())
    }

    /// Adds what the names from a position on have become through renames of their folders.
    async fn follow_folders(
        &mut self,
        found: &mut Vec<LaterName>,
        mut position: usize,
    ) -> Result<(), ServiceError> {
        while let Some(name) = found.get(position).cloned() {
            for (folder, rest) in folders_on(&name.file) {
                // Further renames are those of other folders with this name.
                let departures = &self.records(folder).await?.departures;
                let Some((at, new)) = departures.iter().find(|(at, _)| name.since <= *at) else {
                    continue;
                };
                let later = LaterName {
                    file: format!("{new}{rest}"),
                    root: format!("{new}{}", name.root.strip_prefix(folder).unwrap_or_default()),
                    since: *at,
                };
                if found.len() <= MAX_NAMES && !found.contains(&later) {
                    found.push(later);
                }
            }
            position += 1;
        }
        Ok(())
    }

    /// Returns the time and the target of the move that took a file away from the name which it got at `arrival`.
    async fn next_move(
        &self,
        file: &FileId,
        arrival: Timestamp,
    ) -> Result<Option<(Timestamp, FileId)>, ServiceError> {
        let context = self.context;
        let prefix = file.staged_prefix();
        let below = (Stage::Deleted, prefix.as_str());
        let mut scan = self
            .history
            .base
            .scan_files(below, context.freshness, context.deadline);
        while let Some(page) = scan.next_page().await? {
            for (id, row) in page {
                let Some(end) = id.deleted_at().filter(|end| arrival <= *end) else {
                    continue;
                };
                if arrival < row.named_since() && !row.provenance.is_restored {
                    return Ok(None);
                }
                if let Some(target) = row.provenance.moved_to {
                    return Ok(Some((end, target)));
                }
            }
        }
        Ok(None)
    }

    async fn records(&mut self, folder: &str) -> Result<&Records, ServiceError> {
        let entry = match self.records.entry(folder.to_owned()) {
            Entry::Occupied(known) => return Ok(known.into_mut()),
            Entry::Vacant(entry) => entry,
        };
        let context = self.context;
        let prefix = FileId::from(folder).staged_prefix();
        let below = (Stage::Deleted, prefix.as_str());
        let mut scan = self
            .history
            .base
            .scan_files(below, context.freshness, context.deadline);
        let mut records = Records::default();
        while let Some(page) = scan.next_page().await? {
            for (id, row) in page {
                if row.links_names(&id) {
                    let provenance = row.provenance;
                    records.arrivals.extend(provenance.moved_from.map(|from| *from));
                    records
                        .departures
                        .extend(id.deleted_at().zip(provenance.moved_to));
                }
            }
        }
        Ok(entry.insert(records))
    }
}

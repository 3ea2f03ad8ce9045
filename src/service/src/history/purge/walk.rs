//! Visits all versions that can be reached under a name, and notes which other names share them.
//!
//! A purged version keeps its link to an earlier name, so a repeated walk takes the same way.

use std::collections::{BTreeSet, HashSet};

use zephyrfs_core::engine::{At, Page};
use zephyrfs_core::id::{FileId, Stage};
use zephyrfs_core::row::{FileRow, MovedFrom};

use super::{Options, PurgedVersions, is_purgeable};
use crate::base::{
    InvalidField, RequestContext, ServiceError, decode_token_pair, encode_token_pair, local_at,
};
use crate::history::History;
use crate::history::earlier_names::{EarlierName, NameSearch};

/// Rows that are handled between two looks at the clock. Each moved file takes a few more reads.
const ROWS_PER_STEP: usize = 50;
const ROWS_PER_DRY_STEP: usize = 200;
/// Limit for subfolders that were moved into each other.
const MAX_LEVELS: usize = 32;
/// Separates the levels in a token.
const LEVEL_MARK: &str = ",";

/// What the caller has named.
pub(super) enum Target {
    File(String),
    /// The spellings of its prefix.
    Folder(Vec<String>),
}

impl Target {
    fn names(&self) -> &[String] {
        match self {
            Self::File(file) => std::slice::from_ref(file),
            Self::Folder(prefixes) => prefixes,
        }
    }

    const fn is_folder(&self) -> bool {
        matches!(self, Self::Folder(_))
    }

    fn contains(&self, name: &str) -> bool {
        match self {
            Self::File(file) => file == name,
            Self::Folder(prefixes) => prefixes.iter().any(|prefix| name.starts_with(prefix.as_str())),
        }
    }
}

/// Rows that belong to the target.
#[derive(Clone)]
enum Place {
    /// All that are stored under one of its names. Current files matter only for their links.
    Own(Stage, String),
    Earlier(EarlierName),
}

impl Place {
    fn name(&self) -> &str {
        match self {
            Self::Own(_, name) => name,
            Self::Earlier(earlier) => &earlier.name,
        }
    }

    const fn stage(&self) -> Stage {
        match self {
            Self::Own(stage, _) => *stage,
            Self::Earlier(_) => Stage::Deleted,
        }
    }
}

/// The places of the target, or of a subfolder that was moved into the level before.
struct Level {
    places: Vec<Place>,
    position: usize,
    /// The last row of the present place that was handled. If another level follows, it is the record that leads there.
    after: Option<FileId>,
}

impl Level {
    const fn of(places: Vec<Place>) -> Self {
        Self {
            places,
            position: 0,
            after: None,
        }
    }

    fn token(&self) -> Option<String> {
        let (file, version) = self.after.as_ref()?.parts();
        Some(encode_token_pair(file, &format!("{}-{version}", self.position)))
    }

    fn resume(&mut self, file: FileId, state: &str) -> Option<()> {
        let (position, version) = state.split_once('-')?;
        self.position = position.parse().ok()?;
        let place = self.places.get(self.position)?;
        if !file.as_str().starts_with(place.name()) {
            return None;
        }
        self.after = Some(match place.stage() {
            Stage::Current => file,
            stage => file.staged(stage, version),
        });
        Some(())
    }
}

/// Returns where a file came from, or a folder if the row is the record of its rename.
fn origin<'r>(id: &FileId, row: &'r FileRow) -> Option<&'r MovedFrom> {
    row.provenance
        .moved_from
        .as_deref()
        .filter(|_| row.links_names(id))
}

fn is_folder(id: &FileId) -> bool {
    id.parts().0.ends_with('/')
}

/// Removes the names inside a folder that is named itself. It sorts just before them.
fn keep_outermost(names: &mut BTreeSet<String>) {
    let mut last = String::new();
    names.retain(|name| {
        let is_inside = last.ends_with('/') && name.starts_with(&last);
        if !is_inside {
            last.clone_from(name);
        }
        !is_inside
    });
}

/// One request's part of a purge.
pub(super) struct Walk<'w> {
    history: &'w History,
    context: &'w RequestContext,
    search: NameSearch<'w>,
    target: Target,
    options: Options,
    levels: Vec<Level>,
    /// Several links may lead to one version under an earlier name.
    visited: HashSet<FileId>,
    has_found_versions: bool,
}

impl<'w> Walk<'w> {
    pub(super) async fn begin(
        history: &'w History,
        target: Target,
        options: Options,
        context: &'w RequestContext,
    ) -> Result<Self, ServiceError> {
        let mut search = NameSearch::new(history, context);
        let mut places = Vec::new();
        // The entry of a folder does not stand for the folder.
        for name in target.names() {
            if target.is_folder() || !name.ends_with('/') {
                let earlier = search.earlier_names(name).await?;
                places.extend(earlier.into_iter().map(Place::Earlier));
            }
        }
        for name in target.names() {
            places.push(Place::Own(Stage::Deleted, name.clone()));
            // The search has followed a single current file, and the top folder contains every earlier name.
            if target.is_folder() && !target.contains("") {
                places.push(Place::Own(Stage::Current, name.clone()));
            }
        }
        Ok(Self {
            history,
            context,
            search,
            target,
            options,
            levels: vec![Level::of(places)],
            visited: HashSet::new(),
            has_found_versions: false,
        })
    }

    /// Returns true if there was any version, even a purged one.
    pub(super) const fn has_found_versions(&self) -> bool {
        self.has_found_versions
    }

    /// Returns the token with which another request can go on; `None` if the walk is between two places.
    pub(super) fn token(&self) -> Option<String> {
        let tokens: Option<Vec<String>> = self.levels.iter().map(Level::token).collect();
        Some(tokens?.join(LEVEL_MARK))
    }

    /// Goes to the point of a [token](Self::token).
    pub(super) async fn resume(&mut self, token: &str) -> Result<(), ServiceError> {
        let limits = self.history.base.limits.for_files();
        for part in token.split(LEVEL_MARK).take(MAX_LEVELS) {
            let Some((file, state)) = decode_token_pair::<FileId, String>(&limits, part)? else {
                break;
            };
            if let Some(record) = self.levels.last().and_then(|level| level.after.clone()) {
                let view = self
                    .history
                    .base
                    .view_of_files(&[&record], self.context)
                    .await?
                    .value;
                // A record expires after the versions behind it.
                let Some(from) = view.files.get(&record).and_then(|row| origin(&record, row)) else {
                    break;
                };
                self.enter_folder(from).await?;
            }
            let level = self.levels.last_mut();
            level
                .and_then(|level| level.resume(file, &state))
                .ok_or_else(|| InvalidField::new("page_token", "belongs to another folder"))?;
        }
        Ok(())
    }

    /// Handles the next rows. Returns false at the end.
    pub(super) async fn step(&mut self, purged: &mut At<PurgedVersions>) -> Result<bool, ServiceError> {
        let Some(level) = self.levels.last() else {
            return Ok(false);
        };
        let Some(place) = level.places.get(level.position).cloned() else {
            self.levels.pop();
            return Ok(!self.levels.is_empty());
        };
        let after = level.after.clone();
        let mut page = self.read(&place, after, purged).await?;
        let mut moved_folder = None;
        let mut handled = 0;
        for (id, row) in &page.items {
            handled += 1;
            let from = origin(id, row).filter(|from| !self.target.contains(from.id.as_str()));
            match from {
                Some(from) if !is_folder(id) => self.erase_behind(id, from, purged).await?,
                Some(from) if self.target.is_folder() => {
                    moved_folder = Some(from.clone());
                    page.next = Some(id.clone());
                    break;
                }
                _ => {}
            }
        }
        page.items.truncate(handled);
        if place.stage() == Stage::Deleted {
            self.erase(&place, page.items, purged).await?;
        }
        if let Some(level) = self.levels.last_mut() {
            level.position += usize::from(page.next.is_none());
            level.after = page.next;
        }
        if let Some(from) = moved_folder {
            self.enter_folder(&from).await?;
        }
        tokio::task::yield_now().await;
        Ok(true)
    }

    async fn read(
        &self,
        place: &Place,
        after: Option<FileId>,
        purged: &At<PurgedVersions>,
    ) -> Result<Page<FileId, FileRow>, ServiceError> {
        let name = place.name();
        let prefix = if self.target.is_folder() && (name.is_empty() || name.ends_with('/')) {
            name.to_owned()
        } else {
            FileId::from(name).staged_prefix()
        };
        let limit = if self.options.is_dry_run {
            ROWS_PER_DRY_STEP
        } else {
            ROWS_PER_STEP
        };
        let below = (place.stage(), prefix.as_str());
        let base = &self.history.base;
        let reading = base.files_below(below, after, limit, local_at(purged.index), self.context.deadline);
        let mut page = reading.await?.value;
        if let Place::Earlier(earlier) = place {
            // Other files may have had the name too, and the target's own rows have their own place.
            page.items
                .retain(|(id, row)| earlier.spans(id, row) && !self.target.contains(id.parts().0));
        }
        Ok(page)
    }

    /// Adds a level with the earlier names of a subfolder.
    async fn enter_folder(&mut self, from: &MovedFrom) -> Result<(), ServiceError> {
        if self.levels.len() >= MAX_LEVELS {
            return Ok(());
        }
        let mut names = self.search.names_behind(from).await?;
        names.retain(|name| {
            let mut places = self.levels.iter().flat_map(|level| &level.places);
            !places.any(|place| matches!(place, Place::Earlier(known) if known.repeats(name)))
        });
        self.levels
            .push(Level::of(names.into_iter().map(Place::Earlier).collect()));
        Ok(())
    }

    /// Erases the versions that a file had before it was moved to this id.
    async fn erase_behind(
        &mut self,
        id: &FileId,
        from: &MovedFrom,
        purged: &mut At<PurgedVersions>,
    ) -> Result<(), ServiceError> {
        // A dry run leaves no sign of what another request has counted with the file's folder.
        let mut counted = Vec::new();
        if self.options.is_dry_run && self.target.is_folder() {
            let folder = id.parts().0.trim_end_matches(|character: char| character != '/');
            let names = self
                .search
                .names_from(EarlierName::new(folder, from.at, true))
                .await?;
            counted.extend(names.into_iter().skip(1));
        }
        for earlier in self.search.names_behind(from).await? {
            let place = Place::Earlier(earlier);
            let mut after = None;
            loop {
                let mut page = self.read(&place, after, purged).await?;
                page.items.retain(|(id, row)| {
                    let has_version = |folder: &EarlierName| {
                        place.name().starts_with(&folder.name) && folder.spans(id, row)
                    };
                    !counted.iter().any(has_version)
                });
                self.erase(&place, page.items, purged).await?;
                after = page.next;
                if after.is_none() {
                    break;
                }
            }
        }
        Ok(())
    }

    async fn erase(
        &mut self,
        place: &Place,
        mut versions: Vec<(FileId, FileRow)>,
        purged: &mut At<PurgedVersions>,
    ) -> Result<(), ServiceError> {
        self.has_found_versions |= !versions.is_empty();
        versions.retain(|(_, row)| is_purgeable(row));
        let other_names = &mut purged.value.other_names;
        if let Place::Earlier(earlier) = place {
            versions.retain(|(id, _)| self.visited.insert(id.clone()));
            other_names.extend(versions.first().map(|_| earlier.name.clone()));
        }
        for (id, row) in &versions {
            let names = self.search.later_names(place.name(), id, row).await?;
            let others = names
                .into_iter()
                .filter(|later| !self.target.contains(&later.file));
            other_names.extend(others.map(|later| later.root));
        }
        keep_outermost(other_names);
        self.history
            .purge_page(versions, self.options, purged, self.context)
            .await
    }
}

//! Shows the history of [earlier names](super::earlier_names) under the name that a file or a folder has now.

use std::collections::BTreeMap;

use zephyrfs_core::View;
use zephyrfs_core::command::PAGE;
use zephyrfs_core::engine::{At, Freshness, Page};
use zephyrfs_core::id::{FileId, Stage};
use zephyrfs_core::retention::Retention;
use zephyrfs_core::row::{Fate, FileRow};
use zephyrfs_core::units::Timestamp;
use zephyrfs_proto::coordinator as wire;

use super::History;
use super::earlier_names::{EarlierName, NameSearch};
use super::folders::FolderPage;
use super::past::{Past, Selection};
use crate::base::validate::plain_text;
use crate::base::{RequestContext, ServiceError, decode_token, encode_token, local_at};

/// In the token of a page, the earlier name of the listed folder follows this mark.
const NAME_MARK: char = '-';
/// Rows that usually suffice to show that a folder had a file at a moment.
const FIRST_ROWS: usize = 16;

/// A row in a list of uploads or versions.
pub(crate) struct ListedRow {
    pub(super) row: FileRow,
    /// The id under which it is stored, if the list shows another one.
    pub(super) earlier_id: Option<String>,
    /// The next version has replaced it.
    pub(super) is_superseded: bool,
}

impl ListedRow {
    /// Lists rows under the ids under which they are stored.
    pub(super) fn page(page: Page<FileId, FileRow>) -> Page<FileId, Self> {
        let listed = |(id, row)| {
            let listed = Self {
                row,
                earlier_id: None,
                is_superseded: false,
            };
            (id, listed)
        };
        Page {
            items: page.items.into_iter().map(listed).collect(),
            next: page.next,
        }
    }

    /// Returns the internal id under which the row with this listed one is stored.
    pub(super) fn stored_id(&self, listed: &FileId) -> FileId {
        let (name, token) = listed.parts();
        FileId::from(self.earlier_id.as_deref().unwrap_or(name)).staged(listed.stage(), token)
    }
}

/// The starts of the ids before and after a rename.
pub(super) struct Renaming {
    old: String,
    new: String,
}

/// An earlier name whose versions a list shows under a later one.
pub(super) struct Source {
    renaming: Renaming,
    earlier: EarlierName,
}

impl Source {
    /// Returns true if the file or folder has got this name back, and the version is from before it left.
    fn has_returned_with(&self, version: &FileId, row: &FileRow) -> bool {
        let Renaming { old, new } = &self.renaming;
        old == new && version.as_str().starts_with(old.as_str()) && self.earlier.spans(version, row)
    }

    /// Returns a version of the earlier name as the list shows it, if it does.
    fn show(&self, version: &FileId, mut listed: ListedRow, moment: Option<Timestamp>) -> Option<ListedRow> {
        if !self.earlier.includes(version, &listed.row) {
            // The version that the rename has left stands for the time before it.
            let existed = moment.is_some_and(|moment| listed.row.named_since() <= moment);
            if !existed || !self.earlier.spans(version, &listed.row) {
                return None;
            }
            listed.row.provenance.fate = Fate::Removed;
        }
        if self.renaming.old != self.renaming.new {
            listed.earlier_id = Some(version.parts().0.to_owned());
        }
        Some(listed)
    }
}

fn with_start(text: &str, start: &str, replacement: &str) -> Option<String> {
    text.strip_prefix(start)
        .map(|rest| format!("{replacement}{rest}"))
}

/// Returns the id that a version would have if it had ended before the last move of its file.
fn under_last_name(version: &FileId, known: &View, context: &RequestContext) -> Option<FileId> {
    let from = known
        .files
        .get(&version.public())?
        .provenance
        .moved_from
        .as_ref()?;
    let is_visible = context.scope.shows(from.id.as_str());
    is_visible.then(|| from.id.staged(Stage::Deleted, version.parts().1))
}

/// Returns the start of the internal ids of the versions of a file, or of those in a folder.
fn start_of_versions(name: &str) -> String {
    let mark = Stage::Deleted.mark();
    if name.ends_with('/') {
        format!("{mark}{name}")
    } else {
        format!("{mark}{}", FileId::from(name).staged_prefix())
    }
}

impl Renaming {
    fn of_versions(old: &str, new: &str) -> Self {
        Self {
            old: start_of_versions(old),
            new: start_of_versions(new),
        }
    }

    fn forward(&self, id: &str) -> String {
        with_start(id, &self.old, &self.new).unwrap_or_else(|| id.to_owned())
    }

    fn backward(&self, id: &str) -> Option<String> {
        with_start(id, &self.new, &self.old)
    }

    /// Turns a page of the earlier name into one of the new name.
    pub(super) fn present(&self, page: &mut FolderPage) {
        // A file that is still there has not become part of the new folder.
        page.items.retain(|entry| !entry.id.is_current());
        for entry in &mut page.items {
            entry.new_id = Some(self.forward(entry.id.parts().0).into());
        }
        for folder in &mut page.folders {
            folder.prefix = self.forward(&folder.prefix);
        }
        for unknown in &mut page.unknown {
            unknown.prefix = self.forward(&unknown.prefix);
        }
        if let Some(token) = &mut page.next_page_token {
            token.push(NAME_MARK);
            token.push_str(&encode_token(&self.old));
        }
    }
}

impl History {
    /// Returns a page of the uploads or versions that are stored below a prefix.
    pub(crate) async fn stored_rows(
        &self,
        below: (Stage, &str),
        after: Option<FileId>,
        limit: usize,
        context: &RequestContext,
    ) -> Result<At<Page<FileId, ListedRow>>, ServiceError> {
        // One more row tells whether the last one was replaced.
        let At { index, value: page } = self
            .catalogue
            .visible_files(below, after, limit + 1, context)
            .await?;
        let mut next = page.next;
        let mut items = Vec::new();
        let mut rows = page.items.into_iter().peekable();
        while let Some((id, row)) = rows.next() {
            let is_superseded = rows.peek().is_some_and(|(other, successor)| {
                let named_since = successor.provenance.named_since;
                other.parts().0 == id.parts().0 && named_since.is_some() && named_since <= id.deleted_at()
            });
            let listed = ListedRow {
                row,
                earlier_id: None,
                is_superseded,
            };
            items.push((id, listed));
        }
        if items.len() > limit || next.is_some() && items.len() > 1 {
            items.truncate(limit.min(items.len() - 1));
            next = items.last().map(|(id, _)| id.clone());
        }
        Ok(At {
            index,
            value: Page { items, next },
        })
    }

    /// Returns a page of the versions below a prefix. If that names a file or a folder, those of its earlier names are among them.
    pub(super) async fn versions_below(
        &self,
        prefix: &str,
        after: Option<FileId>,
        limit: usize,
        context: &RequestContext,
    ) -> Result<At<Page<FileId, ListedRow>>, ServiceError> {
        let folder = (!prefix.is_empty() && !prefix.ends_with('/')).then(|| format!("{prefix}/"));
        let mut sources = Vec::new();
        for name in [Some(prefix), folder.as_deref()].into_iter().flatten() {
            // The search costs several reads, and later pages of a folder are past the file with its name.
            let start = start_of_versions(name);
            let is_past = |after: &FileId| *after.as_str() > *start && !after.as_str().starts_with(&start);
            if !after.as_ref().is_some_and(is_past) {
                sources.extend(self.sources_of(name, context).await?);
            }
        }
        self.merged_versions(prefix, &sources, None, (after, limit), context)
            .await
    }

    /// Returns the earlier names of a file, or of a folder if `name` ends with a slash.
    pub(super) async fn sources_of(
        &self,
        name: &str,
        context: &RequestContext,
    ) -> Result<Vec<Source>, ServiceError> {
        let names = NameSearch::new(self, context).earlier_names(name).await?;
        let source = |earlier: EarlierName| Source {
            renaming: Renaming::of_versions(&earlier.name, name),
            earlier,
        };
        Ok(names.into_iter().map(source).collect())
    }

    /// Returns a page of the versions below a prefix and of those of the sources. `moment` is set if the list is about one.
    pub(super) async fn merged_versions(
        &self,
        prefix: &str,
        sources: &[Source],
        moment: Option<Timestamp>,
        (after, limit): (Option<FileId>, usize),
        context: &RequestContext,
    ) -> Result<At<Page<FileId, ListedRow>>, ServiceError> {
        let own = self.stored_rows((Stage::Deleted, prefix), after.clone(), limit, context);
        let At { index, value: own } = own.await?;
        let mut next = own.next;
        let mut merged = BTreeMap::from_iter(own.items);
        // Their source decides about these, like about the versions of any other earlier name.
        merged.retain(|id, listed| {
            !sources
                .iter()
                .any(|source| source.has_returned_with(id, &listed.row))
        });
        for source in sources {
            let renaming = &source.renaming;
            let cursor = match &after {
                Some(after) if after.as_str() >= renaming.new.as_str() => {
                    // Otherwise earlier pages had all these versions.
                    let Some(cursor) = renaming.backward(after.as_str()) else {
                        continue;
                    };
                    Some(FileId::from(cursor))
                }
                _ => None,
            };
            let start = &renaming.old[Stage::Deleted.mark().len()..];
            let page = self.stored_rows((Stage::Deleted, start), cursor, limit, context);
            let page = page.await?.value;
            for (id, listed) in page.items {
                if let Some(listed) = source.show(&id, listed, moment) {
                    merged
                        .entry(renaming.forward(id.as_str()).into())
                        .or_insert(listed);
                }
            }
            // The page ends where the first of its sources does.
            let end = page.next.map(|id| FileId::from(renaming.forward(id.as_str())));
            let last_that_fits = merged
                .keys()
                .nth(limit.saturating_sub(1))
                .filter(|_| merged.len() > limit);
            next = [next, end, last_that_fits.cloned()].into_iter().flatten().min();
            merged.retain(|id, _| next.as_ref().is_none_or(|next| id <= next));
        }
        let items = merged.into_iter().collect();
        Ok(At {
            index,
            value: Page { items, next },
        })
    }

    /// Returns the id under which a version from a list is stored. An unknown one stays as it is. `known` has the rows that
    /// [`Self::read_batch`] has found.
    pub(crate) async fn stored_version(
        &self,
        version: FileId,
        known: Option<&View>,
        context: &RequestContext,
    ) -> Result<FileId, ServiceError> {
        let file = version.public();
        if !context.scope.shows(file.as_str()) {
            return Ok(version);
        }
        let read;
        let known = if let Some(known) = known {
            known
        } else {
            let group = [vec![version.clone(), file.clone()]];
            read = self
                .read_batch(&group, Freshness::default(), context)
                .await?
                .1
                .value;
            &read
        };
        if known.files.contains_key(&version) {
            return Ok(version);
        }
        if let Some(stored) =
            under_last_name(&version, known, context).filter(|id| known.files.contains_key(id))
        {
            return Ok(stored);
        }
        let earlier = NameSearch::new(self, context)
            .earlier_names(file.as_str())
            .await?;
        let names = earlier.into_iter().map(|earlier| earlier.name).collect();
        let stored = self.version_under(names, &version, context).await?;
        Ok(stored.unwrap_or(version))
    }

    /// Reads the files of the first groups, and returns the number of those groups. A version that is missing is also sought under
    /// the last name of its file, so that the restore of a renamed folder needs no search for each file.
    pub(crate) async fn read_batch(
        &self,
        groups: &[Vec<FileId>],
        freshness: Freshness,
        context: &RequestContext,
    ) -> Result<(usize, At<View>), ServiceError> {
        let (count, mut rows) = self
            .base
            .batch_of_files(groups, freshness, context.deadline)
            .await?;
        let ids = groups.iter().take(count).flatten();
        let missing = ids.filter(|id| id.stage() == Stage::Deleted && !rows.value.files.contains_key(*id));
        let sought = missing.filter_map(|version| under_last_name(version, &rows.value, context));
        let sought: Vec<_> = sought.map(|id| vec![id]).collect();
        if !sought.is_empty() {
            let reading = self
                .base
                .batch_of_files(&sought, local_at(rows.index), context.deadline);
            rows.value.files.extend(reading.await?.1.value.files);
        }
        Ok((count, rows))
    }

    /// Finds the version with the same token under one of these names.
    async fn version_under(
        &self,
        names: Vec<String>,
        version: &FileId,
        context: &RequestContext,
    ) -> Result<Option<FileId>, ServiceError> {
        if names.is_empty() {
            return Ok(None);
        }
        let token = version.parts().1;
        let names = names.into_iter().map(FileId::from);
        let ids: Vec<_> = names.map(|name| name.staged(Stage::Deleted, token)).collect();
        let view = self.base.view_of_files(&Vec::from_iter(&ids), context).await?;
        Ok(view.value.files.into_keys().next())
    }

    /// Directs the request for a moment to the name that its file or folder had then, unless the requested name was in use.
    pub(super) async fn follow_renames(
        &self,
        request: &mut wire::ListFolderRequest,
        context: &RequestContext,
    ) -> Result<Option<Renaming>, ServiceError> {
        let limits = self.base.limits.for_files();
        let new = plain_text("prefix", request.prefix.clone(), limits.max_id_length)?;
        let is_name = request.exact || new.ends_with('/');
        let starts_within = request.start_after.is_empty() || request.start_after.starts_with(&new);
        if request.at.is_empty() || request.with_later || !is_name || !starts_within {
            return Ok(None);
        }
        let old = match request.page_token.clone().split_once(NAME_MARK) {
            Some((token, name)) => {
                token.clone_into(&mut request.page_token);
                decode_token::<String>(&limits, name)?
            }
            None if request.page_token.is_empty() && context.scope.shows(&new) => {
                let moment = self.moment(&request.at)?;
                self.name_at(&new, request.exact, moment, context).await?
            }
            None => None,
        };
        let Some(old) = old else { return Ok(None) };
        let renaming = Renaming { old, new };
        request.prefix.clone_from(&renaming.old);
        request.start_after = renaming.backward(&request.start_after).unwrap_or_default();
        Ok(Some(renaming))
    }

    async fn name_at(
        &self,
        name: &str,
        is_exact: bool,
        moment: Timestamp,
        context: &RequestContext,
    ) -> Result<Option<String>, ServiceError> {
        if self.was_in_use((name, is_exact), moment, 1, context).await? {
            return Ok(None);
        }
        let mut names = NameSearch::new(self, context).earlier_names(name).await?;
        names.retain(|earlier| (earlier.since..earlier.last_move).contains(&moment));
        if names.is_empty()
            || self
                .was_in_use((name, is_exact), moment, usize::MAX, context)
                .await?
        {
            return Ok(None);
        }
        for earlier in &names {
            let place = (earlier.name.as_str(), is_exact);
            if self.was_in_use(place, moment, usize::MAX, context).await? {
                return Ok(Some(earlier.name.clone()));
            }
        }
        // The versions of an earlier name may have expired. Its list then reports the gap.
        let rules = self
            .base
            .retention_rules(context.freshness, context.deadline)
            .await?
            .value;
        let now = self.base.now();
        let has_gap = |name: &String| {
            let retention = Retention::stored(&rules);
            if is_exact {
                return moment < retention.history_start(name, now);
            }
            let starts = retention.history_starts(name, now);
            starts.iter().any(|(start, _)| moment < *start)
        };
        Ok(names.into_iter().map(|earlier| earlier.name).find(has_gap))
    }

    /// Returns true if a file, or any file in the first pages of a folder, existed at a moment.
    async fn was_in_use(
        &self,
        (name, is_exact): (&str, bool),
        moment: Timestamp,
        max_pages: usize,
        context: &RequestContext,
    ) -> Result<bool, ServiceError> {
        let file = FileId::from(name);
        let selection = if is_exact {
            Selection::Only(&file)
        } else {
            Selection::Below(name)
        };
        let past = Past {
            moment,
            with_later: false,
            sources: &[],
        };
        let mut from = (None, FIRST_ROWS);
        for _ in 0..max_pages {
            let page = self.versions_at(Some(past), selection, from, context).await?;
            if page
                .items
                .iter()
                .any(|(_, listed)| listed.row.named_since() <= moment)
            {
                return Ok(true);
            }
            if page.next.is_none() {
                break;
            }
            from = (page.next, PAGE);
            tokio::task::yield_now().await;
        }
        Ok(false)
    }
}

//! Lists the versions below a prefix. Subfolders are skipped with a seek.

use std::collections::BTreeMap;
use std::time::Duration;

use zephyrfs_core::ReadSet;
use zephyrfs_core::command::PAGE;
use zephyrfs_core::engine::At;
use zephyrfs_core::id::{FileId, Stage};
use zephyrfs_core::row::{Stamp, VersionId};
use zephyrfs_core::stack::{Entry, Stack};
use zephyrfs_proto::rest::{VersionCursor, VersionQuery};
use zephyrfs_runtime::clock;

use super::{ROWS_AFTER_SEEK, version_id};
use crate::base::validate::{id, invalid, page_size, plain_text};
use crate::base::{RequestContext, ServiceError, has_passed, local_at, time_left};
use crate::history::History;

/// A page ends after this time. Most rows of a folder may be unlisted.
const MAX_TIME: Duration = Duration::from_secs(1);

/// A page of versions.
#[derive(Debug, Default)]
pub struct ListedVersions {
    /// By file, and the newest first.
    pub items: Vec<Entry>,
    /// Subfolders that have versions.
    pub folders: Vec<String>,
    /// Where the next page begins.
    pub next: Option<VersionCursor>,
}

/// A page that is being filled.
struct Lister<'q> {
    query: &'q VersionQuery,
    limit: usize,
    page: ListedVersions,
    /// The last version or folder on the page.
    last: VersionCursor,
    /// The id after which to read.
    after: Option<FileId>,
}

/// The end of the work on some rows.
enum Step {
    /// More rows follow.
    Next,
    /// A subfolder was listed, and its other rows do not matter.
    Seek,
    Done,
}

fn end_of(folder: &str) -> FileId {
    FileId::from(format!("{folder}{}", char::MAX))
}

impl Lister<'_> {
    /// One more than fits tells whether the page is the last one.
    const fn wanted(&self) -> usize {
        self.limit + 1 - self.page.items.len() - self.page.folders.len()
    }

    fn folder_of<'i>(&self, id: &'i str) -> Option<&'i str> {
        let VersionQuery {
            prefix, delimiter, ..
        } = self.query;
        let rest = id.strip_prefix(prefix).filter(|_| !delimiter.is_empty())?;
        Some(&id[..prefix.len() + rest.find(delimiter)? + delimiter.len()])
    }

    /// Ends the page if it is full.
    fn has_room(&mut self) -> bool {
        if self.wanted() == 1 {
            self.page.next = Some(self.last.clone());
        }
        self.page.next.is_none()
    }

    fn add(&mut self, file: FileId, versions: Vec<Entry>) -> Step {
        let folder = self.folder_of(file.as_str()).filter(|_| !self.query.exact);
        if let Some(folder) = folder.filter(|_| !versions.is_empty()) {
            if self.last.file_id != folder {
                if !self.has_room() {
                    return Step::Done;
                }
                self.page.folders.push(folder.to_owned());
                self.last = VersionCursor {
                    file_id: folder.to_owned(),
                    version_id: String::new(),
                };
            }
            self.after = Some(end_of(folder).max(file.clone()));
            return Step::Seek;
        }
        for version in versions {
            if !self.has_room() {
                return Step::Done;
            }
            self.last = VersionCursor {
                file_id: file.to_string(),
                version_id: version.row.version_id().to_string(),
            };
            self.page.items.push(version);
        }
        self.after = Some(file);
        Step::Next
    }

    /// Ends the page early, unless the next one would take the last id for a folder that was listed.
    fn pause(&mut self) -> bool {
        let after = self.after.as_ref().map_or("", FileId::as_str);
        if self.folder_of(after) == Some(after) {
            return false;
        }
        let is_listed = self.folder_of(after) == Some(&self.last.file_id);
        let file_id = if is_listed { &self.last.file_id } else { after };
        self.page.next = Some(VersionCursor {
            file_id: file_id.to_owned(),
            version_id: String::new(),
        });
        true
    }
}

impl History {
    /// Returns a page of current files, listed versions and markers.
    ///
    /// # Errors
    /// [`ServiceError`].
    pub async fn list_versions(
        &self,
        query: VersionQuery,
        mut context: RequestContext,
    ) -> Result<At<ListedVersions>, ServiceError> {
        let mut lister = self.version_lister(&query)?;
        let _turn = self.base.search_turn(&context).await?;
        let reading = self.base.view(
            "the versions",
            ReadSet::default(),
            context.freshness,
            context.deadline,
        );
        let index = reading.await?.index;
        context.freshness = local_at(index);
        if query.exact {
            self.list_one_file(&mut lister, &context).await?;
        } else {
            Box::pin(self.list_many_files(&mut lister, &context)).await?;
        }
        let value = lister.page;
        Ok(At { index, value })
    }

    fn version_lister<'q>(&self, query: &'q VersionQuery) -> Result<Lister<'q>, ServiceError> {
        let limits = self.base.limits.for_files();
        for (field, text) in [
            ("prefix", &query.prefix),
            ("delimiter", &query.delimiter),
            ("after_file", &query.after_file),
        ] {
            plain_text(field, text.clone(), limits.max_id_length)?;
        }
        if !query.version_id.is_empty() && !query.exact {
            return invalid("version_id", "needs exact");
        }
        if !query.after_version.is_empty() && query.after_file.is_empty() {
            return invalid("after_version", "needs after_file");
        }
        Ok(Lister {
            query,
            limit: page_size(&limits, query.limit)?,
            page: ListedVersions::default(),
            last: VersionCursor {
                file_id: query.after_file.clone(),
                version_id: query.after_version.clone(),
            },
            after: (!query.after_file.is_empty()).then(|| query.after_file.as_str().into()),
        })
    }

    async fn list_one_file(
        &self,
        lister: &mut Lister<'_>,
        context: &RequestContext,
    ) -> Result<(), ServiceError> {
        let query = lister.query;
        let file: FileId = id(&self.base.limits.for_files(), "prefix", query.prefix.clone())?;
        context.scope.check_file(&file)?;
        if !query.version_id.is_empty() {
            let version = version_id("version_id", &query.version_id)?;
            let found = self.find_version(&file, version, context).await?;
            lister.page.items.extend(found.value);
        } else if lister.after.as_ref().is_none_or(|after| *after < file) {
            let stack = self.read_stack(&file, None, lister.wanted(), context).await?;
            lister.add(file, stack.value.entries());
        } else if query.after_file == query.prefix && !query.after_version.is_empty() {
            self.add_older_versions(file, lister, context).await?;
        }
        Ok(())
    }

    /// Continues with the file at which the previous page has ended.
    async fn add_older_versions(
        &self,
        file: FileId,
        lister: &mut Lister<'_>,
        context: &RequestContext,
    ) -> Result<Step, ServiceError> {
        let before: Option<Stamp> = match version_id("after_version", &lister.query.after_version)? {
            VersionId::Of(stamp) => Some(stamp),
            // If it is gone, so is its place. Versions are then listed twice, instead of never.
            VersionId::Null => {
                let found = self.find_version(&file, VersionId::Null, context).await?;
                found.value.map(|null| null.row.stamp())
            }
        };
        let stack = self.read_stack(&file, before, lister.wanted(), context).await?;
        Ok(lister.add(file, stack.value.entries()))
    }

    async fn list_many_files(
        &self,
        lister: &mut Lister<'_>,
        context: &RequestContext,
    ) -> Result<(), ServiceError> {
        let query = lister.query;
        let first = query.after_file.as_str();
        let is_inside = first.starts_with(&query.prefix) && context.scope.shows(first);
        match lister.folder_of(first) {
            Some(folder) if folder == first => lister.after = Some(end_of(folder)),
            None if is_inside && !query.after_version.is_empty() => {
                if let Step::Done = self.add_older_versions(first.into(), lister, context).await? {
                    return Ok(());
                }
            }
            _ => {}
        }
        let until = clock::now() + MAX_TIME.min(time_left(context.deadline) / 2);
        let mut rows = lister.wanted().max(ROWS_AFTER_SEEK);
        loop {
            rows = match self.add_next_files(lister, rows.min(PAGE), context).await? {
                Step::Done => return Ok(()),
                Step::Next => (rows * 2).min(PAGE),
                Step::Seek => ROWS_AFTER_SEEK,
            };
            if has_passed(Some(until)) && lister.pause() {
                return Ok(());
            }
            tokio::task::yield_now().await;
        }
    }

    /// Reads this many current and ended rows, and adds the files that both reads have reached.
    async fn add_next_files(
        &self,
        lister: &mut Lister<'_>,
        rows: usize,
        context: &RequestContext,
    ) -> Result<Step, ServiceError> {
        let prefix = lister.query.prefix.as_str();
        let after = lister.after.clone();
        let reading = self
            .catalogue
            .visible_files((Stage::Current, prefix), after.clone(), rows, context);
        let current = reading.await?.value;
        let after = after.map(|after| after.after_versions());
        let reading = self
            .catalogue
            .visible_files((Stage::Deleted, prefix), after, rows, context);
        let ended = reading.await?.value;

        let unfinished = ended.next.as_ref().map(FileId::public);
        let last = current.next.iter().chain(&unfinished).min().cloned();
        let wanted = lister.wanted();
        let mut stacks = BTreeMap::new();
        for (id, row) in current.items {
            let stack = Stack::new(Some(Entry::new(id.clone(), row)), None, wanted);
            stacks.insert(id, stack);
        }
        for (id, row) in ended.items {
            let stack = stacks.entry(id.public());
            stack
                .or_insert_with(|| Stack::new(None, None, wanted))
                .add(id, row);
        }
        for (file, mut stack) in stacks {
            if last.as_ref().is_some_and(|last| file > *last) {
                break;
            }
            if stack.may_be_incomplete() || Some(&file) == unfinished.as_ref() {
                stack = self.read_stack(&file, None, wanted, context).await?.value;
            }
            match lister.add(file, stack.entries()) {
                Step::Next => {}
                step => return Ok(step),
            }
        }
        let Some(last) = last else { return Ok(Step::Done) };
        lister.after = Some(last);
        Ok(Step::Next)
    }
}

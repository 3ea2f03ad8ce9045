//! Lists a folder as it is or was. Subfolders are skipped with a seek, or added up.

use std::time::Duration;

use zephyrfs_core::command::{PAGE, PromoteFile, confirmed_copies};
use zephyrfs_core::copies::Condition;
use zephyrfs_core::engine::{At, Page};
use zephyrfs_core::id::{FileId, Stage};
use zephyrfs_core::retention::Retention;
use zephyrfs_core::row::{Fate, FileChunk, FileKind, FileRow};
use zephyrfs_core::units::Timestamp;
use zephyrfs_core::{ReadSet, View};
use zephyrfs_proto::coordinator as wire;
use zephyrfs_runtime::clock;
use zephyrfs_runtime::prefix::END;

use super::History;
use super::past::{Past, Selection, gone, lost};
use super::renamed::ListedRow;
use crate::base::validate::{id, invalid, page_size, plain_text};
use crate::base::{
    RequestContext, ServiceError, decode_token_pair, encode_token_pair, has_passed, local_at, time_left,
};

/// A page ends with the file that reaches this number of chunks, or after this time.
const MAX_CHUNKS: usize = 20_000;
const MAX_TIME: Duration = Duration::from_secs(1);
/// Rows that are read after a seek. The next subfolder may be skipped too.
const ROWS_AFTER_SEEK: usize = 16;
/// Rows that are read first if subfolders are added up. The rest of a large one needs no rows.
const FIRST_ROWS_TO_ADD: usize = 128;

/// A page of a folder.
#[derive(Debug, Default)]
pub struct FolderPage {
    /// Entries by id.
    pub items: Vec<FolderEntry>,
    /// Subfolders by prefix.
    pub folders: Vec<wire::Subfolder>,
    /// Token of the next page.
    pub next_page_token: Option<String>,
    /// The requested moment.
    pub at: Option<Timestamp>,
    /// Start of the complete history, if that is later.
    pub history_start: Option<Timestamp>,
    /// What was left out, because its state at that moment is not known.
    pub unknown: Vec<wire::UnknownHistory>,
}

/// A version of a file. See [`wire::FolderEntry`].
#[derive(Debug)]
#[expect(missing_docs, reason = "the message explains the fields")]
pub struct FolderEntry {
    pub id: FileId,
    pub file: FileRow,
    pub expires_at: Option<Timestamp>,
    pub safe_copies: u32,
    pub is_later: bool,
    pub follows_gap: bool,
    /// The id that the list shows, if the file was renamed after the moment.
    pub new_id: Option<FileId>,
}

/// A page that is being filled.
struct Lister<'r> {
    request: &'r wire::ListFolderRequest,
    limit: usize,
    page: FolderPage,
    chunks: usize,
    /// The last id that was dealt with.
    cursor: Option<FileId>,
    /// A subfolder whose further files do not matter.
    finished: Option<String>,
}

impl FolderPage {
    const fn len(&self) -> usize {
        self.items.len() + self.folders.len() + self.unknown.len()
    }
}

fn unknown(prefix: &str, exact: bool, reason: &ServiceError) -> wire::UnknownHistory {
    wire::UnknownHistory {
        prefix: prefix.to_owned(),
        exact,
        reason: reason.to_string(),
    }
}

impl Lister<'_> {
    const fn skips_unknown(&self) -> bool {
        self.request.skip_unknown && !self.request.exact && !self.request.with_later
    }

    /// Compares the moment with the history that is kept. `roots` are the parts of the folder that the caller may see.
    fn check_history<'v>(
        &mut self,
        roots: &[&'v str],
        retention: Retention<'v>,
        now: Timestamp,
    ) -> Result<(), ServiceError> {
        let Some(at) = self.page.at else { return Ok(()) };
        let is_known = |id: &str| retention.history_start(id, now) <= at;
        let mut late = Vec::new();
        for root in roots {
            if let Some(file) = root.strip_suffix(END).or(self.request.exact.then_some(*root)) {
                late.push((retention.history_start(file, now), file));
            } else {
                late.extend(retention.history_starts(root, now));
            }
        }
        late.retain(|(start, _)| at < *start);
        // If several histories start at the same time, the error names the outermost prefix.
        let Some(&(start, prefix)) = late.iter().rev().max_by_key(|(start, _)| *start) else {
            return self.check_gap(at, retention, now);
        };
        if self.request.with_later {
            self.page.history_start = Some(start);
            return Ok(());
        }
        if !self.skips_unknown() || !roots.iter().any(|root| is_known(root.trim_end_matches(END))) {
            // Clients try a name as a folder too, and nothing is left to tell which one it was.
            let name = prefix
                .strip_suffix('/')
                .filter(|name| prefix == self.request.prefix && !name.is_empty());
            return Err(gone(name.unwrap_or(prefix), start));
        }
        self.check_gap(at, retention, now)?;
        let page = &mut self.page;
        page.items.retain(|entry| is_known(entry.id.parts().0));
        page.folders.retain(|folder| is_known(&folder.prefix));
        page.unknown.retain(|entry| is_known(&entry.prefix));
        let prefixes = late.into_iter();
        page.unknown
            .extend(prefixes.map(|(start, prefix)| unknown(prefix, false, &gone(prefix, start))));
        Ok(())
    }

    /// Refuses a moment between a backup and its restore, for which no file's state is known.
    fn check_gap(
        &mut self,
        at: Timestamp,
        retention: Retention<'_>,
        now: Timestamp,
    ) -> Result<(), ServiceError> {
        match retention.gap_at(at) {
            Some(gap) if self.request.with_later => self.page.history_start = Some(gap.until.min(now)),
            Some(gap) => return Err(lost(gap, now)),
            None => {}
        }
        Ok(())
    }

    fn folder_of<'i>(&self, id: &'i str) -> Option<&'i str> {
        let wire::ListFolderRequest {
            prefix, delimiter, ..
        } = self.request;
        let at = id
            .strip_prefix(prefix)?
            .find(delimiter)
            .filter(|_| !delimiter.is_empty())?;
        Some(&id[..prefix.len() + at + delimiter.len()])
    }

    /// Returns the id after which to read, if the cursor is in a finished subfolder.
    fn seek(&self) -> Option<FileId> {
        let (cursor, folder) = (self.cursor.as_ref()?, self.finished.as_ref()?);
        cursor
            .as_str()
            .starts_with(folder)
            .then(|| FileId::from(format!("{folder}{}", char::MAX)).max(cursor.clone()))
    }

    /// Returns false if the page has no room for the file.
    fn add(&mut self, id: &FileId, listed: ListedRow) -> Result<bool, ServiceError> {
        let (name, at) = (id.public(), self.page.at);
        let new_id = listed.earlier_id.is_some().then(|| name.clone());
        let id = if new_id.is_some() {
            listed.stored_id(id)
        } else {
            id.clone()
        };
        let file = listed.row;
        let is_later = at.is_some_and(|at| at < file.valid_since());
        let follows_gap = is_later && at >= Some(file.named_since());
        let is_purged = file.provenance.fate == Fate::Purged;
        let is_full = self.page.len() >= self.limit || self.chunks >= MAX_CHUNKS;
        let gap = if self.request.with_later {
            None
        } else if follows_gap {
            Some(gone(name.as_str(), file.current_since()))
        } else if is_purged && !is_later {
            Some(ServiceError::VersionPurged {
                file: name.to_string(),
            })
        } else {
            None
        };
        if let Some(error) = gap {
            if !self.skips_unknown() {
                return Err(error);
            }
            if is_full {
                return Ok(false);
            }
            self.page.unknown.push(unknown(name.as_str(), true, &error));
            self.cursor = Some(name);
            return Ok(true);
        }
        let folder = self.folder_of(name.as_str());
        let (items, folders) = (&mut self.page.items, &mut self.page.folders);
        let files = i64::from(self.request.with_sizes && *file.kind() != FileKind::Folder);
        let size = files * file.size.to_wire();
        match (folder, folders.last_mut()) {
            _ if is_purged || is_later && !self.request.with_later => {}
            (Some(_), _) if folder == self.finished.as_deref() => {}
            (Some(folder), Some(last)) if last.prefix == folder => {
                (last.files, last.size) = (last.files + files, last.size.saturating_add(size))
            }
            _ if is_full => return Ok(false),
            (Some(folder), _) => {
                folders.push(wire::Subfolder {
                    prefix: folder.to_owned(),
                    files,
                    size,
                    first_created_at: (file.created_at.as_millis() / 1_000).cast_signed(),
                });
                self.finished = (!self.request.with_sizes).then(|| folder.to_owned());
            }
            (None, _) => {
                self.chunks += file.chunks.len();
                items.push(FolderEntry {
                    id,
                    file,
                    expires_at: None,
                    safe_copies: 0,
                    is_later,
                    follows_gap,
                    new_id,
                });
            }
        }
        self.cursor = Some(name);
        Ok(true)
    }

    /// The token keeps the moment, so that an age means the same on all pages.
    fn token(&self) -> Option<String> {
        let state = format!(
            "{} {}",
            self.page.at.unwrap_or_default().as_millis(),
            self.seek().is_some()
        );
        Some(encode_token_pair(self.cursor.as_ref()?.as_str(), &state))
    }
}

impl History {
    /// Returns a page of a folder.
    ///
    /// # Errors
    /// [`ServiceError`]; for a moment, `HistoryGone`.
    pub async fn list_folder(
        &self,
        mut request: wire::ListFolderRequest,
        mut context: RequestContext,
    ) -> Result<At<FolderPage>, ServiceError> {
        let _turn = self.base.search_turn(&context).await?;
        // Also brings this replica's time up to date.
        let index = self
            .base
            .view(
                "the folder",
                ReadSet::default(),
                context.freshness,
                context.deadline,
            )
            .await?
            .index;
        context.freshness = local_at(index);
        let renaming = Box::pin(self.follow_renames(&mut request, &context)).await?;
        let mut lister = self.lister(&request)?;
        let only: Option<FileId> = request
            .exact
            .then(|| id(&self.base.limits.for_files(), "prefix", request.prefix.clone()))
            .transpose()?;
        if let Some(file) = &only {
            match self.catalogue.check_lookup(file, &context) {
                Err(ServiceError::Rejected { .. }) => {
                    return Ok(At {
                        index,
                        value: lister.page,
                    });
                }
                checked => checked?,
            }
        }
        let filled = self
            .fill(
                &mut lister,
                only.as_ref()
                    .map_or(Selection::Below(&request.prefix), Selection::Only),
                &context,
            )
            .await;
        // Afterwards, because versions may have expired while they were read.
        let rules = self
            .base
            .retention_rules(context.freshness, context.deadline)
            .await?
            .value;
        let retention = Retention::stored(&rules);
        if lister.page.at.is_some() {
            let roots = context.scope.narrow(&request.prefix)?;
            lister.check_history(&roots, retention, self.base.now())?;
        }
        let mut page = lister.page;
        page.next_page_token = filled?;
        for entry in &mut page.items {
            entry.expires_at = retention.end(&entry.id, &entry.file);
        }
        if request.with_copies && !page.items.is_empty() && !self.base.is_restoring(rules.cluster.as_ref()) {
            self.count_copies(&mut page.items, &rules, &context).await?;
        }
        if let Some(renaming) = renaming {
            renaming.present(&mut page);
        }
        Ok(At { index, value: page })
    }

    fn lister<'r>(&self, request: &'r wire::ListFolderRequest) -> Result<Lister<'r>, ServiceError> {
        let limits = self.base.limits.for_files();
        for (field, text) in [
            ("prefix", &request.prefix),
            ("delimiter", &request.delimiter),
            ("start_after", &request.start_after),
        ] {
            plain_text(field, text.clone(), limits.max_id_length)?;
        }
        let mut at = (!request.at.is_empty())
            .then(|| self.moment(&request.at))
            .transpose()?;
        let (mut cursor, mut is_finished) = (
            (!request.start_after.is_empty()).then(|| FileId::from(request.start_after.as_str())),
            true,
        );
        if let Some((after, state)) = decode_token_pair::<FileId, String>(&limits, &request.page_token)? {
            let Some((Ok(millis), Ok(flag))) = state
                .split_once(' ')
                .map(|(millis, flag)| (millis.parse(), flag.parse()))
            else {
                return invalid("page_token", "belongs to another list");
            };
            (cursor, is_finished, at) = (Some(after), flag, at.map(|_| Timestamp::from_millis(millis)));
        }
        let limit = page_size(&limits, request.limit.into())?;
        let mut lister = Lister {
            request,
            limit,
            page: FolderPage {
                at,
                ..FolderPage::default()
            },
            chunks: 0,
            cursor,
            finished: None,
        };
        lister.finished = lister
            .cursor
            .as_ref()
            .filter(|_| is_finished)
            .and_then(|cursor| lister.folder_of(cursor.as_str()))
            .map(str::to_owned);
        Ok(lister)
    }

    /// Returns the token of the next page.
    async fn fill(
        &self,
        lister: &mut Lister<'_>,
        selection: Selection<'_>,
        context: &RequestContext,
    ) -> Result<Option<String>, ServiceError> {
        let until = clock::now() + MAX_TIME.min(time_left(context.deadline) / 2);
        let mut rows = (lister.limit + 1).max(ROWS_AFTER_SEEK);
        if lister.request.with_sizes {
            rows = rows.min(FIRST_ROWS_TO_ADD);
        }
        // Without later versions, the whole request goes to one name.
        let request = lister.request;
        let mut sources = Vec::new();
        if request.with_later && lister.page.at.is_some() && request.exact != request.prefix.ends_with('/') {
            sources = Box::pin(self.sources_of(&request.prefix, context)).await?;
        }
        loop {
            let from = lister.seek().map_or_else(
                || (lister.cursor.clone(), rows),
                |after| (Some(after), ROWS_AFTER_SEEK),
            );
            rows = (from.1 * 2).min(PAGE);
            let past = lister.page.at.map(|moment| Past {
                moment,
                with_later: request.with_later,
                sources: &sources,
            });
            let page = match self.first_files(lister, from.0.clone(), context).await? {
                Some(page) => ListedRow::page(page),
                None => self.versions_at(past, selection, from, context).await?,
            };
            for (id, file) in page.items {
                if !lister.add(&id, file)? {
                    return Ok(lister.token());
                }
            }
            lister.cursor = page.next;
            while !has_passed(Some(until)) && self.add_sizes(lister, context).await? {
                tokio::task::yield_now().await;
            }
            if lister.cursor.is_none() || has_passed(Some(until)) {
                return Ok(lister.token());
            }
            tokio::task::yield_now().await;
        }
    }

    /// Reads the rest of a page at once, if only the names of its subfolders matter and the engine can skip their files.
    async fn first_files(
        &self,
        lister: &Lister<'_>,
        after: Option<FileId>,
        context: &RequestContext,
    ) -> Result<Option<Page<FileId, FileRow>>, ServiceError> {
        let request = lister.request;
        let needs_all = request.with_sizes || request.exact || lister.page.at.is_some();
        if needs_all || request.delimiter.is_empty() || !context.scope.reach().includes_all(&request.prefix) {
            return Ok(None);
        }
        let folder = (request.prefix.as_str(), request.delimiter.as_str());
        let limit = (lister.limit + 1).saturating_sub(lister.page.len()).max(1);
        self.base
            .first_files(folder, after, limit, context.deadline)
            .await
    }

    /// Adds further files to the subfolder at the cursor, without reading their chunks. Returns true if it may have more.
    async fn add_sizes(
        &self,
        lister: &mut Lister<'_>,
        context: &RequestContext,
    ) -> Result<bool, ServiceError> {
        let is_open = lister.request.with_sizes && lister.page.at.is_none() && lister.seek().is_none();
        let (true, Some(cursor), Some(folder)) = (is_open, &lister.cursor, lister.page.folders.last_mut())
        else {
            return Ok(false);
        };
        let is_all_visible = context.scope.reach().includes_all(&folder.prefix)
            && !Stage::AFTER_MARKS.starts_with(&folder.prefix);
        if !is_all_visible || !cursor.as_str().starts_with(&folder.prefix) {
            return Ok(false);
        }
        let sizes = self.base.engine.file_sizes(&folder.prefix, cursor, PAGE);
        let Some(page) = self
            .base
            .read("the sizes of files", context.deadline, sizes)
            .await?
        else {
            return Ok(false);
        };
        for (_, size) in &page.items {
            (folder.files, folder.size) = (folder.files + 1, folder.size.saturating_add(size.to_wire()));
        }
        match page.next {
            Some(next) => lister.cursor = Some(next),
            None => lister.finished = Some(folder.prefix.clone()),
        }
        Ok(lister.seek().is_none())
    }

    /// Fills in the copies of the files that another upload could not improve.
    async fn count_copies(
        &self,
        entries: &mut [FolderEntry],
        rules: &View,
        context: &RequestContext,
    ) -> Result<(), ServiceError> {
        let mut reads = ReadSet {
            copy_nodes: true,
            ..ReadSet::default()
        };
        for entry in &*entries {
            reads
                .chunks
                .extend(entry.file.chunks.iter().map(|chunk| chunk.id.clone()));
        }
        let nodes = self.placement.cached_node_map(context.deadline).await?;
        let view = self
            .base
            .view("the files' chunks", reads, context.freshness, context.deadline)
            .await?
            .value;
        let (factor, now) = (
            self.base.settings().replication_factor as usize,
            self.base.rules_context(),
        );
        let copies_of = |chunk: &FileChunk| {
            let healthy = view
                .chunks
                .get(&chunk.id)
                .filter(|row| Condition::of(row, &*nodes, factor) == Condition::Healthy);
            healthy.map_or(0, |row| confirmed_copies(row, &view, &now))
        };
        for entry in entries
            .iter_mut()
            .filter(|entry| !entry.file.provenance.is_unproven)
        {
            let needed = PromoteFile::copies_for(0, rules.policies.copies(&entry.id));
            let copies = entry.file.chunks.iter().map(copies_of).min().unwrap_or(needed);
            entry.safe_copies = if copies < needed { 0 } else { copies };
        }
        Ok(())
    }
}

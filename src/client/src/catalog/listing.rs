//! Lists folders.

use std::collections::BTreeMap;

use futures::FutureExt as _;
use serde::Serialize;
use zephyrfs_api_client::api::FolderQuery;
use zephyrfs_api_client::{Api, ClientError, Moment};
use zephyrfs_proto::coordinator::{FileSummary, FolderEntry, Subfolder, UnknownHistory};

use super::folders::{Entry, prefix_of};
use super::rules::look_alikes::known_spelling;
use crate::content::attributes::Kind;
use crate::content::names::composed;
use crate::transfer::Transfer;
use crate::transfer::files::Files;

/// The content of a folder.
#[derive(Debug, Default, Serialize)]
#[non_exhaustive]
pub struct Listing {
    /// Folders directly in it.
    pub folders: Vec<FolderSummary>,
    /// Files and links directly in it.
    #[serde(rename = "items")]
    pub files: Vec<FileSummary>,
    /// There are more than the limit.
    pub is_truncated: bool,
    /// What [`ListOptions::skip_unknown`] has left out.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub unknown: Vec<UnknownHistory>,
}

/// A folder with everything below it.
#[derive(Debug, Serialize)]
#[non_exhaustive]
pub struct FolderSummary {
    /// Its id, with a slash at the end.
    pub prefix: String,
    /// Number of files and links.
    pub files: u64,
    /// Their size in bytes.
    pub size: u64,
}

/// Options of [`Files::list_with`].
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct ListOptions {
    /// List the files of this moment.
    pub at: Option<Moment>,
    /// List only what sorts after this id.
    pub start_after: String,
    /// List everything below the prefix, instead of summing up folders.
    pub recursive: bool,
    /// Leave the numbers of folders at zero. The coordinator then skips their files.
    pub without_sizes: bool,
    /// If the history of only some subfolders or files does not reach back to the moment, name them, and list the rest.
    pub skip_unknown: bool,
}

impl Listing {
    /// Adds a file, unless it is the entry of the listed folder itself.
    fn add_file(&mut self, file: FileSummary, prefix: &str) {
        if file.file_id != prefix || Kind::of(file.attributes.as_ref()) != Kind::Folder {
            self.files.push(file);
        }
    }

    /// Adds a folder, or another part of the last one.
    fn add_folder(&mut self, folder: Subfolder) {
        let files = folder.files.unsigned_abs();
        let size = folder.size.unsigned_abs();
        match self.folders.last_mut() {
            Some(last) if last.prefix == folder.prefix => {
                last.files = last.files.saturating_add(files);
                last.size = last.size.saturating_add(size);
            }
            _ => self.folders.push(FolderSummary {
                prefix: folder.prefix,
                files,
                size,
            }),
        }
    }

    /// Drops the last files and folders that exceed the limit.
    fn truncate(&mut self, limit: usize) {
        while self.files.len() + self.folders.len() > limit {
            self.is_truncated = true;
            if self.files.last().map(|file| file.file_id.as_str()) == self.last() {
                self.files.pop();
            } else {
                self.folders.pop();
            }
        }
    }

    /// Reads a folder whose subfolders the coordinator sums up.
    async fn of_folder(api: &Api, query: &FolderQuery<'_>, limit: usize) -> Result<Self, ClientError> {
        let mut listing = Self::default();
        let mut unknown = Unknown::default();
        let mut pages = api.folder(query).with_page_size(limit.saturating_add(1));
        while !listing.is_truncated
            && let Some(page) = pages.next_page().await?
        {
            for file in page.items.into_iter().filter_map(|entry| entry.file) {
                listing.add_file(file, query.prefix);
            }
            for folder in page.folders {
                listing.add_folder(folder);
            }
            unknown.add(page.unknown);
            listing.truncate(limit);
        }
        listing.unknown = unknown.into_entries();
        Ok(listing)
    }

    /// Returns the id after which a truncated listing continues.
    pub fn last(&self) -> Option<&str> {
        self.files
            .last()
            .map(|file| file.file_id.as_str())
            .max(self.folders.last().map(|folder| folder.prefix.as_str()))
    }
}

/// The subfolders and files whose state at a moment the coordinator does not know.
#[derive(Default)]
pub(crate) struct Unknown {
    /// Reasons by prefix, and by whole id.
    prefixes: BTreeMap<String, String>,
    ids: BTreeMap<String, String>,
}

impl Unknown {
    fn add(&mut self, entries: Vec<UnknownHistory>) {
        for UnknownHistory {
            prefix,
            exact,
            reason,
        } in entries
        {
            let reasons = if exact { &mut self.ids } else { &mut self.prefixes };
            reasons.insert(prefix, reason);
        }
    }

    pub(crate) fn add_file(&mut self, id: &str, reason: String) {
        self.ids.insert(id.to_owned(), reason);
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.prefixes.is_empty() && self.ids.is_empty()
    }

    /// The prefix of a policy covers ids with and without a leading slash, and in any Unicode form.
    pub(crate) fn contains(&self, id: &str) -> bool {
        let bare = id.trim_start_matches('/');
        let covers = |prefix: &String| {
            let prefix = prefix.trim_start_matches('/');
            bare.starts_with(prefix) || !bare.is_ascii() && composed(bare).starts_with(&composed(prefix))
        };
        self.ids.contains_key(id) || self.prefixes.keys().any(covers)
    }

    fn into_entries(self) -> Vec<UnknownHistory> {
        let entry = |exact| {
            move |(prefix, reason)| UnknownHistory {
                prefix,
                exact,
                reason,
            }
        };
        let prefixes = self.prefixes.into_iter().map(entry(false));
        prefixes.chain(self.ids.into_iter().map(entry(true))).collect()
    }

    pub(crate) fn into_failures(self) -> impl Iterator<Item = (String, ClientError)> {
        let reasons = self.prefixes.into_iter().chain(self.ids);
        reasons.map(|(name, reason)| (name, ClientError::Refused(reason)))
    }
}

/// Returns the query for all entries below a prefix.
pub(crate) fn entries<'q>(prefix: &'q str, at: Option<&'q Moment>) -> Result<FolderQuery<'q>, ClientError> {
    if matches!(at, Some(Moment::Version(_))) {
        return Err(ClientError::Invalid(
            "only a single file has versions; for a folder, name a time".to_owned(),
        ));
    }
    Ok(FolderQuery {
        prefix,
        at,
        skip_unknown: at.is_some(),
        ..FolderQuery::default()
    })
}

impl Files {
    /// Lists up to `limit` files and folders whose ids start with a prefix. Everything after the next slash is summed up.
    ///
    /// # Errors
    /// The error of a request.
    pub async fn list(&self, prefix: &str, limit: usize) -> Result<Listing, ClientError> {
        self.list_with(prefix, limit, &ListOptions::default()).await
    }

    /// Like [`Self::list`], with options.
    ///
    /// # Errors
    /// The error of a request, also if the history does not reach back to the moment.
    pub async fn list_with(
        &self,
        prefix: &str,
        limit: usize,
        options: &ListOptions,
    ) -> Result<Listing, ClientError> {
        let api = self.api();
        let query = FolderQuery {
            delimiter: if options.recursive { "" } else { "/" },
            start_after: &options.start_after,
            with_sizes: limit > 0 && !options.without_sizes,
            skip_unknown: options.skip_unknown,
            ..entries(prefix, options.at.as_ref())?
        };
        Listing::of_folder(&api, &query, limit).await
    }

    /// Returns the id that a user means by a path. A leading slash is dropped, unless something is stored under that spelling, or the caller
    /// may use only that one. A name that is not stored becomes its only [look-alike](Self::stored_spelling), even a deleted one.
    ///
    /// # Errors
    /// The error of a request.
    pub async fn resolve(&self, path: &str) -> Result<String, ClientError> {
        let id = self.resolve_slash(path).await?;
        known_spelling(&self.api(), &id).await
    }

    async fn resolve_slash(&self, path: &str) -> Result<String, ClientError> {
        let Some(bare) = path
            .strip_prefix('/')
            .filter(|bare| !matches!(*bare, "" | "." | ".."))
        else {
            return Ok(path.to_owned());
        };
        let api = self.api();
        let mut is_used = false;
        let lookups = [
            api.entries(path).has_items().boxed(),
            api.deleted_files(path).has_items().boxed(),
            api.uploads(path).has_items().boxed(),
        ];
        for lookup in lookups {
            match lookup.await {
                Err(error) if error.is_forbidden() => {
                    return Ok(if is_used { path } else { bare }.to_owned());
                }
                has_items => is_used |= has_items?,
            }
        }
        let is_meant = is_used || matches!(self.exists(bare).await, Err(error) if error.is_forbidden());
        Ok(if is_meant { path } else { bare }.to_owned())
    }

    /// Returns true if a file or a folder has this id.
    ///
    /// # Errors
    /// The error of a request.
    pub async fn exists(&self, id: &str) -> Result<bool, ClientError> {
        let api = self.api();
        let is_folder = api.entries(&prefix_of(id)).has_items().await?;
        match api.file(id).await {
            Err(error) if error.is_forbidden() => Ok(is_folder),
            file => Ok(is_folder || file?.is_some()),
        }
    }
}

impl Transfer {
    /// Passes all [`entries`] to `visit`, each with its file taken out.
    pub(crate) async fn browse(
        &self,
        query: FolderQuery<'_>,
        mut visit: impl FnMut(FileSummary, FolderEntry),
    ) -> Result<Coverage, ClientError> {
        let mut coverage = Coverage::default();
        let mut pages = self.api.folder(&query);
        while let Some(page) = pages.next_page().await? {
            for mut entry in page.items {
                visit(entry.file.take().unwrap_or_default(), entry);
            }
            coverage.at = Moment::pinned(&page.at);
            coverage.history_start = page.history_start;
            coverage.unknown.add(page.unknown);
        }
        Ok(coverage)
    }

    /// Returns the entries of a folder. An empty id is the top folder.
    pub(crate) async fn folder_versions(&self, id: &str, when: When<'_>) -> Result<Snapshot, ClientError> {
        let prefix = if id.is_empty() {
            String::new()
        } else {
            prefix_of(id)
        };
        self.snapshot(when.query(&prefix)?).await
    }

    /// Returns the file or the link with this id, if there is one.
    pub(crate) async fn file_versions(&self, id: &str, when: When<'_>) -> Result<Versions, ClientError> {
        if id.is_empty() || id.ends_with('/') {
            return Ok(Versions::new());
        }
        let query = FolderQuery {
            exact: true,
            ..when.query(id)?
        };
        Ok(self.snapshot(query).await?.versions)
    }

    async fn snapshot(&self, query: FolderQuery<'_>) -> Result<Snapshot, ClientError> {
        let mut versions = Versions::new();
        let add = |file: FileSummary, entry| {
            versions.insert(file.file_id.clone(), Version::of(file, entry));
        };
        let coverage = self.browse(query, add).await?;
        Ok(Snapshot { versions, coverage })
    }
}

/// The moment whose versions are read.
#[derive(Clone, Copy)]
pub(crate) enum When<'m> {
    Now,
    At(&'m Moment),
    /// An id that had no version at the moment gets its next one.
    AtOrAfter(&'m Moment),
}

impl<'m> When<'m> {
    fn query(self, prefix: &'m str) -> Result<FolderQuery<'m>, ClientError> {
        match self {
            Self::Now => entries(prefix, None),
            Self::At(moment) => entries(prefix, Some(moment)),
            Self::AtOrAfter(moment) => Ok(FolderQuery {
                with_later: true,
                ..entries(prefix, Some(moment))?
            }),
        }
    }
}

/// The entries of a folder at one moment.
pub(crate) struct Snapshot {
    pub(crate) versions: Versions,
    pub(crate) coverage: Coverage,
}

/// The moment of a list, and what the list lacks.
#[derive(Default)]
pub(crate) struct Coverage {
    /// The time that the coordinator has made of the moment.
    pub(crate) at: Option<Moment>,
    /// The start of the folder's history if that is after the moment; otherwise empty.
    pub(crate) history_start: String,
    pub(crate) unknown: Unknown,
}

/// One version of each id.
pub(crate) type Versions = BTreeMap<String, Version>;

/// What copies and restores need of a [`FolderEntry`].
#[derive(Clone)]
pub(crate) struct Version {
    pub(crate) token: String,
    pub(crate) hash: String,
    content_id: String,
    attributes_id: String,

    pub(crate) size: u64,
    pub(crate) kind: Kind,
    pub(crate) since: i64,
    /// It came after the requested moment, and was moved away.
    pub(crate) passed_through: bool,
    pub(crate) follows_gap: bool,
}

impl Version {
    fn of(file: FileSummary, entry: FolderEntry) -> Self {
        Self {
            token: entry.version,
            content_id: entry.content_id,
            attributes_id: entry.attributes_id,
            size: file.file_size.unsigned_abs(),
            kind: Kind::of(file.attributes.as_ref()),
            hash: file.file_hash,
            since: entry.since_millis,
            passed_through: entry.is_later && entry.is_moved,
            follows_gap: entry.follows_gap,
        }
    }

    pub(crate) fn has_content_of(&self, other: &Self) -> bool {
        self.content_id == other.content_id && self.hash == other.hash && self.kind == other.kind
    }

    pub(crate) fn has_attributes_of(&self, other: &Self) -> bool {
        self.attributes_id == other.attributes_id
    }

    pub(crate) const fn entry(&self, id: String) -> Entry {
        Entry {
            id,
            size: self.size,
            kind: self.kind,
        }
    }
}

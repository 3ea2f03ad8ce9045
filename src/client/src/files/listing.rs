//! Lists folders.

use std::collections::BTreeMap;

use serde::Serialize;
use serde::de::IgnoredAny;
use zephyrfs_proto::coordinator::{FileSummary, FolderEntry, ListFolderResponse, Subfolder};

use super::attributes::Kind;
use super::folders::{Entry, all_below, prefix_of};
use super::{Files, Moment, Transfer, TransferError};
use crate::{ClientError, Request};

const PAGE: usize = 1_000;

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
}

impl Listing {
    /// Returns false once the limit is exceeded.
    fn add(
        &mut self,
        (prefix, limit): (&str, usize),
        files: impl IntoIterator<Item = FileSummary>,
        folders: Vec<Subfolder>,
    ) -> bool {
        self.files.extend(
            files
                .into_iter()
                .filter(|file| file.file_id != prefix || Kind::of(file.attributes.as_ref()) != Kind::Folder),
        );
        for Subfolder { prefix, files, size } in folders {
            let (files, size) = (files.unsigned_abs(), size.unsigned_abs());
            match self.folders.last_mut().filter(|last| last.prefix == prefix) {
                Some(last) => {
                    (last.files, last.size) =
                        (last.files.saturating_add(files), last.size.saturating_add(size))
                }
                None => self.folders.push(FolderSummary { prefix, files, size }),
            }
        }
        while self.files.len() + self.folders.len() > limit {
            self.is_truncated = true;
            if self.files.last().map(|file| file.file_id.as_str()) == self.last() {
                self.files.pop();
            } else {
                self.folders.pop();
            }
        }
        !self.is_truncated
    }

    /// Returns the id after which a truncated listing continues.
    pub fn last(&self) -> Option<&str> {
        self.files
            .last()
            .map(|file| file.file_id.as_str())
            .max(self.folders.last().map(|folder| folder.prefix.as_str()))
    }
}

/// Returns the request for the entries below a prefix.
pub(super) fn entries(prefix: &str, at: Option<&Moment>) -> Result<Request<'static>, TransferError> {
    let request = Request::get(["folder"]).query("prefix", prefix);
    match at {
        Some(Moment::Version(_)) => Err(TransferError::Invalid(
            "only a single file has versions; for a folder, name a time".to_owned(),
        )),
        Some(moment) => Ok(moment.add_to(request)),
        None => Ok(request),
    }
}

impl Files {
    /// Lists up to `limit` files and folders whose ids start with a prefix. Everything after the next slash is summed up.
    ///
    /// # Errors
    /// `Client`.
    pub async fn list(&self, prefix: &str, limit: usize) -> Result<Listing, TransferError> {
        self.list_with(prefix, limit, &ListOptions::default()).await
    }

    /// Like [`Self::list`], with options.
    ///
    /// # Errors
    /// `Client`, also if the history does not reach back to the moment.
    pub async fn list_with(
        &self,
        prefix: &str,
        limit: usize,
        options: &ListOptions,
    ) -> Result<Listing, TransferError> {
        let (transfer, mut listing) = (Transfer::new(self), Listing::default());
        let request = entries(prefix, options.at.as_ref())?
            .query("delimiter", if options.recursive { "" } else { "/" })
            .query("start_after", &options.start_after)
            .query("with_sizes", (limit > 0 && !options.without_sizes).to_string());
        let add = |page: ListFolderResponse| {
            listing.add(
                (prefix, limit),
                page.items.into_iter().filter_map(|entry| entry.file),
                page.folders,
            )
        };
        match transfer
            .browse_by(request, limit.saturating_add(1).min(PAGE), add)
            .await
        {
            Err(error)
                if error.is_unknown_route()
                    && options.at.is_none()
                    && options.start_after.is_empty()
                    && !options.recursive => {}
            listed => return Ok(listed.map(|()| listing)?),
        }
        let mut listing = Listing::default();
        let add = |file: FileSummary| {
            let Some(slash) = file.file_id.strip_prefix(prefix).and_then(|name| name.find('/')) else {
                return listing.add((prefix, limit), [file], Vec::new());
            };
            let folder = Subfolder {
                prefix: file.file_id[..=prefix.len() + slash].to_owned(),
                files: (Kind::of(file.attributes.as_ref()) != Kind::Folder).into(),
                size: file.file_size,
            };
            listing.add((prefix, limit), [], vec![folder])
        };
        transfer.visit(all_below(prefix), add).await?;
        Ok(listing)
    }

    /// Returns the id that a user means by a path. A leading slash is dropped, unless something is stored under that spelling, or the caller
    /// may use only that one.
    ///
    /// # Errors
    /// `Client`.
    pub async fn resolve(&self, path: &str) -> Result<String, TransferError> {
        let Some(bare) = path
            .strip_prefix('/')
            .filter(|bare| !matches!(*bare, "" | "." | ".."))
        else {
            return Ok(path.to_owned());
        };
        let (transfer, mut is_used) = (Transfer::new(self), false);
        for list in ["files", "deleted-files", "uploads"] {
            let request = Request::get([list])
                .query("prefix", path)
                .query("all_kinds", "true");
            match transfer
                .visit_by(request, 1, |_: IgnoredAny| {
                    is_used = true;
                    false
                })
                .await
            {
                Err(error) if error.is_forbidden() || error.is_unknown_route() => {
                    return Ok(if is_used { path } else { bare }.to_owned());
                }
                listed => listed?,
            }
        }
        let is_meant = is_used
            || matches!(self.exists(bare).await, Err(TransferError::Client(error)) if error.is_forbidden());
        Ok(if is_meant { path } else { bare }.to_owned())
    }

    /// Returns true if a file or a folder has this id.
    ///
    /// # Errors
    /// `Client`.
    pub async fn exists(&self, id: &str) -> Result<bool, TransferError> {
        let (transfer, mut is_folder) = (Transfer::new(self), false);
        transfer
            .visit_by(all_below(&prefix_of(id)), 1, |_: IgnoredAny| {
                is_folder = true;
                false
            })
            .await?;
        match transfer.file(id).await {
            Err(error) if error.is_forbidden() => Ok(is_folder),
            file => Ok(is_folder || file?.is_some()),
        }
    }
}

impl Transfer {
    /// Passes the pages of a folder to `visit`, until it returns false.
    async fn browse_by(
        &self,
        list: Request<'_>,
        page_size: usize,
        mut visit: impl FnMut(ListFolderResponse) -> bool,
    ) -> Result<(), ClientError> {
        let (list, mut token) = (
            Request {
                is_list: true,
                ..list.query("limit", page_size.to_string())
            },
            String::new(),
        );
        loop {
            let mut page: ListFolderResponse = self
                .ask(&list.clone().query("page_token", token))
                .await?
                .read_list()?;
            token = page.next_page_token.take().unwrap_or_default();
            if !visit(page) || token.is_empty() {
                return Ok(());
            }
        }
    }

    /// Passes all [`entries`] to `visit`, each with its file taken out. Returns the rest of the last page.
    pub(super) async fn browse(
        &self,
        list: Request<'_>,
        mut visit: impl FnMut(FileSummary, FolderEntry),
    ) -> Result<ListFolderResponse, ClientError> {
        let mut last = ListFolderResponse::default();
        let take = |mut page: ListFolderResponse| {
            for mut entry in page.items.drain(..) {
                visit(entry.file.take().unwrap_or_default(), entry);
            }
            last = page;
            true
        };
        self.browse_by(list, PAGE, take).await?;
        Ok(last)
    }

    /// Returns the entries of a folder, or else the file with this id. An empty id is the top folder.
    pub(super) async fn versions(
        &self,
        (id, is_folder): (&str, bool),
        at: Option<&Moment>,
        with_later: bool,
    ) -> Result<(Versions, ListFolderResponse), TransferError> {
        let prefix = if is_folder && !id.is_empty() {
            prefix_of(id)
        } else {
            id.to_owned()
        };
        let mut found = Versions::new();
        if !is_folder && (id.is_empty() || id.ends_with('/')) {
            return Ok((found, ListFolderResponse::default()));
        }
        let request = entries(&prefix, at)?
            .query("exact", (!is_folder).to_string())
            .query("with_later", with_later.to_string());
        let rest = self
            .browse(request, |file, entry| {
                drop(found.insert(file.file_id.clone(), Version::of(file, entry)))
            })
            .await?;
        Ok((found, rest))
    }
}

/// One version of each id.
pub(super) type Versions = BTreeMap<String, Version>;

/// What copies and restores need of a [`FolderEntry`].
#[derive(Clone)]
pub(super) struct Version {
    pub(super) token: String,
    pub(super) hash: String,
    content_id: String,
    pub(super) size: u64,
    pub(super) kind: Kind,
    pub(super) since: i64,
    /// It came after the requested moment, and was moved away.
    pub(super) passed_through: bool,
    pub(super) follows_gap: bool,
}

impl Version {
    fn of(file: FileSummary, entry: FolderEntry) -> Self {
        Self {
            token: entry.version,
            content_id: entry.content_id,
            size: file.file_size.unsigned_abs(),
            kind: Kind::of(file.attributes.as_ref()),
            hash: file.file_hash,
            since: entry.since_millis,
            passed_through: entry.is_later && entry.is_moved,
            follows_gap: entry.follows_gap,
        }
    }

    pub(super) fn has_content_of(&self, other: &Self) -> bool {
        (&self.content_id, &self.hash, self.kind) == (&other.content_id, &other.hash, other.kind)
    }

    pub(super) const fn entry(&self, id: String) -> Entry {
        Entry {
            id,
            size: self.size,
            kind: self.kind,
        }
    }
}

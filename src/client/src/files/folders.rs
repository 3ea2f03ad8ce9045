//! Lists, deletes and restores the files of a folder: those whose ids start with its id and a slash.

use std::collections::BTreeMap;
use std::time::SystemTime;

use futures::{StreamExt as _, stream};
use serde::Serialize;
use serde::de::IgnoredAny;
use zephyrfs_proto::coordinator::{DeletedFile, FileSummary, RestoreFileRequest, RestoreFileResponse};

use super::attributes::Kind;
use super::clashes::{self, Taken};
use super::{Files, Outcome, Report, Transfer, TransferError};
use crate::calls::post;
use crate::{ClientError, Request, StatusCode};

/// Requests that run at the same time.
pub(super) const REQUESTS: usize = 32;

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

/// Options for restoring deleted and replaced files.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct RestoreOptions {
    /// Version of a single file; by default the latest one.
    pub version: Option<String>,
    /// Of the versions that were deleted or replaced at this time or later, restore the oldest one instead of the latest.
    pub since: Option<SystemTime>,
    /// In a folder, also replace files that exist.
    pub overwrite: bool,
    /// Change nothing, and report what would happen.
    pub dry_run: bool,
}

/// An entry of a folder.
pub(super) struct Entry {
    pub(super) id: String,
    pub(super) size: u64,
    pub(super) kind: Kind,
}

impl Entry {
    pub(super) fn of(file: FileSummary) -> Self {
        Self {
            size: file.file_size.unsigned_abs(),
            kind: Kind::of(file.attributes.as_ref()),
            id: file.file_id,
        }
    }
}

/// Returns the start of the ids in a folder.
pub(super) fn prefix_of(folder: &str) -> String {
    format!("{}/", folder.trim_end_matches('/'))
}

/// Returns the request for all entries whose ids start with a prefix.
pub(super) fn all_below(prefix: &str) -> Request<'static> {
    Request::get(["files"])
        .query("prefix", prefix)
        .query("all_kinds", "true")
}

impl Files {
    /// Lists up to `limit` files and folders whose ids start with a prefix. Everything after the next slash is summed up, so this
    /// reads the whole list.
    ///
    /// # Errors
    /// `Client`.
    pub async fn list(&self, prefix: &str, limit: usize) -> Result<Listing, TransferError> {
        let mut listing = Listing::default();
        let add = |file: FileSummary| {
            let is_folder = Kind::of(file.attributes.as_ref()) == Kind::Folder;
            let name = file.file_id.get(prefix.len()..).unwrap_or_default();
            let folder = name.find('/').map(|slash| &file.file_id[..=prefix.len() + slash]);
            let is_known =
                folder.is_some() && listing.folders.last().map(|last| last.prefix.as_str()) == folder;
            if is_folder && name.is_empty() {
                return true;
            }
            if !is_known && listing.folders.len() + listing.files.len() >= limit {
                listing.is_truncated = true;
                return false;
            }
            let Some(folder) = folder else {
                listing.files.push(file);
                return true;
            };
            if !is_known {
                listing.folders.push(FolderSummary {
                    prefix: folder.to_owned(),
                    files: 0,
                    size: 0,
                });
            }
            if let Some(last) = listing.folders.last_mut().filter(|_| !is_folder) {
                (last.files, last.size) = (
                    last.files + 1,
                    last.size.saturating_add(file.file_size.unsigned_abs()),
                );
            }
            true
        };
        Transfer::new(self).visit(all_below(prefix), add).await?;
        Ok(listing)
    }

    /// Deletes a folder with everything in it, and a file with this id.
    ///
    /// # Errors
    /// `NotFound` or `Client`. The report has the failures of single files.
    pub async fn delete_folder(&self, id: &str, dry_run: bool) -> Result<Report, TransferError> {
        let (transfer, prefix) = (Transfer::new(self), prefix_of(id));
        let mut entries = transfer
            .list(all_below(&prefix), |file| Some(Entry::of(file)))
            .await?;
        if id != prefix
            && let Some(file) = transfer.file(id).await?
        {
            let (size, kind) = (file.file_size.unsigned_abs(), Kind::of(file.attributes.as_ref()));
            entries.push(Entry {
                id: file.file_id,
                size,
                kind,
            });
        }
        if entries.is_empty() {
            return Err(TransferError::NotFound(format!(
                "there is no file or folder {id}"
            )));
        }
        let mut report = Report::default();
        transfer.delete_all(entries, dry_run, &mut report).await;
        Ok(report.sorted())
    }

    /// Restores a deleted or replaced file, or those of a folder. What a restored file replaces can be restored in turn. For a
    /// folder, or with `since`, repeating the call does not undo it.
    ///
    /// # Errors
    /// `NotFound` or `Client`. The report has the failures of single files.
    pub async fn restore(&self, id: &str, options: &RestoreOptions) -> Result<Report, TransferError> {
        let transfer = &Transfer::new(self);
        let mut versions = transfer.choose_versions(id, options).await?;
        let is_single = versions
            .first()
            .is_some_and(|first| first.entry.id == id && first.entry.kind != Kind::Folder);
        versions
            .retain(|version| (version.entry.id == id && version.entry.kind != Kind::Folder) == is_single);
        if versions.is_empty() {
            return Err(TransferError::NotFound(format!(
                "there is no such deleted version of a file or folder {id}"
            )));
        }
        let root = if is_single { id.to_owned() } else { prefix_of(id) };
        let mut created = BTreeMap::new();
        let note = |file: FileSummary| {
            let current = (created_at(&file), file.is_restored);
            created.insert(file.file_id, current);
            !is_single
        };
        transfer.visit(all_below(&root), note).await?;
        let mut taken = Taken::around(transfer, vec![root]).await?;
        taken.0.extend(created.keys().cloned());

        let (mut report, mut results, mut due) = (Report::default(), Vec::new(), Vec::new());
        for version in versions {
            match created.get(&version.entry.id) {
                Some(current)
                    if version.is_undone_by(*current, options) && (!is_single || options.since.is_some()) =>
                {
                    results.push((version.entry, Ok(Outcome::Unchanged)));
                }
                Some(_) if !is_single && !options.overwrite => {
                    results.push((version.entry, Ok(Outcome::Skipped)))
                }
                Some(_) => due.push((version, Outcome::Replaced)),
                None => match taken.in_way_of(&version.entry.id) {
                    None => {
                        taken.0.insert(version.entry.id.clone());
                        due.push((version, Outcome::New));
                    }
                    Some(other) if is_single => return Err(clashes::refusal(&other)),
                    Some(_) if !options.overwrite => results.push((version.entry, Ok(Outcome::Skipped))),
                    Some(other) => report.failures.push((version.entry.id, clashes::refusal(&other))),
                },
            }
        }
        let restore = |(Version { token, entry, .. }, expected): (Version, Outcome)| async move {
            let outcome = if options.dry_run {
                Ok(expected)
            } else {
                transfer
                    .restore(&entry.id, token, is_single || options.overwrite)
                    .await
            };
            (entry, outcome)
        };
        report.record(results);
        report.record(
            stream::iter(due)
                .map(restore)
                .buffer_unordered(REQUESTS)
                .collect()
                .await,
        );
        Ok(report.sorted())
    }
}

/// A deleted version of an entry.
struct Version {
    token: String,
    /// In Unix milliseconds.
    created_at: i64,
    /// In Unix seconds, like `since`.
    deleted_at: i64,
    entry: Entry,
}

impl Version {
    /// Compares it with a version that has ended earlier. With `since`, the one that existed then is best, or else the oldest.
    /// That need not be the first to end: it may have been restored, and replaced again.
    fn is_better_than(&self, earlier: Option<&Self>, since: Option<i64>) -> bool {
        since.is_none_or(|since| {
            self.deleted_at >= since
                && earlier.is_none_or(|earlier| {
                    earlier.created_at / 1_000 >= since && self.created_at < earlier.created_at
                })
        })
    }

    /// Returns true if the current file is the result of an earlier restore, and this version is no better. Only a restore makes a
    /// file older than its versions. A time may reach further back than that restore did.
    const fn is_undone_by(&self, (created_at, is_restored): (i64, bool), options: &RestoreOptions) -> bool {
        created_at < self.created_at || is_restored && options.since.is_none()
    }
}

/// Returns the time of creation in Unix milliseconds. Older coordinators tell only seconds.
fn created_at(file: &FileSummary) -> i64 {
    file.created_at_millis.max(file.created_at.saturating_mul(1_000))
}

impl Transfer {
    /// Deletes entries. Those that are gone already count as deleted.
    pub(super) async fn delete_all(&self, entries: Vec<Entry>, dry_run: bool, report: &mut Report) {
        let deleting = stream::iter(entries).map(|entry| async move {
            let mut deleted = Ok(Outcome::Deleted);
            if !dry_run {
                let request = Request::delete(["files", &entry.id], self.new_key());
                deleted = self.look_up::<IgnoredAny>(&request).await.and(deleted);
            }
            (entry, deleted)
        });
        report.record(deleting.buffer_unordered(REQUESTS).collect().await);
    }

    /// Returns one version of each entry with this id or below it. Where they clash, the first one is meant.
    async fn choose_versions(&self, id: &str, options: &RestoreOptions) -> Result<Vec<Version>, ClientError> {
        let since = options.since.map(|since| {
            since
                .duration_since(SystemTime::UNIX_EPOCH)
                .unwrap_or_default()
                .as_secs()
        });
        let since = since.map(u64::cast_signed);
        let (mut chosen, prefix) = (BTreeMap::<String, Version>::new(), prefix_of(id));
        let choose = |deleted: DeletedFile| {
            let file = deleted.file.unwrap_or_default();
            let version = Version {
                token: deleted.version,
                created_at: created_at(&file),
                deleted_at: deleted.deleted_at,
                entry: Entry::of(file),
            };
            let is_meant = match &options.version {
                Some(wanted) => version.entry.id == id && version.token == *wanted,
                None => version.entry.id == id || version.entry.id.starts_with(&prefix),
            };
            if is_meant && version.is_better_than(chosen.get(&version.entry.id), since) {
                chosen.insert(version.entry.id.clone(), version);
            }
            true
        };
        self.visit(Request::get(["deleted-files"]).query("prefix", id), choose)
            .await?;
        let mut versions: Vec<Version> = chosen.into_values().collect();
        versions.sort_by(|one, other| one.token.cmp(&other.token));
        if since.is_none() {
            versions.reverse();
        }
        Ok(versions)
    }

    async fn restore(&self, id: &str, version: String, may_replace: bool) -> Result<Outcome, ClientError> {
        let request = RestoreFileRequest {
            file_id: id.to_owned(),
            version,
            replaces: (!may_replace).then(String::new),
        };
        match self
            .ask(&post(&["deleted-files", "restore"], &request, self.new_key())?)
            .await
        {
            Err(ClientError::Rejected {
                status: StatusCode::PRECONDITION_FAILED,
                ..
            }) => Ok(Outcome::Skipped),
            response => Ok(Outcome::named(&response?.read::<RestoreFileResponse>()?.outcome)),
        }
    }
}

impl Report {
    fn record(&mut self, results: Vec<(Entry, Result<Outcome, ClientError>)>) {
        for (entry, result) in results {
            match result {
                Ok(_) if entry.kind == Kind::Folder => {}
                Ok(outcome) => self.add(entry.id, entry.size, outcome),
                Err(error) => self.failures.push((entry.id, error.into())),
            }
        }
    }
}

//! Undeletes files by their latest versions. A moment is the job of [`history`](super::history).

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::{Duration, SystemTime};

use futures::TryStreamExt as _;
use zephyrfs_api_client::{ClientError, Moment, StatusCode};
use zephyrfs_proto::rest::{FileAction, FileChange};

use super::batches::ANY_NAME;
use super::dry_run::Planned;
use super::folders::{Entry, prefix_of};
use super::rules::names::Taken;
use crate::content::attributes::Kind;
use crate::report::{Outcome, Report};
use crate::transfer::Transfer;
use crate::transfer::files::Files;

/// S3 clients and mirrors delete a folder without saying so. Their deletions belong together until a pause of this length.
const MAX_PAUSE_MILLIS: i64 = 10_000;

/// Options for restoring deleted and replaced files.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct RestoreOptions {
    /// Version of a single file; by default the latest one.
    pub version: Option<String>,
    /// Undo the deletions and replacements since this time, as far as their versions are left.
    pub since: Option<SystemTime>,
    /// Like `since`, by the clock of the cluster.
    pub within: Option<Duration>,
    /// Produce the files of this moment with their attributes. Those whose history is incomplete stay, and fail. It implies `overwrite`.
    pub at: Option<Moment>,
    /// With `at`, delete the files that did not exist then.
    pub delete: bool,
    /// In a folder, also replace files that exist.
    pub overwrite: bool,
    /// Change nothing, and report what would happen.
    pub dry_run: bool,
}

impl Files {
    /// Restores a deleted or replaced file, or those of a folder. A folder that was deleted as a whole gets what it held then. What a
    /// restored file replaces can be restored in turn. For a folder, or with `since`, repeating the call does not undo it.
    ///
    /// # Errors
    /// `NotFound` or the error of a request. The report has the failures of single files.
    pub async fn restore(&self, id: &str, options: &RestoreOptions) -> Result<Report, ClientError> {
        let transfer = Transfer::new(self);
        let mut report = Self::restore_with(&transfer, id, options).await?;
        report.sent = transfer.reencrypted_bytes.load(Ordering::Relaxed);
        Ok(report)
    }

    async fn restore_with(
        transfer: &Transfer,
        id: &str,
        options: &RestoreOptions,
    ) -> Result<Report, ClientError> {
        let mut options = options.clone();
        let undo_since = options
            .within
            .map(Moment::Ago)
            .or(options.since.map(Moment::Time));
        if let Some(Moment::Version(version)) = &options.at {
            options.version = Some(version.clone());
        } else if let Some(moment) = &options.at {
            return transfer.roll_back(id, moment, &options).await;
        } else if let Some(moment) = undo_since
            && options.version.is_none()
        {
            return transfer.roll_back(id, &moment, &options).await;
        }
        Self::undelete(transfer, id, &options).await
    }

    async fn undelete(
        transfer: &Transfer,
        id: &str,
        options: &RestoreOptions,
    ) -> Result<Report, ClientError> {
        let mut versions = transfer.choose_versions(id, options).await?;
        let is_single = versions
            .first()
            .is_some_and(|first| first.entry.id == id && first.entry.kind != Kind::Folder);
        versions
            .retain(|version| (version.entry.id == id && version.entry.kind != Kind::Folder) == is_single);
        let not_found = || {
            ClientError::NotFound(format!(
                "there is no such deleted version of a file or folder {id}"
            ))
        };
        if versions.is_empty() {
            return Err(not_found());
        }
        let root = if is_single { id.to_owned() } else { prefix_of(id) };
        let mut existing = BTreeMap::new();
        let mut entries = transfer.api.entries(&root).items();
        while let Some(file) = entries.try_next().await? {
            let current = CurrentFile {
                created_at: file.created_at_millis,
                is_restored: file.is_restored,
            };
            existing.insert(file.file_id, current);
            if is_single {
                break;
            }
        }
        let mut report = Report::default();
        if !is_single {
            versions = for_folder(versions, &existing);
            let earlier = leave_out_earlier_deletions(&mut versions, &root, &existing);
            if earlier > 0 {
                report.notices.push(format!(
                    "files that were deleted before the folder stay deleted: {earlier}; to restore those too, repeat the command"
                ));
            }
            if versions.is_empty() {
                return Err(not_found());
            }
        }
        let mut taken = Taken::around(&transfer.api, &[root]).await?;
        taken.ids.extend(existing.keys().cloned());

        let mut results = Vec::new();
        let mut due = Vec::new();
        for version in versions {
            match existing.get(&version.entry.id) {
                Some(current) if !is_single && version.is_undone_by(*current) => {
                    results.push((version.entry, Ok(Outcome::Unchanged)));
                }
                Some(_) if !is_single && !options.overwrite => {
                    results.push((version.entry, Ok(Outcome::Skipped)))
                }
                Some(_) => due.push((version, Outcome::Replaced)),
                None => match taken.in_way_of(&version.entry.id) {
                    None => {
                        taken.ids.insert(version.entry.id.clone());
                        due.push((version, Outcome::New));
                    }
                    Some(clash) if is_single => return Err(clash.into()),
                    Some(_) if !options.overwrite => results.push((version.entry, Ok(Outcome::Skipped))),
                    Some(clash) => report.failures.push((version.entry.id, clash.into())),
                },
            }
        }
        let may_replace = is_single || options.overwrite;
        let plan = |(version, expected): &(DeletedVersion, Outcome)| Planned {
            change: FileChange {
                version: version.token.clone(),
                replaces: (!may_replace).then(String::new),
                ..FileChange::new(FileAction::Restore, &version.entry.id)
            },
            size: version.entry.size,
            expected: *expected,
        };
        // The names were compared above, also with each other.
        let restored = transfer
            .change(due.iter().map(plan).collect(), ANY_NAME, options.dry_run)
            .await;
        for ((version, _), result) in due.into_iter().zip(restored) {
            let result = match result {
                Err(error) if error.status() == Some(StatusCode::PRECONDITION_FAILED) => Ok(Outcome::Skipped),
                result => result,
            };
            results.push((version.entry, result));
        }
        report.record(results);
        Ok(report.sorted())
    }
}

/// The file that a restore would replace.
#[derive(Clone, Copy)]
struct CurrentFile {
    /// In Unix milliseconds.
    created_at: i64,
    is_restored: bool,
}

/// A deleted version of an entry.
struct DeletedVersion {
    token: String,
    /// In Unix milliseconds.
    created_at: i64,
    deleted_at: i64,
    named_since: i64,
    is_moved: bool,
    is_superseded: bool,
    /// The prefix of the folder that was deleted as a whole; empty if there was none.
    deleted_with: String,
    entry: Entry,
    /// The last earlier version with its id that was deleted, and neither replaced nor moved away.
    deleted_before: Option<Box<Self>>,
}

/// Replaces the versions of files that were moved away by the deleted files that they hide. The latest comes first.
fn for_folder(
    versions: Vec<DeletedVersion>,
    existing: &BTreeMap<String, CurrentFile>,
) -> Vec<DeletedVersion> {
    let mut chosen = Vec::new();
    for version in versions {
        let exists = existing.contains_key(&version.entry.id);
        if !version.is_moved && (exists || !version.is_superseded) {
            chosen.push(version);
        } else if !exists {
            chosen.extend(version.deleted_before.map(|deleted| *deleted));
        }
    }
    chosen.sort_by(|one, other| other.token.cmp(&one.token));
    chosen
}

/// If a folder was deleted, drops the files that it no longer held then, and returns their number. The latest version comes first.
fn leave_out_earlier_deletions(
    versions: &mut Vec<DeletedVersion>,
    prefix: &str,
    existing: &BTreeMap<String, CurrentFile>,
) -> usize {
    let is_missing = |version: &DeletedVersion| !existing.contains_key(&version.entry.id);
    let is_with_folder = |version: &DeletedVersion| {
        !version.deleted_with.is_empty() && prefix.starts_with(&version.deleted_with)
    };
    // The entry of an emptied folder may be removed much later, so its files decide.
    let missing = || versions.iter().filter(|version| is_missing(version));
    let latest_file = missing().find(|version| !version.entry.id.ends_with('/'));
    let Some(latest) = latest_file.or_else(|| missing().next()) else {
        return 0;
    };
    let is_announced = is_with_folder(latest);
    if !is_announced && !existing.is_empty() {
        return 0;
    }
    // What ended before this time belongs to an earlier deletion.
    let emptied_at = latest.deleted_at;
    let mut limit = emptied_at;
    let mut earlier = 0;
    versions.retain(|version| {
        if !is_missing(version) || version.deleted_at > emptied_at {
            return true;
        }
        if version.deleted_at < limit || is_announced && !is_with_folder(version) {
            earlier += usize::from(version.entry.kind != Kind::Folder);
            return false;
        }
        // An interrupted deletion may be completed at any time, but an earlier folder with this name ended before its files began.
        limit = if is_announced {
            limit.min(version.named_since)
        } else {
            version.deleted_at.saturating_sub(MAX_PAUSE_MILLIS)
        };
        true
    });
    earlier
}

impl DeletedVersion {
    /// Returns true if the current file is the result of an earlier restore, and this version is no better. Only a restore makes a
    /// file older than its versions.
    const fn is_undone_by(&self, current: CurrentFile) -> bool {
        current.created_at < self.created_at || current.is_restored
    }
}

impl Transfer {
    /// Returns the latest version of each entry with this id or below it. Where they clash, the first one is meant.
    async fn choose_versions(
        &self,
        id: &str,
        options: &RestoreOptions,
    ) -> Result<Vec<DeletedVersion>, ClientError> {
        let mut chosen = BTreeMap::<String, DeletedVersion>::new();
        let prefix = prefix_of(id);
        // Without a named version, the previous content is meant, and not the previous attributes.
        let listed = match options.version {
            Some(_) => self.api.all_versions(id),
            None => self.api.deleted_files(id),
        };
        let mut all_deleted = listed.items();
        while let Some(deleted) = all_deleted.try_next().await? {
            let file = deleted.file.unwrap_or_default();
            let mut version = DeletedVersion {
                token: deleted.version,
                deleted_at: deleted.deleted_at_millis,
                named_since: deleted.named_since_millis,
                is_superseded: deleted.is_superseded,
                deleted_with: deleted.deleted_with,
                deleted_before: None,
                is_moved: deleted.is_moved,
                created_at: file.created_at_millis,
                entry: Entry::of(file),
            };
            let is_meant = match &options.version {
                Some(wanted) => version.entry.id == id && version.token == *wanted,
                None => version.entry.id == id || version.entry.id.starts_with(&prefix),
            };
            if !is_meant {
                continue;
            }
            if let Some(mut previous) = chosen.remove(&version.entry.id) {
                version.deleted_before = previous.deleted_before.take();
                if !previous.is_moved && !previous.is_superseded {
                    version.deleted_before = Some(Box::new(previous));
                }
            }
            chosen.insert(version.entry.id.clone(), version);
        }
        let mut versions: Vec<DeletedVersion> = chosen.into_values().collect();
        versions.sort_by(|one, other| one.token.cmp(&other.token));
        versions.reverse();
        Ok(versions)
    }
}

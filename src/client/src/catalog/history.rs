//! Returns a file or a folder to an earlier moment.

use zephyrfs_api_client::api::FileVersion;
use zephyrfs_api_client::{ClientError, Moment, StatusCode};
use zephyrfs_proto::coordinator::FileRecord;
use zephyrfs_proto::rest::{FileAction, FileChange};

use super::batches::ANY_NAME;
use super::dry_run::Planned;
use super::folders::{Entry, prefix_of};
use super::listing::{Snapshot, Version, Versions, When};
use super::restore::RestoreOptions;
use super::rules::names::Taken;
use crate::content::attributes::Kind;
use crate::report::{Outcome, Report};
use crate::transfer::Transfer;

const EXPIRED: &str =
    "its version of that moment has expired; `coordinator file list --deleted` shows the later ones";

/// Returns the change that makes a version current again. It is a copy, which also works for a version that was restored before.
fn restoration(id: &str, version: &Version, current: Option<&Version>) -> Planned {
    let replaces = match current {
        None => Some(String::new()),
        // A file without a hash cannot be named in a condition.
        Some(current) if current.hash.is_empty() => None,
        Some(current) => Some(current.hash.clone()),
    };
    Planned {
        change: FileChange {
            source_id: id.to_owned(),
            version: version.token.clone(),
            replaces,
            ..FileChange::new(FileAction::Copy, id)
        },
        size: version.size,
        expected: match current {
            Some(current) if current.has_content_of(version) => Outcome::Updated,
            Some(_) => Outcome::Replaced,
            None => Outcome::New,
        },
    }
}

pub(crate) fn is_gone(error: &ClientError) -> bool {
    error.status() == Some(StatusCode::GONE)
}

/// The steps from the current files to those of a moment.
#[derive(Default)]
struct Rollback {
    restores: Vec<(String, Version)>,
    deletions: Vec<Entry>,
    /// Restores that need the names or the quota of the deleted files.
    waiting: Vec<(String, Version)>,
    report: Report,
}

/// The changes to current files that a rollback may make.
#[derive(Clone, Copy)]
struct Permissions {
    /// Replace files that exist.
    overwrite: bool,
    /// Delete files that did not exist at the moment.
    delete: bool,
}

impl Rollback {
    fn fail(&mut self, id: String, reason: &str) {
        self.report
            .failures
            .push((id, ClientError::Refused(reason.to_owned())));
    }

    /// `taken` has the ids above the restored ones.
    fn plan(then: Versions, now: &Versions, mut taken: Taken, permissions: Permissions) -> Self {
        let Permissions { overwrite, delete } = permissions;
        let mut plan = Self::default();
        let mut leaving = Taken::default();
        for (id, current) in now {
            if delete && !then.contains_key(id) {
                leaving.ids.insert(id.clone());
                plan.deletions.push(current.entry(id.clone()));
            } else {
                taken.ids.insert(id.clone());
            }
        }
        // Of two names that clash, the older one is meant.
        let mut then = Vec::from_iter(then);
        then.sort_by_key(|(_, version)| version.since);
        for (id, version) in then {
            match (now.get(&id), taken.in_way_of(&id)) {
                (Some(current), _)
                    if version.kind == Kind::Folder
                        && (!overwrite || version.follows_gap || current.has_attributes_of(&version)) => {}
                (Some(_), _) if version.follows_gap && overwrite => plan.fail(id, EXPIRED),
                (Some(current), _)
                    if current.has_content_of(&version)
                        && (!overwrite || current.has_attributes_of(&version)) =>
                {
                    plan.report.add(id, version.size, Outcome::Unchanged)
                }
                (Some(_), _) | (None, Some(_)) if !overwrite => plan
                    .report
                    .record(vec![(version.entry(id), Ok(Outcome::Skipped))]),
                (None, Some(clash)) => plan.report.failures.push((id, clash.into())),
                _ if version.token.is_empty() => {
                    plan.fail(id, "it has changed in the meantime; repeat the command")
                }
                _ => {
                    taken.ids.insert(id.clone());
                    if leaving.in_way_of(&id).is_some() {
                        plan.waiting.push((id, version));
                    } else {
                        plan.restores.push((id, version));
                    }
                }
            }
        }
        plan
    }
}

impl Transfer {
    /// Returns a file as it is, or as it was; `None` if there is none.
    pub(crate) async fn file_at(
        &self,
        id: &str,
        moment: Option<&Moment>,
    ) -> Result<Option<FileRecord>, ClientError> {
        let Some(moment) = moment else {
            return self.api.file(id).await;
        };
        match self.api.file_version(id, FileVersion::At(moment)).await {
            Err(error) if error.status() == Some(StatusCode::NOT_FOUND) => Ok(None),
            response => Ok(response?.file_info),
        }
    }

    /// Like [`Self::file_at`], for the only file that a call reads. This also prepares the read of its first chunk.
    pub(crate) async fn file_to_read(
        &self,
        id: &str,
        moment: Option<&Moment>,
    ) -> Result<Option<FileRecord>, ClientError> {
        if moment.is_some() {
            return self.file_at(id, moment).await;
        }
        match self.look_up_to_read(id).await {
            Ok((found, first_chunk)) => {
                self.prepare_read(first_chunk);
                Ok(found.file_info)
            }
            Err(error) if error.status() == Some(StatusCode::NOT_FOUND) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Returns the file and the folder with an id at a moment. With `with_later`, an id without a version gets its next one.
    async fn past(&self, id: &str, moment: &Moment, with_later: bool) -> Result<Snapshot, ClientError> {
        let when = if with_later { When::AtOrAfter } else { When::At };
        let mut past = self.folder_versions(id, when(moment)).await?;
        let pinned = past.coverage.at.clone().unwrap_or_else(|| moment.clone());
        match self.file_versions(id, when(&pinned)).await {
            // A folder's policy does not cover a file with its name.
            Err(error)
                if is_gone(&error) && !(past.versions.is_empty() && past.coverage.unknown.is_empty()) =>
            {
                if self.api.file_summary(id).await?.is_some() {
                    past.coverage.unknown.add_file(id, error.to_string());
                }
            }
            file => past.versions.extend(file?),
        }
        past.versions.retain(|_, version| !version.passed_through);
        Ok(past)
    }

    /// Restores a file or a folder. Without `options.at`, a file that has no version of the moment gets its next one.
    pub(crate) async fn roll_back(
        &self,
        id: &str,
        moment: &Moment,
        options: &RestoreOptions,
    ) -> Result<Report, ClientError> {
        let is_exact = options.at.is_some();
        let past = self.past(id, moment, !is_exact).await?;
        let then = past.versions;
        let unknown = past.coverage.unknown;
        let mut now = self.folder_versions(id, When::Now).await?.versions;
        now.extend(self.file_versions(id, When::Now).await?);
        // Nothing changes where the past is unknown.
        let is_untouchable = |id: &String, _: &mut Version| !then.contains_key(id) && unknown.contains(id);
        let untouchable: Versions = now.extract_if(.., is_untouchable).collect();
        let notice = match past.coverage.history_start.as_str() {
            "" => None,
            start => Some(format!(
                "versions from before {start} are not kept, so files may be missing or have later content"
            )),
        };
        let delete = is_exact && options.delete;
        let is_single = then.get(id).is_some_and(|version| version.kind != Kind::Folder);
        // Even with `delete`: a mistyped moment must not empty a folder.
        if is_exact && then.is_empty() && unknown.is_empty() {
            return Err(ClientError::NotFound(format!(
                "there was no file or folder {id} at that moment"
            )));
        }
        if !is_exact
            && then
                .values()
                .all(|version| version.token.is_empty() && !version.follows_gap)
        {
            let notice = notice.map(|notice| format!("; {notice}")).unwrap_or_default();
            return Err(ClientError::NotFound(format!(
                "there is no such deleted version of a file or folder {id}{notice}"
            )));
        }
        let later = now
            .iter()
            .filter(|(id, version)| version.kind != Kind::Folder && !then.contains_key(*id))
            .count();
        let mut above = Taken::around(&self.api, &[prefix_of(id)]).await?;
        above.ids.retain(|other| !now.contains_key(other));
        above.ids.extend(untouchable.into_keys());
        let permissions = Permissions {
            overwrite: is_exact || is_single || options.overwrite,
            delete,
        };
        let mut plan = Rollback::plan(then, &now, above, permissions);
        if !options.dry_run {
            let stored = now
                .values()
                .filter(|version| version.kind != Kind::Folder)
                .count();
            self.confirm_deletion(id, &plan.deletions, stored)?;
        }
        plan.report.notices.extend(notice);
        if is_exact && !delete && later > 0 {
            plan.report.notices.push(format!(
                "files that were added later stay: {later}; --delete removes them"
            ));
        }
        let mut report = self.carry_out(plan, &now, options.dry_run).await;
        report.failures.extend(unknown.into_failures());
        Ok(report.sorted())
    }

    async fn carry_out(&self, plan: Rollback, now: &Versions, dry_run: bool) -> Report {
        let Rollback {
            restores,
            deletions,
            mut waiting,
            mut report,
        } = plan;
        let restore_all = |files: Vec<(String, Version)>| async move {
            let planned = files
                .iter()
                .map(|(id, version)| restoration(id, version, now.get(id)));
            // The plan has compared the names, also with each other.
            let results = self.change(planned.collect(), ANY_NAME, dry_run).await;
            files.into_iter().zip(results)
        };
        for ((id, version), result) in restore_all(restores).await {
            match result {
                Err(error) if error.status() == Some(StatusCode::INSUFFICIENT_STORAGE) => {
                    waiting.push((id, version))
                }
                result => report.record(vec![(version.entry(id), result)]),
            }
        }
        // A later file may be the only readable copy of one that has failed.
        if !report.failures.is_empty() && !deletions.is_empty() {
            report
                .notices
                .push("nothing was deleted, because some files failed".to_owned());
            for (id, _) in waiting {
                let reason = "a later file takes its name or its quota".to_owned();
                report.failures.push((id, ClientError::Refused(reason)));
            }
            return report;
        }
        if dry_run && !waiting.is_empty() {
            let deletion = |entry: &Entry| Planned {
                change: FileChange::new(FileAction::Delete, &entry.id),
                size: 0,
                expected: Outcome::Deleted,
            };
            let results = self
                .change(deletions.iter().map(deletion).collect(), ANY_NAME, true)
                .await;
            for (entry, result) in deletions.iter().zip(results) {
                report
                    .failures
                    .extend(result.err().map(|error| (entry.id.clone(), error)));
            }
        }
        self.delete_all(deletions, dry_run, &mut report).await;
        for ((id, version), result) in restore_all(waiting).await {
            report.record(vec![(version.entry(id), result)]);
        }
        report
    }
}

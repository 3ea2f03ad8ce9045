//! Copies and moves files. Their content stays where it is, unless it needs the key of another top-level folder.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;

use futures::future::BoxFuture;
use zephyrfs_api_client::{ClientError, StatusCode};
use zephyrfs_cipher::{cluster_key_id_of, own_key_id_of};
use zephyrfs_proto::coordinator::WriteRules;
use zephyrfs_proto::rest::{FileAction, FileChange};
use zephyrfs_runtime::prefix::Prefix;

use super::batches::ANY_NAME;
use super::dry_run::Planned;
use super::folders::prefix_of;
use super::listing::{Version, Versions, When};
use super::reencryption::Reencryption;
use super::rules::encryption::folder_of;
use super::rules::moves::MoveRules;
use super::rules::names::Taken;
use super::rules::policies::PolicyComparison;
use crate::content::attributes::Kind;
use crate::content::names::composed;
use crate::report::{Outcome, Report};
use crate::transfer::Transfer;
use crate::transfer::files::Files;

/// Options for copying and moving files.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct CopyOptions {
    /// The source may be a folder.
    pub recursive: bool,
    /// Replace existing files. They can be restored for a while.
    pub overwrite: bool,
    /// Change nothing, and report what would happen.
    pub dry_run: bool,
    /// First give the target the source's policies, and the protection that it inherits. This needs an operator. The source keeps
    /// its policies, because they govern its history.
    pub with_policies: bool,
    /// Continue even if files become public, or if their new policies protect moved files less.
    pub allow_weaker_policy: bool,
}

/// One call.
struct Copying<'c> {
    transfer: Transfer,
    options: &'c CopyOptions,
    moves: bool,
    is_folder: bool,
    /// The starts of the old and the new ids.
    source: String,
    target: String,
    existing: Versions,
    /// The sources that an earlier call has already stored at the target, with the key of that.
    arrived: BTreeSet<String>,
}

impl Files {
    /// Copies a file or a folder. `target` is its new id, or its new parent if only `target` ends with a slash. An empty
    /// target is the top folder. Each file appears atomically, and repeating the call completes a folder.
    ///
    /// A file under a key of the cluster is read and stored again if it goes to another top-level folder.
    ///
    /// The files follow the policies of their new ids. The notices of the report name the settings that they lose. A file that
    /// would become public fails, unless the options permit that.
    ///
    /// # Errors
    /// `NotFound`, `Invalid`, `Refused` or the error of a request. The report has the failures of single files.
    #[inline(never)]
    pub fn copy<'a>(
        &'a self,
        source: &'a str,
        target: &'a str,
        options: &'a CopyOptions,
    ) -> BoxFuture<'a, Result<Report, ClientError>> {
        Box::pin(self.place(source, target, options, false))
    }

    /// Like [`Self::copy`], but each source disappears as its target appears. The history of the old id keeps the content.
    /// A top-level folder that gets an unused top-level name keeps its keys, so that no content is transferred.
    ///
    /// # Errors
    /// As [`Self::copy`]; also `Refused` if files would become public or lose protection, unless the options permit that.
    #[inline(never)]
    pub fn rename<'a>(
        &'a self,
        source: &'a str,
        target: &'a str,
        options: &'a CopyOptions,
    ) -> BoxFuture<'a, Result<Report, ClientError>> {
        Box::pin(self.place(source, target, options, true))
    }

    async fn place(
        &self,
        source: &str,
        target: &str,
        options: &CopyOptions,
        moves: bool,
    ) -> Result<Report, ClientError> {
        let transfer = Transfer::new(self);
        let mut files = transfer.file_versions(source, When::Now).await?;
        let is_folder = files.is_empty();
        if is_folder {
            files = transfer
                .folder_versions(&prefix_of(source), When::Now)
                .await?
                .versions;
        }
        if files.is_empty() {
            return Err(ClientError::NotFound(format!(
                "there is no file or folder {source}"
            )));
        }
        if is_folder && !options.recursive {
            return Err(ClientError::Invalid(format!("{source} is a folder; add -r")));
        }
        let (source, target) = ids(source, target, is_folder)?;
        let existing = if is_folder {
            transfer.folder_versions(&target, When::Now).await?.versions
        } else {
            transfer.file_versions(&target, When::Now).await?
        };
        let mut copying = Copying {
            transfer,
            options,
            moves,
            is_folder,
            source,
            target,
            existing,
            arrived: BTreeSet::new(),
        };
        let about_encryption = Box::pin(copying.encryption_notice(&files)).await?;
        let mut notices = Box::pin(copying.settle_policies(&files)).await?;
        notices.extend(about_encryption);
        copying.arrived = Box::pin(copying.find_arrived(&files)).await?;
        let mut report = copying.run(files).await;
        report.sent = copying.transfer.reencrypted_bytes.load(Ordering::Relaxed);
        // Nothing is lost if nothing has arrived, but policies that were set stay.
        if options.with_policies || report.failures.is_empty() || !report.changes.is_empty() {
            report.notices = notices;
        }
        Ok(report)
    }
}

/// Returns the starts of the old and the new ids. They do not depend on what exists at the target, so a repeated call means the same.
fn ids(source: &str, target: &str, is_folder: bool) -> Result<(String, String), ClientError> {
    let name = source.trim_end_matches('/').rsplit('/').next().unwrap_or(source);
    // With a slash after both, as a shell completes them, the content of one folder goes into the other.
    let keeps_name = (target.is_empty() || target.ends_with('/')) && !source.ends_with('/');
    let target = if keeps_name {
        format!("{target}{name}")
    } else {
        target.to_owned()
    };
    if !is_folder {
        return Ok((source.to_owned(), target));
    }
    let source = prefix_of(source);
    let target = if target.is_empty() {
        target
    } else {
        prefix_of(&target)
    };
    if keeps_name && source == target {
        return Err(ClientError::Invalid(format!(
            "{name} is already in that folder; to name its content instead, write {source}"
        )));
    }
    if source != target && target.starts_with(&source) {
        return Err(ClientError::Invalid(format!(
            "{target} is inside {source}; choose a target outside of it"
        )));
    }
    Ok((source, target))
}

/// Returns the folder on the path of an id that looks like a composed prefix.
fn folder_like(id: &str, prefix: &str) -> Option<String> {
    let mut folders = id.match_indices('/').map(|(slash, _)| &id[..=slash]);
    folders
        .find(|folder| composed(folder) == prefix)
        .map(str::to_owned)
}

fn exists(target: &str) -> ClientError {
    ClientError::Refused(format!("{target} exists; add --overwrite to replace it"))
}

/// What one entry needs.
enum Step {
    Change(Planned),
    None(Outcome),
}

impl Copying<'_> {
    fn new_id(&self, id: &str) -> String {
        id.replacen(&self.source, &self.target, 1)
    }

    /// Finds the files that an interrupted call has encrypted again. Their hashes differ, so only their content can tell.
    async fn find_arrived(&self, entries: &Versions) -> Result<BTreeSet<String>, ClientError> {
        let mut arrived = BTreeSet::new();
        if !self.is_folder || self.options.overwrite {
            return Ok(arrived);
        }
        let reencryption = Reencryption::new(&self.transfer, None);
        for (id, version) in entries {
            let target = self.new_id(id);
            if let Some(old) = self.existing.get(&target).filter(|old| old.size == version.size)
                && let Some(key_id) = cluster_key_id_of(&version.hash)
                && cluster_key_id_of(&old.hash).is_some_and(|other| other != key_id)
                && reencryption.has_arrived(id, &target, &old.hash).await?
            {
                arrived.insert(id.clone());
            }
        }
        Ok(arrived)
    }

    /// Returns a notice if plain files join encrypted ones. That is no refusal, because the nodes have their content already.
    async fn encryption_notice(&self, entries: &Versions) -> Result<Option<String>, ClientError> {
        let is_plain =
            |version: &Version| version.kind == Kind::File && own_key_id_of(&version.hash).is_none();
        let folder = if self.is_folder {
            Some(self.target.as_str())
        } else {
            folder_of(&self.target)
        };
        let Some(folder) = folder.filter(|folder| !self.source.starts_with(folder)) else {
            return Ok(None);
        };
        let Some((plain, version)) = entries.iter().find(|(_, version)| is_plain(version)) else {
            return Ok(None);
        };
        let encrypted = self.transfer.encrypted_files_of(folder).await?;
        let Some(other) = encrypted.iter().find(|file| !entries.contains_key(&file.file_id)) else {
            return Ok(None);
        };
        let state = match cluster_key_id_of(&version.hash) {
            Some(_) => "has only a key of the cluster",
            None => "stays unencrypted",
        };
        Ok(Some(format!(
            "{} {state}, unlike {}; `coordinator key rotate --include-plain` encrypts it",
            self.new_id(plain),
            other.file_id
        )))
    }

    /// Takes the policies along if the options say so. Returns notices about that, and about the settings that are lost.
    async fn settle_policies(&self, entries: &Versions) -> Result<Vec<String>, ClientError> {
        if self.source == self.target {
            return Ok(vec![
                "the source and the target are the same, so nothing was changed".to_owned(),
            ]);
        }
        let ids: Vec<&str> = entries.keys().map(String::as_str).collect();
        let mut policies = PolicyComparison::read(&self.transfer.api, &self.source, &self.target).await?;
        let mut notices = Vec::new();
        if self.options.with_policies {
            notices = self.set_policies(&mut policies, entries, &ids).await?;
        }
        let changes = policies.changes(&ids);
        let losses = changes.iter().filter(|change| change.is_loss());
        let losses: Vec<String> = losses.map(ToString::to_string).collect();
        if self.moves
            && !losses.is_empty()
            && !self.options.allow_weaker_policy
            && !self.options.with_policies
        {
            return Err(ClientError::Refused(format!(
                "the files would be less protected, so nothing was moved. {}. An operator can take the policies along with \
                 --with-policies; add --allow-weaker-policy if the change is intended",
                losses.join(". ")
            )));
        }
        notices.extend(changes.iter().map(ToString::to_string));
        if !changes.is_empty() && !self.options.with_policies {
            let advice = "policies stay with their prefix; an operator can take them along with --with-policies, \
                          or set them afterwards with `coordinator policy set`";
            notices.push(advice.to_owned());
        }
        if self.options.with_policies && self.moves && policies.source_has_policy() {
            notices.push(format!(
                "the policies of {} stay too, because they govern its history; `coordinator policy remove` removes them",
                self.source
            ));
        }
        Ok(notices)
    }

    /// Gives the target the policies of the source. All checks come before the first change.
    async fn set_policies(
        &self,
        policies: &mut PolicyComparison,
        entries: &Versions,
        ids: &[&str],
    ) -> Result<Vec<String>, ClientError> {
        let api = &self.transfer.api;
        let mut planned = policies.plan(ids)?;
        // Before data version 17, a policy covers only the Unicode form in which it was set.
        for policy in planned.iter_mut().filter(|policy| !policy.prefix.is_ascii()) {
            if let Some(prefix) = ids
                .iter()
                .find_map(|id| folder_like(&self.new_id(id), &policy.prefix))
            {
                policy.written.clone_from(&prefix);
                policy.prefix = prefix;
            }
        }
        // The coordinator refuses a name that is not in use yet, but begins other ids.
        for policy in &mut planned {
            let folder = prefix_of(&policy.written);
            if self.is_folder
                && matches!(Prefix::parse(&policy.written), Prefix::Name(_))
                && api.entries(&policy.written).has_items().await?
                && !api.entries(&folder).has_items().await?
            {
                policy.written = folder;
            }
        }
        for (id, version) in entries {
            let is_plain = version.kind == Kind::File && own_key_id_of(&version.hash).is_none();
            if is_plain && policies.requires_encryption(&self.new_id(id)) {
                return Err(ClientError::Refused(format!(
                    "{id} is not encrypted with a key of your own, so the policy would refuse it at the target, and nothing \
                     was changed; encrypt it first with `coordinator key rotate --include-plain`"
                )));
            }
        }
        for policy in &planned {
            let prefix = &policy.prefix;
            let reason = if prefix.is_empty() {
                "cover all files"
            } else if policy.is_ambiguous {
                "cover every id that begins with this name"
            } else if policy.weakens_target
                && (api.entries(prefix).has_items().await? || api.deleted_files(prefix).has_items().await?)
            {
                "reduce the protection of the files or versions that are already there"
            } else {
                continue;
            };
            return Err(ClientError::Refused(format!(
                "the policy for the target ({policy}) would {reason}, so nothing was changed; \
                 set it with `coordinator policy set` if that is intended, or choose another target"
            )));
        }

        let verb = if self.options.dry_run { "would set" } else { "set" };
        let mut notices = Vec::new();
        for policy in &planned {
            api.set_policy(&policy.request(self.options.dry_run)).await?;
            notices.push(format!("{verb} the policy of {policy}"));
        }
        Ok(notices)
    }

    async fn run(&self, entries: Versions) -> Report {
        let mut report = Report::default();
        // A file and a folder that share a name already stay together, or the call could never be completed.
        let taken = Taken {
            ids: entries.keys().cloned().collect(),
        };
        let (clashing, others): (Vec<_>, Vec<_>) = entries
            .into_iter()
            .partition(|(id, _)| taken.in_way_of(id).is_some());
        // Folders come last, so that an interrupted call leaves the source with all its attributes.
        let (folders, files): (Vec<_>, Vec<_>) = others
            .into_iter()
            .partition(|(_, version)| version.kind == Kind::Folder);
        let mut begins_rename = self.moves && self.is_folder;
        let steps = [
            (files, WriteRules::PATHS),
            (clashing, ANY_NAME),
            (folders, WriteRules::PATHS),
        ];
        for (entries, names) in steps {
            if !report.failures.is_empty() {
                break;
            }
            let mut results = Vec::new();
            let mut due = Vec::new();
            let mut changes = Vec::new();
            for (id, version) in entries {
                match self.plan(&id, &version, begins_rename) {
                    Ok(Step::Change(planned)) => {
                        due.push((id, version));
                        changes.push(planned);
                    }
                    Ok(Step::None(outcome)) => results.push(((id, version), Ok(outcome))),
                    Err(error) => results.push(((id, version), Err(error))),
                }
            }
            let changed = self.transfer.change(changes, names, self.options.dry_run).await;
            begins_rename &= !changed.iter().any(Result::is_ok);
            results.extend(due.into_iter().zip(changed));
            for ((id, version), result) in results {
                let target = self.new_id(&id);
                let error = match result {
                    Ok(outcome) => {
                        let outcome = if target.is_empty() {
                            Outcome::Skipped
                        } else {
                            outcome
                        };
                        report.record(vec![(version.entry(target), Ok(outcome))]);
                        continue;
                    }
                    // The entry that was to be dropped is gone already.
                    Err(error) if target.is_empty() && error.status() == Some(StatusCode::NOT_FOUND) => {
                        continue;
                    }
                    Err(error) if error.status() == Some(StatusCode::PRECONDITION_FAILED) => exists(&target),
                    Err(error) => error,
                };
                report.failures.push((id, error));
            }
        }
        report.sorted()
    }

    fn plan(&self, id: &str, version: &Version, begins_rename: bool) -> Result<Step, ClientError> {
        let target = &self.new_id(id);
        if id == target {
            return Ok(Step::None(Outcome::Unchanged));
        }
        if target.is_empty() {
            return self.drop_folder_entry(id, version);
        }
        if self.is_folder && target.starts_with(&self.source) {
            return Err(ClientError::Invalid(format!(
                "its new id {target} would be inside the source; use another folder in between"
            )));
        }
        let existing = self.existing.get(target);
        let replaced_size = existing.map_or(0, |old| old.size);
        let rules = MoveRules::command_line(self.options.overwrite);
        let may_replace = rules.may_replace(version.kind == Kind::Folder, replaced_size);
        // A repeated copy of a folder skips the files that have arrived.
        let skips_equal = self.is_folder && !self.moves && !self.options.overwrite;
        let has_arrived = self.arrived.contains(id);
        let expected = match existing {
            None => Outcome::New,
            Some(old) if skips_equal && (has_arrived || old.has_content_of(version)) => {
                return Ok(Step::None(Outcome::Unchanged));
            }
            // An earlier copy has stored the content, so the move only ends the source.
            Some(_) if has_arrived => Outcome::Unchanged,
            Some(_) if !may_replace => return Err(exists(target)),
            Some(old) if old.has_content_of(version) => Outcome::Unchanged,
            Some(_) => Outcome::Replaced,
        };

        // A dry run has not set the policies that would protect the files.
        let lacks_policies = self.options.with_policies && self.options.dry_run;
        let action = if self.moves {
            FileAction::Move
        } else {
            FileAction::Copy
        };
        let change = FileChange {
            source_id: id.to_owned(),
            replaces: match existing {
                Some(old) if has_arrived => Some(old.hash.clone()),
                // An empty hash demands that there is no such file.
                _ => (!may_replace).then(String::new),
            },
            allow_weaker_policy: self.options.allow_weaker_policy || lacks_policies,
            folder: begins_rename.then(|| self.source.clone()),
            ..FileChange::new(action, target)
        };
        Ok(Step::Change(Planned {
            change,
            size: version.size,
            expected,
        }))
    }

    /// Handles the entry of a folder whose content goes to the top. The top folder has no entry that it could become.
    fn drop_folder_entry(&self, id: &str, version: &Version) -> Result<Step, ClientError> {
        if version.size > 0 {
            return Err(ClientError::Refused(format!(
                "{id} itself has content, which the top folder cannot take; choose another target"
            )));
        }
        if !self.moves {
            return Ok(Step::None(Outcome::Skipped));
        }
        Ok(Step::Change(Planned {
            change: FileChange::new(FileAction::Delete, id),
            size: 0,
            expected: Outcome::Skipped,
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::ids;

    #[test]
    fn slashes_decide_whether_the_source_keeps_its_name() {
        for (source, target, is_folder, expected) in [
            ("a/f", "b", false, ["a/f", "b"]),
            ("a/f", "b/", false, ["a/f", "b/f"]),
            ("a/f", "", false, ["a/f", "f"]),
            ("a/d", "b", true, ["a/d/", "b/"]),
            ("a/d", "b/", true, ["a/d/", "b/d/"]),
            ("a/d/", "b/", true, ["a/d/", "b/"]),
            ("a/d", "", true, ["a/d/", "d/"]),
            ("a/d/", "", true, ["a/d/", ""]),
            ("d/", "", true, ["d/", ""]),
            ("d", "d", true, ["d/", "d/"]),
            ("d", "d2", true, ["d/", "d2/"]),
        ] {
            let (old, new) = ids(source, target, is_folder).unwrap();
            assert_eq!([old, new], expected, "{source} to {target}");
        }
    }

    #[test]
    fn folder_cannot_move_into_its_own_parent() {
        for (source, target) in [("d", ""), ("a/d", "a/")] {
            let error = ids(source, target, true).unwrap_err();
            assert!(
                error.to_string().contains("d is already in that folder"),
                "{error}"
            );
        }
    }

    #[test]
    fn folder_cannot_move_into_itself() {
        for target in ["d/", "d/e"] {
            let error = ids("d", target, true).unwrap_err();
            assert!(error.to_string().contains("is inside d/"), "{error}");
        }
    }
}

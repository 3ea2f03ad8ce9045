//! Copies, moves, deletes and restores many files with one request.
//!
//! Each change is the command of its single route, with the same checks. The batch only shares their reads, and hands them to
//! the engine together.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use zephyrfs_core::command::{DeleteFile, DeleteFileIf, MarkDeleted};
use zephyrfs_core::engine::{At, Freshness};
use zephyrfs_core::id::FileId;
use zephyrfs_core::row::{VersionId, Versioning};
use zephyrfs_core::{ReadSet, View};
use zephyrfs_proto::coordinator as wire;
use zephyrfs_proto::rest::{ChangeFilesRequest, FileAction, FileChange};
use zephyrfs_runtime::clock;

use super::begin::quota_of;
use super::{Uploads, validate};
use crate::base::validate::invalid;
use crate::base::{
    DEFAULT_TIMEOUT, NameRefusal, RequestContext, ServiceError, local, local_at, missed_before_write,
};
use crate::catalogue::{Change, Changed, Deletion, NameRules, Prepared, require_deleter};
use crate::history::with_current;

/// The result of one change.
#[derive(Debug)]
pub struct ChangeResult {
    /// `deleted`, or the name of a [`FileOutcome`](zephyrfs_core::FileOutcome).
    pub outcome: Result<At<&'static str>, ServiceError>,
    /// The version or the marker that the change has made, if the folder has versioning.
    pub version: Option<VersionId>,
    /// In a dry run, the quota of the file.
    pub quota: Option<wire::FileQuota>,
    /// In the dry run of a move, the quota of its source.
    pub source_quota: Option<wire::FileQuota>,
}

/// A change with its position in the request.
type Numbered = (usize, FileChange);

/// The state of one request.
struct Batch {
    context: RequestContext,
    deadline: Instant,
    key: Option<String>,
    names: NameRules,
    is_dry_run: bool,
    /// The folders whose renames this request has recorded.
    renamed: BTreeSet<String>,
    results: Vec<(usize, ChangeResult)>,
}

impl Batch {
    /// Takes the changes that can be made at the same time. The first move of a folder records its rename, so its other moves
    /// wait until one has succeeded.
    fn take_ready(&self, waiting: &mut Vec<Numbered>, limit: usize) -> Vec<Numbered> {
        let mut beginning = BTreeSet::new();
        let is_ready = |(_, change): &mut Numbered| match change.renamed_folder() {
            None => true,
            Some(folder) if self.is_dry_run || self.renamed.contains(folder) => {
                change.folder = None;
                true
            }
            Some(folder) => beginning.insert(folder.to_owned()),
        };
        waiting.extract_if(.., is_ready).take(limit).collect()
    }

    fn context_of(&self, position: usize) -> RequestContext {
        RequestContext {
            idempotency_key: self.key.as_ref().map(|key| format!("{key}/{position}")),
            ..self.context.clone()
        }
    }

    /// Records a result. Fails if it says nothing about the file, because only a repetition of the request can settle that.
    fn record(
        &mut self,
        (position, change): &Numbered,
        response: Result<At<Changed>, ServiceError>,
        known: &View,
    ) -> Result<(), ServiceError> {
        if let Err(error) = &response
            && is_passing(error)
        {
            return Err(error.clone());
        }
        if response.is_ok() {
            self.renamed.extend(change.renamed_folder().map(str::to_owned));
        }
        let shows_quotas = self.is_dry_run && !matches!(response, Err(ServiceError::Forbidden { .. }));
        let quota = |id: &str| {
            let is_shown = shows_quotas && self.context.scope.shows(id);
            is_shown.then(|| quota_of(&id.into(), known)).flatten()
        };
        let is_move = change.action == FileAction::Move;
        let result = ChangeResult {
            quota: quota(&change.file_id),
            source_quota: quota(&change.source_id).filter(|_| is_move),
            version: response.as_ref().ok().and_then(|done| done.value.version()),
            outcome: response.map(|At { index, value }| At {
                index,
                value: value.name(),
            }),
        };
        self.results.push((*position, result));
        Ok(())
    }
}

const fn is_passing(error: &ServiceError) -> bool {
    matches!(
        error,
        ServiceError::Unavailable { .. }
            | ServiceError::Overloaded { .. }
            | ServiceError::DeadlineExceeded { .. }
            | ServiceError::UnknownOutcome { .. }
    )
}

/// Lets a deletion name its marker, and mark a file that does not exist.
fn with_marker(command: Deletion, known: &View) -> Deletion {
    let is_versioned = |deletion: &DeleteFile| {
        known.policies.version_settings(deletion.file.as_str()).state() != Versioning::Off
    };
    let (deletion, hash) = match command {
        Deletion::Plain(deletion) if is_versioned(&deletion) => (deletion, None),
        Deletion::IfUnchanged(DeleteFileIf { deletion, hash }) if is_versioned(&deletion) => {
            (deletion, Some(hash))
        }
        other => return other,
    };
    Deletion::Marked(MarkDeleted {
        was_missing: !known.files.contains_key(&deletion.file),
        deletion,
        hash,
    })
}

/// A move to its own look-alike corrects the spelling of a name, and a file may move into a new folder that takes its name.
fn is_own_source(refusal: &NameRefusal, change: &FileChange) -> bool {
    match refusal {
        NameRefusal::LookAlike { stored } | NameRefusal::BelowFile { stored } => {
            change.action == FileAction::Move && *stored == change.source_id
        }
        _ => false,
    }
}

/// Refuses a field that the action would ignore.
fn check_fields(change: &FileChange) -> Result<(), ServiceError> {
    use FileAction::{Copy, Delete, Move, Restore};
    let fields = [
        ("source_id", !change.source_id.is_empty(), [Copy, Move]),
        ("version", !change.version.is_empty(), [Copy, Restore]),
        ("allow_weaker_policy", change.allow_weaker_policy, [Copy, Move]),
        ("folder", change.folder.is_some(), [Move, Delete]),
        ("always_mark", change.always_mark, [Delete, Delete]),
    ];
    for (field, is_given, actions) in fields {
        if is_given && !actions.contains(&change.action) {
            return invalid(field, "does not apply to this action");
        }
    }
    Ok(())
}

impl Uploads {
    /// Changes files in any order. Each has its own result.
    ///
    /// # Errors
    /// [`ServiceError`] if the request is invalid or was interrupted. Only after `UnknownOutcome` may files have changed, and a
    /// repetition with the same idempotency key then completes it.
    pub async fn change_files(
        &self,
        request: ChangeFilesRequest,
        mut context: RequestContext,
    ) -> Result<Vec<ChangeResult>, ServiceError> {
        let limits = &self.base.limits;
        validate::file_count(limits, "changes", request.changes.len())?;
        let key = context.idempotency_key.take();
        let mut batch = Batch {
            key: key.map(|key| validate::batch_key(limits, key)).transpose()?,
            deadline: *context
                .deadline
                .get_or_insert_with(|| clock::now() + DEFAULT_TIMEOUT),
            context,
            names: NameRules::parse(&request.names)?,
            is_dry_run: request.dry_run,
            renamed: BTreeSet::new(),
            results: Vec::new(),
        };
        let mut waiting: Vec<Numbered> = request.changes.into_iter().enumerate().collect();
        while !waiting.is_empty() {
            let mut ready = batch.take_ready(&mut waiting, self.base.file_slots.total());
            while !ready.is_empty() {
                if let Err(error) = Box::pin(self.change_first(&mut ready, &mut batch)).await {
                    let has_changed = batch.results.iter().any(|(_, result)| result.outcome.is_ok());
                    if has_changed && !batch.is_dry_run {
                        let reason = format!(
                            "only some files were changed; repeat the request. The next one failed: {error}"
                        );
                        return Err(ServiceError::UnknownOutcome { reason });
                    }
                    return Err(error);
                }
            }
        }
        batch.results.sort_by_key(|(position, _)| *position);
        Ok(batch.results.into_iter().map(|(_, result)| result).collect())
    }

    /// Takes as many changes as their chunks permit, and makes them.
    async fn change_first(&self, ready: &mut Vec<Numbered>, batch: &mut Batch) -> Result<(), ServiceError> {
        let _turn = self
            .base
            .turns
            .take_for_files(ready.len(), &batch.context)
            .await?;
        let slots = self.base.file_slots.take_for_files(ready.len(), batch.deadline);
        let _slots = slots.await.ok_or_else(missed_before_write)?;
        let (count, known) = self.rows_for(ready, &batch.context).await?;
        let changes: Vec<Numbered> = ready.drain(..count).collect();
        let refusals = self.refuse_names(&changes, &known, batch).await?;

        let mut due = Vec::new();
        let mut commands = Vec::new();
        for (numbered, refusal) in changes.iter().zip(refusals) {
            let (position, change) = numbered;
            let context = batch.context_of(*position);
            let prepared = self.prepare(change.clone(), &known, &context).await;
            match prepared.and_then(|prepared| refusal.map_or(Ok(prepared), Err)) {
                Ok(prepared) if batch.is_dry_run => {
                    let response = self.rehearse_change(prepared.command, &context).await;
                    batch.record(numbered, response, &known)?;
                }
                Ok(prepared) => {
                    due.push(numbered);
                    commands.push(prepared);
                }
                Err(error) => batch.record(numbered, Err(error), &known)?,
            }
        }
        let responses = self
            .catalogue
            .carry_out_all(commands, &batch.context.scope, batch.deadline)
            .await;
        let mut interruption = Ok(());
        for (numbered, response) in due.into_iter().zip(responses) {
            let recorded = batch.record(numbered, response, &known);
            // No other error may hide an unknown outcome.
            if interruption.is_ok() || matches!(recorded, Err(ServiceError::UnknownOutcome { .. })) {
                interruption = recorded;
            }
        }
        interruption
    }

    async fn rehearse_change(
        &self,
        command: Change,
        context: &RequestContext,
    ) -> Result<At<Changed>, ServiceError> {
        // The embedded engine answers without waiting, so a thousand files would keep the thread from other requests.
        tokio::task::yield_now().await;
        self.base.rehearse(command, context).await
    }

    /// Reads the files and the policies of the first changes, and returns the number of those.
    async fn rows_for(
        &self,
        changes: &[Numbered],
        context: &RequestContext,
    ) -> Result<(usize, View), ServiceError> {
        // An invalid id is reported when its change is prepared.
        let files_of = |(_, change): &Numbered| {
            let source = match change.action {
                FileAction::Restore => &change.file_id,
                _ => &change.source_id,
            };
            let source = validate::id_of_version(&self.base.limits, source.clone(), change.version.clone());
            let mut files = with_current(source.ok().as_ref());
            let target = validate::id_of_version(&self.base.limits, change.file_id.clone(), String::new());
            files.extend(target.ok().filter(|target| !files.contains(target)));
            files
        };
        let groups: Vec<Vec<FileId>> = changes.iter().map(files_of).collect();
        let (count, rows) = self
            .history
            .read_batch(&groups, Freshness::default(), context)
            .await?;
        let files = rows.value.files;
        let ids = groups.iter().take(count).flatten().chain(files.keys());
        let reads = ReadSet {
            file_policies: Vec::from_iter(BTreeSet::from_iter(ids.map(FileId::public))),
            cluster: true,
            ..ReadSet::default()
        };
        let reading = self
            .base
            .view("the policies", reads, local_at(rows.index), context.deadline);
        let policies = reading.await?.value;
        Ok((count, View { files, ..policies }))
    }

    /// Returns for each change why its name is refused.
    async fn refuse_names(
        &self,
        changes: &[Numbered],
        known: &View,
        batch: &Batch,
    ) -> Result<Vec<Option<ServiceError>>, ServiceError> {
        let mut by_rules = BTreeMap::<_, (Vec<usize>, Vec<FileId>)>::new();
        for (at, (_, change)) in changes.iter().enumerate() {
            let Ok(id) = validate::id_of_version(&self.base.limits, change.file_id.clone(), String::new())
            else {
                continue;
            };
            let is_returning = change.action == FileAction::Restore || change.source_id == change.file_id;
            let rules = match batch.names {
                NameRules::Any => continue,
                _ if change.action == FileAction::Delete => continue,
                // Replacing a file adds no clash.
                NameRules::Paths if known.files.contains_key(&id) => continue,
                NameRules::Browser if is_returning => NameRules::Returning,
                rules => rules,
            };
            let (positions, ids) = by_rules.entry(rules).or_default();
            positions.push(at);
            ids.push(id);
        }
        let mut refusals = vec![None; changes.len()];
        // The rows of the batch were read at the leader's state a moment ago.
        let context = RequestContext {
            freshness: local(),
            ..batch.context.clone()
        };
        for (rules, (positions, ids)) in by_rules {
            for (at, refusal) in positions
                .into_iter()
                .zip(self.catalogue.check_names(&ids, rules, &context).await?)
            {
                let is_due = |refusal: &NameRefusal| {
                    rules != NameRules::Browser || !is_own_source(refusal, &changes[at].1)
                };
                refusals[at] = refusal.filter(is_due).map(ServiceError::Name);
            }
        }
        Ok(refusals)
    }

    async fn prepare(
        &self,
        change: FileChange,
        known: &View,
        context: &RequestContext,
    ) -> Result<Prepared<Change>, ServiceError> {
        check_fields(&change)?;
        let FileChange {
            action,
            file_id,
            source_id,
            version,
            replaces,
            allow_weaker_policy,
            folder,
            always_mark,
        } = change;
        match action {
            FileAction::Delete => {
                require_deleter("delete or restore", &file_id, context)?;
                let mut prepared = self
                    .catalogue
                    .prepare_deletion(file_id, replaces, folder, context)
                    .await?;
                if always_mark {
                    prepared.command = with_marker(prepared.command, known);
                }
                Ok(prepared.map(Change::Deletion))
            }
            FileAction::Restore => {
                require_deleter("delete or restore", &file_id, context)?;
                let request = wire::RestoreFileRequest {
                    file_id,
                    version,
                    replaces,
                };
                let prepared = self.prepare_restore(request, Some(known), context).await?;
                Ok(prepared.map(Change::Promotion))
            }
            FileAction::Copy | FileAction::Move => {
                let source = wire::FileSource {
                    file_id: source_id,
                    version,
                    ..wire::FileSource::default()
                };
                let request = wire::ComposeFileRequest {
                    file_id,
                    sources: vec![source],
                    remove_sources: action == FileAction::Move,
                    replaces,
                    allow_weaker_policy,
                    renames_folder: folder,
                    ..wire::ComposeFileRequest::default()
                };
                let prepared = self
                    .prepare_composition(request, None, Some(known), context)
                    .await?;
                Ok(prepared.map(Change::Promotion))
            }
        }
    }
}

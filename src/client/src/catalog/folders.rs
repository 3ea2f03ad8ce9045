//! The files of a folder: those whose ids start with its id and a slash.

use futures::TryStreamExt as _;
use zephyrfs_api_client::{ClientError, StatusCode};
use zephyrfs_proto::coordinator::{AbortUploadRequest, FileSummary};
use zephyrfs_proto::rest::{FileAction, FileChange};

use super::batches::{ANY_NAME, change_files};
use crate::content::attributes::Kind;
use crate::report::{Outcome, Report};
use crate::transfer::Transfer;
use crate::transfer::files::Files;

/// Requests that run at the same time.
pub(crate) const REQUESTS: usize = 32;

/// An entry of a folder.
pub(crate) struct Entry {
    pub(crate) id: String,
    pub(crate) size: u64,
    pub(crate) kind: Kind,
}

impl Entry {
    pub(crate) fn of(file: FileSummary) -> Self {
        Self {
            size: file.file_size.unsigned_abs(),
            kind: Kind::of(file.attributes.as_ref()),
            id: file.file_id,
        }
    }
}

/// Returns the start of the ids in a folder.
pub(crate) fn prefix_of(folder: &str) -> String {
    format!("{}/", folder.trim_end_matches('/'))
}

impl Files {
    /// Deletes a file. It can be [restored](Self::restore) for a while.
    ///
    /// # Errors
    /// `NotFound` or the error of a request.
    pub async fn delete(&self, id: &str) -> Result<(), ClientError> {
        let deletion = vec![FileChange::new(FileAction::Delete, id)];
        match change_files(&self.api(), deletion, ANY_NAME).await.pop() {
            Some(Err(error)) if is_missing(&error) => Err(no_file(id)),
            result => result.transpose().map(drop),
        }
    }

    /// Aborts all unfinished uploads of a file, and returns their number.
    ///
    /// # Errors
    /// The error of a request.
    pub async fn abort_uploads(&self, id: &str) -> Result<usize, ClientError> {
        let api = Transfer::new(self).api;
        let mut found = Vec::new();
        let mut uploads = api.uploads(id).items();
        while let Some(upload) = uploads.try_next().await? {
            if upload.file.is_some_and(|file| file.file_id == id) {
                found.push(AbortUploadRequest {
                    file_id: id.to_owned(),
                    upload_id: upload.upload_id,
                });
            }
        }
        for upload in &found {
            api.abort_upload_once(upload).await?;
        }
        Ok(found.len())
    }

    /// Deletes a folder with everything in it, and a file with this id.
    ///
    /// # Errors
    /// `NotFound` or the error of a request. The report has the failures of single files.
    pub async fn delete_folder(&self, id: &str, dry_run: bool) -> Result<Report, ClientError> {
        let transfer = Transfer::new(self);
        let prefix = prefix_of(id);
        let listed = transfer.api.entries(&prefix).items();
        let mut entries: Vec<Entry> = listed.map_ok(Entry::of).try_collect().await?;
        if id != prefix
            && let Some(file) = transfer.api.file(id).await?
        {
            entries.push(Entry {
                size: file.file_size.unsigned_abs(),
                kind: Kind::of(file.attributes.as_ref()),
                id: file.file_id,
            });
        }
        if entries.is_empty() {
            return Err(ClientError::NotFound(format!("there is no file or folder {id}")));
        }
        let mut report = Report::default();
        transfer
            .delete_entries(entries, Some(&prefix), dry_run, &mut report)
            .await;
        Ok(report.sorted())
    }
}

fn is_missing(error: &ClientError) -> bool {
    error.status() == Some(StatusCode::NOT_FOUND)
}

pub(crate) fn no_file(id: &str) -> ClientError {
    ClientError::NotFound(format!("there is no file {id}"))
}

pub(crate) fn count_files(entries: &[Entry]) -> usize {
    entries.iter().filter(|entry| entry.kind != Kind::Folder).count()
}

impl Transfer {
    /// Asks before most of the `stored` files of a folder are deleted.
    pub(crate) fn confirm_deletion(
        &self,
        folder: &str,
        doomed: &[Entry],
        stored: usize,
    ) -> Result<(), ClientError> {
        let doomed = count_files(doomed);
        if doomed > stored / 2 && !(self.files.confirm)(folder, doomed, stored) {
            return Err(ClientError::Refused(format!(
                "the deletion of {doomed} of the {stored} stored files in {folder} was not confirmed, so nothing was changed; \
                 to confirm it without a terminal, add --max-delete {doomed} to a mirror, or --yes to a restore. \
                 If this machine only lacks the files, fetch them first with `coordinator file get`"
            )));
        }
        Ok(())
    }

    /// Deletes entries. Those that are gone already count as deleted.
    pub(crate) async fn delete_all(&self, entries: Vec<Entry>, dry_run: bool, report: &mut Report) {
        self.delete_entries(entries, None, dry_run, report).await;
    }

    /// Like [`Self::delete_all`]. `folder` is the prefix of a folder that is deleted as a whole.
    async fn delete_entries(
        &self,
        entries: Vec<Entry>,
        folder: Option<&str>,
        dry_run: bool,
        report: &mut Report,
    ) {
        if dry_run {
            report.record(
                entries
                    .into_iter()
                    .map(|entry| (entry, Ok(Outcome::Deleted)))
                    .collect(),
            );
            return;
        }
        let deletion = |entry: &Entry| FileChange {
            folder: folder
                .filter(|folder| entry.id.starts_with(folder))
                .map(str::to_owned),
            ..FileChange::new(FileAction::Delete, &entry.id)
        };
        let results = change_files(&self.api, entries.iter().map(deletion).collect(), ANY_NAME).await;
        let results = results.into_iter().map(|result| match result {
            Err(error) if is_missing(&error) => Ok(Outcome::Deleted),
            result => result,
        });
        report.record(entries.into_iter().zip(results).collect());
    }
}

impl Report {
    pub(crate) fn record(&mut self, results: Vec<(Entry, Result<Outcome, ClientError>)>) {
        for (entry, result) in results {
            match result {
                Ok(_) if entry.kind == Kind::Folder => {}
                Ok(outcome) => self.add(entry.id, entry.size, outcome),
                Err(error) => self.failures.push((entry.id, error)),
            }
        }
    }
}

//! Copies and moves files without transferring their content.

use futures::{StreamExt as _, stream};
use zephyrfs_proto::coordinator::{ComposeFileRequest, ComposeFileResponse, FileSource};

use super::attributes::Kind;
use super::clashes::{self, Taken};
use super::folders::{REQUESTS, prefix_of};
use super::listing::{Version, Versions};
use super::{Files, Outcome, Report, Transfer, TransferError, put};
use crate::calls::post;
use crate::{ClientError, StatusCode};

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
    taken: Taken,
}

impl Files {
    /// Copies a file or a folder. `target` is its new id, or its new parent if that is empty or only `target` ends with a slash.
    /// Each file appears atomically, and repeating the call completes a folder.
    ///
    /// # Errors
    /// `NotFound`, `Invalid`, `Rejected` or `Client`. The report has the failures of single files.
    pub async fn copy(
        &self,
        source: &str,
        target: &str,
        options: &CopyOptions,
    ) -> Result<Report, TransferError> {
        self.place(source, target, options, false).await
    }

    /// Like [`Self::copy`], but each source disappears as its target appears. The history of the old id keeps the content.
    ///
    /// # Errors
    /// As [`Self::copy`].
    pub async fn rename(
        &self,
        source: &str,
        target: &str,
        options: &CopyOptions,
    ) -> Result<Report, TransferError> {
        self.place(source, target, options, true).await
    }

    async fn place(
        &self,
        source: &str,
        target: &str,
        options: &CopyOptions,
        moves: bool,
    ) -> Result<Report, TransferError> {
        let transfer = Transfer::new(self);
        put::require_compositions(put::limits(&transfer, None).await?.as_ref(), "moving and copying")?;
        let mut files = transfer.versions((source, false), None, false).await?.0;
        let is_folder = files.is_empty();
        if is_folder {
            files = transfer
                .versions((&prefix_of(source), true), None, false)
                .await?
                .0;
        }
        if files.is_empty() {
            return Err(TransferError::NotFound(format!(
                "there is no file or folder {source}"
            )));
        }
        if is_folder && !options.recursive {
            return Err(TransferError::Invalid(format!("{source} is a folder; add -r")));
        }
        let (source, target) = ids(source, target, is_folder)?;
        let existing = transfer.versions((&target, is_folder), None, false).await?.0;
        let mut taken = Taken::around(&transfer, vec![target.clone()]).await?;
        taken.0.extend(existing.keys().cloned());
        Ok(Copying {
            transfer,
            options,
            moves,
            is_folder,
            source,
            target,
            existing,
            taken,
        }
        .run(files)
        .await)
    }
}

/// Returns the starts of the old and the new ids. They do not depend on what exists at the target, so a repeated call means the same.
fn ids(source: &str, target: &str, is_folder: bool) -> Result<(String, String), TransferError> {
    let name = source.trim_end_matches('/').rsplit('/').next().unwrap_or(source);
    // With a slash after both, as a shell completes them, the content of one folder goes into the other.
    let keeps_name = target.is_empty() || target.ends_with('/') && !source.ends_with('/');
    let target = if keeps_name {
        format!("{target}{name}")
    } else {
        target.to_owned()
    };
    if !is_folder {
        return Ok((source.to_owned(), target));
    }
    let (source, target) = (prefix_of(source), prefix_of(&target));
    if source != target && target.starts_with(&source) {
        return Err(TransferError::Invalid(format!(
            "{target} is inside {source}; choose a target outside of it"
        )));
    }
    Ok((source, target))
}

impl Copying<'_> {
    async fn run(&self, entries: Versions) -> Report {
        let mut report = Report::default();
        // Folders come last, so that an interrupted call leaves the source with all its attributes.
        let (folders, files): (Vec<_>, Vec<_>) = entries
            .into_iter()
            .partition(|(_, version)| version.kind == Kind::Folder);
        for entries in [files, folders] {
            if !report.failures.is_empty() {
                break;
            }
            let place = |(id, version): (String, Version)| async move {
                let target = id.replacen(&self.source, &self.target, 1);
                (
                    self.place(&id, &target, &version).await,
                    id,
                    version.entry(target),
                )
            };
            for (result, id, entry) in stream::iter(entries)
                .map(place)
                .buffer_unordered(REQUESTS)
                .collect::<Vec<_>>()
                .await
            {
                match result {
                    Ok(outcome) => report.record(vec![(entry, Ok(outcome))]),
                    Err(error) => report.failures.push((id, error)),
                }
            }
        }
        report.sorted()
    }

    async fn place(&self, id: &str, target: &str, version: &Version) -> Result<Outcome, TransferError> {
        let exists = || TransferError::Rejected(format!("{target} exists; add --overwrite to replace it"));
        let may_replace = self.options.overwrite || version.kind == Kind::Folder;
        let expected = match self.existing.get(target) {
            _ if id == target => return Ok(Outcome::Unchanged),
            _ if self.is_folder && target.starts_with(&self.source) => {
                return Err(TransferError::Invalid(format!(
                    "its new id {target} would be inside the source; use another folder in between"
                )));
            }
            None => self
                .taken
                .in_way_of(target)
                .map_or(Ok(Outcome::New), |other| Err(clashes::refusal(&other)))?,
            Some(old)
                if old.has_content_of(version)
                    && self.is_folder
                    && !self.moves
                    && !self.options.overwrite =>
            {
                return Ok(Outcome::Unchanged);
            }
            Some(_) if !may_replace => return Err(exists()),
            Some(old) if old.has_content_of(version) => Outcome::Unchanged,
            Some(_) => Outcome::Replaced,
        };

        let request = ComposeFileRequest {
            file_id: target.to_owned(),
            sources: vec![FileSource {
                file_id: id.to_owned(),
                ..FileSource::default()
            }],
            remove_sources: self.moves,
            replaces: (!may_replace).then(String::new),
            ..ComposeFileRequest::default()
        };
        if self.options.dry_run {
            return Ok(self.transfer.rehearse(request, version.size, expected).await?);
        }
        match self.transfer.compose(&request).await {
            Err(error) if error.status() == Some(StatusCode::PRECONDITION_FAILED) => Err(exists()),
            outcome => Ok(outcome?),
        }
    }
}

impl Transfer {
    pub(super) async fn compose(&self, request: &ComposeFileRequest) -> Result<Outcome, ClientError> {
        let response = self
            .ask(&post(&["compositions"], request, self.new_key())?)
            .await?;
        Ok(Outcome::named(&response.read::<ComposeFileResponse>()?.outcome))
    }
}

//! Sends changes and lookups of files in batches. A single file is a batch of one.

use std::collections::{BTreeSet, VecDeque};

use zephyrfs_api_client::{Api, Cause, ClientError, StatusCode};
use zephyrfs_proto::coordinator::{FileQuota, FileRecord, Refusal};
use zephyrfs_proto::rest::{
    ChangeFilesRequest, FileChange, FindFilesRequest, MAX_BATCH_FILES, NamedVersion, SoughtFile,
    WithdrawVersionsRequest,
};

use crate::report::Outcome;

/// A request has about this many bytes at most.
const REQUEST_BYTES: usize = 1 << 20;

/// Bytes of a file in a request, without its ids.
const FILE_BYTES: usize = 200;

/// The rules for names that refuse nothing. The others are constants of `WriteRules`.
pub const ANY_NAME: &str = "";

/// The coordinator's answer about one file.
pub(crate) struct Answer {
    pub(crate) outcome: Result<Outcome, ClientError>,
    /// Id of the version or the marker that the change has made.
    version_id: Option<String>,
    /// Only in a dry run.
    pub(crate) quota: Option<FileQuota>,
    pub(crate) source_quota: Option<FileQuota>,
}

/// Makes changes in any order, and returns their results in the given one. The errors are those of the routes for single files.
pub async fn change_files(
    api: &Api,
    changes: Vec<FileChange>,
    names: &str,
) -> Vec<Result<Outcome, ClientError>> {
    let answers = send_changes(api, changes, names, false).await;
    answers.into_iter().map(|answer| answer.outcome).collect()
}

/// Like [`change_files`], for deletions. A result has the id of the marker that its deletion has left, if there is one.
pub async fn delete_files(api: &Api, deletions: Vec<FileChange>) -> Vec<Result<Option<String>, ClientError>> {
    let answers = send_changes(api, deletions, ANY_NAME, false).await;
    let marker = |answer: Answer| answer.outcome.map(|_| answer.version_id);
    answers.into_iter().map(marker).collect()
}

/// Takes versions off the list, and returns their results in the same order. A result is true for a marker.
///
/// # Errors
/// The error of a request. Earlier requests have then taken effect, and repeating them is harmless.
pub async fn withdraw_versions(
    api: &Api,
    versions: Vec<NamedVersion>,
    bypass_governance: bool,
) -> Result<Vec<Result<bool, ClientError>>, ClientError> {
    let mut results = Vec::new();
    let mut max_bytes = REQUEST_BYTES;
    while results.len() < versions.len() {
        let waiting = &versions[results.len()..];
        let sizes = waiting.iter().map(|version| FILE_BYTES + version.file_id.len());
        let count = count_fitting(sizes.clone(), max_bytes);
        let request = WithdrawVersionsRequest {
            versions: waiting[..count].to_vec(),
            bypass_governance,
        };
        let batch = match api.withdraw_versions(&request).await {
            Err(error) if count > 1 && error.status() == Some(StatusCode::PAYLOAD_TOO_LARGE) => {
                max_bytes = sizes.take(count).sum::<usize>() / 2;
                continue;
            }
            batch => batch?,
        };
        let answers = batch.response.results;
        if answers.len() != count {
            return Err(wrong_count(batch.url, answers.len(), count));
        }
        results.extend(answers.into_iter().map(|answer| match answer.refusal {
            None => Ok(answer.was_marker),
            Some(refusal) => Err(rejection(answer.status, refusal, &batch.url)),
        }));
    }
    Ok(results)
}

pub(crate) async fn send_changes(
    api: &Api,
    changes: Vec<FileChange>,
    names: &str,
    dry_run: bool,
) -> Vec<Answer> {
    let total = changes.len();
    let mut waiting = VecDeque::from(changes);
    let mut answers = Vec::with_capacity(total);
    let mut renamed = BTreeSet::new();
    let mut max_bytes = REQUEST_BYTES;
    while !waiting.is_empty() {
        let count = count_fitting(waiting.iter().map(bytes_of), max_bytes);
        let mut request = ChangeFilesRequest {
            changes: waiting.drain(..count).collect(),
            names: names.to_owned(),
            dry_run,
        };
        // Only the first move of a folder records its rename.
        for change in &mut request.changes {
            if change
                .renamed_folder()
                .is_some_and(|folder| renamed.contains(folder))
            {
                change.folder = None;
            }
        }
        match send_batch(api, &request).await {
            Ok(batch) => {
                let done = request
                    .changes
                    .iter()
                    .zip(&batch)
                    .filter(|(_, answer)| answer.outcome.is_ok());
                renamed.extend(done.filter_map(|(change, _)| Some(change.renamed_folder()?.to_owned())));
                answers.extend(batch);
            }
            // The operator has lowered the limit for requests.
            Err(error) if count > 1 && error.status() == Some(StatusCode::PAYLOAD_TOO_LARGE) => {
                max_bytes = request.changes.iter().map(bytes_of).sum::<usize>() / 2;
                waiting = request.changes.into_iter().chain(waiting).collect();
            }
            // The other batches would fail in the same way.
            Err(error) => {
                answers.resize_with(total, || Answer {
                    outcome: Err(for_each_file(&error)),
                    version_id: None,
                    quota: None,
                    source_quota: None,
                });
                break;
            }
        }
    }
    answers
}

/// Unlike an upload, a change such as a restore must not be repeated blindly, so its error keeps that warning.
fn for_each_file(error: &ClientError) -> ClientError {
    match error {
        ClientError::UnknownOutcome {
            attempts,
            retry_safety,
        } => ClientError::UnknownOutcome {
            attempts: attempts.clone(),
            retry_safety: retry_safety.clone(),
        },
        error => error.duplicate(),
    }
}

async fn send_batch(api: &Api, request: &ChangeFilesRequest) -> Result<Vec<Answer>, ClientError> {
    let batch = api.change_files(request).await?;
    let results = batch.response.results;
    if results.len() != request.changes.len() {
        return Err(wrong_count(batch.url, results.len(), request.changes.len()));
    }
    let answers = results.into_iter().map(|result| Answer {
        outcome: match result.refusal {
            None => Ok(Outcome::named(&result.outcome)),
            Some(refusal) => Err(rejection(result.status, refusal, &batch.url)),
        },
        version_id: result.version_id,
        quota: result.quota,
        source_quota: result.source_quota,
    });
    Ok(answers.collect())
}

/// Looks up as many of the first files as fit into one response, and at least one.
///
/// # Errors
/// The error of the request. A file that does not exist has a result with the status 404.
pub async fn find_first_files(
    api: &Api,
    files: impl Iterator<Item = SoughtFile>,
) -> Result<Vec<Result<FileRecord, ClientError>>, ClientError> {
    let mut request = FindFilesRequest {
        files: files.take(MAX_BATCH_FILES).collect(),
    };
    let sizes = request.files.iter().map(|file| FILE_BYTES + file.file_id.len());
    let mut count = count_fitting(sizes, REQUEST_BYTES);
    let batch = loop {
        request.files.truncate(count);
        match api.find_files(&request).await {
            Err(error) if count > 1 && error.status() == Some(StatusCode::PAYLOAD_TOO_LARGE) => count /= 2,
            batch => break batch?,
        }
    };
    let results = batch.response.results;
    if !(1..=count).contains(&results.len()) {
        return Err(wrong_count(batch.url, results.len(), count));
    }
    let found = results.into_iter().map(|result| {
        let refusal = || rejection(result.status, result.refusal.unwrap_or_default(), &batch.url);
        result.file.ok_or_else(refusal)
    });
    Ok(found.collect())
}

fn bytes_of(change: &FileChange) -> usize {
    let folder = change.folder.as_ref().map_or(0, String::len);
    FILE_BYTES + change.file_id.len() + change.source_id.len() + folder
}

/// Returns how many of the first files, which have these sizes, go into one request.
fn count_fitting(sizes: impl Iterator<Item = usize>, max_bytes: usize) -> usize {
    let mut bytes = 0;
    let fitting = sizes.take(MAX_BATCH_FILES).take_while(|size| {
        bytes += size;
        bytes <= max_bytes
    });
    fitting.count().max(1)
}

fn rejection(status: u16, refusal: Refusal, url: &str) -> ClientError {
    ClientError::Rejected {
        status: StatusCode::from_u16(status).unwrap_or(StatusCode::BAD_REQUEST),
        cause: Cause::of_refusal(&refusal),
        reason: refusal.details,
        url: url.to_owned(),
    }
}

fn wrong_count(url: String, results: usize, files: usize) -> ClientError {
    let problem = format!("{results} results for {files} files");
    ClientError::InvalidResponse { url, problem }
}

#[cfg(test)]
mod tests {
    use std::iter::repeat;

    use super::{MAX_BATCH_FILES, count_fitting};

    #[test]
    fn batch_is_limited_in_files_and_in_bytes_but_never_empty() {
        assert_eq!(count_fitting(repeat(1), 5_000), MAX_BATCH_FILES);
        assert_eq!(count_fitting(repeat(100), 5_000), 50);
        assert_eq!(count_fitting(repeat(9_000), 5_000), 1);
    }
}

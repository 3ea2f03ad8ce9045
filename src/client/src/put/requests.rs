//! The requests that begin, commit and abort uploads. One request carries many files, and each of them has its own result.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use tokio::time::{Instant, sleep};
use zephyrfs_api_client::api::Batch;
use zephyrfs_api_client::{Cause, ClientError, RetrySafety};
use zephyrfs_proto::coordinator::{
    AbortUploadRequest, BeginUploadsRequest, BeginUploadsResponse, CommitUploadsRequest, FileRecord,
    NewUpload, Refusal, UploadChunk, UploadCommit,
};

use super::content::HashedFile;
use super::retry::RETRY_DELAY;
use super::sender::Plan;
use super::writer::Writer;
use crate::content::attributes::Kind;
use crate::content::chunking::Chunk;
use crate::report::Outcome;

/// A request has about this many bytes at most, unless it is for a single file.
const REQUEST_BYTES: usize = 512 << 10;

/// Bytes of a chunk in a request, and of a file without its texts.
const CHUNK_BYTES: usize = 120;
const FILE_BYTES: usize = 400;

/// Number of nodes that a request may avoid.
pub(crate) const MAX_AVOIDED: usize = 100;

/// The coordinator's answer to a commit.
pub(crate) enum Commit {
    Done(Outcome),
    /// A chunk lacks a copy or a receipt. The upload can be continued.
    Lacking(String),
    /// An equal upload was committed, or this one was aborted.
    Ended(String),
}

/// The answers to one request, in the order of its files.
pub(super) struct Answers<T> {
    pub(super) results: Vec<Result<T, Refusal>>,
    pub(super) url: String,
    pub(super) follows_unknown_outcome: bool,
}

pub(crate) fn describe_chunks(chunks: &[Chunk]) -> Vec<UploadChunk> {
    let describe = |chunk: &Chunk| UploadChunk {
        hash: chunk.hash.to_string(),
        size: chunk.size.cast_signed(),
    };
    chunks.iter().map(describe).collect()
}

/// Returns the plan or the refusal of each upload.
pub(crate) fn plans_of(response: BeginUploadsResponse) -> Vec<Result<Plan, Refusal>> {
    let nodes = response.nodes.into_iter();
    let addresses: HashMap<_, _> = nodes.map(|node| (node.node_id, node.address)).collect();
    let addresses = Arc::new(addresses);
    let results = response.results.into_iter().map(|result| match result.refusal {
        Some(refusal) => Err(refusal),
        None => Ok(Plan {
            upload_id: result.upload_id,
            copies: (result.copies as usize).max(1),
            wanted_copies: result.wanted_copies as usize,
            is_deferred: result.is_deferred,
            chunks: result.chunks,
            addresses: Arc::clone(&addresses),
        }),
    });
    results.collect()
}

/// Returns the result of a request for one file.
pub(crate) fn only<T>(mut results: Vec<Result<T, ClientError>>) -> Result<T, ClientError> {
    results.pop().ok_or(ClientError::Aborted)?
}

impl Writer {
    /// Returns the number of files at the start of a list that fit in one request; at least one.
    pub(crate) fn fitting<'f>(&self, files: impl Iterator<Item = &'f HashedFile>) -> usize {
        let Some(limits) = self.limits() else { return 1 };
        let max_files = limits.max_files.unsigned_abs() as usize;
        let max_chunks = limits.max_chunks.unsigned_abs() as usize;
        let max_bytes = REQUEST_BYTES.min(max_chunks.saturating_mul(CHUNK_BYTES));
        let mut bytes = 0;
        let mut count = 0;
        for file in files.take(max_files) {
            bytes += self.bytes_in_request(file);
            if bytes > max_bytes {
                break;
            }
            count += 1;
        }
        count.max(1)
    }

    fn bytes_in_request(&self, file: &HashedFile) -> usize {
        let metadata = self.options.metadata.iter();
        let metadata: usize = metadata.map(|(name, value)| name.len() + value.len() + 3).sum();
        let attributes = file.attributes.as_ref();
        let link_target = attributes.map_or(0, |attributes| attributes.link_target.len());
        let texts = file.id.len() + file.name.len() + link_target + metadata;
        // Escaping can double the length of a text.
        FILE_BYTES + 2 * texts + file.chunks.len() * CHUNK_BYTES
    }

    /// Describes the upload of a file. Uploads with equal descriptions are the same upload.
    pub(crate) fn describe(&self, file: &HashedFile, nonce: Option<&str>) -> NewUpload {
        let mut upload = NewUpload {
            file_id: file.id.clone(),
            file_name: file.name.clone(),
            file_size: file.size.cast_signed(),
            file_hash: file.hash.clone(),
            chunks: describe_chunks(&file.chunks),
            attributes: file.attributes.clone(),
            nonce: nonce.unwrap_or_default().to_owned(),
            copies: self.requested_copies(),
            in_place: self.is_in_place,
            allow_unencrypted: self.own_key().is_none() && self.transfer.files.keys.allows_plain,
            ..NewUpload::default()
        };
        if file.kind() == Kind::File {
            upload.content_type = self.options.content_type.clone().unwrap_or_default();
            upload.metadata = self.options.metadata.clone().into_iter().collect();
        }
        upload
    }

    /// Returns true if the upload of a file states an attribute that the stored one lacks.
    pub(crate) fn would_update(&self, stored: &FileRecord, file: &HashedFile) -> bool {
        let upload = self.describe(file, None);
        let has_other_attributes = upload.attributes.is_some() && upload.attributes != stored.attributes;
        let has_other_type = !upload.content_type.is_empty() && upload.content_type != stored.content_type;
        let mut values = upload.metadata.iter();
        let has_other_value = values.any(|(name, value)| stored.metadata.get(name) != Some(value));
        has_other_attributes || has_other_type || has_other_value
    }

    /// Begins or renews uploads, and returns the nodes for their chunks.
    pub(crate) async fn request_plans(
        &self,
        uploads: &[NewUpload],
        avoid: &[String],
    ) -> Vec<Result<Plan, ClientError>> {
        let ask = |positions: &[usize]| {
            let request = BeginUploadsRequest {
                uploads: positions.iter().map(|at| uploads[*at].clone()).collect(),
                avoid_nodes: avoid.iter().take(MAX_AVOIDED).cloned().collect(),
            };
            self.ask_for_plans(request)
        };
        self.ask_until_settled(uploads.len(), ask).await
    }

    async fn ask_for_plans(&self, request: BeginUploadsRequest) -> Result<Answers<Plan>, ClientError> {
        let Batch {
            response,
            url,
            follows_unknown_outcome,
            ..
        } = self.transfer.api.begin_uploads(&request).await?;
        Ok(Answers {
            results: plans_of(response),
            url,
            follows_unknown_outcome,
        })
    }

    pub(crate) async fn request_commits(&self, uploads: &[UploadCommit]) -> Vec<Result<Commit, ClientError>> {
        let ask = |positions: &[usize]| {
            let request = CommitUploadsRequest {
                uploads: positions.iter().map(|at| uploads[*at].clone()).collect(),
            };
            self.ask_for_commits(request)
        };
        self.ask_until_settled(uploads.len(), ask).await
    }

    async fn ask_for_commits(&self, request: CommitUploadsRequest) -> Result<Answers<Commit>, ClientError> {
        let Batch {
            response,
            url,
            follows_unknown_outcome,
            ..
        } = self.transfer.api.commit_uploads(&request).await?;
        let results = response.results.into_iter().map(|result| {
            let Some(refusal) = result.refusal else {
                return Ok(Commit::Done(Outcome::named(&result.outcome)));
            };
            match Cause::of_refusal(&refusal) {
                Some(Cause::UploadNotFound) => Ok(Commit::Ended(refusal.details)),
                Some(Cause::TooFewCopies | Cause::ReceiptMissing) => Ok(Commit::Lacking(refusal.details)),
                _ => Err(refusal),
            }
        });
        Ok(Answers {
            results: results.collect(),
            url,
            follows_unknown_outcome,
        })
    }

    /// Ends an upload. If that fails, it expires.
    pub(crate) async fn request_abort(&self, file_id: &str, upload_id: &str) {
        let request = AbortUploadRequest {
            file_id: file_id.to_owned(),
            upload_id: upload_id.to_owned(),
        };
        if let Err(error) = self.transfer.api.abort_upload(&request).await {
            tracing::debug!(%error, file_id, "Cannot abort an upload");
        }
    }

    /// Sends a request for `count` files, and repeats it for those with a temporary refusal. `ask` gets their positions.
    pub(super) async fn ask_until_settled<T, A>(
        &self,
        count: usize,
        ask: impl Fn(&[usize]) -> A,
    ) -> Vec<Result<T, ClientError>>
    where
        A: Future<Output = Result<Answers<T>, ClientError>>,
    {
        let deadline = Instant::now() + self.transfer.files.timeout;
        let mut unsettled: Vec<usize> = (0..count).collect();
        let mut settled = BTreeMap::new();
        // Files for which an earlier attempt may have taken effect.
        let mut in_doubt = BTreeSet::new();
        while !unsettled.is_empty() {
            let asked = std::mem::take(&mut unsettled);
            let answers = ask(&asked).await;
            if answers
                .as_ref()
                .is_ok_and(|answers| answers.follows_unknown_outcome)
            {
                in_doubt.extend(&asked);
            }
            let results = match answers.and_then(|answers| answers.one_for_each(asked.len())) {
                Ok(results) => results,
                Err(error) => {
                    settled.extend(asked.iter().skip(1).map(|at| (*at, Err(error.duplicate()))));
                    settled.insert(asked[0], Err(error));
                    break;
                }
            };
            for (at, result) in asked.into_iter().zip(results) {
                match result {
                    Err(refusal) if refusal.is_temporary && Instant::now() < deadline => {
                        if Cause::of_refusal(&refusal) == Some(Cause::UnknownOutcome) {
                            in_doubt.insert(at);
                        }
                        unsettled.push(at);
                    }
                    result => {
                        settled.insert(at, result.map_err(|refusal| self.settle_refusal(refusal)));
                    }
                }
            }
            if !unsettled.is_empty() {
                sleep(RETRY_DELAY).await;
            }
        }
        let results = settled.into_iter().map(|(at, result)| {
            if in_doubt.contains(&at) {
                result.map_err(ClientError::after_unknown_outcome)
            } else {
                result
            }
        });
        results.collect()
    }

    /// Returns the error for a refusal after which the file is not tried again.
    fn settle_refusal(&self, refusal: Refusal) -> ClientError {
        // A replica without a quorum still responds to a batch, and refuses each file. Further requests would wait in vain.
        if refusal.is_temporary {
            self.transfer.api.give_up();
        }
        if Cause::of_refusal(&refusal) == Some(Cause::UnknownOutcome) {
            ClientError::UnknownOutcome {
                attempts: refusal.details,
                retry_safety: RetrySafety::Idempotent,
            }
        } else if refusal.is_temporary {
            ClientError::unavailable(refusal.details)
        } else {
            ClientError::of_refusal(refusal)
        }
    }
}

impl<T> Answers<T> {
    fn one_for_each(self, files: usize) -> Result<Vec<Result<T, Refusal>>, ClientError> {
        if self.results.len() == files {
            return Ok(self.results);
        }
        let error = ClientError::InvalidResponse {
            url: self.url,
            problem: format!("{} results for {files} files", self.results.len()),
        };
        Err(error)
    }
}

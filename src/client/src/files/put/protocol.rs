//! Begins and commits uploads, many with one request.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use tonic::Code;
use zephyrfs_proto::coordinator::{
    AbortUploadRequest, BeginUploadsRequest, BeginUploadsResponse, ChunkTargets, CommitUploadsRequest,
    CommitUploadsResponse, NewUpload, Refusal, UploadChunk, UploadCommit, UploadLimits,
};

use super::Uploads;
use super::content::HashedFile;
use crate::calls::post;
use crate::files::Outcome;
use crate::files::attributes::Kind;
use crate::files::keys::content_size;
use crate::files::transfer::Transfer;
use crate::{
    ApiResponse, ClientError, IdempotencyKey, MAX_CHUNK, Request, RetrySafety, StatusCode, TransferError,
};

pub(super) const RETRY_DELAY: Duration = Duration::from_millis(500);

/// A request has about this many bytes at most, unless it is for a single file.
const REQUEST_BYTES: usize = 512 << 10;

/// Refusal of a write that may have taken effect.
const UNKNOWN_OUTCOME: &str = "unknown outcome";

/// Number of nodes that a request may avoid.
const MAX_AVOIDED: usize = 100;

/// Bytes of a chunk in a request, and of a file without its texts.
const CHUNK_BYTES: usize = 120;
const FILE_BYTES: usize = 400;

/// The nodes for the chunks of a file.
#[derive(Debug, Clone, Default)]
pub(super) struct Plan {
    pub(super) upload_id: String,
    /// Number of nodes that must have each chunk.
    pub(super) copies: usize,
    pub(super) chunks: Vec<ChunkTargets>,
    /// Addresses by the id of the node.
    pub(super) addresses: Arc<HashMap<String, String>>,
}

/// Returns the limits of uploads, optionally for one file; `None` if the cluster has no uploads yet.
pub(in crate::files) async fn limits(
    transfer: &Transfer,
    id: Option<&str>,
) -> Result<Option<UploadLimits>, ClientError> {
    let request = Request::get(["uploads", "limits"]);
    match transfer
        .look_up(
            &id.into_iter()
                .fold(request, |request, id| request.query("id", id)),
        )
        .await
    {
        Err(ClientError::Rejected {
            status: StatusCode::CONFLICT,
            ..
        }) => Ok(None),
        limits => Ok(limits?.map(|limits: UploadLimits| {
            let largest = content_size(
                transfer.files.keys.for_writing(),
                limits.max_chunk_size.unsigned_abs().min(MAX_CHUNK),
            );
            UploadLimits {
                max_chunk_size: largest.cast_signed(),
                ..limits
            }
        })),
    }
}

/// Refuses a feature unless the cluster has compositions and metadata.
pub(in crate::files) fn require_compositions(
    limits: Option<&UploadLimits>,
    feature: &str,
) -> Result<(), TransferError> {
    if limits.is_some_and(|limits| limits.can_compose) {
        return Ok(());
    }
    Err(TransferError::Rejected(format!(
        "{feature} need data version 15; `coordinator cluster status` shows when the cluster upgrades"
    )))
}

pub(super) fn receipts_of(file: &HashedFile) -> Vec<String> {
    let receipts = file.receipts.lock();
    let count = receipts.last_key_value().map_or(0, |(last, _)| last + 1);
    (0..count)
        .map(|at| receipts.get(&at).cloned().unwrap_or_default())
        .collect()
}

/// Result of a commit. The upload can be continued after `Lacking`.
pub(super) enum Commit {
    Done(Outcome),
    Lacking(String),
    /// An equal upload was committed, or this one was aborted.
    Ended(String),
}

impl Uploads {
    /// Returns the number of files at the start of a list that fit in one request; at least one.
    pub(super) fn fitting<'f>(&self, files: impl Iterator<Item = &'f HashedFile>) -> usize {
        let max_bytes =
            REQUEST_BYTES.min((self.limits.max_chunks.unsigned_abs() as usize).saturating_mul(CHUNK_BYTES));
        let mut bytes = 0;
        let metadata: usize = self
            .options
            .metadata
            .iter()
            .map(|(name, value)| name.len() + value.len() + 3)
            .sum();
        let fits = |file: &&HashedFile| {
            let target = file
                .attributes
                .as_ref()
                .map_or(0, |attributes| attributes.link_target.len());
            bytes += FILE_BYTES
                + 2 * (file.id.len() + file.name.len() + target + metadata)
                + file.chunks.len() * CHUNK_BYTES;
            bytes <= max_bytes
        };
        files
            .take(self.limits.max_files.unsigned_abs() as usize)
            .take_while(fits)
            .count()
            .max(1)
    }

    /// Begins or continues uploads.
    pub(super) async fn begin(
        &self,
        files: &[&HashedFile],
        avoid: &[String],
    ) -> Vec<Result<Plan, TransferError>> {
        let request = |positions: &[usize]| {
            let uploads = positions.iter().map(|at| self.describe(files[*at])).collect();
            let avoid_nodes = avoid.iter().take(MAX_AVOIDED).cloned().collect();
            post(
                &["uploads"],
                &BeginUploadsRequest { uploads, avoid_nodes },
                RetrySafety::Idempotent,
            )
        };
        let read = |response: &ApiResponse| {
            let BeginUploadsResponse { results, nodes } = response.read()?;
            let addresses: Arc<HashMap<_, _>> = Arc::new(
                nodes
                    .into_iter()
                    .map(|node| (node.node_id, node.address))
                    .collect(),
            );
            let plans = results.into_iter().map(|result| match result.refusal {
                Some(refusal) => Err(refusal),
                None => Ok(Plan {
                    upload_id: result.upload_id,
                    copies: (result.copies as usize).max(1),
                    chunks: result.chunks,
                    addresses: Arc::clone(&addresses),
                }),
            });
            Ok(plans.collect())
        };
        self.ask_for_each(files.len(), request, read).await
    }

    pub(super) async fn begin_alone(
        &self,
        file: &HashedFile,
        avoid: &[String],
    ) -> Result<Plan, TransferError> {
        self.begin(&[file], avoid)
            .await
            .pop()
            .unwrap_or(Err(TransferError::Aborted))
    }

    /// Gives a file an upload of its own, which no equal one can end, and no later call can resume.
    pub(super) fn set_apart(&self, file: &HashedFile) {
        file.nonce
            .get_or_init(|| IdempotencyKey::draw(&self.transfer.files.random).to_string());
    }

    fn describe(&self, file: &HashedFile) -> NewUpload {
        let described = Some(&self.options).filter(|_| file.kind() == Kind::File);
        let chunks = file.chunks.iter().map(|chunk| UploadChunk {
            hash: chunk.hash.to_string(),
            size: chunk.size.cast_signed(),
        });
        NewUpload {
            file_id: file.id.clone(),
            file_name: file.name.clone(),
            file_size: file.size.cast_signed(),
            file_hash: file.hash.clone(),
            chunks: chunks.collect(),
            attributes: file.attributes.clone(),
            content_type: described
                .and_then(|options| options.content_type.clone())
                .unwrap_or_default(),
            metadata: described
                .into_iter()
                .flat_map(|options| options.metadata.clone())
                .collect(),
            nonce: file.nonce.get().cloned().unwrap_or_default(),
            copies: self.copies,
            replaces: None,
        }
    }

    /// Commits uploads, each given with its id.
    pub(super) async fn commit(&self, files: &[(&HashedFile, &str)]) -> Vec<Result<Commit, TransferError>> {
        let request = |positions: &[usize]| {
            let uploads = positions.iter().map(|at| UploadCommit {
                file_id: files[*at].0.id.clone(),
                upload_id: files[*at].1.to_owned(),
                receipts: receipts_of(files[*at].0),
                copies: self.copies,
                replaces: None,
            });
            post(
                &["uploads", "commit"],
                &CommitUploadsRequest {
                    uploads: uploads.collect(),
                },
                self.transfer.new_key(),
            )
        };
        let read = |response: &ApiResponse| {
            let results = response.read::<CommitUploadsResponse>()?.results.into_iter();
            let commits = results.map(|result| match result.refusal {
                None => Ok(Commit::Done(Outcome::named(&result.outcome))),
                Some(refusal) if refusal.error == "upload not found" => Ok(Commit::Ended(refusal.details)),
                Some(refusal) if matches!(refusal.error.as_str(), "too few copies" | "receipt missing") => {
                    Ok(Commit::Lacking(refusal.details))
                }
                Some(refusal) => Err(refusal),
            });
            Ok(commits.collect())
        };
        self.ask_for_each(files.len(), request, read).await
    }

    /// Ends an upload that was refused, or whose file has changed. If that fails, it expires.
    pub(super) async fn abort(&self, file_id: &str, upload_id: String) {
        let body = AbortUploadRequest {
            file_id: file_id.to_owned(),
            upload_id,
        };
        let aborting = async {
            self.transfer
                .ask(&post(&["uploads", "abort"], &body, RetrySafety::Idempotent)?)
                .await
        };
        if let Err(error) = aborting.await {
            tracing::debug!(%error, file_id, "Cannot abort an upload");
        }
    }

    /// Sends a request for a number of files, and repeats it for those with a temporary refusal.
    async fn ask_for_each<T>(
        &self,
        count: usize,
        request: impl Fn(&[usize]) -> Result<Request<'static>, ClientError>,
        read: impl Fn(&ApiResponse) -> Result<Vec<Result<T, Refusal>>, ClientError>,
    ) -> Vec<Result<T, TransferError>> {
        let until = Instant::now() + self.transfer.files.timeout;
        let (mut left, mut done): (Vec<usize>, Vec<_>) = ((0..count).collect(), Vec::new());
        let mut in_doubt = BTreeSet::new();
        while !left.is_empty() {
            let asking = async {
                let request = request(&left)?;
                let response = self.transfer.ask(&request).await?;
                if response.follows_unknown_outcome {
                    in_doubt.extend(left.iter().copied());
                }
                match read(&response)? {
                    results if results.len() == left.len() => Ok(results),
                    results => Err(ClientError::InvalidResponse {
                        url: response.url().to_owned(),
                        problem: format!("{} results for {} files", results.len(), left.len()),
                    }),
                }
            };
            let results = match asking.await {
                Ok(results) => results,
                Err(error) => {
                    done.extend(left.into_iter().map(|at| (at, Err(error.duplicate().into()))));
                    break;
                }
            };
            for (at, result) in std::mem::take(&mut left).into_iter().zip(results) {
                match result {
                    Err(refusal) if refusal.is_temporary && Instant::now() < until => {
                        in_doubt.extend((refusal.error == UNKNOWN_OUTCOME).then_some(at));
                        left.push(at);
                    }
                    // A replica without a quorum still responds to a batch, and refuses each file.
                    Err(refusal) if refusal.is_temporary => {
                        self.transfer.give_up();
                        done.push((at, Err(refused(refusal))));
                    }
                    Err(refusal) if self.transfer.files.relayed.is_some() => {
                        done.push((at, Err(with_status(refusal).into())))
                    }
                    result => done.push((at, result.map_err(refused))),
                }
            }
            if !left.is_empty() {
                sleep(RETRY_DELAY).await;
            }
        }
        done.sort_by_key(|(at, _)| *at);
        let results = done.into_iter().map(|(at, result)| {
            if in_doubt.contains(&at) {
                result.map_err(TransferError::after_unknown_outcome)
            } else {
                result
            }
        });
        results.collect()
    }
}

/// Keeps the kind of a refusal, which a relay has to pass on.
fn with_status(refusal: Refusal) -> ClientError {
    let status = match Code::from(refusal.code) {
        Code::PermissionDenied => StatusCode::FORBIDDEN,
        Code::ResourceExhausted => StatusCode::INSUFFICIENT_STORAGE,
        _ => StatusCode::BAD_REQUEST,
    };
    ClientError::Rejected {
        status,
        reason: refusal.details,
        url: "the coordinator".to_owned(),
    }
}

fn refused(
    Refusal {
        error,
        details,
        is_temporary,
        ..
    }: Refusal,
) -> TransferError {
    match error.as_str() {
        UNKNOWN_OUTCOME => ClientError::UnknownOutcome {
            attempts: details,
            retry_safety: RetrySafety::Idempotent,
        }
        .into(),
        _ if is_temporary => ClientError::Unavailable { attempts: details }.into(),
        _ => TransferError::Rejected(details),
    }
}

//! Registers files and learns which nodes should store their chunks.

use std::collections::{HashMap, VecDeque};
use std::time::Duration;

use tokio::time::{Instant, sleep};
use zephyrfs_proto::coordinator::ChunkPlacement;
use zephyrfs_proto::rest::{
    ChunkMetadata, FileHealth, List, Object, RegisterFileBody, RegisterFileRequest, RegisterFileResponse,
    RegisterFileResult, RegisterFilesRequest, RegisterFilesResponse, Success, WholeNumber,
};

use super::local_files::HashedFile;
use crate::TransferError;
use crate::calls::post;
use crate::files::transfer::{CHUNKS_HTTP, Transfer};
use crate::{ClientError, Request, RetrySafety};

/// Maximum number of chunks in one request, so that it is not too large. A single file may have more.
const MAX_CHUNKS: usize = 5_000;

/// Maximum time for which files are registered again that no leader could take.
const RETRY_TIME: Duration = Duration::from_secs(60);
pub(super) const RETRY_DELAY: Duration = Duration::from_millis(500);

/// Nodes by chunk.
pub(super) type Placements = HashMap<String, Vec<String>>;

/// Result of the registration of a file.
pub(super) enum Registered {
    /// The chunks belong on these nodes.
    Placed(Placements),
    /// The file exists with other content. Nothing was changed.
    HasOtherContent,
}

/// Describes a file. Equal chunks have the same id.
fn describe(file: &HashedFile, replaces: Option<&str>) -> RegisterFileRequest {
    let chunks = file
        .chunks
        .iter()
        .enumerate()
        .map(|(index, chunk)| ChunkMetadata::at(index, &chunk.hash, &chunk.hash, chunk.size));
    RegisterFileRequest {
        file_id: file.id.clone(),
        file_name: file.name.clone(),
        file_size: WholeNumber(file.size.cast_signed()),
        file_hash: file.hash.clone(),
        chunks: chunks.collect(),
        owner_node_id: None,
        replaces: replaces.map(str::to_owned),
        required_capability: Some(CHUNKS_HTTP.to_owned()),
    }
}

fn nodes_by_chunk(placements: Vec<ChunkPlacement>) -> Placements {
    let pairs = placements
        .into_iter()
        .map(|placement| (placement.chunk_id, placement.target_nodes));
    pairs.collect()
}

/// Registers files that are new, or that have this content already.
pub(super) async fn register(
    transfer: &Transfer,
    files: Vec<HashedFile>,
) -> Vec<(HashedFile, Result<Registered, TransferError>)> {
    let until = Instant::now() + RETRY_TIME;
    let mut left: VecDeque<HashedFile> = files.into();
    let mut done = Vec::new();
    while !left.is_empty() {
        let mut chunks = 0;
        let fits = |file: &&HashedFile| {
            chunks += file.chunks.len();
            chunks <= MAX_CHUNKS
        };
        let count = left.iter().take_while(fits).count().max(1);
        let batch: Vec<HashedFile> = left.drain(..count).collect();
        match register_batch(transfer, &batch).await {
            Ok(results) => {
                let mut is_delayed = false;
                for (file, result) in batch.into_iter().zip(results) {
                    match result {
                        // Repeating it is safe: the file has this content then.
                        None if Instant::now() < until => {
                            is_delayed = true;
                            left.push_back(file);
                        }
                        Some(Err(TransferError::Rejected(reason))) if awaits_deletion(transfer, &reason) => {
                            is_delayed = true;
                            left.push_back(file);
                        }
                        None => done.push((file, Err(no_leader()))),
                        Some(result) => done.push((file, result)),
                    }
                }
                if is_delayed {
                    sleep(RETRY_DELAY).await;
                }
            }
            Err(error) => {
                let text = error.to_string();
                let mut first = Some(error);
                done.extend(batch.into_iter().map(|file| {
                    let error = first
                        .take()
                        .map_or_else(|| TransferError::Rejected(text.clone()), TransferError::from);
                    (file, Err(error))
                }));
            }
        }
    }
    done
}

/// Returns true if a refusal ends once old copies are gone. Its status is that of a full network, so only the text tells.
fn awaits_deletion(transfer: &Transfer, reason: &str) -> bool {
    reason.ends_with("retry when they are gone") && transfer.may_await_deletions()
}

fn no_leader() -> TransferError {
    let attempts = "the coordinators have no leader".to_owned();
    ClientError::Unavailable { attempts }.into()
}

/// Registers a batch. `None` stands for files that can be registered again.
async fn register_batch(
    transfer: &Transfer,
    batch: &[HashedFile],
) -> Result<Vec<Option<Result<Registered, TransferError>>>, ClientError> {
    let files: Vec<_> = batch
        .iter()
        .map(|file| Object(describe(file, Some(""))))
        .collect();
    let request = post(&["files"], &RegisterFilesRequest { files }, transfer.new_key())?;
    let response = transfer.ask(&request).await?;
    let RegisterFilesResponse { results } = response.read()?;
    if results.len() != batch.len() {
        return Err(ClientError::InvalidResponse {
            url: response.url().to_owned(),
            problem: format!("{} results for {} files", results.len(), batch.len()),
        });
    }
    let result = |RegisterFileResult { status, body }| {
        let (placements, reason) = match body {
            RegisterFileBody::Response(response) => (response.chunk_placements, response.message),
            RegisterFileBody::Error(error) => (Vec::new(), error.details),
        };
        match status {
            200..=299 => Some(Ok(Registered::Placed(nodes_by_chunk(placements)))),
            412 => Some(Ok(Registered::HasOtherContent)),
            503 | 504 => None,
            _ => Some(Err(TransferError::Rejected(reason))),
        }
    };
    Ok(results.into_iter().map(result).collect())
}

/// Registers a file. `replaces` is the hash of the version that it may replace; `None` for any.
pub(super) async fn register_alone(
    transfer: &Transfer,
    file: &HashedFile,
    replaces: Option<&str>,
) -> Result<Placements, TransferError> {
    loop {
        let request = post(
            &["files", "register"],
            &describe(file, replaces),
            transfer.new_key(),
        )?;
        match transfer.ask(&request).await {
            Err(ClientError::Rejected { reason, .. }) if awaits_deletion(transfer, &reason) => {
                sleep(RETRY_DELAY).await
            }
            response => {
                return Ok(nodes_by_chunk(
                    response?.read::<RegisterFileResponse>()?.chunk_placements,
                ));
            }
        }
    }
}

/// Returns the hash of a file that exists; empty if it was deleted.
pub(super) async fn current_hash(transfer: &Transfer, id: &str) -> Result<String, TransferError> {
    Ok(transfer
        .file(id)
        .await?
        .map(|file| file.file_hash)
        .unwrap_or_default())
}

/// Returns the time since when a file has had this content without interruption; `None` if it does not have it.
pub(super) async fn registered_at(
    transfer: &Transfer,
    file: &HashedFile,
) -> Result<Option<i64>, TransferError> {
    let found = transfer.file(&file.id).await?;
    Ok(found
        .filter(|found| found.file_hash == file.hash)
        .map(|found| found.created_at))
}

/// Returns true if the coordinator knows that a file cannot be read. Older ones cannot tell.
pub(super) async fn is_unreadable(transfer: &Transfer, id: &str) -> Result<bool, TransferError> {
    let request = Request::get(["fsck"]).query("prefix", id).query("limit", "1");
    let page = transfer.look_up::<List<FileHealth>>(&request).await?;
    let mut files = page.iter().flat_map(|page| &page.items);
    Ok(files.any(|file| file.file_id == id && matches!(file.health.as_str(), "unavailable" | "lost")))
}

/// Deletes a temporary file.
pub(super) async fn delete(transfer: &Transfer, id: &str) -> Result<(), TransferError> {
    let request = Request::delete(["files", id], RetrySafety::Idempotent);
    transfer.look_up::<Success>(&request).await?;
    Ok(())
}

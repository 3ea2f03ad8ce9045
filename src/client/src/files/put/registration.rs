//! Registers files and learns which nodes should store their chunks.

use std::collections::{HashMap, VecDeque};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::local_files::HashedFile;
use crate::TransferError;
use crate::files::transfer::{CHUNKS_HTTP, Transfer};
use crate::{ClientError, Request, RetrySafety, StatusCode};

/// Maximum number of chunks in one request, so that it is not too large. A single file may have more.
const MAX_CHUNKS: usize = 5_000;

/// Maximum time for which files are registered again that no leader could take.
const RETRY_TIME: Duration = Duration::from_secs(60);
const RETRY_DELAY: Duration = Duration::from_millis(500);

/// Nodes by chunk.
pub(super) type Placements = HashMap<String, Vec<String>>;

/// Result of the registration of a file.
pub(super) enum Registered {
    /// The chunks belong on these nodes.
    Placed(Placements),
    /// The file exists with other content. Nothing was changed.
    HasOtherContent,
}

#[derive(Serialize)]
struct ChunkRegistration<'a> {
    chunk_id: &'a str,
    hash: &'a str,
    size: u64,
    index: usize,
}

#[derive(Serialize)]
struct FileRegistration<'a> {
    file_id: &'a str,
    file_name: &'a str,
    file_size: u64,
    file_hash: &'a str,
    chunks: Vec<ChunkRegistration<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    replaces: Option<&'a str>,
    required_capability: &'static str,
}

#[derive(Deserialize)]
struct Results {
    results: Vec<FileResult>,
}

#[derive(Deserialize)]
struct FileResult {
    status: u16,
    #[serde(flatten)]
    response: Response,
}

#[derive(Deserialize)]
struct Response {
    #[serde(default)]
    chunk_placements: Vec<Placement>,
    message: Option<String>,
    details: Option<String>,
}

#[derive(Deserialize)]
struct Placement {
    chunk_id: String,
    #[serde(default)]
    target_nodes: Vec<String>,
}

#[derive(Deserialize)]
struct FileResponse {
    file_info: FileInfo,
}

#[derive(Deserialize)]
struct FileInfo {
    file_hash: String,
}

impl<'a> FileRegistration<'a> {
    /// Describes a file. Equal chunks have the same id.
    fn new(file: &'a HashedFile, replaces: Option<&'a str>) -> Self {
        let chunk = |(index, chunk): (usize, &'a super::local_files::LocalChunk)| ChunkRegistration {
            chunk_id: &chunk.hash,
            hash: &chunk.hash,
            size: chunk.size,
            index,
        };
        Self {
            file_id: &file.id,
            file_name: &file.name,
            file_size: file.size,
            file_hash: &file.hash,
            chunks: file.chunks.iter().enumerate().map(chunk).collect(),
            replaces,
            required_capability: CHUNKS_HTTP,
        }
    }
}

impl From<Vec<Placement>> for Registered {
    fn from(placements: Vec<Placement>) -> Self {
        Self::Placed(nodes_by_chunk(placements))
    }
}

fn nodes_by_chunk(placements: Vec<Placement>) -> Placements {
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
        .map(|file| FileRegistration::new(file, Some("")))
        .collect();
    let request = post(transfer, &["files"], &json!({ "files": files }))?;
    let Results { results } = transfer.ask(&request).await?.read()?;
    let result = |FileResult { status, response }: FileResult| {
        let reason = response.message.or(response.details).unwrap_or_default();
        match status {
            200..=299 => Some(Ok(response.chunk_placements.into())),
            412 => Some(Ok(Registered::HasOtherContent)),
            503 | 504 => None,
            _ => Some(Err(TransferError::Rejected(reason))),
        }
    };
    Ok(results.into_iter().map(result).collect())
}

fn post<'r>(
    transfer: &Transfer,
    path: &[&'r str],
    body: &impl Serialize,
) -> Result<Request<'r>, ClientError> {
    let retry_safety = transfer.new_key();
    Request::post(path, body, retry_safety).map_err(|error| ClientError::InvalidResponse {
        url: "this request".to_owned(),
        problem: error.to_string(),
    })
}

/// Registers a file. `replaces` is the hash of the version that it may replace; `None` for any.
pub(super) async fn register_alone(
    transfer: &Transfer,
    file: &HashedFile,
    replaces: Option<&str>,
) -> Result<Placements, TransferError> {
    let request = post(
        transfer,
        &["files", "register"],
        &FileRegistration::new(file, replaces),
    )?;
    let response: Response = transfer.ask(&request).await?.read()?;
    Ok(nodes_by_chunk(response.chunk_placements))
}

/// Returns the hash of a file that exists; empty if it was deleted.
pub(super) async fn current_hash(transfer: &Transfer, id: &str) -> Result<String, TransferError> {
    match transfer.ask(&Request::get(["files", id])).await {
        Ok(response) => Ok(response.read::<FileResponse>()?.file_info.file_hash),
        Err(ClientError::Rejected {
            status: StatusCode::NOT_FOUND,
            ..
        }) => Ok(String::new()),
        Err(error) => Err(error.into()),
    }
}

/// Deletes a temporary file.
pub(super) async fn delete(transfer: &Transfer, id: &str) -> Result<(), TransferError> {
    let request = Request::delete(["files", id], RetrySafety::Idempotent);
    match transfer.ask(&request).await {
        Ok(_)
        | Err(ClientError::Rejected {
            status: StatusCode::NOT_FOUND,
            ..
        }) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

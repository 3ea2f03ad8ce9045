//! Stores files in a cluster that has no uploads yet, as during an upgrade.
//!
//! There, a file is registered first, and its chunks are sent afterwards. That would destroy the old content of a replaced file
//! before the new content is safe. So the new chunks are first stored as a temporary file.

use std::collections::HashMap;
use std::sync::Arc;

use tokio::time::{Instant, sleep};
use zephyrfs_proto::capability::CHUNKS_HTTP;
use zephyrfs_proto::coordinator::{ChunkTargets, UploadLimits};
use zephyrfs_proto::rest::{ChunkMetadata, RegisterFileRequest, WholeNumber};

use super::content::HashedFile;
use super::retry::{RETRY_DELAY, WAITING_TIME};
use super::sender::Plan;
use super::upload::Upload;
use super::writer::Writer;
use crate::files::DetailedError;

use crate::{Cause, Outcome};

/// Such a cluster does not tell its limits.
pub(super) const LIMITS: UploadLimits = UploadLimits {
    max_file_size: i64::MAX,
    max_chunk_size: 32 << 20,
    max_chunks: 1 << 20,
    // A registration makes its own requests, so any number of files can pass a step together.
    max_files: i64::MAX,
    can_compose: false,
    can_keep_attributes: false,
    takes_vouchers: false,
    requires_encryption: false,
    is_public: false,
    is_public_if_encrypted: false,
    quota: None,
    max_file_id_length: i64::MAX,
    timeout_seconds: u32::MAX as i64,
};

/// Nor does it choose a durability.
const DEFAULT_DURABILITY: usize = 2;

/// Registers the file of an upload, and sends its chunks.
pub(super) async fn store(upload: &mut Upload<'_>) -> Result<Outcome, DetailedError> {
    let writer = upload.writer;
    let api = &writer.transfer.api;
    let stored = api.file(&upload.file.id).await?;
    let stored_hash = stored.map(|stored| stored.file_hash);
    let outcome = match &stored_hash {
        None => Outcome::New,
        Some(hash) if *hash == upload.file.hash => Outcome::Unchanged,
        Some(_) => Outcome::Replaced,
    };

    let mut temporary_id = None;
    if outcome == Outcome::Replaced {
        let mut temporary = Upload::new(writer, temporary_copy(&upload.file));
        temporary.plan = register(writer, &temporary.file, None).await?;
        temporary.send_as_planned().await?;
        temporary_id = Some(temporary.file.id);
    }
    // Only the temporary file protects the chunks, and another command may have replaced it. So the nodes confirm them again.
    upload.plan = register(writer, &upload.file, Some(stored_hash.unwrap_or_default())).await?;
    upload.send_as_planned().await?;
    if let Some(id) = temporary_id {
        api.discard_file(&id).await?;
    }
    Ok(outcome)
}

/// The id of the copy depends only on that of the file, so interrupted commands leave at most one.
fn temporary_copy(file: &HashedFile) -> HashedFile {
    let mut copy = file.clone();
    copy.id = format!("put-{}", &blake3::hash(file.id.as_bytes()).to_hex()[..32]);
    copy.name = format!("{} (being replaced)", file.name);
    copy
}

/// Registers a file. `replaces` is the hash of the version that it may replace; `None` for any.
async fn register(
    writer: &Writer,
    file: &HashedFile,
    replaces: Option<String>,
) -> Result<Plan, DetailedError> {
    let chunks = file.chunks.iter().enumerate().map(|(index, chunk)| {
        let hash = chunk.hash.to_hex();
        ChunkMetadata::at(index, &hash, &hash, chunk.size)
    });
    let request = RegisterFileRequest {
        file_id: file.id.clone(),
        file_name: file.name.clone(),
        file_size: WholeNumber(file.size.cast_signed()),
        file_hash: file.hash.clone(),
        chunks: chunks.collect(),
        owner_node_id: None,
        replaces,
        required_capability: Some(CHUNKS_HTTP.to_owned()),
    };
    let deadline = Instant::now() + WAITING_TIME;
    let response = loop {
        match writer.transfer.api.register_file(&request).await {
            Err(error) if error.cause() == Some(Cause::ChunkBeingDeleted) && Instant::now() < deadline => {
                sleep(RETRY_DELAY).await;
            }
            response => break response?,
        }
    };
    let placements = response.chunk_placements.into_iter();
    let chunks = placements.map(|placement| ChunkTargets {
        stored: placement.target_nodes,
        ..ChunkTargets::default()
    });
    let plan = Plan {
        copies: writer.options.durability.unwrap_or(DEFAULT_DURABILITY),
        chunks: chunks.collect(),
        ..Plan::default()
    };
    complete_plan(writer, plan, &[]).await
}

/// Adds the addresses to the nodes of a registration, and any other nodes where these are too few.
pub(super) async fn complete_plan(
    writer: &Writer,
    mut plan: Plan,
    avoid: &[String],
) -> Result<Plan, DetailedError> {
    let nodes = writer.transfer.current_nodes().await?;
    let usable: Vec<_> = nodes
        .all()
        .filter(|node| node.is_active && !avoid.contains(&node.id))
        .collect();
    let addresses: HashMap<_, _> = usable
        .iter()
        .map(|node| (node.id.clone(), node.address.clone()))
        .collect();
    for ChunkTargets { stored, assigned, .. } in &mut plan.chunks {
        let reachable = stored.iter().filter(|id| addresses.contains_key(*id)).count();
        let missing = plan.copies.saturating_sub(reachable);
        let others = usable.iter().filter(|node| !stored.contains(&node.id));
        *assigned = others.take(missing).map(|node| node.id.clone()).collect();
    }
    plan.addresses = Arc::new(addresses);
    Ok(plan)
}

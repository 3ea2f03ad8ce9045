//! Stores files in a cluster that has no uploads yet, as during an upgrade.
//!
//! A new file is registered before its chunks are sent. One with other content keeps that until the new content is stored, whose
//! chunks belong to a temporary file until then.

use std::collections::HashMap;
use std::sync::Arc;

use tokio::time::{Instant, sleep};
use zephyrfs_proto::coordinator::{ChunkTargets, UploadLimits};
use zephyrfs_proto::rest::{ChunkMetadata, RegisterFileRequest, RegisterFileResponse, Success, WholeNumber};

use super::Uploads;
use super::content::HashedFile;
use super::protocol::{Plan, RETRY_DELAY};
use super::upload::WAITING_TIME;
use crate::calls::post;
use crate::files::Outcome;
use crate::files::transfer::CHUNKS_HTTP;
use crate::{ClientError, Request, RetrySafety, TransferError};

/// Such a cluster does not tell its limits.
pub(super) const LIMITS: UploadLimits = UploadLimits {
    max_file_size: i64::MAX,
    max_chunk_size: 32 << 20,
    max_chunks: 1 << 20,
    max_files: 1,
    can_compose: false,
    requires_encryption: false,
    quota: None,
    max_file_id_length: i64::MAX,
    timeout_seconds: u32::MAX as i64,
};

impl Uploads {
    pub(super) async fn store_by_registration(&self, file: &HashedFile) -> Result<Outcome, TransferError> {
        let known = self.transfer.file(&file.id).await?.map(|known| known.file_hash);
        let outcome = match &known {
            None => Outcome::New,
            Some(hash) if *hash == file.hash => Outcome::Unchanged,
            Some(_) => Outcome::Replaced,
        };
        // Its id depends only on that of the file, so an interrupted command leaves at most one.
        let temporary = (outcome == Outcome::Replaced).then(|| {
            let mut temporary = file.clone();
            temporary.id = format!("put-{}", &blake3::hash(file.id.as_bytes()).to_hex()[..32]);
            temporary.name = format!("{} (being replaced)", file.name);
            temporary
        });
        if let Some(temporary) = &temporary {
            self.send_file(temporary, self.register(temporary, None).await?)
                .await?;
        }
        // Only the temporary file protects the chunks, and another command may have replaced it. So the nodes confirm them again.
        self.send_file(file, self.register(file, Some(known.unwrap_or_default())).await?)
            .await?;
        if let Some(temporary) = temporary {
            let request = Request::delete(["files", &temporary.id], RetrySafety::Idempotent);
            self.transfer.look_up::<Success>(&request).await?;
        }
        Ok(outcome)
    }

    /// Registers a file. `replaces` is the hash of the version that it may replace; `None` for any.
    async fn register(&self, file: &HashedFile, replaces: Option<String>) -> Result<Plan, TransferError> {
        let chunks = file.chunks.iter().enumerate().map(|(index, chunk)| {
            let hash = chunk.hash.to_hex();
            ChunkMetadata::at(index, &hash, &hash, chunk.size)
        });
        let body = RegisterFileRequest {
            file_id: file.id.clone(),
            file_name: file.name.clone(),
            file_size: WholeNumber(file.size.cast_signed()),
            file_hash: file.hash.clone(),
            chunks: chunks.collect(),
            owner_node_id: None,
            replaces,
            required_capability: Some(CHUNKS_HTTP.to_owned()),
        };
        let until = Instant::now() + WAITING_TIME;
        let response = loop {
            match self
                .transfer
                .ask(&post(&["files", "register"], &body, self.transfer.new_key())?)
                .await
            {
                // The status is that of a full network, and the text of these releases no longer changes.
                Err(ClientError::Rejected { reason, .. })
                    if reason.ends_with("retry when they are gone") && Instant::now() < until =>
                {
                    sleep(RETRY_DELAY).await;
                }
                response => break response?.read::<RegisterFileResponse>()?,
            }
        };
        let chunks = response
            .chunk_placements
            .into_iter()
            .map(|placement| ChunkTargets {
                stored: placement.target_nodes,
                ..ChunkTargets::default()
            });
        let plan = Plan {
            copies: if self.copies == 0 { 2 } else { self.copies as usize },
            chunks: chunks.collect(),
            ..Plan::default()
        };
        self.complete_plan(plan, &[]).await
    }

    /// Adds the addresses to the nodes of a registration, and any other nodes where these are too few.
    pub(super) async fn complete_plan(
        &self,
        mut plan: Plan,
        avoid: &[String],
    ) -> Result<Plan, TransferError> {
        let nodes = self.transfer.current_nodes().await?;
        let usable = nodes
            .all()
            .filter(|node| node.is_active && !avoid.contains(&node.id));
        let usable: Vec<_> = usable.collect();
        let addresses: HashMap<_, _> = usable
            .iter()
            .map(|node| (node.id.clone(), node.address.clone()))
            .collect();
        for ChunkTargets { stored, assigned, .. } in &mut plan.chunks {
            let missing = plan
                .copies
                .saturating_sub(stored.iter().filter(|id| addresses.contains_key(*id)).count());
            let others = usable.iter().filter(|node| !stored.contains(&node.id));
            *assigned = others.take(missing).map(|node| node.id.clone()).collect();
        }
        Ok(Plan {
            addresses: Arc::new(addresses),
            ..plan
        })
    }
}

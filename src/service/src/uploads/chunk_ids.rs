//! Frees a chunk id that only a deleted version still uses.

use std::time::Instant;

use zephyrfs_core::ReadSet;
use zephyrfs_core::command::{Author, DiscardFiles};
use zephyrfs_core::engine::Freshness;
use zephyrfs_core::gate::versions::gives_way;
use zephyrfs_core::id::{ChunkId, FileId};

use super::Uploads;
use crate::base::{Scope, ServiceError};

impl Uploads {
    /// Discards a deleted version that keeps a file from giving a chunk id other content, as it could before deleted files were
    /// kept. Returns false if there is none that [gives way](gives_way).
    pub(super) async fn free_chunk_id(
        &self,
        (file, scope): (&FileId, &Scope),
        chunk: &ChunkId,
        deadline: Option<Instant>,
    ) -> Result<bool, ServiceError> {
        let reads = ReadSet {
            chunks: vec![chunk.clone()],
            sharers: Some(Vec::new()),
            ..ReadSet::default()
        };
        let view = self
            .base
            .view("the conflicting chunk", reads, Freshness::default(), deadline)
            .await?
            .value;
        let Some(row) = view.chunks.get(chunk) else {
            return Ok(false);
        };
        let holder = match &row.home {
            Some(home) if home == file => view.first_sharer(chunk).map(|(sharer, _)| sharer),
            home => home.as_ref(),
        };
        let Some(version) = holder else {
            return Ok(false);
        };
        let reads = ReadSet {
            files: vec![version.clone()],
            file_policies: vec![version.clone()],
            ..ReadSet::default()
        };
        let rules = self
            .base
            .view("the conflicting version", reads, Freshness::default(), deadline)
            .await?
            .value;
        // Only who could have replaced the file may end its version.
        let is_limited = scope.author() != Author::Trusted && scope.is_enforced();
        let may_replace = || {
            scope.shows(version.parts().0) && scope.author().check(version, rules.files.get(version)).is_ok()
        };
        if !gives_way(version, file, (chunk, row), &rules) || is_limited && !may_replace() {
            return Ok(false);
        }
        let command = DiscardFiles {
            files: vec![version.clone()],
            lifetimes: None,
        };
        self.base.propose(command, None, deadline).await?;
        Ok(true)
    }
}

//! Finds the nodes of many small files with one request.
//!
//! The only chunk of a small file usually has the hash of the file as its id. Then a list of files tells everything but the nodes.

use blake3::Hash;
use zephyrfs_api_client::ClientError;
use zephyrfs_proto::coordinator::{
    ChunkRecord, FileAttributes, FileRecord, FileSummary, FindChunksRequest, FoundChunk,
};

use super::Downloads;

/// Files in one request.
pub(super) const LOOKUPS: usize = 250;

/// A file in the list of a folder.
pub(super) struct ListedFile {
    pub(super) id: String,
    pub(super) attributes: Option<FileAttributes>,
    size: i64,
    only_chunk: Option<Hash>,
}

impl ListedFile {
    pub(super) fn of(summary: FileSummary, attributes: Option<FileAttributes>) -> Self {
        let only_chunk = if summary.hash_is_chunk_id {
            Hash::from_hex(&summary.file_hash).ok()
        } else {
            None
        };
        Self {
            only_chunk,
            id: summary.file_id,
            size: summary.file_size,
            attributes,
        }
    }

    fn record(&self, hash: Hash, found: FoundChunk) -> FileRecord {
        let chunk = ChunkRecord {
            chunk_id: hash.to_string(),
            hash: hash.to_string(),
            size: self.size,
            stored_at_nodes: found.node_ids,
            shards: found.shards,
            ..ChunkRecord::default()
        };
        FileRecord {
            file_id: self.id.clone(),
            file_size: self.size,
            file_hash: hash.to_string(),
            attributes: self.attributes.clone(),
            chunks: vec![chunk],
            ..FileRecord::default()
        }
    }
}

impl Downloads {
    /// Adds the record to each file that needs no request of its own.
    pub(super) async fn locate(&self, files: Vec<ListedFile>) -> Vec<(ListedFile, Option<FileRecord>)> {
        let hashes = files.iter().filter_map(|file| file.only_chunk);
        let found = self
            .find_chunks(hashes.map(|hash| hash.to_string()).collect())
            .await;
        let found = found.unwrap_or_else(|error| {
            tracing::debug!(%error, "Cannot look up several chunks; each file is looked up by itself");
            Vec::new()
        });
        let mut found = found.into_iter();
        let with_record = |file: ListedFile| {
            let record = file.only_chunk.and_then(|hash| {
                let chunk = found.next().filter(|chunk| !chunk.node_ids.is_empty())?;
                Some(file.record(hash, chunk))
            });
            (file, record)
        };
        files.into_iter().map(with_record).collect()
    }

    async fn find_chunks(&self, chunk_ids: Vec<String>) -> Result<Vec<FoundChunk>, ClientError> {
        if chunk_ids.is_empty() {
            return Ok(Vec::new());
        }
        let body = FindChunksRequest {
            chunk_ids,
            skip_forbidden: true,
        };
        Ok(self.transfer().api.find_chunks(&body).await?.results)
    }
}

//! Finds the nodes of many small files with one request.
//!
//! The only chunk of a small file usually has the hash of the file as its id. Then a list of files tells everything but the nodes.
//! The hash of an encrypted file does not name its chunk, so such files are looked up together instead.

use std::collections::HashMap;

use blake3::Hash;
use zephyrfs_api_client::ClientError;
use zephyrfs_cipher::cluster_key_id_of;
use zephyrfs_proto::coordinator::{
    ChunkRecord, FileAttributes, FileRecord, FileSummary, FindChunksRequest, FoundChunk,
};

use zephyrfs_proto::rest::SoughtFile;

use super::Downloads;
use crate::catalog::batches::find_first_files;
use crate::content::attributes::Kind;

/// Files in one request.
pub(super) const LOOKUPS: usize = 250;

/// A file in the list of a folder.
pub(super) struct ListedFile {
    pub(super) id: String,
    pub(super) attributes: Option<FileAttributes>,
    size: i64,
    only_chunk: Option<Hash>,
    /// Its hash, if it has a key of the cluster.
    seal: Option<String>,
    is_small: bool,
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
            is_small: summary.chunk_count <= 1,
            seal: Some(summary.file_hash).filter(|hash| cluster_key_id_of(hash).is_some()),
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
        let mut encrypted = self.find_encrypted(&files).await.unwrap_or_else(|error| {
            tracing::debug!(%error, "Cannot look up several files; each is looked up by itself");
            HashMap::new()
        });
        let with_record = |file: ListedFile| {
            let record = file.only_chunk.and_then(|hash| {
                let chunk = found.next().filter(|chunk| !chunk.node_ids.is_empty())?;
                Some(file.record(hash, chunk))
            });
            let record = record.or_else(|| encrypted.remove(&file.id));
            (file, record)
        };
        files.into_iter().map(with_record).collect()
    }

    /// Caches the keys of the files that have one of the cluster, and returns the records of the small ones by their ids.
    async fn find_encrypted(&self, files: &[ListedFile]) -> Result<HashMap<String, FileRecord>, ClientError> {
        let mut sealed = Vec::new();
        let mut sought = Vec::new();
        for file in files {
            let Some(seal) = &file.seal else { continue };
            sealed.push((file.id.as_str(), seal.as_str()));
            if file.is_small && self.moment.is_none() {
                sought.push(SoughtFile {
                    file_id: file.id.clone(),
                    version: String::new(),
                });
            }
        }
        self.transfer().keys_to_read(&sealed).await?;
        if sought.is_empty() {
            return Ok(HashMap::new());
        }
        let found = find_first_files(&self.transfer().api, sought.into_iter()).await?;
        // The lookup of a single file explains what has happened to the others.
        let records = found.into_iter().flatten();
        let regular = records.filter(|file| Kind::of(file.attributes.as_ref()) == Kind::File);
        Ok(regular.map(|file| (file.file_id.clone(), file)).collect())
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

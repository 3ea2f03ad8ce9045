//! Requests for shards.

use reqwest::{Method, StatusCode};
use zephyrfs_coding::Shard;

use super::{ChunkPart, Download, NodeClient, NodeError};
use crate::proofs::{CHALLENGE, Challenge};
use crate::shards::SHARD;

/// What a request wants of a shard.
#[doc(hidden)]
#[derive(Debug, Clone, Copy)]
pub enum ShardPart {
    /// Its bytes.
    Bytes,
    /// Its bytes, read from the disk instead of a cache.
    FromDisk,
    /// Its fingerprint for this seed.
    Fingerprint(Challenge),
    /// Only whether it exists.
    Presence,
}

impl NodeClient {
    /// Opens a shard of a chunk with this size.
    ///
    /// # Errors
    /// [`NodeError`]; 404 if the node does not have this shard.
    #[doc(hidden)]
    pub async fn get_shard(
        &self,
        address: &str,
        (chunk, size): (&str, u64),
        shard: Shard,
        part: ShardPart,
    ) -> Result<Download, NodeError> {
        let method = if matches!(part, ShardPart::Presence) {
            Method::HEAD
        } else {
            Method::GET
        };
        let mut request = self.request(method, address, chunk)?;
        let builder = request.builder.header(SHARD, shard.to_string());
        request.builder = match part {
            ShardPart::Bytes | ShardPart::Presence => builder,
            ShardPart::FromDisk => builder.header("cache-control", "no-cache"),
            ShardPart::Fingerprint(seed) => builder.header(CHALLENGE, seed.to_string()),
        };
        let watch = self.watch(address, shard.length(size));
        let response = self.send(address, request, &watch).await?;
        // A node without shards, or a proxy, ignores the header.
        if !response.headers().contains_key(SHARD) {
            return Err(NodeError::refused(
                address,
                StatusCode::NOT_IMPLEMENTED,
                "it does not send shards",
            ));
        }
        Ok(Download::new(address, response, watch, &ChunkPart::Whole))
    }
}

//! The response of a node that sends a chunk.

use bytes::Bytes;
use reqwest::header::CONTENT_LENGTH;
use reqwest::{Response, StatusCode};
use tokio::time::Instant;
use zephyrfs_tls::Dialed;

use super::NodeError;
use crate::proofs::{CHALLENGE, PROVEN_RANGE, ProvenRange};
use crate::stall::Watch;

/// The part of a chunk that a request wants, or that a response has.
#[derive(Debug, Clone, PartialEq, Eq)]
#[doc(hidden)]
pub enum ChunkPart {
    Whole,
    /// The rest from this offset on.
    From(u64),
    /// A proof, and then these leaves.
    Proven(ProvenRange),
}

impl ChunkPart {
    /// Returns the bytes of content that it has of a chunk with this size.
    #[doc(hidden)]
    pub fn size(&self, chunk_size: u64) -> u64 {
        match self {
            Self::Whole => chunk_size,
            Self::From(offset) => chunk_size.saturating_sub(*offset),
            Self::Proven(range) => range.bytes().end - range.bytes().start,
        }
    }
}

/// The content of a chunk as it arrives. The caller checks its hash.
#[derive(Debug)]
pub struct Download {
    address: String,
    response: Response,
    part: ChunkPart,
    watch: Watch,
    /// End of the last call. Until the next one, the node is not to blame.
    idle_since: Instant,
}

impl Download {
    pub(super) fn new(address: &str, response: Response, watch: Watch, asked: &ChunkPart) -> Self {
        let is_granted = match asked {
            ChunkPart::Whole => true,
            ChunkPart::From(_) => response.status() == StatusCode::PARTIAL_CONTENT,
            ChunkPart::Proven(_) => response.headers().contains_key(PROVEN_RANGE),
        };
        Self {
            address: address.to_owned(),
            response,
            part: if is_granted {
                asked.clone()
            } else {
                ChunkPart::Whole
            },
            watch,
            idle_since: Instant::now(),
        }
    }

    #[doc(hidden)]
    pub const fn part(&self) -> &ChunkPart {
        &self.part
    }

    /// Returns true if the body has a proof and a range instead of the whole chunk.
    #[doc(hidden)]
    pub const fn is_proven(&self) -> bool {
        matches!(self.part, ChunkPart::Proven(_))
    }

    /// Returns the node's answer to a challenge.
    #[doc(hidden)]
    pub fn answer(&self) -> Option<blake3::Hash> {
        blake3::Hash::from_hex(self.response.headers().get(CHALLENGE)?).ok()
    }

    /// Returns the `host:port` at which a node with several addresses was reached.
    pub fn reached_at(&self) -> Option<&str> {
        self.response
            .extensions()
            .get()
            .map(|Dialed(address)| address.as_str())
    }

    /// Returns the size that the node has announced.
    pub fn size(&self) -> Option<u64> {
        let header = self.response.headers().get(CONTENT_LENGTH)?;
        header.to_str().ok()?.parse().ok()
    }

    /// Returns the next part; `None` at the end.
    ///
    /// # Errors
    /// [`NodeError`] if the connection breaks, also if the node noticed that its copy is damaged.
    pub async fn next(&mut self) -> Result<Option<Bytes>, NodeError> {
        self.watch.excuse(self.idle_since.elapsed());
        let Some(received) = self.watch.run(self.response.chunk()).await else {
            return Err(NodeError::stalled(&self.address, self.watch.timeout));
        };
        let part = received.map_err(|error| NodeError::of_transport(&self.address, &error.into()))?;
        let length = part.as_ref().map_or(0, Bytes::len);
        self.watch.advance(length as u64);
        self.idle_since = Instant::now();
        Ok(part)
    }
}

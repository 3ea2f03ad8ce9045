//! The response of a node that sends a chunk.

use bytes::Bytes;
use reqwest::Response;
use reqwest::header::CONTENT_LENGTH;
use tokio::time::Instant;
use zephyrfs_tls::Dialed;

use super::NodeError;
use crate::stall::Watch;

/// The content of a chunk as it arrives. The caller checks its hash.
#[derive(Debug)]
pub struct Download {
    address: String,
    response: Response,
    watch: Watch,
    /// End of the last call. Until the next one, the node is not to blame.
    idle_since: Instant,
}

impl Download {
    pub(super) fn new(address: &str, response: Response, watch: Watch) -> Self {
        Self {
            address: address.to_owned(),
            response,
            watch,
            idle_since: Instant::now(),
        }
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
        let part = received.map_err(|error| NodeError::unreachable(&self.address, &error.into()))?;
        let length = part.as_ref().map_or(0, Bytes::len);
        self.watch.advance(length as u64);
        self.idle_since = Instant::now();
        Ok(part)
    }
}

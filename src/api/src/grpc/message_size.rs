//! Keeps messages within the size that clients accept.
//!
//! gRPC libraries reject responses above 4 MiB by default. A client that registers a file with many chunks must be able to
//! read it again, so large responses name fewer nodes.

use prost::Message;
use zephyrfs_proto::coordinator as wire;
use zephyrfs_service::{InvalidField, ServiceError};

use super::status::RpcResult;

/// Length of a long node id, and of everything in the description of a chunk except its texts.
const NODE_ID_LENGTH: usize = 64;
const CHUNK_OVERHEAD: usize = 24;

/// A response with lists that can be shortened.
pub(super) trait Shorten: Message {
    /// Shortens lists until the message has at most `max` bytes, as far as that is possible.
    fn shorten(&mut self, max: usize);
}

/// Shortens a response that is too large.
pub(super) fn fit<M: Shorten>(response: RpcResult<M>, max: usize) -> RpcResult<M> {
    let mut response = response?;
    if response.get_ref().encoded_len() > max {
        response.get_mut().shorten(max);
    }
    Ok(response)
}

/// Checks that the file can be read later in one message, with at least one node for each chunk.
///
/// # Errors
/// [`ServiceError::TooLarge`].
pub(super) fn check_readable(file: &wire::RegisterFileRequest, max: usize) -> Result<(), ServiceError> {
    let length = |chunk: &wire::ChunkMetadata| {
        chunk.chunk_id.len() + chunk.hash.len() + NODE_ID_LENGTH + CHUNK_OVERHEAD
    };
    let length: usize = file.chunks.iter().map(length).sum();
    if length <= max {
        return Ok(());
    }
    let problem = format!(
        "{} chunks do not fit in a message of {max} bytes when the file is read; use larger chunks, or raise \
         grpc.max_message_size here and the message limit of the clients",
        file.chunks.len()
    );
    Err(ServiceError::TooLarge(InvalidField::new("chunks", problem)))
}

/// Returns the number of chunks of uploads whose responses fit in a message, also when their file is read.
pub(super) const fn max_readable_chunks(max: usize) -> usize {
    // Id and hash have 64 digits each.
    max / (128 + NODE_ID_LENGTH + CHUNK_OVERHEAD)
}

/// Checks that the response to uploads fits in a message.
///
/// # Errors
/// [`ServiceError::TooLarge`].
pub(super) fn check_uploads(uploads: &[wire::NewUpload], max: usize) -> Result<(), ServiceError> {
    let (chunks, limit) = (
        uploads.iter().map(|upload| upload.chunks.len()).sum::<usize>(),
        max_readable_chunks(max),
    );
    if chunks <= limit {
        return Ok(());
    }
    let problem = format!(
        "must have at most {limit} chunks together, got {chunks}; use larger chunks, or several requests"
    );
    Err(ServiceError::TooLarge(InvalidField::new("uploads", problem)))
}

/// Removes the last nodes until `excess` bytes are saved.
fn remove_nodes(nodes: &mut Vec<wire::NodeStatus>, mut excess: usize) {
    while excess > 0
        && let Some(node) = nodes.pop()
    {
        excess = excess.saturating_sub(node.encoded_len());
    }
}

impl Shorten for wire::GetActiveNodesResponse {
    fn shorten(&mut self, max: usize) {
        let excess = self.encoded_len().saturating_sub(max);
        remove_nodes(&mut self.nodes, excess);
        self.total_nodes = i32::try_from(self.nodes.len()).unwrap_or(i32::MAX);
    }
}

impl Shorten for wire::GetNetworkStatusResponse {
    fn shorten(&mut self, max: usize) {
        let excess = self.encoded_len().saturating_sub(max);
        remove_nodes(&mut self.active_nodes, excess);
    }
}

/// Shortens the node lists of all chunks step by step, but keeps one node each.
fn shorten_lists<M: Message>(message: &mut M, max: usize, lists: impl Fn(&mut M) -> Vec<&mut Vec<String>>) {
    let longest = lists(message).iter().map(|nodes| nodes.len()).max();
    for length in (1..longest.unwrap_or(0)).rev() {
        lists(message)
            .into_iter()
            .for_each(|nodes| nodes.truncate(length));
        if message.encoded_len() <= max {
            return;
        }
    }
}

impl Shorten for wire::RegisterFileResponse {
    fn shorten(&mut self, max: usize) {
        shorten_lists(self, max, |response| {
            let placements = response.chunk_placements.iter_mut();
            placements.map(|placement| &mut placement.target_nodes).collect()
        });
    }
}

impl Shorten for wire::RegisterFilesResponse {
    fn shorten(&mut self, max: usize) {
        shorten_lists(self, max, |response| {
            let files = response
                .results
                .iter_mut()
                .flat_map(|result| &mut result.response);
            let placements = files.flat_map(|file| &mut file.chunk_placements);
            placements.map(|placement| &mut placement.target_nodes).collect()
        });
    }
}

impl Shorten for wire::GetFileInfoResponse {
    fn shorten(&mut self, max: usize) {
        // Without their names, clients get whole chunks from the nodes with shards.
        if self.encoded_len() > max {
            let chunks = self.file_info.iter_mut().flat_map(|file| &mut file.chunks);
            chunks.for_each(|chunk| chunk.shards.clear());
        }
        shorten_lists(self, max, |response| {
            let chunks = response.file_info.iter_mut().flat_map(|file| &mut file.chunks);
            chunks.map(|chunk| &mut chunk.stored_at_nodes).collect()
        });
    }
}

#[cfg(test)]
mod tests {
    use prost::Message as _;
    use tonic::Response;
    use zephyrfs_proto::coordinator as wire;

    use super::{check_readable, fit};

    const MAX: usize = 4 << 20;

    fn file(chunks: usize) -> wire::RegisterFileRequest {
        let chunk = |index| wire::ChunkMetadata {
            chunk_id: format!("{index:064x}"),
            hash: format!("{index:064x}"),
            size: 1 << 40,
            index,
        };
        wire::RegisterFileRequest {
            chunks: (0..i32::try_from(chunks).unwrap()).map(chunk).collect(),
            ..wire::RegisterFileRequest::default()
        }
    }

    #[test]
    #[ignore = "scripts/test slow"]
    fn every_accepted_file_fits_in_a_response() {
        let largest = (0..40_000)
            .rev()
            .step_by(100)
            .find(|count| check_readable(&file(*count), MAX).is_ok())
            .unwrap();
        assert!(largest > 15_000, "{largest}");
        let nodes = || (0..10).map(|node| format!("{node:064}")).collect::<Vec<_>>();
        let chunks = file(largest).chunks.into_iter().map(|chunk| wire::ChunkRecord {
            chunk_id: chunk.chunk_id,
            hash: chunk.hash,
            size: chunk.size,
            index: chunk.index,
            stored_at_nodes: nodes(),
            replication_count: 10,
            shards: Vec::new(),
        });
        let record = wire::FileRecord {
            chunks: chunks.collect(),
            ..wire::FileRecord::default()
        };
        let info = wire::GetFileInfoResponse {
            file_info: Some(record),
            ..wire::GetFileInfoResponse::default()
        };
        let info = fit(Ok(Response::new(info)), MAX).unwrap().into_inner();
        assert!(info.encoded_len() <= MAX);
        let chunks = info.file_info.unwrap().chunks;
        assert_eq!(chunks.len(), largest);
        assert!(chunks.iter().all(|chunk| !chunk.stored_at_nodes.is_empty()));
        let placements = chunks.into_iter().map(|chunk| wire::ChunkPlacement {
            chunk_id: chunk.chunk_id,
            target_nodes: nodes(),
            replication_factor: 10,
        });
        let registered = wire::RegisterFileResponse {
            chunk_placements: placements.collect(),
            ..wire::RegisterFileResponse::default()
        };
        let registered = fit(Ok(Response::new(registered)), MAX).unwrap().into_inner();
        assert!(registered.encoded_len() <= MAX);
        assert!(
            registered
                .chunk_placements
                .iter()
                .all(|one| !one.target_nodes.is_empty())
        );
    }

    #[test]
    fn node_lists_are_cut_to_fit() {
        let node = wire::NodeStatus {
            node_id: "n".repeat(64),
            ..wire::NodeStatus::default()
        };
        let active = wire::GetActiveNodesResponse {
            nodes: vec![node.clone(); 100_000],
            total_nodes: 100_000,
        };
        let active = fit(Ok(Response::new(active)), MAX).unwrap().into_inner();
        assert!(active.encoded_len() <= MAX && active.nodes.len() > 50_000);
        assert_eq!(active.total_nodes as usize, active.nodes.len());
        let status = wire::GetNetworkStatusResponse {
            active_nodes: vec![node; 100_000],
            ..wire::GetNetworkStatusResponse::default()
        };
        let status = fit(Ok(Response::new(status)), MAX).unwrap().into_inner();
        assert!(status.encoded_len() <= MAX && status.active_nodes.len() > 50_000);
    }
}

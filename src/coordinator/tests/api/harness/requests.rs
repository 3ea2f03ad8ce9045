//! Requests for the service and the APIs, and helpers for gRPC metadata.

use std::collections::HashMap;

use serde_json::Value;
use tonic::{Code, Request, Response, Status};
use zephyrfs_coordinator::service::{ChunkDescription, FileRegistration, NodeRegistration, RequestContext};
use zephyrfs_proto::coordinator as wire;

use crate::harness::calls::file_body;

/// Returns the registration of a node with 1 GB.
pub(crate) fn node(id: &str) -> NodeRegistration {
    NodeRegistration {
        node_id: id.to_owned(),
        addresses: vec![format!("{id}:9000")],
        storage_capacity: 1_000_000_000,
        ..NodeRegistration::default()
    }
}

/// Returns a heartbeat with the given uptime.
pub(crate) fn beat(id: &str, uptime_seconds: i64) -> wire::NodeHeartbeatRequest {
    wire::NodeHeartbeatRequest {
        node_id: id.to_owned(),
        stats: Some(wire::NodeStats {
            storage_used: 1_000,
            storage_available: 999_999_000,
            uptime_seconds,
            ..wire::NodeStats::default()
        }),
        connectivity: None,
    }
}

/// Returns the registration of a file with chunks of 1,000 bytes. Hashes are derived from the ids.
pub(crate) fn file(id: &str, chunks: &[&str]) -> FileRegistration {
    FileRegistration {
        file_id: id.to_owned(),
        file_name: format!("{id}.bin"),
        file_size: 1_000 * chunks.len() as i64,
        file_hash: format!("hash of {id}"),
        chunks: (0..)
            .zip(chunks)
            .map(|(index, chunk)| ChunkDescription {
                chunk_id: (*chunk).to_owned(),
                hash: format!("hash of {chunk}"),
                size: 1_000,
                index,
            })
            .collect(),
        owner_node_id: String::new(),
        replaces: None,
        required_capability: String::new(),
    }
}

/// Returns a request context with an idempotency key.
pub(crate) fn keyed(key: &str) -> RequestContext {
    RequestContext {
        idempotency_key: Some(key.to_owned()),
        ..RequestContext::default()
    }
}

pub(crate) fn plain() -> RequestContext {
    RequestContext::default()
}

pub(crate) fn owned(texts: &[&str]) -> Vec<String> {
    texts.iter().map(|&text| text.to_owned()).collect()
}

pub(crate) fn update(chunk: &str, nodes: &[&str], operation: &str) -> wire::UpdateChunkLocationsRequest {
    wire::UpdateChunkLocationsRequest {
        chunk_id: chunk.to_owned(),
        node_ids: owned(nodes),
        operation: operation.to_owned(),
        hash: String::new(),
    }
}

/// Like [`file`], as a gRPC message.
pub(crate) fn wire_file(id: &str, chunks: &[&str]) -> wire::RegisterFileRequest {
    wire::RegisterFileRequest {
        file_id: id.to_owned(),
        file_name: format!("{id}.bin"),
        file_size: 1_000 * chunks.len() as i64,
        file_hash: format!("hash of {id}"),
        chunks: (0..).zip(chunks).map(|(index, id)| chunk(id, index)).collect(),
        owner_node_id: "owner".to_owned(),
        ..wire::RegisterFileRequest::default()
    }
}

/// Like [`wire_file`], with a number of distinct chunks.
pub(crate) fn large_wire_file(id: &str, count: usize) -> wire::RegisterFileRequest {
    let names: Vec<_> = (0..count).map(|number| format!("{id}{number}")).collect();
    wire_file(id, &names.iter().map(String::as_str).collect::<Vec<_>>())
}

/// Like [`file`], as a REST body.
pub(crate) fn json_file(id: &str, chunks: &[&str]) -> Value {
    file_body(&wire_file(id, chunks))
}

pub(crate) fn file_request(id: &str) -> wire::GetFileInfoRequest {
    wire::GetFileInfoRequest { file_id: id.into() }
}

pub(crate) fn node_request(id: &str) -> wire::GetNodeRequest {
    wire::GetNodeRequest { node_id: id.into() }
}

pub(crate) fn watch_request(after: Option<u64>) -> wire::WatchRequest {
    wire::WatchRequest {
        after,
        ..wire::WatchRequest::default()
    }
}

/// Returns the registration of a node with 1 GB.
pub(crate) fn registration(id: &str) -> wire::RegisterNodeRequest {
    wire::RegisterNodeRequest {
        node_id: id.to_owned(),
        addresses: vec![format!("{id}:9000")],
        storage_capacity: 1_000_000_000,
        capabilities: HashMap::from([("zone".to_owned(), "z1".to_owned())]),
    }
}

/// Returns a chunk of 1,000 bytes.
pub(crate) fn chunk(id: &str, index: i32) -> wire::ChunkMetadata {
    wire::ChunkMetadata {
        chunk_id: id.to_owned(),
        hash: format!("hash of {id}"),
        size: 1_000,
        index,
    }
}

/// Returns the applied index from the metadata of a response.
pub(crate) fn index_of<T>(response: &Response<T>) -> u64 {
    let index = response
        .metadata()
        .get("applied-index")
        .expect("the response must contain its index");
    index.to_str().unwrap().parse().unwrap()
}

/// Returns a request with metadata.
pub(crate) fn with<T>(message: T, metadata: &[(&'static str, &str)]) -> Request<T> {
    let mut request = Request::new(message);
    for (name, value) in metadata {
        request.metadata_mut().insert(*name, value.parse().unwrap());
    }
    request
}

/// Asserts that a request failed because of an invalid field.
pub(crate) fn assert_invalid<T>(result: Result<Response<T>, Status>, field: &str) {
    let status = result.err().expect(field);
    assert_eq!(status.code(), Code::InvalidArgument, "{status}");
    assert!(status.message().starts_with(&format!("{field}: ")), "{status}");
}

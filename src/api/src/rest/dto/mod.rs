//! JSON types of requests and responses, and their conversion to and from the types of the service.
//!
//! Responses with the same fields in both APIs are messages of `coordinator.proto`, listed in `proto/build.rs`.
//!
//! Field names are part of the API. Optional fields of a request can be omitted or null. Limits of values are described
//! in [`bounded`] and enforced by the service. Names and comments of types and fields become the OpenAPI description.

mod admin;
mod bounded;
mod chunk;
mod cluster;
mod deletion;
mod drain;
mod error;
mod file_list;
mod file_registration;
mod heartbeat;
mod list;
mod network;
mod node;
mod node_registration;
mod node_state;
mod repair;
mod success;
mod task;
mod time;
mod token;
mod watch;
mod welcome;
mod why;

pub(super) use admin::{BackupResponse, CleanupResponse, DatabaseStatsResponse};
pub(super) use bounded::{
    AnyVersion, BatchIdempotencyKey, ChangeKindWord, FileTag, Id, IdempotencyKey, NamedChunkCount, NodeIds,
    NodeStatusWord, OptionalId, PageLimit, PageToken, Span, TaskPageToken, TaskStateWord, fill_in,
};
pub(super) use chunk::{ChunkExplanation, UpdateChunkLocationsRequest};
pub(super) use cluster::{ClusterStatus, ResizeRequest, TransferLeaderRequest};
pub(super) use deletion::DeletionRecord;
pub(super) use drain::{DrainRecord, DrainRequest};
pub(super) use error::ErrorBody;
pub(super) use file_list::FileItem;
pub(super) use file_registration::{
    ChunkMetadata, RegisterFileBody, RegisterFileRequest, RegisterFileResult, RegisterFilesRequest,
    RegisterFilesResponse,
};
pub(super) use heartbeat::{NodeHeartbeatRequest, NodeHeartbeatResponse};
pub(super) use list::List;
pub(super) use network::{GetNetworkStatusResponse, NetworkStatsResponse};
pub(super) use node::NodeRecord;
pub(super) use node_registration::{RegisterNodeRequest, UnregisterNodeRequest};
pub(super) use node_state::MaintenanceRequest;
pub(super) use repair::{ReleaseRepairResponse, RepairRecord};
pub(super) use success::{Success, SuccessOrError};
pub(super) use task::TaskRecord;
pub(super) use token::{CreateTokenRequest, CreatedToken, TokenRecord};
pub(super) use watch::{EventForm, WatchData, WatchError, WatchEvent};
pub(super) use welcome::Welcome;
pub(super) use why::WhyAnswer;
pub(super) use zephyrfs_proto::coordinator::{
    ChunkDetails, FindChunkLocationsResponse, GetActiveNodesResponse, GetFileInfoResponse, NodeStateResponse,
    RegisterFileResponse, RegisterNodeResponse,
};

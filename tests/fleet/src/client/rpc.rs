//! Maps each request type to its RPC and response type, and detects refusals.

use std::future::Future;

use tonic::transport::Channel;
use tonic::{Request, Response, Status};
use zephyrfs_proto::coordinator::coordinator_service_client::CoordinatorServiceClient;
use zephyrfs_proto::coordinator::{
    FindChunkLocationsRequest, FindChunkLocationsResponse, NodeHeartbeatRequest, NodeHeartbeatResponse,
    RegisterFileRequest, RegisterFileResponse, RegisterFilesRequest, RegisterFilesResponse,
    RegisterNodeRequest, RegisterNodeResponse, ReportChunksRequest, ReportChunksResponse,
    UpdateChunkLocationsRequest, UpdateChunkLocationsResponse,
};

use crate::operation::Operation;

/// A request message of an RPC.
pub trait Rpc: Send + Sized {
    /// Response message.
    type Reply: Send;
    /// Operation of the RPC.
    const OPERATION: Operation;

    /// Sends the request.
    fn send(
        client: CoordinatorServiceClient<Channel>,
        request: Request<Self>,
    ) -> impl Future<Output = Result<Response<Self::Reply>, Status>> + Send;

    /// Returns the message of a response with `success = false`, or `None` for a success.
    fn refusal(reply: &Self::Reply) -> Option<&str>;
}

macro_rules! rpc {
    ($operation:ident, $request:ty, $reply:ty, $method:ident) => {
        impl Rpc for $request {
            type Reply = $reply;
            const OPERATION: Operation = Operation::$operation;

            async fn send(
                mut client: CoordinatorServiceClient<Channel>,
                request: Request<Self>,
            ) -> Result<Response<$reply>, Status> {
                client.$method(request).await
            }

            fn refusal(reply: &$reply) -> Option<&str> {
                (!reply.success).then_some(reply.message.as_str())
            }
        }
    };
}

rpc!(
    RegisterNode,
    RegisterNodeRequest,
    RegisterNodeResponse,
    register_node
);
rpc!(
    NodeHeartbeat,
    NodeHeartbeatRequest,
    NodeHeartbeatResponse,
    node_heartbeat
);
rpc!(
    RegisterFile,
    RegisterFileRequest,
    RegisterFileResponse,
    register_file
);
rpc!(
    UpdateChunkLocations,
    UpdateChunkLocationsRequest,
    UpdateChunkLocationsResponse,
    update_chunk_locations
);
rpc!(
    FindChunkLocations,
    FindChunkLocationsRequest,
    FindChunkLocationsResponse,
    find_chunk_locations
);

rpc!(
    ReportChunks,
    ReportChunksRequest,
    ReportChunksResponse,
    report_chunks
);

impl Rpc for RegisterFilesRequest {
    type Reply = RegisterFilesResponse;
    const OPERATION: Operation = Operation::RegisterFiles;

    async fn send(
        mut client: CoordinatorServiceClient<Channel>,
        request: Request<Self>,
    ) -> Result<Response<RegisterFilesResponse>, Status> {
        client.register_files(request).await
    }

    /// Returns the message of the first file that is not registered.
    fn refusal(reply: &RegisterFilesResponse) -> Option<&str> {
        let failed = reply.results.iter().find(|result| result.code != 0)?;
        let message = failed.response.as_ref().map(|response| response.message.as_str());
        Some(message.unwrap_or_default())
    }
}

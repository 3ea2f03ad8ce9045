//! Response messages of `coordinator.proto`. The REST API sends some of them as JSON.

use zephyrfs_proto::coordinator as wire;

/// A response to a successful request.
pub trait ResponseMessage<T> {
    /// Builds the response from a result of the service.
    fn success(value: T) -> Self;
}

/// A response that can report a domain error, in its fields `success` and `message`.
pub trait RejectionMessage {
    /// Builds the response to a request that failed with a domain error.
    fn rejection(message: String) -> Self;
}

macro_rules! rejection_messages {
    ($($name:ident)*) => {
        $(impl RejectionMessage for wire::$name {
            fn rejection(message: String) -> Self {
                Self { message, ..Self::default() }
            }
        })*
    };
}

rejection_messages! {
    CheckStopResponse
    ClusterChangeResponse
    DeleteFileResponse
    ExplainChunkResponse
    FindChunkLocationsResponse
    GetChunkResponse
    GetDrainStatusResponse
    GetFileInfoResponse
    GetNodeResponse
    NodeHeartbeatResponse
    NodeStateResponse
    RegisterFileResponse
    RegisterNodeResponse
    ReportChunksResponse
    ReportInventoryResponse
    UnregisterNodeResponse
    UpdateChunkLocationsResponse
    WhyResponse
}

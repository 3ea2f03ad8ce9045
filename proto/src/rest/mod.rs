//! JSON bodies of the REST API. Names and comments of types and fields become the OpenAPI description.
//!
//! Responses with the same fields in both APIs are messages of `coordinator.proto`, marked `// JSON`. Optional fields
//! of a request can be omitted or null. In responses, `#[serde(default)]` lets clients read servers of other versions,
//! and `#[schema(required)]` documents that this version always sends the field.

#![allow(
    missing_docs,
    reason = "fields whose names say everything have no description"
)]

mod batches;
pub mod bounded;
mod changes;
mod cluster;
mod common;
mod files;
mod in_place;
mod keys;
mod monitoring;
mod nodes;
mod repair;
mod sharing;
mod transfers;
mod users;
mod values;
mod versions;

pub use batches::*;
pub use changes::*;
pub use cluster::*;
pub use common::*;
pub use files::*;
pub use in_place::*;
pub use keys::*;
pub use monitoring::*;
pub use nodes::*;
pub use repair::*;
pub use sharing::*;
pub use transfers::*;
pub use users::*;
pub use values::{Object, WholeNumber};
pub use versions::*;

pub use crate::coordinator::{
    CheckStopResponse, ChunkDetails, DataSummary, FileHealth, FindChunkLocationsResponse,
    GetActiveNodesResponse, GetFileInfoResponse, HealthAnswer, NodeStateResponse, Problem,
    RegisterFileResponse, RegisterNodeResponse,
};

#[cfg(test)]
mod tests {
    use serde_json::json;

    use crate::coordinator::CreateInvitationRequest;

    /// Coordinators refuse unknown fields in this request.
    #[test]
    fn invitation_without_sleep_has_only_the_fields_of_0_18() {
        let sent = serde_json::to_value(CreateInvitationRequest::default()).unwrap();
        assert_eq!(
            sent,
            json!({"valid_for": "", "uses": 0, "zone": "", "node_id": ""})
        );
    }
}

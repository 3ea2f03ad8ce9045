//! Registration of nodes.

use std::collections::BTreeMap;

use serde::Deserialize;
use utoipa::ToSchema;
use zephyrfs_service::{NodeRegistration, NodeRemoval};

use super::bounded::{Addresses, ByteCount, Capabilities, OptionalId, Reason};
use crate::rest::number::WholeNumber;
use crate::rest::object::null_or_list;

/// A node to register, or to register again.
#[derive(Debug, Deserialize, ToSchema)]
#[schema(examples(json!({
    "node_id": "node-1",
    "addresses": ["10.0.0.1:7000"],
    "storage_capacity": 1_000_000_000_000_u64,
    "capabilities": {"zone": "zone-1"},
})))]
pub(in crate::rest) struct RegisterNodeRequest {
    /// Id of the node. If omitted or empty, an id of 32 hex digits is assigned.
    #[schema(value_type = Option<OptionalId>)]
    node_id: Option<String>,
    /// Addresses of the node. Clients get the first one.
    #[serde(deserialize_with = "null_or_list")]
    #[schema(value_type = Option<Addresses>, required)]
    addresses: Vec<String>,
    /// Storage capacity in bytes.
    #[schema(value_type = ByteCount)]
    storage_capacity: WholeNumber,
    /// Properties of the node. `region`, `zone`, `rack` and `host` are its failure domains. `disk` is the id of its disk: if it
    /// is the same after a restart, the node still has its chunks. `cluster_id` is the one that the last registration
    /// returned: if the cluster has another one by now, the copies of the node are in doubt. Others are stored and returned.
    #[schema(value_type = Option<Capabilities>)]
    capabilities: Option<BTreeMap<String, String>>,
}

impl From<RegisterNodeRequest> for NodeRegistration {
    fn from(request: RegisterNodeRequest) -> Self {
        let RegisterNodeRequest {
            node_id,
            addresses,
            storage_capacity,
            capabilities,
        } = request;
        Self {
            node_id: node_id.unwrap_or_default(),
            addresses,
            storage_capacity: storage_capacity.0,
            capabilities: capabilities.unwrap_or_default(),
        }
    }
}

/// Options to unregister a node.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[schema(examples(json!({"reason": "the disk is worn out"})))]
pub(in crate::rest) struct UnregisterNodeRequest {
    /// Reason, for the log and for operators.
    #[schema(value_type = Option<Reason>)]
    reason: Option<String>,
}

impl UnregisterNodeRequest {
    /// Adds the node id from the path.
    pub(in crate::rest) fn with_id(self, node_id: String) -> NodeRemoval {
        let Self { reason } = self;
        NodeRemoval {
            node_id,
            reason: reason.unwrap_or_default(),
        }
    }
}

//! The changes that a node asks the coordinator for, on behalf of its owner.

use serde::{Deserialize, Serialize};
use tonic::{Code, Status};
use zephyrfs_agent::Storage as _;
use zephyrfs_proto::coordinator as wire;

use crate::node::Node;

#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Order {
    Pause { duration: String },
    Resume,
    Leave,
    CancelLeave,
}

#[derive(Debug, thiserror::Error)]
pub(super) enum OrderError {
    #[error("the coordinator refuses: {0}")]
    Refused(String),
    #[error("the coordinator refuses: {reason}; ask its operator to run `coordinator node {command}`")]
    Forbidden { reason: String, command: String },
    #[error("no coordinator answers: {0}; see `store status`, and try again")]
    Unanswered(String),
}

impl Order {
    /// Returns the coordinator's message, which may contain a warning.
    pub(super) async fn execute(&self, node: &Node) -> Result<String, OrderError> {
        match self.send(node).await {
            Ok(response) if response.success => Ok(response.message),
            Ok(response) => Err(OrderError::Refused(response.message)),
            Err(error) => Err(self.explain(node, &error)),
        }
    }

    async fn send(&self, node: &Node) -> Result<wire::NodeStateResponse, Status> {
        let links = node.links();
        let sent = links.coordinators.call((), async |mut client, request| {
            let node_id = node.id();
            match self {
                Self::Pause { duration } => {
                    let r#for = duration.clone();
                    client
                        .maintain_node(request.map(|()| wire::MaintainNodeRequest { node_id, r#for }))
                        .await
                }
                Self::Resume => {
                    client
                        .activate_node(request.map(|()| wire::ActivateNodeRequest { node_id }))
                        .await
                }
                Self::Leave => {
                    let message = wire::DecommissionNodeRequest {
                        node_id,
                        force: false,
                    };
                    client.decommission_node(request.map(|()| message)).await
                }
                Self::CancelLeave => {
                    client
                        .cancel_drain(request.map(|()| wire::CancelDrainRequest { node_id }))
                        .await
                }
            }
        });
        sent.await
    }

    fn explain(&self, node: &Node, error: &Status) -> OrderError {
        let (id, reason) = (node.id(), error.message().to_owned());
        let command = match self {
            Self::Pause { duration } => format!("maintenance {id} --for {duration}"),
            Self::Resume => format!("activate {id}"),
            Self::Leave => format!("decommission {id} --wait"),
            Self::CancelLeave => format!("cancel-drain {id}"),
        };
        match error.code() {
            Code::PermissionDenied | Code::Unauthenticated => OrderError::Forbidden { reason, command },
            Code::Unavailable | Code::DeadlineExceeded | Code::Cancelled | Code::Unknown => {
                OrderError::Unanswered(reason)
            }
            _ => OrderError::Refused(reason),
        }
    }
}

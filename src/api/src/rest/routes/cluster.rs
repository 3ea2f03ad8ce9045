//! Routes for the replicas of the coordinator.

use zephyrfs_operations as op;

use crate::rest::api_error::ApiError;
use crate::rest::dto::{self, ClusterStatus, ResizeRequest, Success, TransferLeaderRequest};
use crate::rest::handler::Handler;
use crate::rest::request::{Call, Deadline};
use crate::rest::response::{ApiResult, respond};

impl Handler for op::GetClusterStatus {
    async fn handle(call: Call) -> ApiResult<ClusterStatus> {
        let behind = call.service().directory.nodes_behind().await;
        let status = Ok::<_, ApiError>(call.service().cluster.cluster_status().await);
        respond(status, |status| ClusterStatus {
            auth_is_off: call.state().gate.is_off(),
            listed_replicas: call.service().directory.listed_replicas(),
            ..dto::cluster_status(status, call.state().open_addresses.to_vec(), behind)
        })
    }
}

impl Handler for op::TransferLeader {
    async fn handle(mut call: Call) -> ApiResult<Success> {
        let context = call.deadline().into();
        let TransferLeaderRequest { to } = call.optional_body(Self)?;
        let result = call.service().cluster.transfer_leader(to, context).await;
        respond(result, Success::new)
    }
}

impl Handler for op::RemoveMember {
    async fn handle(call: Call) -> ApiResult<Success> {
        let name = call.id();
        let context = call.deadline().into();
        let result = call.service().cluster.remove_member(name, context).await;
        respond(result, Success::new)
    }
}

impl Handler for op::ApplySettings {
    async fn handle(call: Call) -> ApiResult<Success> {
        let force = call.query().flag("force")?;
        let context = call.deadline().into();
        let result = call.service().cluster.apply_settings(force, context).await;
        respond(result, Success::new)
    }
}

impl Handler for op::VerifyCluster {
    async fn handle(call: Call) -> ApiResult<Success> {
        let deadline = call.client_deadline().map_or(call.deadline(), Deadline);
        let result = call.service().cluster.verify_cluster(deadline.into()).await;
        respond(result, Success::new)
    }
}

impl Handler for op::ResizeCluster {
    async fn handle(mut call: Call) -> ApiResult<Success> {
        let context = call.deadline().into();
        let ResizeRequest { replicas } = call.body(Self)?;
        let result = call.service().cluster.resize_cluster(replicas.0, context).await;
        respond(result, Success::new)
    }
}

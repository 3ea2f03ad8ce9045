//! Routes for network statistics.

use zephyrfs_operations as op;

use crate::convert::Convert;
use crate::rest::dto::{GetNetworkStatusResponse, NetworkStatsResponse};
use crate::rest::handler::Handler;
use crate::rest::request::Call;
use crate::rest::response::{ApiResult, respond};

impl Handler for op::GetNetworkStatus {
    async fn handle(call: Call) -> ApiResult<GetNetworkStatusResponse> {
        let context = call.read_context()?;
        let result = call.service().nodes.network_status(context).await;
        respond(result, GetNetworkStatusResponse::convert)
    }
}

impl Handler for op::GetNetworkStats {
    async fn handle(call: Call) -> ApiResult<NetworkStatsResponse> {
        let context = call.read_context()?;
        let result = call.service().nodes.network_stats(context).await;
        respond(result, NetworkStatsResponse::convert)
    }
}

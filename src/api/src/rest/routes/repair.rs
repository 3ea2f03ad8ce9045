//! Routes for the status of repair, and to control it.

use zephyrfs_operations as op;
use zephyrfs_service::RepairChange;

use crate::convert::Convert;
use crate::rest::dto::{ReleaseRepairResponse, RepairRecord, Success};
use crate::rest::handler::Handler;
use crate::rest::request::Call;
use crate::rest::response::{ApiResult, respond};

impl Handler for op::GetRepairStatus {
    async fn handle(call: Call) -> ApiResult<RepairRecord> {
        let context = call.read_context()?;
        let result = call.service().health.repair_status(context).await;
        respond(result, RepairRecord::convert)
    }
}

impl Handler for op::ReleaseRepair {
    async fn handle(call: Call) -> ApiResult<ReleaseRepairResponse> {
        let context = call.write_context()?;
        let result = call.service().repair.release_brake(context).await;
        respond(result, ReleaseRepairResponse::convert)
    }
}

impl Handler for op::PauseRepair {
    async fn handle(call: Call) -> ApiResult<Success> {
        let context = call.write_context()?;
        let changed = call.service().repair.control_repair(RepairChange::Pause, context);
        respond(changed.await, Success::new)
    }
}

impl Handler for op::ResumeRepair {
    async fn handle(call: Call) -> ApiResult<Success> {
        let context = call.write_context()?;
        let changed = call
            .service()
            .repair
            .control_repair(RepairChange::Resume, context);
        respond(changed.await, Success::new)
    }
}

impl Handler for op::ThrottleRepair {
    async fn handle(mut call: Call) -> ApiResult<Success> {
        let context = call.write_context()?;
        let body = call.body(Self)?;
        let changed = call
            .service()
            .repair
            .control_repair(RepairChange::Throttle(body.bytes_per_second.0), context);
        respond(changed.await, Success::new)
    }
}

//! Routes for database administration.

use zephyrfs_operations as op;

use crate::convert::Convert;
use crate::rest::dto::{BackupResponse, CleanupResponse, DatabaseStatsResponse, Success};
use crate::rest::handler::Handler;
use crate::rest::request::{Call, Deadline};
use crate::rest::response::{ApiResult, respond};

impl Handler for op::GetDatabaseStats {
    async fn handle(call: Call) -> ApiResult<DatabaseStatsResponse> {
        let context = call.deadline().into();
        let result = call.service().cluster.database_stats(context).await;
        respond(result, DatabaseStatsResponse::convert)
    }
}

impl Handler for op::BackupDatabase {
    async fn handle(call: Call) -> ApiResult<BackupResponse> {
        let deadline = call.client_deadline().map_or(call.deadline(), Deadline);
        let result = call.service().backups.backup(deadline.into()).await;
        respond(result, BackupResponse::convert)
    }
}

impl Handler for op::ConfirmKit {
    async fn handle(mut call: Call) -> ApiResult<Success> {
        let context = call.deadline().into();
        let body = call.body(Self)?;
        let result = call.service().directory.confirm_kit(body, context).await;
        respond(result, Success::new)
    }
}

impl Handler for op::CleanupDatabase {
    async fn handle(call: Call) -> ApiResult<CleanupResponse> {
        let context = call.deadline().into();
        let result = call.service().cluster.cleanup(context).await;
        respond(result, CleanupResponse::convert)
    }
}

//! Routes for deletions that wait for an operator.

use zephyrfs_core::units::Timestamp;
use zephyrfs_operations as op;
use zephyrfs_service::{DeletionDecision, Limits};

use crate::convert::Convert;
use crate::rest::api_error::ApiError;
use crate::rest::dto::{DeletionRecord, Success};
use crate::rest::handler::Handler;
use crate::rest::request::{Call, FromQuery, QueryPairs};
use crate::rest::response::{ApiResult, respond};

impl Handler for op::GetDeletions {
    async fn handle(call: Call) -> ApiResult<DeletionRecord> {
        let context = call.read_context()?;
        let result = call.service().copies.deletion_status(context).await;
        respond(result, DeletionRecord::convert)
    }
}

impl FromQuery for DeletionDecision {
    fn from_query(pairs: &QueryPairs<'_>, _: &Limits) -> Result<Self, ApiError> {
        let as_of = pairs.number("as_of", 0..=i64::MAX)?;
        Ok(Self::Approve {
            as_of: as_of.map(|as_of| Timestamp::from_millis(as_of.unsigned_abs())),
            includes_kept: pairs.flag("include_kept")?,
        })
    }
}

impl Handler for op::ApproveDeletions {
    async fn handle(call: Call) -> ApiResult<Success> {
        let approval: DeletionDecision = call.parse_query()?;
        let context = call.write_context()?;
        let decided = call.service().copies.decide_deletions(approval, context);
        respond(decided.await, Success::new)
    }
}

impl Handler for op::KeepChunks {
    async fn handle(call: Call) -> ApiResult<Success> {
        let context = call.write_context()?;
        let decided = call
            .service()
            .copies
            .decide_deletions(DeletionDecision::Keep, context);
        respond(decided.await, Success::new)
    }
}

//! Routes for the versions that S3 shows, and for their locks.

use zephyrfs_operations as op;
use zephyrfs_proto::coordinator::VersionSettings;
use zephyrfs_proto::rest::{VersionPage, VersionQuery, WithdrawVersionsResponse, WithdrawnVersion};
use zephyrfs_service::{At, Limits, PageQuery, ServiceError};

use super::batches::status_of;
use crate::convert::{Convert as _, effective_settings, refusal};
use crate::rest::api_error::ApiError;
use crate::rest::dto::Success;
use crate::rest::handler::Handler;
use crate::rest::request::{Call, FromQuery, QueryPairs};
use crate::rest::response::{ApiResult, JsonResponse, respond, respond_or_reject};

impl Handler for op::GetVersioning {
    async fn handle(call: Call) -> ApiResult<VersionSettings> {
        let prefix = call.query().one("prefix")?.unwrap_or_default();
        let context = call.read_context()?;
        let settings = call.service().policies.version_settings(prefix, context).await;
        respond(settings, effective_settings)
    }
}

impl FromQuery for VersionQuery {
    fn from_query(pairs: &QueryPairs<'_>, limits: &Limits) -> Result<Self, ApiError> {
        let text = |name| pairs.one(name).map(Option::unwrap_or_default);
        Ok(Self {
            prefix: text("prefix")?,
            exact: pairs.flag("exact")?,
            delimiter: text("delimiter")?,
            after_file: text("after_file")?,
            after_version: text("after_version")?,
            version_id: text("version_id")?,
            limit: PageQuery::from_query(pairs, limits)?.limit,
        })
    }
}

impl Handler for op::ListVersions {
    async fn handle(call: Call) -> ApiResult<VersionPage> {
        let query: VersionQuery = call.parse_query()?;
        let context = call.read_context()?;
        let page = call.service().history.list_versions(query, context).await;
        respond(page, VersionPage::convert)
    }
}

impl Handler for op::WithdrawVersions {
    async fn handle(mut call: Call) -> ApiResult<WithdrawVersionsResponse> {
        let context = call.write_context()?;
        let body = call.body(Self)?;
        let withdrawn = call.service().history.withdraw_versions(body, context).await?;
        let index = withdrawn.index();
        let convert = |result: Result<At<bool>, ServiceError>| WithdrawnVersion {
            status: status_of(&result),
            refusal: result.as_ref().err().and_then(refusal),
            was_marker: result.is_ok_and(|was_marker| was_marker.value),
        };
        let results = withdrawn.results.into_iter().map(convert).collect();
        Ok(JsonResponse::ok(index, WithdrawVersionsResponse { results }))
    }
}

impl Handler for op::ChangeLock {
    async fn handle(mut call: Call) -> ApiResult<Success> {
        let context = call.write_context()?;
        let body = call.body(Self)?;
        let changed = call.service().history.change_lock(body, context).await;
        respond_or_reject(changed, |()| Success::new("Lock changed"))
    }
}

//! Routes that check if files can be read, now or after nodes stop.

use axum::extract::State;
use utoipa::IntoParams;
use utoipa_axum::{router::OpenApiRouter, routes};
use zephyrfs_proto::rest::CheckedFiles;
use zephyrfs_service::{FileListQuery, Limits};

use super::lists::FilePageParams;
use crate::convert::Convert;
use crate::rest::api_error::ApiError;
use crate::rest::dto::{self, CheckStopResponse, ErrorBody, Id, List, OptionalId};
use crate::rest::request::{FreshnessParams, FromQuery, Query, QueryPairs, ReadContext};
use crate::rest::response::{ApiResult, respond};
use crate::rest::state::RestState;

pub(in crate::rest) fn routes() -> OpenApiRouter<RestState> {
    OpenApiRouter::default()
        .routes(routes!(fsck))
        .routes(routes!(ok_to_stop))
}

struct OnlyUnhealthy(bool);

impl FromQuery for OnlyUnhealthy {
    fn from_query(pairs: &QueryPairs<'_>, _: &Limits) -> Result<Self, ApiError> {
        pairs.flag("unhealthy").map(Self)
    }
}

struct OfVersions(bool);

impl FromQuery for OfVersions {
    fn from_query(pairs: &QueryPairs<'_>, _: &Limits) -> Result<Self, ApiError> {
        pairs.flag("versions").map(Self)
    }
}

/// List files with their health
///
/// Pages of large files have fewer items than the limit. Continue until `next_page_token` is null.
#[utoipa::path(
    get, path = "/api/v1/fsck", operation_id = "check_files", tag = "files",
    params(
        ("prefix" = Option<OptionalId>, Query, description = "Check only files whose ids start with this text."),
        ("unhealthy" = Option<bool>, Query, description = "Only count the files that are healthy and well spread. A page may then be empty."),
        ("versions" = Option<bool>, Query, description = "Check the kept versions instead of the current files."),
        FilePageParams, FreshnessParams,
    ),
    responses((status = 200, description = "A page of files", body = CheckedFiles)),
)]
async fn fsck(
    State(state): State<RestState>,
    Query(query): Query<FileListQuery>,
    Query(OnlyUnhealthy(only_unhealthy)): Query<OnlyUnhealthy>,
    Query(OfVersions(of_versions)): Query<OfVersions>,
    ReadContext(context): ReadContext,
) -> ApiResult<CheckedFiles> {
    let health = &state.service.health;
    let checked = health.check_files(query, of_versions, context).await;
    respond(checked, |mut page| {
        let is_omitted = |file: &mut zephyrfs_service::FileHealth| {
            only_unhealthy && file.affected == 0 && file.shared_domain.is_none()
        };
        let omitted = page.items.extract_if(.., is_omitted).count() as u64;
        let List {
            items,
            next_page_token,
        } = dto::list_page(page);
        CheckedFiles {
            items,
            next_page_token,
            omitted: only_unhealthy.then_some(omitted),
        }
    })
}

/// Nodes that would stop together.
#[derive(IntoParams)]
#[into_params(parameter_in = Query)]
struct StopParams {
    /// Id of a node; can be repeated. Required without `zone`.
    #[param(value_type = Option<Vec<Id>>)]
    node_ids: Vec<String>,
    /// Adds all nodes of this zone. A zone without nodes is an error.
    zone: Option<String>,
}

impl FromQuery for StopParams {
    fn from_query(pairs: &QueryPairs<'_>, _: &Limits) -> Result<Self, ApiError> {
        Ok(Self {
            node_ids: pairs.all("node_ids")?,
            zone: pairs.not_empty("zone")?,
        })
    }
}

/// Check that all data stays readable if nodes stop together
///
/// `ok` is false if there is any doubt, or if the check does not finish before the timeout. Unknown parameters are rejected.
#[utoipa::path(
    get, path = "/api/v1/ok-to-stop", operation_id = "check_stop", tag = "nodes", params(StopParams, FreshnessParams),
    responses(
        (status = 200, description = "The answer, with the reasons and the files at risk", body = CheckStopResponse),
        (status = 404, description = "A node is unknown.", body = ErrorBody),
    ),
)]
async fn ok_to_stop(
    State(state): State<RestState>,
    Query(StopParams { node_ids, zone }): Query<StopParams>,
    ReadContext(context): ReadContext,
) -> ApiResult<CheckStopResponse> {
    let checked = state
        .service
        .drains
        .check_stop(node_ids, zone.unwrap_or_default(), context);
    respond(checked.await, Convert::convert)
}

//! Routes for tasks of storage nodes.

use axum::extract::State;
use utoipa::IntoParams;
use utoipa_axum::{router::OpenApiRouter, routes};
use zephyrfs_service::{Limits, PageQuery, TaskListQuery};

use super::lists::TaskPageParams;
use crate::rest::api_error::ApiError;
use crate::rest::dto::{self, Id, List, TaskRecord, TaskStateWord};
use crate::rest::request::{FreshnessParams, FromQuery, Query, QueryPairs, ReadContext};
use crate::rest::response::{ApiResult, respond};
use crate::rest::state::RestState;

pub(in crate::rest) fn routes() -> OpenApiRouter<RestState> {
    OpenApiRouter::default().routes(routes!(list))
}

/// Query parameters of the list of tasks.
#[derive(IntoParams)]
#[into_params(parameter_in = Query)]
#[allow(dead_code, reason = "describes what `TaskListQuery` reads")]
pub(in crate::rest) struct TaskListParams {
    /// Return only tasks of this node.
    #[param(value_type = Option<Id>)]
    node: Option<String>,
    /// Return only tasks in this state.
    #[param(value_type = Option<TaskStateWord>)]
    state: Option<String>,
}

impl FromQuery for TaskListQuery {
    fn from_query(pairs: &QueryPairs<'_>, limits: &Limits) -> Result<Self, ApiError> {
        Ok(Self {
            node_id: pairs.not_empty("node")?.unwrap_or_default(),
            state: pairs.not_empty("state")?.unwrap_or_default(),
            page: PageQuery::from_query(pairs, limits)?,
        })
    }
}

/// List unfinished tasks
#[utoipa::path(
    get, path = "/api/v1/tasks", operation_id = "list_tasks", tag = "tasks", params(TaskListParams, TaskPageParams, FreshnessParams),
    responses((status = 200, description = "A page of tasks", body = List<TaskRecord>)),
)]
pub(in crate::rest) async fn list(
    State(state): State<RestState>,
    Query(query): Query<TaskListQuery>,
    ReadContext(context): ReadContext,
) -> ApiResult<List<TaskRecord>> {
    let tasks = state.service.copies.list_tasks(query, context).await;
    let tasks = tasks.map_err(|error| ApiError::with_renamed_field(error, "node_id", "node"));
    respond(tasks, dto::list_page)
}

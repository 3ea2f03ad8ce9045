//! Routes for tasks of storage nodes.

use zephyrfs_operations as op;
use zephyrfs_service::{Limits, PageQuery, TaskListQuery};

use crate::rest::api_error::ApiError;
use crate::rest::dto::{self, List, TaskRecord};
use crate::rest::handler::Handler;
use crate::rest::request::{Call, FromQuery, QueryPairs};
use crate::rest::response::{ApiResult, respond};

impl FromQuery for TaskListQuery {
    fn from_query(pairs: &QueryPairs<'_>, limits: &Limits) -> Result<Self, ApiError> {
        Ok(Self {
            node_id: pairs.not_empty("node")?.unwrap_or_default(),
            state: pairs.not_empty("state")?.unwrap_or_default(),
            page: PageQuery::from_query(pairs, limits)?,
        })
    }
}

impl Handler for op::ListTasks {
    async fn handle(call: Call) -> ApiResult<List<TaskRecord>> {
        let query: TaskListQuery = call.parse_query()?;
        let context = call.read_context()?;
        let tasks = call.service().copies.list_tasks(query, context).await;
        let tasks = tasks.map_err(|error| ApiError::with_renamed_field(error, "node_id", "node"));
        respond(tasks, dto::list_page)
    }
}

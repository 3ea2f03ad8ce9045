//! Routes that explain the state of a file, a chunk, a node or a task.

use zephyrfs_operations as op;
use zephyrfs_service::RequestContext;

use crate::convert::Convert;
use crate::rest::dto::WhyAnswer;
use crate::rest::handler::Handler;
use crate::rest::request::Call;
use crate::rest::response::{ApiResult, respond};
use crate::rest::state::RestState;

impl Handler for op::WhyFile {
    async fn handle(call: Call) -> ApiResult<WhyAnswer> {
        let id = call.id();
        let context = call.read_context()?;
        why(call.state(), "file", id, context).await
    }
}

impl Handler for op::WhyChunk {
    async fn handle(call: Call) -> ApiResult<WhyAnswer> {
        let id = call.id();
        let context = call.read_context()?;
        why(call.state(), "chunk", id, context).await
    }
}

impl Handler for op::WhyNode {
    async fn handle(call: Call) -> ApiResult<WhyAnswer> {
        let id = call.id();
        let context = call.read_context()?;
        why(call.state(), "node", id, context).await
    }
}

impl Handler for op::WhyTask {
    async fn handle(call: Call) -> ApiResult<WhyAnswer> {
        let id = call.id();
        let context = call.read_context()?;
        why(call.state(), "task", id, context).await
    }
}

async fn why(state: &RestState, kind: &str, id: String, context: RequestContext) -> ApiResult<WhyAnswer> {
    respond(
        state.service.health.why(kind, id, context).await,
        WhyAnswer::convert,
    )
}

//! Converts messages about tasks.

use zephyrfs_proto::coordinator as wire;
use zephyrfs_proto::rest::TaskRecord;
use zephyrfs_service::{ListPage, PageQuery, TaskDetails, TaskListQuery};

use crate::convert::Convert;

impl Convert<wire::ListTasksRequest> for TaskListQuery {
    fn convert(request: wire::ListTasksRequest) -> Self {
        let wire::ListTasksRequest {
            node_id,
            state,
            limit,
            page_token,
        } = request;
        Self {
            node_id,
            state,
            page: PageQuery {
                limit: limit.into(),
                token: page_token,
            },
        }
    }
}

fields!(page: ListPage<TaskDetails> => { items, next_page_token } for wire::ListTasksResponse);

fields!(task: TaskDetails => {
    id, state, reason, class, attempt, created_at, deadline,
    chunk_id: task.chunk,
    node_id: task.node,
    source_node_id: task.source,
} for wire::TaskRecord { r#type: task.kind }, TaskRecord { kind });

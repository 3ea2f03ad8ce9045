//! Converts messages about tasks.

use zephyrfs_proto::coordinator as wire;
use zephyrfs_proto::rest::TaskRecord;
use zephyrfs_service::{ListPage, PageQuery, TaskDetails, TaskListQuery};

use crate::convert::Convert;
use crate::response_message::ResponseMessage;
use crate::saturate::to_i32;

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

impl ResponseMessage<ListPage<TaskDetails>> for wire::ListTasksResponse {
    fn success(page: ListPage<TaskDetails>) -> Self {
        Self {
            items: page.items.into_iter().map(task_record).collect(),
            next_page_token: page.next_page_token.unwrap_or_default(),
        }
    }
}

pub(super) fn task_record(task: TaskDetails) -> wire::TaskRecord {
    let TaskDetails {
        id,
        kind,
        chunk,
        node,
        state,
        reason,
        class,
        source,
        attempt,
        created_at,
        deadline,
    } = task;
    wire::TaskRecord {
        id: id.to_string(),
        r#type: kind.to_owned(),
        chunk_id: chunk.into(),
        node_id: node.into(),
        state: state.to_owned(),
        reason,
        attempt: to_i32(attempt),
        created_at: created_at.as_unix_seconds(),
        deadline: deadline.as_unix_seconds(),
        class: class.as_str().to_owned(),
        source_node_id: source.map(String::from).unwrap_or_default(),
    }
}

impl Convert<TaskDetails> for TaskRecord {
    fn convert(task: TaskDetails) -> Self {
        let TaskDetails {
            id,
            kind,
            chunk,
            node,
            state,
            reason,
            class,
            source,
            attempt,
            created_at,
            deadline,
        } = task;
        Self {
            id: id.to_string(),
            kind: kind.to_owned(),
            chunk_id: chunk.into(),
            node_id: node.into(),
            state: state.to_owned(),
            reason,
            class: class.as_str().to_owned(),
            source_node_id: source.map(String::from),
            attempt,
            created_at: created_at.as_unix_seconds(),
            deadline: deadline.as_unix_seconds(),
        }
    }
}

//! Operations for tasks of storage nodes.

use zephyrfs_proto::rest::{List, TaskRecord};

routes! {
    /// List unfinished tasks
    ListTasks {
        route: get "/api/v1/tasks",
        tag: "tasks",
        permission: ReadAll,
        retry: ReadOnly,
        query: [
            "node": Option<Id> = "Return only tasks of this node.",
            "state": Option<TaskStateWord> = "Return only tasks in this state.",
        ],
        shared: [TaskPageParams, FreshnessParams],
        response: 200 List<TaskRecord> = "A page of tasks",
    }
}

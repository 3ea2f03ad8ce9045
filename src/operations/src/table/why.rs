//! Operations that explain the state of a file, a chunk, a node or a task.

use zephyrfs_proto::rest::WhyAnswer;

routes! {
    /// Explain the health of a file
    WhyFile {
        route: get "/api/v1/why/file/{id}",
        tag: "why",
        permission: Read,
        retry: ReadOnly,
        path: "id": Id = "Id of the file",
        shared: [FreshnessParams],
        response: 200 WhyAnswer = "Health, the worst chunks and recent changes",
        errors: [404 ErrorBody = "The file is unknown."],
    }

    /// Explain the state of a chunk and its copies
    WhyChunk {
        route: get "/api/v1/why/chunk/{id}",
        tag: "why",
        permission: ReadAll,
        retry: ReadOnly,
        path: "id": Id = "Id of the chunk",
        shared: [FreshnessParams],
        response: 200 WhyAnswer = "State, obstacles, tasks and recent changes",
        errors: [404 ErrorBody = "The chunk is unknown."],
    }

    /// Explain the state of a node
    WhyNode {
        route: get "/api/v1/why/node/{id}",
        tag: "why",
        permission: ReadAll,
        retry: ReadOnly,
        path: "id": Id = "Id of the node",
        shared: [FreshnessParams],
        response: 200 WhyAnswer = "State, obstacles, tasks and recent changes",
        errors: [404 ErrorBody = "The node is unknown."],
    }

    /// Explain why a task is not finished
    WhyTask {
        route: get "/api/v1/why/task/{id}",
        tag: "why",
        permission: ReadAll,
        retry: ReadOnly,
        path: "id": String [pattern = "^[0-9a-f]{32}$"] = "Id of the task: 32 hex digits",
        shared: [FreshnessParams],
        response: 200 WhyAnswer = "State, obstacles, tasks and recent changes",
        errors: [404 ErrorBody = "The task is unknown or finished. The details contain what is known about it."],
    }
}

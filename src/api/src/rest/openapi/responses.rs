//! Adds the responses and headers that routes share.

use serde_json::{Value, json};
use zephyrfs_operations::{Flag, Method, Route};

use super::reference;

/// The only response without a body.
const HEAD_TOO_LARGE: &str = "431";

/// An error response that routes share.
struct SharedError {
    status: &'static str,
    description: &'static str,
    applies: fn(&Route, &Value) -> bool,
}

const SHARED_ERRORS: [SharedError; 12] = [
    SharedError {
        status: "400",
        description: "The request is malformed. The details name the field or parameter.",
        applies: |_, _| true,
    },
    SharedError {
        status: "403",
        description: "The request comes from a web page whose origin is not in `http.cors_origins`.",
        applies: |route, _| route.method != Method::Get,
    },
    SharedError {
        status: "408",
        description: "The request body did not arrive in time.",
        applies: |_, operation| has_body(operation),
    },
    SharedError {
        status: "413",
        description: "The request exceeds a limit. The details name it.",
        applies: |_, _| true,
    },
    SharedError {
        status: "414",
        description: "Path and query are too long.",
        applies: |_, _| true,
    },
    SharedError {
        status: "415",
        description: "The content type of the request body is not JSON.",
        applies: |_, operation| has_body(operation),
    },
    SharedError {
        status: "422",
        description: "The idempotency key was used for a different request.",
        applies: executes_one_command,
    },
    SharedError {
        status: HEAD_TOO_LARGE,
        description: "The request headers are too large. The response has no body.",
        applies: |_, _| true,
    },
    SharedError {
        status: "500",
        description: "Internal error. The coordinator's log has the details.",
        applies: |_, _| true,
    },
    SharedError {
        status: "503",
        description: "Temporarily unavailable. Nothing was changed; retry the request.",
        applies: |_, _| true,
    },
    SharedError {
        status: "504",
        description: "The request timed out. With the error `unknown outcome`, a write may or may not take effect.",
        applies: |_, _| true,
    },
    SharedError {
        status: "409",
        description: "The request conflicts with stored data or with a concurrent request.",
        applies: |route, operation| route.method != Method::Get && executes_one_command(route, operation),
    },
];

/// Adds the shared errors that a route does not describe itself, and the headers that every response can have.
pub(super) fn add_shared(route: &Route, operation: &mut Value) {
    for error in SHARED_ERRORS {
        if (error.applies)(route, operation) && operation["responses"].get(error.status).is_none() {
            operation["responses"][error.status] = error_response(&error);
        }
    }
    for (status, response) in operation["responses"].as_object_mut().into_iter().flatten() {
        if status != HEAD_TOO_LARGE {
            response["headers"] = headers();
        }
    }
}

fn error_response(error: &SharedError) -> Value {
    let mut response = json!({"description": error.description});
    // That error occurs before there is a request for a handler.
    if error.status != HEAD_TOO_LARGE {
        response["content"] = json!({"application/json": {"schema": reference("Error")}});
    }
    response
}

fn headers() -> Value {
    json!({
        "X-Applied-Index": {
            "description": "Index at which the write took effect or the read was answered.",
            "schema": {"type": "integer", "minimum": 0},
        },
        "X-Leader": {
            "description": "Address of the leader's gRPC API. Omitted while it is unknown.",
            "schema": {"type": "string"},
        },
    })
}

fn has_body(operation: &Value) -> bool {
    operation.get("requestBody").is_some()
}

/// Returns true if the status of a response is the result of one command with an idempotency key.
fn executes_one_command(route: &Route, operation: &Value) -> bool {
    let mut parameters = operation["parameters"].as_array().into_iter().flatten();
    let takes_key = parameters.any(|parameter| parameter["name"] == "Idempotency-Key");
    takes_key && !route.operation.has(Flag::ResultPerFile)
}

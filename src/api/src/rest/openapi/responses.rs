//! Adds the responses and headers that routes share.

use std::collections::BTreeMap;

use utoipa::openapi::header::Header;
use utoipa::openapi::path::{HttpMethod, Operation};
use utoipa::openapi::{Content, HeaderBuilder, ObjectBuilder, Ref, RefOr, Response, ResponseBuilder, Type};

/// The only response without a body.
const HEAD_TOO_LARGE: &str = "431";

/// An error response that routes share.
struct SharedError {
    status: &'static str,
    description: &'static str,
    applies: fn(&HttpMethod, &Operation) -> bool,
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
        applies: |method, _| !matches!(method, HttpMethod::Get),
    },
    SharedError {
        status: "408",
        description: "The request body did not arrive in time.",
        applies: |_, operation| operation.request_body.is_some(),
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
        applies: |_, operation| operation.request_body.is_some(),
    },
    SharedError {
        status: "422",
        description: "The idempotency key was used for a different request.",
        applies: |_, operation| executes_one_command(operation),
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
        applies: |method, operation| !matches!(method, HttpMethod::Get) && executes_one_command(operation),
    },
];

/// Adds the shared error responses that a route does not describe itself.
pub(super) fn add_errors(method: &HttpMethod, operation: &mut Operation) {
    for error in SHARED_ERRORS {
        if (error.applies)(method, operation) {
            operation
                .responses
                .responses
                .entry(error.status.to_owned())
                .or_insert_with(|| RefOr::T(error_response(&error)));
        }
    }
}

fn error_response(error: &SharedError) -> Response {
    let response = ResponseBuilder::new().description(error.description);
    if error.status == HEAD_TOO_LARGE {
        // This error occurs before there is a request for a handler.
        return response.build();
    }
    response
        .content(
            "application/json",
            Content::new(Some(Ref::from_schema_name("Error"))),
        )
        .build()
}

/// Adds the headers that every response can have.
pub(super) fn add_headers(operation: &mut Operation) {
    for (status, response) in &mut operation.responses.responses {
        if status == HEAD_TOO_LARGE {
            continue;
        }
        if let RefOr::T(response) = response {
            response.headers = BTreeMap::from([
                ("X-Applied-Index".to_owned(), applied_index().into()),
                ("X-Leader".to_owned(), leader().into()),
            ]);
        }
    }
}

fn applied_index() -> Header {
    let schema = ObjectBuilder::new().schema_type(Type::Integer).minimum(Some(0));
    HeaderBuilder::new()
        .schema(Some(schema))
        .description(Some(
            "Index at which the write took effect or the read was answered.",
        ))
        .build()
}

fn leader() -> Header {
    HeaderBuilder::new()
        .schema(Some(ObjectBuilder::new().schema_type(Type::String)))
        .description(Some(
            "Address of the leader's gRPC API. Omitted while it is unknown.",
        ))
        .build()
}

/// Returns true if the status of a response is the result of one command with an idempotency key.
fn executes_one_command(operation: &Operation) -> bool {
    // Each of its files has a result of its own.
    if matches!(
        operation.operation_id.as_deref(),
        Some("register_files" | "commit_uploads" | "change_files")
    ) {
        return false;
    }
    let parameters = operation.parameters.as_deref().unwrap_or_default();
    parameters
        .iter()
        .any(|parameter| matches!(parameter, RefOr::T(parameter) if parameter.name == "Idempotency-Key"))
}

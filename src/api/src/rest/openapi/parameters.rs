//! Adds the parameters that routes share.

use utoipa::openapi::path::{Operation, ParameterBuilder, ParameterIn};
use utoipa::openapi::{Ref, RefOr, Required};

/// Adds the header with the client's timeout.
pub(super) fn add_request_timeout(operation: &mut Operation) {
    let is_stream = operation.operation_id.as_deref() == Some("watch");
    let parameter = ParameterBuilder::new()
        .name("Request-Timeout")
        .parameter_in(ParameterIn::Header)
        .required(Required::False)
        .description(Some(if is_stream {
            "Maximum duration of the stream, such as `1h`. The stream ends slightly earlier. Default: unlimited."
        } else {
            "Timeout of the client, such as `2s`. The response is sent slightly earlier. Default and maximum: \
             `limits.request_timeout` of the server."
        }))
        .schema(Some(Ref::from_schema_name("Span")))
        .build();
    operation
        .parameters
        .get_or_insert_default()
        .push(RefOr::T(parameter));
}

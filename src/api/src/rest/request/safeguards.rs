//! Tells [`zephyrfs_server::parameters`] which names each route reads. They come from the OpenAPI description, which also has the
//! fields of the bodies.

use axum::http::StatusCode;
use serde_json::Value;
use zephyrfs_operations::{self as op, Flag, Operation};
use zephyrfs_server::parameters::{ParameterError, Place, Route, Routes};
use zephyrfs_tls::Permission;

use crate::rest::api_error::ApiError;
use crate::rest::openapi::Description;

/// Returns the declarations of all routes.
pub(in crate::rest) fn declared_routes(routes: &[op::Route], description: &Description) -> Routes {
    let declare = |route: &op::Route| {
        let described = description.operation(route);
        let declared = Route::new(route.method.into(), route.path);
        let declared = with_operation(declared, route.operation);
        let declared = with_parameters(declared, described);
        with_body(declared, described, description)
    };
    routes.iter().map(declare).collect()
}

fn with_operation(mut route: Route, operation: Operation) -> Route {
    if operation.is_read() {
        route = route.into_read();
    }
    if operation.permission == Permission::ActForNode {
        route = route.into_report();
    }
    if operation.has(Flag::StrictQuery) {
        route = route.with_strict_query();
    }
    route
}

fn with_parameters(mut route: Route, described: &Value) -> Route {
    for parameter in entries(&described["parameters"]) {
        let place = match parameter["in"].as_str() {
            Some("query") => Place::Query,
            Some("header") => Place::Header,
            _ => continue,
        };
        route = route.with(place, parameter["name"].as_str().as_slice());
    }
    route
}

fn with_body(mut route: Route, described: &Value, description: &Description) -> Route {
    let body = &described["requestBody"]["content"]["application/json"]["schema"];
    for (name, schema) in objects_in(body, description).into_iter().flat_map(properties) {
        route = route.with(Place::Body(""), &[name]);
        for inner in objects_in(schema, description) {
            if is_map(inner) {
                route = route.with_map(name);
            }
            for (inner_name, _) in properties(inner) {
                route = route.with(Place::Body(name), &[inner_name]);
            }
        }
    }
    route
}

/// Returns the objects that a schema permits, directly or as the entries of a list.
fn objects_in<'d>(schema: &'d Value, description: &'d Description) -> Vec<&'d Value> {
    let mut parts = Vec::new();
    parts.extend(schema["$ref"].as_str().and_then(|name| description.resolve(name)));
    parts.extend(schema.get("items"));
    for combination in ["oneOf", "anyOf", "allOf"] {
        parts.extend(entries(&schema[combination]));
    }
    if parts.is_empty() {
        return vec![schema];
    }
    parts
        .into_iter()
        .flat_map(|part| objects_in(part, description))
        .collect()
}

fn entries(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn properties(object: &Value) -> impl Iterator<Item = (&String, &Value)> {
    object["properties"].as_object().into_iter().flatten()
}

fn is_map(object: &Value) -> bool {
    !matches!(object["additionalProperties"], Value::Null | Value::Bool(false))
}

impl From<ParameterError> for ApiError {
    fn from(error: ParameterError) -> Self {
        let details = error.to_string();
        match error {
            ParameterError::Unsupported { .. } => Self::invalid(details),
            ParameterError::TooManyEntries { .. } => {
                Self::new(StatusCode::PAYLOAD_TOO_LARGE, "request too large", details)
            }
        }
    }
}

//! Tells [`zephyrfs_server::parameters`] which names each route reads. They come from the OpenAPI description, so a handler
//! declares them only once.

use axum::http::{Method, StatusCode};
use utoipa::openapi::path::{Operation as Described, ParameterIn};
use utoipa::openapi::schema::{AdditionalProperties, ArrayItems};
use utoipa::openapi::{Object, OpenApi, RefOr, Schema};
use zephyrfs_server::parameters::{ParameterError, Place, Route, Routes};
use zephyrfs_tls::Permission;

use crate::auth::{Operation, rpc_name};
use crate::rest::api_error::ApiError;

/// These refuse all unknown query parameters. Ignoring one could grant more access than the caller meant, remove another
/// policy or more versions, or approve the stop of fewer nodes.
const STRICT_OPERATIONS: [&str; 10] = [
    "AddUser",
    "RemoveUser",
    "CreateUserCredential",
    "CreateCredential",
    "CreateToken",
    "CreateInvitation",
    "IssueTickets",
    "RemovePolicy",
    "PurgeVersions",
    "CheckStop",
];

/// Returns the declarations of all routes.
pub(in crate::rest) fn declared_routes(description: &OpenApi) -> Routes {
    let mut routes = Vec::new();
    for (path, item) in &description.paths.paths {
        for (method, described) in [
            (Method::GET, &item.get),
            (Method::PUT, &item.put),
            (Method::POST, &item.post),
            (Method::PATCH, &item.patch),
            (Method::DELETE, &item.delete),
        ] {
            if let Some(described) = described {
                let route = with_operation(Route::new(method, path), described);
                let route = with_parameters(route, described);
                routes.push(with_body(route, described, description));
            }
        }
    }
    routes.into_iter().collect()
}

fn with_operation(mut route: Route, described: &Described) -> Route {
    let id = described.operation_id.as_deref().unwrap_or_default();
    let operation = Operation::of_rpc(&rpc_name(id));
    if operation.is_read() {
        route = route.into_read();
    }
    if operation.permission == Permission::ActForNode {
        route = route.into_report();
    }
    if STRICT_OPERATIONS.contains(&operation.name) {
        route = route.with_strict_query();
    }
    route
}

fn with_parameters(mut route: Route, described: &Described) -> Route {
    for parameter in described.parameters.iter().flatten() {
        let RefOr::T(parameter) = parameter else { continue };
        let place = match parameter.parameter_in {
            ParameterIn::Query => Place::Query,
            ParameterIn::Header => Place::Header,
            _ => continue,
        };
        route = route.with(place, &[&parameter.name]);
    }
    route
}

fn with_body(mut route: Route, described: &Described, description: &OpenApi) -> Route {
    let Some(RefOr::T(body)) = &described.request_body else {
        return route;
    };
    let schemas = body.content.values().filter_map(|content| match content {
        RefOr::T(content) => content.schema.as_ref(),
        RefOr::Ref(_) => None,
    });
    let objects = schemas.flat_map(|schema| objects_in(schema, description));
    for (name, schema) in objects.flat_map(|object| &object.properties) {
        route = route.with(Place::Body(""), &[name]);
        for inner in objects_in(schema, description) {
            if is_map(inner) {
                route = route.with_map(name);
            }
            for inner_name in inner.properties.keys() {
                route = route.with(Place::Body(name), &[inner_name]);
            }
        }
    }
    route
}

/// Returns the objects that a schema permits, directly or as the entries of a list.
fn objects_in<'d>(schema: &'d RefOr<Schema>, description: &'d OpenApi) -> Vec<&'d Object> {
    let parts: Vec<&RefOr<Schema>> = match schema {
        RefOr::T(Schema::Object(object)) => return vec![object],
        RefOr::T(Schema::Array(array)) => match &array.items {
            ArrayItems::RefOrSchema(entry) => vec![entry],
            ArrayItems::False => Vec::new(),
        },
        RefOr::T(Schema::OneOf(choice)) => choice.items.iter().collect(),
        RefOr::T(Schema::AnyOf(choice)) => choice.items.iter().collect(),
        RefOr::T(Schema::AllOf(all)) => all.items.iter().collect(),
        RefOr::T(_) => Vec::new(),
        RefOr::Ref(reference) => {
            let name = reference.ref_location.rsplit('/').next().unwrap_or_default();
            let components = description.components.iter();
            components
                .filter_map(|components| components.schemas.get(name))
                .collect()
        }
    };
    parts
        .into_iter()
        .flat_map(|part| objects_in(part, description))
        .collect()
}

fn is_map(object: &Object) -> bool {
    !matches!(
        object.additional_properties.as_deref(),
        None | Some(AdditionalProperties::FreeForm(false))
    )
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

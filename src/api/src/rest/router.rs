//! Combines all routes and middleware, and serves them.

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::Request;
use axum::http::Method;
use axum::middleware::{from_fn, from_fn_with_state, map_request, map_request_with_state};
use tokio_util::sync::CancellationToken;
use tower::Layer as _;
use zephyrfs_server::Listener;
use zephyrfs_server::http::{self, AllowedHosts, ServerOptions};
use zephyrfs_service::Service;

use super::access::{RouteAccess, check_access};
use super::cors::{self, OriginError};
use super::fallback::{reject_long_targets, unknown_method, unknown_route};
use super::foreign_pages::{Pages, refuse_foreign_pages};
use super::handler::Handlers;
use super::memory::count_memory;
use super::openapi::Description;
use super::page;
use super::request::{declared_routes, receive, set_deadline};
use super::response::add_state_headers;
use super::slow::follow_request;
use super::state::RestState;
use crate::auth::Gate;
use crate::foreign_hosts::refuse_foreign_hosts;
use crate::health::HealthChecks;
use crate::memory::BodyMemory;
use crate::metrics::{Metrics, count_rest_request};

/// Errors while setting up the REST API.
#[derive(Debug, thiserror::Error)]
pub enum RestError {
    /// `http.cors_origins` is invalid.
    #[error(transparent)]
    Origin(#[from] OriginError),
    /// The program was built with a damaged API description.
    #[error("cannot read the generated API description: {0}")]
    Description(#[from] serde_json::Error),
}

/// The REST API with all routes and middleware.
pub struct Rest {
    router: Router,
    server: ServerOptions,
}

impl Rest {
    /// Sets up the API. `health` provides the response of `/health`; `metrics` counts the requests.
    ///
    /// # Errors
    /// [`RestError`].
    pub fn new(
        service: Arc<Service>,
        health: HealthChecks,
        metrics: Metrics,
        options: RestOptions,
    ) -> Result<Self, RestError> {
        let RestOptions {
            mut server,
            gate,
            open_addresses,
            max_body_size,
            body_memory,
            request_timeout,
            cors_origins,
            allowed_hosts,
            file_manager_url,
        } = options;
        server.keep_alive = Some(health.keep_alive());
        let cors = cors::layer(&cors_origins)?;
        let handlers = Handlers::all();
        let routes = handlers.routes();
        let description = Description::new(&routes, service.limits())?;
        let access = RouteAccess::new(gate.clone(), &routes);
        let state = RestState {
            service,
            routes: Arc::new(declared_routes(&routes, &description)),
            health,
            max_body_size,
            request_timeout,
            open_addresses: open_addresses.into(),
            gate: gate.clone(),
            file_manager_url: file_manager_url.into(),
        };
        // The last layer sees a request first. So all requests are counted, and error responses have CORS headers too.
        let router = handlers
            .into_router()
            .with_state(state.clone())
            .route_layer(map_request_with_state(state.clone(), receive))
            .layer(from_fn_with_state(body_memory, count_memory))
            .layer(from_fn_with_state(access, check_access))
            .merge(description.into_router())
            .merge(page::routes())
            .method_not_allowed_fallback(unknown_method)
            .fallback(unknown_route)
            .layer(from_fn_with_state(state.clone(), set_deadline))
            .layer(from_fn(reject_long_targets))
            .layer(from_fn_with_state(state, add_state_headers))
            .layer(from_fn_with_state(
                Pages::new(&cors_origins, gate.is_enforced(), allowed_hosts.clone()),
                refuse_foreign_pages,
            ))
            .layer(cors)
            .layer(from_fn_with_state(allowed_hosts, refuse_foreign_hosts))
            .layer(from_fn(follow_request))
            .layer(from_fn_with_state(metrics, count_rest_request));
        // Routes are found before the layers of a router run, so this is a router around it.
        let router = Router::new().fallback_service(map_request(find_registered).layer(router));
        Ok(Self { router, server })
    }

    /// Returns the routes, for callers that serve them without a socket.
    pub fn into_router(self) -> Router {
        self.router
    }

    /// Lets a caller serve further routes on the API's connections.
    ///
    /// # Errors
    /// That of `extend`.
    pub fn extended<E>(self, extend: impl FnOnce(Router) -> Result<Router, E>) -> Result<Self, E> {
        Ok(Self {
            router: extend(self.router)?,
            server: self.server,
        })
    }

    /// Serves the API until `shutdown` is cancelled and requests have finished.
    pub async fn serve(self, listener: impl Into<Listener>, shutdown: CancellationToken) {
        http::serve(listener, self.router, self.server, shutdown).await;
    }
}

/// Lets a node or a file have the id `register`, although that is also a route to which clients post. Routes are compared
/// with the path as it is written, and ids are decoded.
async fn find_registered(mut request: Request) -> Request {
    let is_about_id = matches!(*request.method(), Method::GET | Method::HEAD | Method::DELETE);
    let replaced = match request.uri().path() {
        "/api/v1/nodes/register" if is_about_id => "/api/v1/nodes/%72egister",
        "/api/v1/files/register" if is_about_id => "/api/v1/files/%72egister",
        _ => return request,
    };
    let query = request
        .uri()
        .query()
        .map_or_else(String::new, |query| format!("?{query}"));
    // Both parts are valid by themselves.
    if let Ok(uri) = format!("{replaced}{query}").parse() {
        *request.uri_mut() = uri;
    }
    request
}

/// Options of the REST API. The defaults are those of the configuration.
#[derive(Clone)]
pub struct RestOptions {
    /// Limits and timeouts of connections.
    pub server: ServerOptions,
    /// Decides who may do what.
    pub gate: Gate,
    /// Addresses of this replica at which everybody may change data, for the status.
    pub open_addresses: Vec<String>,
    /// Maximum size of a request body in bytes.
    pub max_body_size: usize,
    /// Memory for all large requests and responses together.
    pub body_memory: BodyMemory,
    /// Maximum time from the head of a request to its response.
    pub request_timeout: Duration,
    /// Origins whose pages may call the API. `["*"]` allows all origins, an empty list none.
    pub cors_origins: Vec<String>,
    /// Host names under which the API answers.
    pub allowed_hosts: AllowedHosts,
    /// URL of a gateway's file manager, for the status page. Empty if there is none.
    pub file_manager_url: String,
}

impl Default for RestOptions {
    fn default() -> Self {
        Self {
            server: ServerOptions::named("rest"),
            gate: Gate::open(),
            open_addresses: Vec::new(),
            max_body_size: 4 << 20,
            body_memory: BodyMemory::default(),
            request_timeout: Duration::from_secs(30),
            cors_origins: Vec::new(),
            allowed_hosts: AllowedHosts::default(),
            file_manager_url: String::new(),
        }
    }
}

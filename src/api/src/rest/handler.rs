//! Connects the table of operations with the handlers in `routes`.

use axum::Router;
use axum::extract::{Request, State};
use axum::response::{IntoResponse as _, Response};
use axum::routing::{MethodFilter, on};
use futures::future::BoxFuture;
use serde::Serialize;
use zephyrfs_operations::{Method, RestOperation, Route, Serve};

use super::api_error::ApiError;
use super::request::Call;
use super::response::ApiResult;
use super::state::RestState;

/// The handler of an ordinary route. It responds with the type that its row names.
#[diagnostic::on_unimplemented(message = "`{Self}` has no handler in src/api/src/rest/routes")]
pub(super) trait Handler: RestOperation<Response: Serialize> {
    fn handle(call: Call) -> impl Future<Output = ApiResult<Self::Response>> + Send;
}

/// The handler of a route that builds its own response, such as a stream.
pub(super) trait RawHandler: RestOperation {
    fn respond(call: Call) -> impl Future<Output = Result<Response, ApiError>> + Send;
}

impl<O: Handler> RawHandler for O {
    async fn respond(call: Call) -> Result<Response, ApiError> {
        let response = O::handle(call).await?;
        Ok(response.with_success(O::ROUTE.success).into_response())
    }
}

/// A handler without its types. So axum's code is compiled once, instead of once for each route.
type BoxedHandler = fn(Call) -> BoxFuture<'static, Result<Response, ApiError>>;

/// The routes of the table, with their handlers.
pub(super) struct Handlers(Vec<(Route, BoxedHandler)>);

impl<O: RawHandler> Serve<O> for Handlers {
    fn add_route(&mut self) {
        self.0.push((O::ROUTE, |call| Box::pin(O::respond(call))));
    }
}

impl Handlers {
    pub(super) fn all() -> Self {
        let mut handlers = Self(Vec::new());
        zephyrfs_operations::add_routes(&mut handlers);
        // Errors list methods and routes in this order.
        handlers.0.sort_by_key(|(route, _)| (route.path, route.method));
        handlers
    }

    pub(super) fn routes(&self) -> Vec<Route> {
        self.0.iter().map(|(route, _)| *route).collect()
    }

    pub(super) fn into_router(self) -> Router<RestState> {
        let mut router = Router::new();
        for (route, handler) in self.0 {
            let serve = move |State(state): State<RestState>, request: Request| async move {
                let call = Call::new(state, route.path, request).await?;
                handler(call).await
            };
            router = router.route(route.path, on(filter(route.method), serve));
        }
        router
    }
}

const fn filter(method: Method) -> MethodFilter {
    match method {
        Method::Get => MethodFilter::GET,
        Method::Put => MethodFilter::PUT,
        Method::Post => MethodFilter::POST,
        Method::Delete => MethodFilter::DELETE,
    }
}

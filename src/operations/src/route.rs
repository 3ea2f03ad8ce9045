//! The properties of an operation in the REST API.

use http::StatusCode;

use crate::Operation;

/// Start of the paths of all routes that call the service.
pub const PREFIX: &str = "/api/v1/";

/// An operation that has a route, with the types of its request and response.
pub trait RestOperation: 'static {
    /// Its route.
    const ROUTE: Route;
    /// The values for the placeholders in its path: an array with one id, or with none.
    type Ids<'r>: IntoIterator<Item = &'r str>;
    /// The body of a request: `()` if there is none, and an `Option` if it may be omitted.
    type Request;
    /// The body of a successful response.
    type Response;
}

/// A server with a handler for the operation `O`. [`add_routes`](crate::add_routes) demands this for every route.
pub trait Serve<O: RestOperation> {
    /// Adds the route of `O`.
    fn add_route(&mut self);
}

/// A route of the REST API.
#[derive(Debug, Clone, Copy)]
pub struct Route {
    /// The operation that it serves.
    pub operation: Operation,
    /// The HTTP method.
    pub method: Method,
    /// The path, in which `{name}` is a placeholder for an id.
    pub path: &'static str,
    /// The status of a successful response.
    pub success: StatusCode,
    /// The client's rule for a request that got no response.
    pub retry: Retry,
}

/// The HTTP methods that routes use.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[expect(missing_docs, reason = "the names say everything")]
pub enum Method {
    Get,
    Put,
    Post,
    Delete,
}

/// Effect of sending a request again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Retry {
    /// Safe: the request only reads.
    ReadOnly,
    /// Safe with an idempotency key, which the client adds.
    Keyed,
    /// Safe without a key: applying the request twice has the same effect as once.
    Idempotent,
    /// The request may be applied twice, so the client does not repeat it once it may have arrived.
    Unsafe,
}

impl From<Method> for http::Method {
    fn from(method: Method) -> Self {
        match method {
            Method::Get => Self::GET,
            Method::Put => Self::PUT,
            Method::Post => Self::POST,
            Method::Delete => Self::DELETE,
        }
    }
}

//! The typed client of the REST API: one method for each route.
//!
//! A method returns an [`ApiCall`], or [`Pages`] for a list. Its route, types and retry rule come from the table in
//! `zephyrfs-operations`. A failure is a [`ClientError`], whose [`Cause`] lets callers decide without reading its text.

mod access;
mod call;
mod cluster;
mod files;
mod in_place;
mod keys;
mod moment;
mod monitoring;
mod nodes;
mod pages;
mod policies;
mod repair;
#[cfg(test)]
mod tests;
mod uploads;
mod users;
mod versions;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;
use zephyrfs_operations::{Method, PREFIX, RestOperation, Retry, Route};
use zephyrfs_runtime::Random;

use crate::{ApiResponse, Cause, Client, ClientError, IdempotencyKey, Request, RetrySafety};
pub use call::{ApiCall, Json};
pub use cluster::WatchQuery;
pub use files::{FileList, FileVersion, FolderQuery};
pub use moment::Moment;
pub use pages::{MAX_PAGE_SIZE, Page, Pages};
pub use repair::WhyKind;
pub use uploads::Batch;

/// Typed client of the coordinator. Clones are cheap, and share their connections and their circuit breaker.
///
/// ```no_run
/// # async fn list(client: zephyrfs_api_client::Client) -> Result<(), zephyrfs_api_client::ClientError> {
/// use futures::TryStreamExt as _;
///
/// let api = zephyrfs_api_client::Api::new(client.into(), std::time::Duration::from_secs(10));
/// let mut files = api.entries("photos/").items();
/// while let Some(file) = files.try_next().await? {
///     println!("{}", file.file_id);
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct Api {
    client: Arc<Client>,
    timeout: Duration,
    /// Source of idempotency keys.
    random: Random,
    /// The circuit breaker, if there is one.
    has_given_up: Option<Arc<AtomicBool>>,
}

impl Api {
    /// Creates a typed client. `timeout` limits each request, including failover and retries.
    pub fn new(client: Arc<Client>, timeout: Duration) -> Self {
        Self {
            client,
            timeout,
            random: Random::default(),
            has_given_up: None,
        }
    }

    /// Draws idempotency keys from `random`. Two clients must not use the same seed.
    #[must_use]
    pub fn with_random(self, random: Random) -> Self {
        Self { random, ..self }
    }

    /// Adds a circuit breaker: once a request has found no coordinator within the timeout, all further ones fail at once.
    /// Otherwise, each of thousands of files would wait for the timeout.
    #[must_use]
    pub fn with_circuit_breaker(self) -> Self {
        Self {
            has_given_up: Some(Arc::default()),
            ..self
        }
    }

    /// Makes all further requests fail at once. Has no effect without a [circuit breaker](Self::with_circuit_breaker).
    pub fn give_up(&self) {
        if let Some(has_given_up) = &self.has_given_up {
            has_given_up.store(true, Ordering::Relaxed);
        }
    }

    /// Sends a request through the circuit breaker.
    pub(crate) async fn send(
        &self,
        request: &Request<'_>,
        notify: impl FnMut(&str),
    ) -> Result<ApiResponse, ClientError> {
        if let Some(has_given_up) = &self.has_given_up
            && has_given_up.load(Ordering::Relaxed)
        {
            let attempts = "the coordinators were unavailable before".to_owned();
            return Err(ClientError::unavailable(attempts));
        }
        let result = self.client.send_with_notice(request, self.timeout, notify).await;
        if let Err(ClientError::Unavailable { .. } | ClientError::UnknownOutcome { .. }) = &result {
            self.give_up();
        }
        result.map_err(explain_unknown_route)
    }

    /// Makes a write safe to retry, with a new idempotency key.
    fn new_key(&self) -> RetrySafety {
        RetrySafety::Keyed(IdempotencyKey::draw(&self.random))
    }

    /// Calls an operation that takes no body. `ids` fill the placeholders in its path.
    fn call<'r, O>(&self, operation: O, ids: O::Ids<'r>) -> ApiCall<'r, O::Response>
    where
        O: RestOperation<Request = (), Response: DeserializeOwned>,
    {
        ApiCall::new(self, Ok(self.request(operation, ids)))
    }

    /// Calls an operation with a body.
    fn call_with<'r, O>(&self, operation: O, ids: O::Ids<'r>, body: &O::Request) -> ApiCall<'r, O::Response>
    where
        O: RestOperation<Request: Serialize, Response: DeserializeOwned>,
    {
        let request = serde_json::to_vec(body).map(|body| Request {
            body: Some(body),
            ..self.request(operation, ids)
        });
        ApiCall::new(self, request.map_err(unencodable))
    }

    /// Reads the list that an operation returns in pages.
    fn pages<O>(&self, operation: O) -> Pages<O::Response>
    where
        O: RestOperation<Ids<'static> = [&'static str; 0], Request = (), Response: Page>,
    {
        Pages::new(self, self.request(operation, []))
    }

    /// Returns the request for an operation, for callers that do not decode the response to the type in its row.
    fn request<'r, O: RestOperation>(&self, _: O, ids: O::Ids<'r>) -> Request<'r> {
        self.request_to(&O::ROUTE, ids.into_iter().next())
    }

    /// Not generic, so that all operations share the code.
    fn request_to<'r>(&self, route: &Route, id: Option<&'r str>) -> Request<'r> {
        let segments = route.path.trim_start_matches(PREFIX).split('/');
        let path = segments.map(|segment| match id {
            Some(id) if segment.starts_with('{') => id,
            _ => segment,
        });
        let retry_safety = match route.retry {
            Retry::ReadOnly => RetrySafety::ReadOnly,
            Retry::Keyed => self.new_key(),
            Retry::Idempotent => RetrySafety::Idempotent,
            Retry::Unsafe => RetrySafety::Unsafe,
        };
        Request {
            method: route.method.into(),
            // Some proxies refuse a POST without a body.
            body: (route.method == Method::Post).then(|| b"{}".to_vec()),
            retry_safety,
            ..Request::get(Vec::from_iter(path))
        }
    }
}

/// Every coordinator that this release supports has all typed routes, so a missing one is not a missing item.
fn explain_unknown_route(error: ClientError) -> ClientError {
    if error.cause() != Some(Cause::UnknownRoute) {
        return error;
    }
    ClientError::CoordinatorTooOld {
        problem: error.to_string(),
    }
}

#[expect(clippy::needless_pass_by_value, reason = "it is passed to `map_err`")]
fn unencodable(error: serde_json::Error) -> ClientError {
    ClientError::InvalidResponse {
        url: "this request".to_owned(),
        problem: error.to_string(),
    }
}

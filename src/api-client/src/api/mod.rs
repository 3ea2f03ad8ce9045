//! The typed client of the REST API: one method for each route.
//!
//! A method returns an [`ApiCall`], or [`Pages`] for a list. Each method knows how its request may be retried. A failure is a
//! [`ClientError`], whose [`Cause`] lets callers decide without reading its text.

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

    fn call<'r, T: DeserializeOwned>(&self, request: Request<'r>) -> ApiCall<'r, T> {
        ApiCall::new(self, Ok(request))
    }

    fn get<'r, T: DeserializeOwned>(&self, path: &[&'r str]) -> ApiCall<'r, T> {
        self.call(Request::get(path))
    }

    fn post<'r, T: DeserializeOwned>(
        &self,
        path: &[&'r str],
        body: &impl Serialize,
        retry_safety: RetrySafety,
    ) -> ApiCall<'r, T> {
        ApiCall::new(self, Request::post(path, body, retry_safety).map_err(unencodable))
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

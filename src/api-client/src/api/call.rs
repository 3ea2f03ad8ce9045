//! One request, together with the type of its response.

use std::marker::PhantomData;
use std::time::Duration;

use futures::future::BoxFuture;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::{Api, Batch};
use crate::{ApiResponse, ClientError, IdempotencyKey, Request, RetrySafety, StatusCode};

/// A request that has not been sent yet. Awaiting it sends it, and returns a `T` or a [`ClientError`].
#[must_use = "a call is sent only when it is awaited"]
pub struct ApiCall<'r, T> {
    api: Api,
    /// An error if the request cannot be encoded.
    request: Result<Request<'r>, ClientError>,
    decode: fn(&ApiResponse) -> Result<T, ClientError>,
}

/// The unmodified JSON of a response, for callers that print it or pass it on.
#[derive(Debug)]
pub struct Json<T> {
    response: ApiResponse,
    decoded: PhantomData<fn() -> T>,
}

impl<T> Json<T> {
    /// Returns the endpoint that has sent it.
    pub fn url(&self) -> &str {
        &self.response.url
    }
}

impl<'r, T: DeserializeOwned> ApiCall<'r, T> {
    pub(super) fn new(api: &Api, request: Result<Request<'r>, ClientError>) -> Self {
        Self {
            api: api.clone(),
            request,
            decode: ApiResponse::read,
        }
    }

    /// Marks a call whose response can be long. It is decoded without a JSON tree, which would take most of the time.
    pub(super) fn long(mut self) -> Self {
        self.decode = ApiResponse::read_list;
        self.map_request(|request| Request {
            is_list: true,
            ..request
        })
    }
}

impl<'r, T> ApiCall<'r, T> {
    /// Replaces the idempotency key, in order to repeat an earlier write whose outcome is unknown.
    pub fn with_key(self, key: IdempotencyKey) -> Self {
        self.with_retry_safety(RetrySafety::Keyed(key))
    }

    pub(super) fn with_retry_safety(self, retry_safety: RetrySafety) -> Self {
        self.map_request(|request| Request {
            retry_safety,
            ..request
        })
    }

    pub(super) fn query(self, name: &'static str, value: impl Into<String>) -> Self {
        self.map_request(|request| request.query(name, value))
    }

    pub(super) fn optional_query(self, name: &'static str, value: Option<impl Into<String>>) -> Self {
        self.map_request(|request| request.optional_query(name, value))
    }

    pub(super) fn flag(self, name: &'static str, is_set: bool) -> Self {
        self.map_request(|request| request.flag(name, is_set))
    }

    pub(super) fn retry_for(self, time: Duration) -> Self {
        self.map_request(|request| request.retry_for(time))
    }

    /// Marks a write on which the coordinator works for a part of the timeout. If a second request
    /// [overtook](crate::overtaking) it, each would do and report only some of the work.
    pub(super) fn slow_on_purpose(self) -> Self {
        let timeout = self.api.timeout;
        self.retry_for(timeout)
    }

    pub(super) fn map_request(mut self, change: impl FnOnce(Request<'r>) -> Request<'r>) -> Self {
        self.request = self.request.map(change);
        self
    }

    /// Sends the request. Returns `None` if the coordinator does not know the item (status 404).
    pub async fn optional(self) -> Result<Option<T>, ClientError> {
        match self.send().await {
            Ok(value) => Ok(Some(value)),
            Err(error) if error.status() == Some(StatusCode::NOT_FOUND) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Sends the request, and returns the response without decoding it. If that takes long, `notify` gets the reason once.
    pub async fn json(self, notify: &mut dyn FnMut(&str)) -> Result<Json<T>, ClientError> {
        let mut request = self.request?;
        request.is_list = false;
        let response = Box::pin(self.api.send(&request, notify)).await?;
        Ok(Json::new(response))
    }

    /// Like [`Self::json`], without a notice.
    pub async fn json_quietly(self) -> Result<Json<T>, ClientError> {
        let mut request = self.request?;
        request.is_list = false;
        Ok(Json::new(send_quietly(&self.api, &request).await?))
    }

    pub(super) async fn batch(self) -> Result<Batch<T>, ClientError> {
        let request = self.request?;
        let response = send_quietly(&self.api, &request).await?;
        Ok(Batch {
            response: (self.decode)(&response)?,
            url: response.url,
            follows_unknown_outcome: response.follows_unknown_outcome,
        })
    }

    async fn send(self) -> Result<T, ClientError> {
        Ok(self.batch().await?.response)
    }
}

/// Not generic, so that all calls share the code. The box keeps the futures of the callers small.
fn send_quietly<'r>(
    api: &'r Api,
    request: &'r Request<'r>,
) -> BoxFuture<'r, Result<ApiResponse, ClientError>> {
    Box::pin(api.send(request, |_| {}))
}

impl<'r, T: 'r> IntoFuture for ApiCall<'r, T> {
    type Output = Result<T, ClientError>;
    type IntoFuture = BoxFuture<'r, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.send())
    }
}

impl<T> Json<T> {
    const fn new(response: ApiResponse) -> Self {
        Self {
            response,
            decoded: PhantomData,
        }
    }

    /// Returns the JSON.
    pub const fn body(&self) -> &Value {
        &self.response.body
    }

    /// Returns the response with the endpoint that sent it.
    pub fn into_response(self) -> ApiResponse {
        self.response
    }
}

impl<T: DeserializeOwned> Json<T> {
    /// Decodes the JSON.
    ///
    /// # Errors
    /// `InvalidResponse` if it does not have the expected fields.
    pub fn read(&self) -> Result<T, ClientError> {
        self.response.read()
    }
}

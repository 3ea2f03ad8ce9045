//! A request as its handler sees it.

use std::time::Instant;

use axum::extract::{FromRequestParts as _, Path, Request};
use axum::http::HeaderMap;
use axum::http::request::Parts;
use serde::de::DeserializeOwned;
use zephyrfs_operations::RestOperation;
use zephyrfs_service::{RequestContext, Scope, Service};

use super::body;
use super::context::{freshness_in, idempotency_key_in};
use super::deadline::{ClientDeadline, Deadline};
use super::query::{FromQuery, QueryPairs};
use crate::rest::api_error::ApiError;
use crate::rest::dto::Object;
use crate::rest::state::RestState;

/// A request that was admitted and received. Its handler asks for the parts that it needs.
pub(in crate::rest) struct Call {
    state: RestState,
    parts: Parts,
    id: String,
}

impl Call {
    /// `pattern` is the path of the route, with at most one placeholder.
    pub(in crate::rest) async fn new(
        state: RestState,
        pattern: &str,
        request: Request,
    ) -> Result<Self, ApiError> {
        let (mut parts, _) = request.into_parts();
        let id = if pattern.contains('{') {
            let path = Path::<String>::from_request_parts(&mut parts, &()).await;
            path.map_err(|_| ApiError::invalid("the id in the path is not UTF-8"))?
                .0
        } else {
            String::new()
        };
        Ok(Self { state, parts, id })
    }

    pub(in crate::rest) const fn state(&self) -> &RestState {
        &self.state
    }

    pub(in crate::rest) fn service(&self) -> &Service {
        &self.state.service
    }

    pub(in crate::rest) const fn parts(&self) -> &Parts {
        &self.parts
    }

    pub(in crate::rest) const fn headers(&self) -> &HeaderMap {
        &self.parts.headers
    }

    /// Returns the decoded id in the path. The service validates it.
    pub(in crate::rest) fn id(&self) -> String {
        self.id.clone()
    }

    pub(in crate::rest) fn query(&self) -> QueryPairs<'_> {
        QueryPairs::new(self.query_text())
    }

    pub(in crate::rest) fn parse_query<Q: FromQuery>(&self) -> Result<Q, ApiError> {
        Q::from_query(&self.query(), self.service().limits())
    }

    /// Takes the body, a JSON object of the type that the row of the operation names.
    pub(in crate::rest) fn body<O>(&mut self, _: O) -> Result<O::Request, ApiError>
    where
        O: RestOperation<Request: DeserializeOwned>,
    {
        match body::parse(&mut self.parts)? {
            Some(Object(value)) => Ok(value),
            None => Err(ApiError::invalid("body: is missing; send a JSON object")),
        }
    }

    /// Like [`Self::body`]; null and an empty body are also valid.
    pub(in crate::rest) fn optional_body<O, T>(&mut self, _: O) -> Result<T, ApiError>
    where
        O: RestOperation<Request = Option<T>>,
        T: DeserializeOwned + Default,
    {
        let value: Option<Option<Object<T>>> = body::parse(&mut self.parts)?;
        Ok(value.flatten().map(|Object(value)| value).unwrap_or_default())
    }

    /// Returns the context of a read, with the freshness that the query asks for.
    pub(in crate::rest) fn read_context(&self) -> Result<RequestContext, ApiError> {
        Ok(RequestContext {
            freshness: freshness_in(self.query_text())?,
            ..self.context()
        })
    }

    /// Returns the context of a write, with its idempotency key.
    pub(in crate::rest) fn write_context(&self) -> Result<RequestContext, ApiError> {
        Ok(RequestContext {
            idempotency_key: idempotency_key_in(self.headers(), self.service().limits())?,
            ..self.context()
        })
    }

    /// Returns the targets that the request may touch.
    pub(in crate::rest) fn scope(&self) -> Scope {
        self.parts.extensions.get().cloned().unwrap_or_default()
    }

    pub(in crate::rest) fn deadline(&self) -> Deadline {
        Deadline::of(&self.parts, &self.state)
    }

    /// Returns the deadline that the client has set. It may be later than [`Self::deadline`].
    pub(in crate::rest) fn client_deadline(&self) -> Option<Instant> {
        let ClientDeadline(deadline) = self.parts.extensions.get()?;
        *deadline
    }

    fn context(&self) -> RequestContext {
        RequestContext {
            scope: self.scope(),
            ..self.deadline().into()
        }
    }

    fn query_text(&self) -> &str {
        self.parts.uri.query().unwrap_or_default()
    }
}

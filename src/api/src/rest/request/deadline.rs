//! Deadlines of requests, from the client's `Request-Timeout` or the server's limit.

use std::time::{Duration, Instant};

use axum::extract::{Request, State};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderName};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use zephyrfs_runtime::clock;
use zephyrfs_service::RequestContext;

use crate::response_margin::margin;
use crate::rest::api_error::ApiError;
use crate::rest::span::parse_span;
use crate::rest::state::RestState;

/// Header with the client's timeout.
pub(in crate::rest) const REQUEST_TIMEOUT: HeaderName = HeaderName::from_static("request-timeout");

/// Time by which a request must be answered.
#[derive(Debug, Clone, Copy)]
pub(in crate::rest) struct Deadline(pub(in crate::rest) Instant);

/// Deadline set by the client, if any. It ends an event stream, which may last longer than other requests.
#[derive(Debug, Clone, Copy)]
pub(super) struct ClientDeadline(pub(super) Option<Instant>);

/// Middleware that sets the deadline of a request.
pub(in crate::rest) async fn set_deadline(
    State(state): State<RestState>,
    mut request: Request,
    next: Next,
) -> Response {
    let arrived = clock::now();
    let client_timeout = match parse_client_timeout(request.headers()) {
        Ok(client_timeout) => client_timeout,
        Err(error) => return error.into_response(),
    };
    let timeout = client_timeout.map_or(state.request_timeout, |client_timeout| {
        client_timeout.min(state.request_timeout)
    });
    let extensions = request.extensions_mut();
    extensions.insert(Deadline(arrived + timeout));
    extensions.insert(ClientDeadline(
        client_timeout.and_then(|client_timeout| arrived.checked_add(client_timeout)),
    ));
    next.run(request).await
}

/// Parses the client's timeout, if any, and subtracts the time to send the response.
fn parse_client_timeout(headers: &HeaderMap) -> Result<Option<Duration>, ApiError> {
    let mut values = headers.get_all(REQUEST_TIMEOUT).iter();
    let timeout = match (values.next(), values.next()) {
        (None, _) => return Ok(None),
        (Some(value), None) => value.to_str().ok().and_then(parse_span),
        (Some(_), Some(_)) => return Err(ApiError::invalid("Request-Timeout: must be given once")),
    };
    let Some(timeout) = timeout else {
        return Err(ApiError::invalid(
            "Request-Timeout: must be a duration such as 500ms, 2s or 1m",
        ));
    };
    Ok(Some(timeout - margin(timeout)))
}

impl Deadline {
    /// Returns the deadline that the middleware set. Without it, the time starts now.
    pub(in crate::rest) fn of(parts: &Parts, state: &RestState) -> Self {
        parts
            .extensions
            .get()
            .copied()
            .unwrap_or_else(|| Self(clock::now() + state.request_timeout))
    }
}

impl From<Deadline> for RequestContext {
    fn from(Deadline(deadline): Deadline) -> Self {
        Self {
            deadline: Some(deadline),
            ..Self::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use axum::http::{HeaderMap, HeaderValue};

    use super::{REQUEST_TIMEOUT, parse_client_timeout};

    fn time_of(values: &[&'static str]) -> Result<Option<Duration>, String> {
        let headers: HeaderMap = values
            .iter()
            .map(|value| (REQUEST_TIMEOUT, HeaderValue::from_static(value)))
            .collect();
        parse_client_timeout(&headers).map_err(|error| format!("{error:?}"))
    }

    #[test]
    fn deadline_is_slightly_before_the_client_timeout() {
        for (values, millis) in [
            (&[][..], None),
            (&["2s"], Some(1_900)),
            (&["30m"], Some(30 * 60_000 - 100)),
            (&["100ms"], Some(80)),
        ] {
            assert_eq!(
                time_of(values),
                Ok(millis.map(Duration::from_millis)),
                "{values:?}"
            );
        }
    }

    #[test]
    fn invalid_timeout_is_rejected_with_the_header_name() {
        for values in [&["2"][..], &[""], &["soon"], &["1s", "2s"]] {
            let rejected = time_of(values).expect_err("must be rejected");
            assert!(rejected.contains("\"Request-Timeout: must be "), "{rejected}");
        }
    }
}

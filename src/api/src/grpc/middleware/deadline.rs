//! Enforces the client's deadline from the `grpc-timeout` header.
//!
//! Responses are sent slightly before the deadline: if they arrive later, the client does not learn whether a write
//! took effect. First, the service gives up by itself and reports what it knows. Anything that blocks elsewhere, such
//! as a body that does not arrive, is cancelled here.

use std::time::{Duration, Instant};

use axum::http::{HeaderMap, Response};
use tonic::Status;
use tonic::body::Body;
use zephyrfs_runtime::clock;
use zephyrfs_service::InvalidField;

use crate::response_margin::margin;

const HEADER: &str = "grpc-timeout";

/// Maximum duration of a request, even if its client allows more.
const MAX_TIMEOUT: Duration = Duration::from_secs(60 * 60);

/// Time at which the service gives up on a request.
#[derive(Debug, Clone, Copy)]
pub(in crate::grpc) struct Deadline(pub(in crate::grpc) Instant);

/// Waits until a deadline, or forever if there is none.
pub(in crate::grpc) async fn wait_until(deadline: Option<Deadline>) {
    match deadline {
        Some(Deadline(deadline)) => tokio::time::sleep_until(deadline.into()).await,
        None => std::future::pending().await,
    }
}

/// Deadline set by the client, if any. It ends a response stream, which may last longer than other requests.
#[derive(Debug, Clone, Copy)]
pub(in crate::grpc) struct ClientDeadline(pub(in crate::grpc) Option<Instant>);

/// Deadlines of a request.
#[derive(Debug, Clone, Copy)]
pub(in crate::grpc) struct RequestDeadlines {
    /// The service gives up at this time.
    pub(in crate::grpc) service: Deadline,
    /// A response stream ends at this time.
    pub(in crate::grpc) client: ClientDeadline,
    /// The request is cancelled at this time.
    cancel_at: Instant,
}

impl Deadline {
    /// Returns the deadline of a client stream that was opened just now. Without a client deadline there is none, and
    /// the stream lasts until one side ends it.
    ///
    /// # Errors
    /// [`InvalidField`] if the client's timeout is malformed.
    pub(in crate::grpc) fn of_stream(headers: &HeaderMap) -> Result<Option<Self>, InvalidField> {
        let opened = clock::now();
        let end = |timeout: Duration| opened.checked_add(timeout - margin(timeout)).map(Self);
        Ok(parse_client_timeout(headers)?.and_then(end))
    }
}

impl RequestDeadlines {
    /// Returns the deadlines of a request that arrived just now. `default` applies if the client sets no timeout.
    ///
    /// # Errors
    /// [`InvalidField`] if the client's timeout is malformed.
    pub(in crate::grpc) fn from_headers(
        headers: &HeaderMap,
        default: Duration,
    ) -> Result<Self, InvalidField> {
        let arrived = clock::now();
        let client_timeout = parse_client_timeout(headers)?;
        let client = client_timeout
            .and_then(|client_timeout| arrived.checked_add(client_timeout - margin(client_timeout)));
        let timeout = client_timeout.unwrap_or(default).min(MAX_TIMEOUT);
        let margin = margin(timeout);
        let end = arrived + timeout;
        Ok(Self {
            service: Deadline(end - margin),
            client: ClientDeadline(client),
            cancel_at: end - margin / 2,
        })
    }

    /// Waits for a response, and cancels the request if it takes too long.
    pub(in crate::grpc) async fn enforce(
        self,
        future: impl Future<Output = Response<Body>>,
    ) -> Response<Body> {
        match tokio::time::timeout_at(self.cancel_at.into(), future).await {
            Ok(response) => response,
            Err(_) => Status::deadline_exceeded(
                "the deadline passed before the request was answered; a write may or may not have taken effect",
            )
            .into_http(),
        }
    }
}

/// Parses the client's timeout: up to eight digits and a unit.
fn parse_client_timeout(headers: &HeaderMap) -> Result<Option<Duration>, InvalidField> {
    let Some(value) = headers.get(HEADER) else {
        return Ok(None);
    };
    value
        .to_str()
        .ok()
        .and_then(parse)
        .map(Some)
        .ok_or_else(|| InvalidField::new(HEADER, "must be one to eight digits and one of H, M, S, m, u, n"))
}

fn parse(text: &str) -> Option<Duration> {
    let digits = text.trim_end_matches(|last: char| !last.is_ascii_digit());
    if digits.len() > 8 || !digits.bytes().all(|digit| digit.is_ascii_digit()) {
        return None;
    }
    let number: u64 = digits.parse().ok()?;
    match &text[digits.len()..] {
        "H" => Some(Duration::from_secs(number * 3_600)),
        "M" => Some(Duration::from_secs(number * 60)),
        "S" => Some(Duration::from_secs(number)),
        "m" => Some(Duration::from_millis(number)),
        "u" => Some(Duration::from_micros(number)),
        "n" => Some(Duration::from_nanos(number)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::parse;

    #[test]
    fn only_digits_with_a_known_unit_are_valid() {
        for (text, expected) in [
            ("2H", Some(Duration::from_secs(7_200))),
            ("3M", Some(Duration::from_secs(180))),
            ("99999999S", Some(Duration::from_secs(99_999_999))),
            ("99999999H", Some(Duration::from_secs(359_999_996_400))),
            ("250m", Some(Duration::from_millis(250))),
            ("250u", Some(Duration::from_micros(250))),
            ("0n", Some(Duration::ZERO)),
            ("", None),
            ("S", None),
            ("5", None),
            ("5s", None),
            ("-5S", None),
            ("+5S", None),
            ("5 S", None),
            ("5SS", None),
            ("123456789S", None),
        ] {
            assert_eq!(parse(text), expected, "{text:?}");
        }
    }
}

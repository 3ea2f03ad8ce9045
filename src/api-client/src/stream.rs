//! Event streams: responses without an end, read in parts.

use std::time::Duration;

use reqwest::StatusCode;
use tokio::time::timeout;

use crate::attempt::{Failure, FailureKind, OpenResult, open};
use crate::cause::Cause;
use crate::client::Client;
use crate::endpoint::Endpoint;
use crate::error::ClientError;
use crate::request::Request;
use crate::response::ApiResponse;
use crate::transport::Http;

/// Timeout for the next part of a stream. The coordinator sends something at least every ten seconds.
const MAX_SILENCE: Duration = Duration::from_secs(30);

/// Open event stream.
#[derive(Debug)]
pub struct Stream {
    /// The endpoint that sends it.
    pub url: String,
    response: reqwest::Response,
}

/// Failure to open a stream at one endpoint.
enum OpenError {
    Retryable(Failure),
    /// The endpoint no longer has the requested events. Another one may have a longer history.
    TooOld(ClientError),
    /// The other endpoints would respond the same.
    Final(ClientError),
}

impl Client {
    /// Opens a stream at the first endpoint that accepts it. Tries each endpoint once, and waits at most `timeout` for
    /// each.
    ///
    /// # Errors
    /// `Rejected` and `InvalidResponse` depending on the response; `Unavailable` if no endpoint responded.
    pub async fn open(&self, request: &Request<'_>, timeout: Duration) -> Result<Stream, ClientError> {
        let mut connections = self.own_connections(timeout)?;
        let mut attempts = Vec::new();
        let mut cause = None;
        let mut too_old = None;
        for position in self.rotation.order() {
            let endpoint = self.endpoint(position);
            let mut opened = open_at(endpoint, request, &connections.http, timeout).await;
            if let Err(OpenError::Retryable(failure)) = &opened
                && failure.kind == FailureKind::ConnectTimedOut
                && self.finds_slower_line(connections.connect_timeout, timeout).await
            {
                connections = self.own_connections(timeout)?;
                opened = open_at(endpoint, request, &connections.http, timeout).await;
            }
            match opened {
                Ok(stream) => {
                    self.rotation.stay(position);
                    return Ok(stream);
                }
                Err(OpenError::Retryable(failure)) => {
                    if let Some(error) = failure.as_final(endpoint) {
                        return Err(error);
                    }
                    if failure.kind == FailureKind::CertificateExpired {
                        cause = Some(Cause::CertificateExpired);
                    }
                    attempts.push(failure.describe(endpoint));
                }
                Err(OpenError::TooOld(error)) => too_old = too_old.or(Some(error)),
                Err(OpenError::Final(error)) => {
                    self.rotation.stay(position);
                    return Err(error);
                }
            }
        }
        Err(too_old.unwrap_or_else(|| ClientError::Unavailable {
            attempts: attempts.join(", "),
            cause,
        }))
    }
}

async fn open_at(
    endpoint: &Endpoint,
    request: &Request<'_>,
    http: &Http,
    timeout: Duration,
) -> Result<Stream, OpenError> {
    let url = endpoint.resource(&request.path, &request.query);
    let result = open(http, url, timeout).await;
    let (status, body) = match result.map_err(OpenError::Retryable)? {
        OpenResult::Stream(response) => {
            return Ok(Stream {
                url: endpoint.to_string(),
                response,
            });
        }
        OpenResult::Response { status, body } => (status, body),
    };
    if let Some(failure) = Failure::of_response(status, &body) {
        return Err(OpenError::Retryable(failure));
    }
    Err(match ApiResponse::new(endpoint.to_string(), status, &body) {
        Ok(response) => OpenError::Final(ClientError::InvalidResponse {
            url: response.url().to_owned(),
            problem: format!("HTTP {} instead of an event stream", StatusCode::as_u16(&status)),
        }),
        Err(error) if status == StatusCode::GONE => OpenError::TooOld(error),
        Err(error) => OpenError::Final(error),
    })
}

impl Stream {
    /// Returns the next bytes, or `None` at the end of the stream.
    ///
    /// # Errors
    /// The reason why the stream broke off.
    pub async fn next(&mut self) -> Result<Option<Vec<u8>>, String> {
        match timeout(MAX_SILENCE, self.response.chunk()).await {
            Ok(Ok(part)) => Ok(part.map(|part| part.to_vec())),
            Ok(Err(error)) => Err(error.to_string()),
            Err(_) => Err(format!("no data for {} s", MAX_SILENCE.as_secs())),
        }
    }
}

//! Event streams: responses without an end, read in parts.

use std::time::Duration;

use reqwest::StatusCode;
use tokio::time::timeout;

use crate::api::Cause;
use crate::attempt::{OpenResult, open};
use crate::client::Client;
use crate::endpoint::Endpoint;
use crate::error::ClientError;
use crate::request::Request;
use crate::response::{ApiResponse, explain, retryable};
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
    /// The endpoint is unavailable; contains the reason.
    Retryable(String),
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
        let (mut http, mut connect_timeout) = self.http_client(timeout, false)?;
        let mut reasons = Vec::new();
        let mut too_old = None;
        for (position, endpoint) in self.ordered_endpoints() {
            let mut opened = open_at(endpoint, request, &http, timeout).await;
            if let Err(OpenError::Retryable(reason)) = &opened
                && self.finds_slower_line(reason, connect_timeout, timeout).await
            {
                (http, connect_timeout) = self.http_client(timeout, false)?;
                opened = open_at(endpoint, request, &http, timeout).await;
            }
            match opened {
                Ok(stream) => {
                    self.prefer(position);
                    return Ok(stream);
                }
                Err(OpenError::Retryable(reason))
                    if Cause::of_connection(&reason) == Some(Cause::CertificateRevoked) =>
                {
                    return Err(ClientError::revoked(endpoint.to_string()));
                }
                Err(OpenError::Retryable(reason)) => reasons.push(format!("{endpoint} ({reason})")),
                Err(OpenError::TooOld(error)) => too_old = too_old.or(Some(error)),
                Err(OpenError::Final(error)) => {
                    self.prefer(position);
                    return Err(error);
                }
            }
        }
        Err(too_old.unwrap_or_else(|| ClientError::Unavailable {
            attempts: reasons.join(", "),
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
    if retryable(status).is_some() {
        return Err(OpenError::Retryable(explain(status, &body)));
    }
    Err(match ApiResponse::new(endpoint.to_string(), status, &body) {
        Ok(response) => OpenError::Final(ClientError::InvalidResponse {
            url: response.url().to_owned(),
            problem: format!("HTTP {} instead of an event stream", StatusCode::as_u16(&status)),
        }),
        Err(error) if status == StatusCode::GONE => OpenError::TooOld(error.into()),
        Err(error) => OpenError::Final(error.into()),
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

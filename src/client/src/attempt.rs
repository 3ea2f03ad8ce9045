//! One attempt to send a request to one endpoint. If there is no response, the result says if the request may have
//! arrived.

use std::time::Duration;

use reqwest::header::{AUTHORIZATION, CONTENT_TYPE, HeaderMap, HeaderName};
use reqwest::redirect::Policy;
use reqwest::{Client, StatusCode, Url};

use crate::access::Access;
use crate::api::Cause;
use crate::error::CERTIFICATE_EXPIRED;
use crate::request::{Request, RetrySafety};
use crate::transport::{Http, Resolver, TransportError};

/// Sends the timeout to the coordinator. It responds before the client gives up, and so can report the outcome of a
/// write.
const REQUEST_TIMEOUT: HeaderName = HeaderName::from_static("request-timeout");
const IDEMPOTENCY_KEY: HeaderName = HeaderName::from_static("idempotency-key");
const GRPC_PORT: &str = "this is the gRPC port; the REST API has port 8090 by default";
/// Protects against endless responses. The description of a file with a million chunks fits.
const MAX_BODY_BYTES: usize = 512 << 20;

/// Result of one attempt to send a request.
#[derive(Debug)]
pub(crate) enum AttemptResult {
    /// A response with any status.
    Response { status: StatusCode, body: Vec<u8> },
    /// The request cannot have arrived.
    NotSent(String),
    /// There is another service at this address.
    OtherService(String),
    /// The request may have arrived, but there was no response.
    NoResponse(String),
}

/// Result of opening a stream.
#[derive(Debug)]
pub(crate) enum OpenResult {
    /// A successful response, whose body is the stream.
    Stream(reqwest::Response),
    /// A response with another status.
    Response { status: StatusCode, body: Vec<u8> },
}

/// Creates an HTTP client without proxies and redirects (coordinators never redirect). It keeps idle connections for `reuse_for`.
pub(crate) fn http_client(
    user_agent: &str,
    connect_timeout: Duration,
    reuse_for: Duration,
    access: &Access,
) -> reqwest::Result<Client> {
    let mut headers = HeaderMap::new();
    if let Some(token) = &access.token {
        headers.insert(AUTHORIZATION, token.header());
    }
    let builder = Client::builder();
    #[cfg(target_os = "linux")]
    let builder = if reuse_for.is_zero() {
        builder
    } else {
        builder.tcp_user_timeout(zephyrfs_tls::ACK_TIMEOUT)
    };
    builder
        .tls_backend_preconfigured(access.tls.clone())
        .default_headers(headers)
        .no_proxy()
        .redirect(Policy::none())
        .connect_timeout(connect_timeout)
        .dns_resolver(Resolver(connect_timeout))
        .pool_max_idle_per_host(if reuse_for.is_zero() { 0 } else { usize::MAX })
        .pool_idle_timeout(reuse_for)
        .user_agent(user_agent)
        .build()
}

/// Requests a stream from `url`. `limit` is the maximum time until the response headers arrive.
///
/// # Errors
/// The reason why there is no response.
pub(crate) async fn open(http: &Http, url: Url, limit: Duration) -> Result<OpenResult, String> {
    let head = tokio::time::timeout(limit, http.send(http.client.get(url))).await;
    let mut response = match head {
        Ok(Ok(response)) => response,
        Ok(Err(error)) => return Err(reason(&error, limit)),
        Err(_) => return Err(timeout_message(limit)),
    };
    let status = response.status();
    if status.is_success() {
        return Ok(OpenResult::Stream(response));
    }
    match tokio::time::timeout(limit, read_body(&mut response)).await {
        Ok(body) => Ok(OpenResult::Response {
            status,
            body: body.map_err(|problem| problem.message(limit))?,
        }),
        Err(_) => Err(timeout_message(limit)),
    }
}

/// Sends `request` to `url` and waits at most `limit` for the complete response.
pub(crate) async fn send_once(
    http: &Http,
    url: Url,
    request: &Request<'_>,
    limit: Duration,
) -> AttemptResult {
    let mut builder = http
        .client
        .request(request.method.clone(), url)
        .headers(request.headers.clone())
        .timeout(limit)
        .header(REQUEST_TIMEOUT, timeout_header(limit));
    if let Some(body) = &request.body {
        builder = builder
            .header(CONTENT_TYPE, "application/json")
            .body(body.clone());
    }
    if let RetrySafety::Keyed(key) = &request.retry_safety {
        builder = builder.header(IDEMPOTENCY_KEY, key.as_str());
    }
    let mut response = match http.send(builder).await {
        Ok(response) => response,
        // With TLS 1.3, the alert arrives after the request was sent. The server has not read the request.
        Err(error) if is_certificate_expired(&error) => {
            return AttemptResult::NotSent(CERTIFICATE_EXPIRED.to_owned());
        }
        Err(TransportError::NotSent(reason)) => return AttemptResult::NotSent(reason),
        Err(TransportError::NoResponse(reason)) if Cause::of_connection(&reason) == Some(Cause::GrpcPort) => {
            return AttemptResult::OtherService(GRPC_PORT.to_owned());
        }
        Err(error) => return AttemptResult::NoResponse(reason(&error, limit)),
    };
    let status = response.status();
    match read_body(&mut response).await {
        Ok(body) => AttemptResult::Response { status, body },
        Err(problem) => AttemptResult::NoResponse(problem.message(limit)),
    }
}

/// Failure to read a response body.
enum BodyError {
    TooLong,
    Transport(TransportError),
}

impl BodyError {
    fn message(&self, limit: Duration) -> String {
        match self {
            Self::TooLong => format!("the response exceeds {} MiB", MAX_BODY_BYTES >> 20),
            Self::Transport(error) => reason(error, limit),
        }
    }
}

async fn read_body(response: &mut reqwest::Response) -> Result<Vec<u8>, BodyError> {
    let mut body = Vec::new();
    while let Some(part) = response
        .chunk()
        .await
        .map_err(|error| BodyError::Transport(error.into()))?
    {
        if body.len() + part.len() > MAX_BODY_BYTES {
            return Err(BodyError::TooLong);
        }
        body.extend_from_slice(&part);
    }
    Ok(body)
}

fn reason(error: &TransportError, limit: Duration) -> String {
    match error {
        TransportError::TimedOut => timeout_message(limit),
        other if is_certificate_expired(other) => CERTIFICATE_EXPIRED.to_owned(),
        other => other.to_string(),
    }
}

fn is_certificate_expired(error: &TransportError) -> bool {
    Cause::of_connection(&error.to_string()) == Some(Cause::CertificateExpired)
}

fn timeout_message(limit: Duration) -> String {
    format!(
        "no response within {}",
        humantime::format_duration(truncate_to_millis(limit))
    )
}

/// Formats a value of `Request-Timeout`. The coordinator does not accept zero.
fn timeout_header(duration: Duration) -> String {
    format!("{}ms", duration.as_millis().max(1))
}

fn truncate_to_millis(duration: Duration) -> Duration {
    Duration::from_millis(u64::try_from(duration.as_millis()).unwrap_or(u64::MAX))
}

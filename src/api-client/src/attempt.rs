//! One attempt to send a request to one endpoint. If there is no response, the result says if the request may have
//! arrived.

use std::io::Read as _;
use std::time::Duration;

use flate2::read::GzDecoder;
use reqwest::header::{AUTHORIZATION, CONTENT_ENCODING, CONTENT_TYPE, HeaderMap, HeaderName};
use reqwest::redirect::Policy;
use reqwest::{Client, StatusCode, Url};
use zephyrfs_runtime::duration;

use crate::access::Access;
use crate::cause::Cause;
use crate::endpoint::Endpoint;
use crate::error::ClientError;
use crate::failover::Setback;
use crate::request::{Request, RetrySafety};
use crate::response::{cause_of, explain};
use crate::transport::{Fault, Http, Resolver, TransportError};

/// Sends the timeout to the coordinator. It responds before the client gives up, and so can report the outcome of a
/// write.
const REQUEST_TIMEOUT: HeaderName = HeaderName::from_static("request-timeout");
const IDEMPOTENCY_KEY: HeaderName = HeaderName::from_static("idempotency-key");
/// TLS has one alert for both cases.
const CERTIFICATE_EXPIRED: &str = "the client certificate has expired or is not valid yet";
const CERTIFICATE_REVOKED: &str = "the client certificate was revoked; ask an operator for a new one";
const GRPC_PORT: &str = "this is the gRPC port; the REST API has port 8090 by default";
/// Protects against endless responses. The description of a file with a million chunks fits.
const MAX_BODY_BYTES: usize = 512 << 20;

/// An attempt without a definite response.
#[derive(Debug)]
pub(crate) struct Failure {
    pub(crate) kind: FailureKind,
    pub(crate) reason: String,
}

/// Only after `NoResponse` may the request have taken effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FailureKind {
    NotSent,
    /// The host is down, or the line is slow.
    ConnectTimedOut,
    CertificateExpired,
    CertificateRevoked,
    GrpcPort,
    /// The replica has answered with status 503.
    Unavailable(Setback),
    NoResponse,
}

impl Failure {
    pub(crate) const fn no_response(reason: String) -> Self {
        Self {
            kind: FailureKind::NoResponse,
            reason,
        }
    }

    /// Returns `None` if the response is definite.
    pub(crate) fn of_response(status: StatusCode, body: &[u8]) -> Option<Self> {
        let kind = match status {
            StatusCode::SERVICE_UNAVAILABLE => {
                FailureKind::Unavailable(Setback::of_unavailable(cause_of(body)))
            }
            StatusCode::BAD_GATEWAY | StatusCode::GATEWAY_TIMEOUT => FailureKind::NoResponse,
            _ => return None,
        };
        let reason = explain(status, body);
        Some(Self { kind, reason })
    }

    fn of_transport(error: TransportError, limit: Duration) -> Self {
        let (kind, reason) = match (error.fault(), error) {
            // With TLS 1.3, an alert arrives after the request was sent. The server has not read the request.
            (Some(Fault::CertificateExpired), _) => {
                (FailureKind::CertificateExpired, CERTIFICATE_EXPIRED.to_owned())
            }
            (Some(Fault::CertificateRevoked), _) => {
                (FailureKind::CertificateRevoked, CERTIFICATE_REVOKED.to_owned())
            }
            (Some(Fault::NotHttp1), _) => (FailureKind::GrpcPort, GRPC_PORT.to_owned()),
            (_, error @ TransportError::ConnectTimedOut) => (FailureKind::ConnectTimedOut, error.to_string()),
            (_, TransportError::NotSent(reason)) => (FailureKind::NotSent, reason),
            (_, TransportError::NoResponse(reason)) => (FailureKind::NoResponse, reason),
            (_, TransportError::TimedOut) => return Self::timed_out(limit),
        };
        Self { kind, reason }
    }

    fn timed_out(limit: Duration) -> Self {
        let limit = duration::with_spaces(truncate_to_millis(limit));
        Self::no_response(format!("no response within {limit}"))
    }

    pub(crate) const fn setback(&self) -> Setback {
        match self.kind {
            FailureKind::Unavailable(setback) => setback,
            _ => Setback::Unusable,
        }
    }

    /// Returns the error of the request if a person has to correct something first.
    pub(crate) fn as_final(&self, endpoint: &Endpoint) -> Option<ClientError> {
        match self.kind {
            FailureKind::CertificateRevoked => Some(ClientError::Rejected {
                status: StatusCode::UNAUTHORIZED,
                reason: self.reason.clone(),
                url: endpoint.to_string(),
                cause: Some(Cause::CertificateRevoked),
            }),
            FailureKind::GrpcPort => Some(ClientError::Unavailable {
                attempts: self.describe(endpoint),
                cause: Some(Cause::GrpcPort),
            }),
            _ => None,
        }
    }

    pub(crate) fn describe(&self, endpoint: &Endpoint) -> String {
        format!("{endpoint} ({})", self.reason)
    }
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
pub(crate) async fn open(http: &Http, url: Url, limit: Duration) -> Result<OpenResult, Failure> {
    let head = tokio::time::timeout(limit, http.send(http.client.get(url))).await;
    let head = head.map_err(|_| Failure::timed_out(limit))?;
    let mut response = head.map_err(|error| Failure::of_transport(error, limit))?;
    let status = response.status();
    if status.is_success() {
        return Ok(OpenResult::Stream(response));
    }
    let body = tokio::time::timeout(limit, read_body(&mut response, limit)).await;
    let body = body.map_err(|_| Failure::timed_out(limit))??;
    Ok(OpenResult::Response { status, body })
}

/// Sends `request` to `url` and waits at most `limit` for the complete response.
pub(crate) async fn send_once(
    http: &Http,
    url: Url,
    request: &Request<'_>,
    limit: Duration,
) -> Result<(StatusCode, Vec<u8>), Failure> {
    finish(begin(http, url, request, limit).await?, limit).await
}

/// The first half of [`send_once`]: waits until the response begins.
pub(crate) async fn begin(
    http: &Http,
    url: Url,
    request: &Request<'_>,
    limit: Duration,
) -> Result<reqwest::Response, Failure> {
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
    let sent = http.send(builder).await;
    sent.map_err(|error| Failure::of_transport(error, limit))
}

/// The second half of [`send_once`].
pub(crate) async fn finish(
    mut response: reqwest::Response,
    limit: Duration,
) -> Result<(StatusCode, Vec<u8>), Failure> {
    let body = read_body(&mut response, limit).await?;
    Ok((response.status(), body))
}

/// The request has arrived, whatever fails here.
async fn read_body(response: &mut reqwest::Response, limit: Duration) -> Result<Vec<u8>, Failure> {
    let broken =
        |error: reqwest::Error| Failure::no_response(Failure::of_transport(error.into(), limit).reason);
    let mut body = Vec::new();
    while let Some(part) = response.chunk().await.map_err(broken)? {
        if body.len() + part.len() > MAX_BODY_BYTES {
            return Err(too_long());
        }
        body.extend_from_slice(&part);
    }
    let encoding = response.headers().get(CONTENT_ENCODING);
    if encoding.is_some_and(|encoding| encoding == "gzip") {
        return decompress(&body);
    }
    Ok(body)
}

fn decompress(compressed: &[u8]) -> Result<Vec<u8>, Failure> {
    let mut body = Vec::new();
    let mut decoder = GzDecoder::new(compressed).take(MAX_BODY_BYTES as u64 + 1);
    match decoder.read_to_end(&mut body) {
        Ok(length) if length > MAX_BODY_BYTES => Err(too_long()),
        Ok(_) => Ok(body),
        Err(error) => Err(Failure::no_response(format!("the response is damaged: {error}"))),
    }
}

fn too_long() -> Failure {
    Failure::no_response(format!("the response exceeds {} MiB", MAX_BODY_BYTES >> 20))
}

/// Formats a value of `Request-Timeout`. The coordinator does not accept zero.
fn timeout_header(duration: Duration) -> String {
    format!("{}ms", duration.as_millis().max(1))
}

fn truncate_to_millis(duration: Duration) -> Duration {
    Duration::from_millis(u64::try_from(duration.as_millis()).unwrap_or(u64::MAX))
}

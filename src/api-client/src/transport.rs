//! Delivery of requests: over the network, or through a [`Transport`] of the caller.

use std::fmt::Debug;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use http_body_util::BodyExt as _;
use reqwest::dns::{Addrs, Name, Resolve, Resolving};
use reqwest::{RequestBuilder, Response};
use tonic::body::Body;
use zephyrfs_runtime::errors::root_cause;
use zephyrfs_tls::dns;

/// Replaces the network, for example with a simulated one. It carries HTTP and gRPC requests, and has no credentials.
pub trait Transport: Debug + Send + Sync {
    /// Delivers a request to the host of its URI. Callers apply their own timeouts.
    fn send(
        &self,
        request: http::Request<Body>,
    ) -> BoxFuture<'static, Result<http::Response<Body>, TransportError>>;
}

/// Reason why a request has no response.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TransportError {
    /// The request cannot have arrived.
    #[error("{0}")]
    NotSent(String),
    /// The request may have arrived.
    #[error("{0}")]
    NoResponse(String),
    /// The time is over. The request may have arrived.
    #[error("operation timed out")]
    TimedOut,
    /// The host is down, or the line is slow. The request cannot have arrived.
    #[error("connection timed out")]
    ConnectTimedOut,
}

/// A failure of a connection that callers tell from others.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fault {
    /// The server has refused the dates of the client's certificate.
    CertificateExpired,
    CertificateRevoked,
    /// Either side has refused the other's certificate for another reason.
    Certificate,
    NotHttp1,
}

impl TransportError {
    /// Recognizes the texts of rustls and hyper. A [`Transport`] passes on only those, and hyper has no type for a wrong version.
    pub(crate) fn fault(&self) -> Option<Fault> {
        const SIGNS: [(&str, Fault); 5] = [
            ("alert: CertificateExpired", Fault::CertificateExpired),
            ("alert: CertificateRevoked", Fault::CertificateRevoked),
            ("fatal alert", Fault::Certificate),
            ("certificate", Fault::Certificate),
            ("invalid HTTP version", Fault::NotHttp1),
        ];
        let (Self::NotSent(reason) | Self::NoResponse(reason)) = self else {
            return None;
        };
        let found = SIGNS.iter().find(|(sign, _)| reason.contains(sign));
        found.map(|(_, fault)| *fault)
    }
}

/// Builds HTTP requests and sends them.
#[derive(Debug, Clone)]
pub(crate) struct Http {
    pub(crate) client: reqwest::Client,
    pub(crate) transport: Option<Arc<dyn Transport>>,
}

impl Http {
    pub(crate) async fn send(&self, request: RequestBuilder) -> Result<Response, TransportError> {
        let Some(transport) = &self.transport else {
            return Ok(self.client.execute(request.build()?).await?);
        };
        let request = request.build()?;
        let limit = request.timeout().copied().unwrap_or(Duration::MAX);
        let sending = transport.send(http::Request::try_from(request)?.map(Body::new));
        let response = tokio::time::timeout(limit, sending)
            .await
            .map_err(|_| TransportError::TimedOut)??;
        Ok(response
            .map(|body| reqwest::Body::wrap_stream(body.into_data_stream()))
            .into())
    }
}

impl From<reqwest::Error> for TransportError {
    fn from(error: reqwest::Error) -> Self {
        let cause = root_cause(&error);
        match (error.is_connect() || error.is_builder(), error.is_timeout()) {
            (true, true) => Self::ConnectTimedOut,
            (true, false) => Self::NotSent(cause),
            (false, true) => Self::TimedOut,
            (false, false) => Self::NoResponse(cause),
        }
    }
}

/// Finds the addresses for HTTP connections that have this timeout.
pub(crate) struct Resolver(pub(crate) Duration);

impl Resolve for Resolver {
    fn resolve(&self, name: Name) -> Resolving {
        let limit = self.0;
        Box::pin(async move {
            let found = dns::resolve(name.as_str(), limit).await?;
            Ok(Box::new(found.into_iter().map(|ip| SocketAddr::new(ip, 0))) as Addrs)
        })
    }
}

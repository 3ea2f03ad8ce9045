//! A client of the REST API that exposes status, headers and JSON.

use std::time::Duration;

use reqwest::ClientBuilder;
use serde_json::Value;
use zephyrfs_tls::{ClientConfig, unverified};

use crate::endpoints::REQUEST_TIMEOUT;

/// A response of the REST API.
#[derive(Debug, Clone)]
pub struct Response {
    /// HTTP status.
    pub status: u16,
    /// Value of the header `X-Applied-Index`, if present.
    pub applied_index: Option<u64>,
    /// Body as JSON; `null` if it is not JSON.
    pub body: Value,
}

/// Creates an HTTP client that checks no certificates.
#[allow(clippy::panic, reason = "a failure to create the client fails the test")]
fn client(builder: ClientBuilder) -> reqwest::Client {
    let tls = unverified().unwrap_or_else(|error| panic!("cannot set up TLS: {error}"));
    build(builder.tls_backend_preconfigured(tls))
}

#[allow(clippy::panic, reason = "a failure to create the client fails the test")]
fn build(builder: ClientBuilder) -> reqwest::Client {
    let client = builder.build();
    client.unwrap_or_else(|error| panic!("cannot create an HTTP client: {error}"))
}

/// A client of the REST API of one coordinator.
#[derive(Debug, Clone)]
pub struct Rest {
    client: reqwest::Client,
    base: String,
    deadline: Option<Duration>,
}

impl Rest {
    /// Creates a client without a request timeout. `base` is a URL without a path.
    pub fn without_timeout(base: String) -> Self {
        Self {
            client: client(reqwest::Client::builder()),
            base,
            deadline: None,
        }
    }

    /// Creates a client with a request timeout. `base` is a URL without a path.
    ///
    /// # Panics
    /// If the HTTP client cannot be created.
    pub fn new(base: String, timeout: Duration) -> Self {
        Self {
            client: client(reqwest::Client::builder().timeout(timeout)),
            base,
            deadline: None,
        }
    }

    /// Creates a client with these settings of TLS. `base` is a URL without a path.
    ///
    /// # Panics
    /// If the HTTP client cannot be created.
    pub fn encrypted(base: String, tls: ClientConfig) -> Self {
        Self {
            client: build(
                reqwest::Client::builder()
                    .timeout(REQUEST_TIMEOUT)
                    .tls_backend_preconfigured(tls),
            ),
            base,
            deadline: None,
        }
    }

    /// Returns a client whose requests ask the coordinator to give up after this time.
    #[must_use]
    pub fn with_deadline(&self, deadline: Duration) -> Self {
        Self {
            deadline: Some(deadline),
            ..self.clone()
        }
    }

    /// Returns the HTTP client, for requests with other headers.
    pub const fn http(&self) -> &reqwest::Client {
        &self.client
    }

    /// Returns the base URL.
    pub fn base(&self) -> &str {
        &self.base
    }

    /// Sends a request. An error means that there was no response.
    ///
    /// # Errors
    /// The error of the HTTP client.
    pub async fn send(
        &self,
        method: &str,
        path: &str,
        body: Option<&Value>,
    ) -> Result<Response, reqwest::Error> {
        self.send_with(method, path, body, None).await
    }

    /// Sends a request with an optional idempotency key. An error means that there was no response.
    ///
    /// # Errors
    /// The error of the HTTP client.
    pub async fn send_with(
        &self,
        method: &str,
        path: &str,
        body: Option<&Value>,
        key: Option<&str>,
    ) -> Result<Response, reqwest::Error> {
        let method = reqwest::Method::from_bytes(method.as_bytes()).unwrap_or(reqwest::Method::GET);
        let mut request = self.client.request(method, format!("{}{path}", self.base));
        if let Some(body) = body {
            request = request.json(body);
        }
        if let Some(key) = key {
            request = request.header("Idempotency-Key", key);
        }
        if let Some(deadline) = self.deadline {
            request = request.header("Request-Timeout", format!("{}ms", deadline.as_millis()));
        }
        let response = request.send().await?;
        let index = response.headers().get("x-applied-index");
        let applied_index = index.and_then(|value| value.to_str().ok()?.parse().ok());
        let status = response.status().as_u16();
        let body = serde_json::from_slice(&response.bytes().await?).unwrap_or(Value::Null);
        Ok(Response {
            status,
            applied_index,
            body,
        })
    }

    /// Sends a GET request.
    ///
    /// # Panics
    /// If there is no response.
    pub async fn get(&self, path: &str) -> Response {
        self.request("GET", path, None).await
    }

    /// Returns the plain text at a path.
    ///
    /// # Panics
    /// If there is no response or its status is an error.
    #[allow(clippy::panic, reason = "a missing response fails the test")]
    pub async fn text(&self, path: &str) -> String {
        let text = async {
            let response = self.client.get(format!("{}{path}", self.base)).send().await?;
            response.error_for_status()?.text().await
        };
        text.await
            .unwrap_or_else(|error| panic!("GET {path} failed: {error}"))
    }

    /// Sends a POST request.
    ///
    /// # Panics
    /// If there is no response.
    pub async fn post(&self, path: &str, body: &Value) -> Response {
        self.request("POST", path, Some(body)).await
    }

    /// Sends a request.
    ///
    /// # Panics
    /// If there is no response.
    #[allow(clippy::panic, reason = "a missing response fails the test")]
    pub async fn request(&self, method: &str, path: &str, body: Option<&Value>) -> Response {
        let response = self.send(method, path, body).await;
        response.unwrap_or_else(|error| panic!("{method} {path} got no response: {error}"))
    }
}

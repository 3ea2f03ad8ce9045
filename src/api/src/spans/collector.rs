//! Client of the collector.

use std::sync::atomic::{AtomicBool, Ordering};

use async_trait::async_trait;
use axum::body::Bytes;
use axum::http::{Request, Response};
use opentelemetry_http::{HttpClient, HttpError};
use reqwest::redirect::Policy;
use tokio::runtime::Handle;
use zephyrfs_runtime::panics;
use zephyrfs_tls::TlsError;

use super::variables;

/// Sends spans to the collector, and only there: redirects are not followed.
#[derive(Debug)]
pub(super) struct Collector {
    http: reqwest::Client,
    /// The exporter has its own thread without a runtime.
    runtime: Handle,
    /// The last request failed. Only the first failure is logged.
    is_failing: AtomicBool,
}

impl Collector {
    pub(super) fn new() -> Result<Self, TlsError> {
        let http = reqwest::Client::builder()
            .tls_backend_preconfigured(variables::certificates().config("http/1.1")?)
            .redirect(Policy::none())
            .no_proxy()
            .timeout(variables::timeout())
            .build();
        Ok(Self {
            http: http.map_err(|error| TlsError::Setup(error.to_string()))?,
            runtime: Handle::current(),
            is_failing: AtomicBool::new(false),
        })
    }

    fn report(&self, problem: Option<String>) {
        let was_failing = self.is_failing.swap(problem.is_some(), Ordering::Relaxed);
        match problem {
            Some(problem) if !was_failing => {
                tracing::warn!(
                    problem,
                    "Cannot send spans to the collector; they are dropped until it accepts them"
                );
            }
            None if was_failing => tracing::info!("The collector accepts spans again"),
            Some(_) | None => {}
        }
    }
}

#[async_trait]
impl HttpClient for Collector {
    async fn send_bytes(&self, request: Request<Bytes>) -> Result<Response<Bytes>, HttpError> {
        let http = self.http.clone();
        let sending = self.runtime.spawn(panics::isolate(async move {
            let response = http.execute(request.try_into()?).await?;
            // The content says nothing that the status does not.
            Ok::<_, reqwest::Error>(response.status())
        }));
        match sending.await?? {
            Ok(status) => {
                self.report((!status.is_success()).then(|| status.to_string()));
                let mut response = Response::new(Bytes::new());
                *response.status_mut() = status;
                Ok(response)
            }
            Err(error) => {
                self.report(Some(error.without_url().to_string()));
                Err("the collector did not answer".into())
            }
        }
    }
}

//! Client for the coordinator. Each call uses a shared connection, has a deadline, is recorded, and is retried if that
//! is safe.
//!
//! `Coordinator::call` makes one attempt. `Coordinator::write` retries
//! until the outcome is final, with one idempotency key.

use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio_util::sync::CancellationToken;
use tonic::Request;
use tonic::metadata::AsciiMetadataValue;

use crate::client::attempt::Attempt;
use crate::client::connections::{Connections, GrpcClient, report};
use crate::client::error::{CallError, WriteError};
use crate::client::rpc::Rpc;
use crate::measure::recorder::Recorder;

pub mod attempt;
pub mod connections;
pub mod endpoint;
pub mod error;
pub mod heartbeat_stream;
pub mod rpc;

/// Idempotency key: a write takes effect once, however often it is sent. 32 random hex digits, new for each write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IdempotencyKey(AsciiMetadataValue);

impl IdempotencyKey {
    /// Generates a new key. It never depends on the seed of the run, because a second run with the same seed would
    /// repeat the keys with other requests.
    #[must_use]
    #[expect(clippy::expect_used, reason = "hex digits are always a valid header value")]
    pub fn random() -> Self {
        let digits = format!("{:032x}", rand::random::<u128>());
        IdempotencyKey(AsciiMetadataValue::try_from(digits).expect("hex digits"))
    }
}

/// Client for a coordinator with one or more endpoints.
#[derive(Debug)]
pub struct Coordinator {
    connections: Connections,
    timeout: Duration,
    recorder: Arc<Recorder>,
}

impl Coordinator {
    /// Creates a client that uses these connections. `timeout` is the deadline of every call.
    #[must_use]
    pub fn new(connections: Connections, timeout: Duration, recorder: Arc<Recorder>) -> Self {
        Coordinator {
            connections,
            timeout,
            recorder,
        }
    }

    /// Starts a new call: selects the next connection in turn.
    #[must_use]
    pub fn first_attempt(&self) -> Attempt {
        self.connections.first_attempt()
    }

    /// Sends a request once.
    ///
    /// # Errors
    /// Fails if the call times out or returns an error, or if the coordinator refuses the request (`success = false`).
    pub async fn call<R: Rpc>(
        &self,
        request: R,
        attempt: Attempt,
        key: Option<&IdempotencyKey>,
    ) -> Result<R::Reply, CallError> {
        let (endpoint, connection) = self.connections.client(attempt);
        let mut request = Request::new(request);
        request.set_timeout(self.timeout);
        self.connections.authorize(&mut request);
        if let Some(key) = key {
            request.metadata_mut().insert("idempotency-key", key.0.clone());
        }
        let begin = Instant::now();
        let result = match R::send(GrpcClient::clone(&connection), request).await {
            Ok(reply) => {
                self.recorder.record_latency(R::OPERATION, begin.elapsed());
                let reply = reply.into_inner();
                match R::refusal(&reply) {
                    None => Ok(reply),
                    Some(message) => Err(CallError::refused(R::OPERATION, message)),
                }
            }
            Err(status) => {
                report(&connection, &status);
                Err(CallError::failed(R::OPERATION, endpoint, &status))
            }
        };
        if let Err(error) = &result {
            self.recorder
                .record_error(R::OPERATION, error.kind(), &error.to_string());
        }
        result
    }

    /// Sends a write and retries it until it succeeds, fails permanently, `retry_timeout` passes, or `stop` is
    /// cancelled. All attempts use the same key; each goes to the next endpoint.
    ///
    /// # Errors
    /// Fails if the write failed or its outcome is unknown.
    pub async fn write<R: Rpc + Clone>(
        &self,
        request: R,
        key: Option<&IdempotencyKey>,
        retry_timeout: Duration,
        stop: &CancellationToken,
    ) -> Result<R::Reply, WriteError> {
        let begin = Instant::now();
        let mut attempt = self.first_attempt();
        loop {
            let error = match self.call(request.clone(), attempt, key).await {
                Ok(reply) => return Ok(reply),
                Err(error) if !error.is_retryable() => return Err(WriteError::Permanent(error)),
                Err(error) => error,
            };
            let backoff = attempt.backoff();
            if begin.elapsed() + backoff > retry_timeout {
                return Err(WriteError::TimedOut(error));
            }
            tokio::select! {
                () = stop.cancelled() => return Err(WriteError::Stopped(error)),
                () = tokio::time::sleep(backoff) => {}
            }
            attempt = attempt.next();
        }
    }

    /// Records an error that `call` did not record, such as a response that violates the contract.
    pub fn record(&self, error: &CallError) {
        self.recorder
            .record_error(error.operation(), error.kind(), &error.to_string());
    }
}

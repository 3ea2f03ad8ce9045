//! Heartbeat stream: sends windows of heartbeats, which the coordinator acknowledges in order.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::stream::unfold;
use tokio::sync::mpsc;
use tonic::{Code, Request, Status, Streaming};
use zephyrfs_api_client::failover::Lease;
use zephyrfs_proto::coordinator::heartbeat_result::Outcome;
use zephyrfs_proto::coordinator::{
    HeartbeatResult, HeartbeatWindow, HeartbeatWindowAck, NodeHeartbeatRequest,
};

use crate::client::Coordinator;
use crate::client::attempt::Attempt;
use crate::client::connections::{GrpcClient, report};
use crate::client::endpoint::EndpointUri;
use crate::client::error::CallError;
use crate::measure::recorder::Recorder;
use crate::operation::Operation;

/// Maximum number of heartbeats in a window, set by the API contract.
pub const WINDOW_LIMIT: usize = 1_000;

/// Maximum number of unacknowledged windows. The coordinator processes as many concurrently.
const UNACKNOWLEDGED_LIMIT: usize = 4;

/// Results of the heartbeats of a window that require an action, by position. All others succeeded without tasks.
pub type WindowResults = Vec<(usize, Result<Vec<String>, CallError>)>;

/// An open heartbeat stream.
#[derive(Debug)]
pub struct HeartbeatStream {
    windows: mpsc::Sender<HeartbeatWindow>,
    acks: Streaming<HeartbeatWindowAck>,
    endpoint: EndpointUri,
    connection: Lease<GrpcClient>,
    timeout: Duration,
    recorder: Arc<Recorder>,
    /// Send times of the unacknowledged windows.
    unacknowledged: VecDeque<Instant>,
    sequence: u64,
}

impl Coordinator {
    /// Opens a stream on the connection of the attempt.
    ///
    /// # Errors
    /// Fails if the coordinator does not accept the stream in time.
    pub async fn open_heartbeat_stream(&self, attempt: Attempt) -> Result<HeartbeatStream, CallError> {
        let (endpoint, connection) = self.connections.client(attempt);
        let mut client = GrpcClient::clone(&connection);
        let (windows, to_send) = mpsc::channel(UNACKNOWLEDGED_LIMIT);
        let outgoing = unfold(to_send, |mut to_send| async move {
            to_send.recv().await.map(|window| (window, to_send))
        });
        let mut request = Request::new(outgoing);
        self.connections.authorize(&mut request);
        let opened = tokio::time::timeout(self.timeout, client.heartbeat_stream(request)).await;
        let opened =
            opened.unwrap_or_else(|_| Err(Status::deadline_exceeded("opening the stream timed out")));
        let acks = opened.map_err(|status| {
            report(&connection, &status);
            self.stream_failed(endpoint, &status)
        })?;
        Ok(HeartbeatStream {
            windows,
            acks: acks.into_inner(),
            endpoint: endpoint.clone(),
            connection,
            timeout: self.timeout,
            recorder: Arc::clone(&self.recorder),
            unacknowledged: VecDeque::new(),
            sequence: 0,
        })
    }

    fn stream_failed(&self, endpoint: &EndpointUri, status: &Status) -> CallError {
        let error = CallError::failed(Operation::HeartbeatStream, endpoint, status);
        self.record(&error);
        error
    }
}

impl HeartbeatStream {
    /// Returns true if the next window must wait for an acknowledgement.
    #[must_use]
    pub fn is_full(&self) -> bool {
        self.unacknowledged.len() >= UNACKNOWLEDGED_LIMIT
    }

    /// Sends a window of at most [`WINDOW_LIMIT`] heartbeats.
    ///
    /// # Errors
    /// Fails if the stream is full or broken.
    pub fn send(&mut self, beats: Vec<NodeHeartbeatRequest>) -> Result<(), CallError> {
        self.sequence += 1;
        let window = HeartbeatWindow {
            sequence: self.sequence,
            beats,
        };
        if self.is_full() || self.windows.try_send(window).is_err() {
            return Err(self.record_failure(&Status::unavailable("the stream is full or closed")));
        }
        self.unacknowledged.push_back(Instant::now());
        Ok(())
    }

    /// Waits for the acknowledgement of the oldest window. Cancel safe.
    ///
    /// # Errors
    /// Fails if the stream is broken or has ended, or if the acknowledgement times out.
    pub async fn next_ack(&mut self) -> Result<WindowResults, CallError> {
        let since = self.unacknowledged.front().copied();
        let message = tokio::select! {
            message = self.acks.message() => message,
            () = timeout_since(since, self.timeout) => Err(Status::deadline_exceeded("the acknowledgement timed out")),
        };
        let ack = match message {
            Ok(Some(ack)) => ack,
            Ok(None) => return Err(self.record_failure(&Status::unavailable("the stream has ended"))),
            Err(status) => {
                report(&self.connection, &status);
                return Err(self.record_failure(&status));
            }
        };
        let oldest = self.sequence + 1 - self.unacknowledged.len() as u64;
        match self.unacknowledged.pop_front() {
            Some(sent) if ack.sequence == oldest => {
                self.recorder
                    .record_latency(Operation::HeartbeatStream, sent.elapsed());
                Ok(ack
                    .results
                    .into_iter()
                    .map(|result| self.result(result))
                    .collect())
            }
            Some(_) | None => {
                let message = format!(
                    "expected the acknowledgement of window {oldest}, got {}",
                    ack.sequence
                );
                let error = CallError::BadReply {
                    operation: Operation::HeartbeatStream,
                    message,
                };
                self.record_error(&error);
                Err(error)
            }
        }
    }

    fn result(&self, result: HeartbeatResult) -> (usize, Result<Vec<String>, CallError>) {
        let outcome = match result.outcome() {
            Outcome::Tasks => Ok(result.tasks),
            Outcome::Register => {
                let error = CallError::refused(Operation::HeartbeatStream, &result.message);
                self.record_error(&error);
                Err(error)
            }
            Outcome::Again => Err(self.record_failure(&Status::new(Code::Unavailable, result.message))),
            Outcome::Malformed | Outcome::Unspecified => {
                Err(self.record_failure(&Status::new(Code::InvalidArgument, result.message)))
            }
        };
        (result.position as usize, outcome)
    }

    fn record_failure(&self, status: &Status) -> CallError {
        let error = CallError::failed(Operation::HeartbeatStream, &self.endpoint, status);
        self.record_error(&error);
        error
    }

    fn record_error(&self, error: &CallError) {
        self.recorder
            .record_error(error.operation(), error.kind(), &error.to_string());
    }
}

/// Completes when `timeout` has passed since `since`; never if `since` is `None`.
async fn timeout_since(since: Option<Instant>, timeout: Duration) {
    match since {
        Some(since) => tokio::time::sleep_until((since + timeout).into()).await,
        None => std::future::pending().await,
    }
}

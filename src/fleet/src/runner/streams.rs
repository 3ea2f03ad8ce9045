//! Sends heartbeats over streams. A few workers collect the heartbeats of all nodes into windows; the results have the
//! same form as those of calls.
//!
//! A broken stream is reopened at the next endpoint. Its unacknowledged heartbeats are reported as failed, and the
//! scheduler retries them, so nothing is queued here while the coordinator is unavailable.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::task::{JoinError, JoinSet};
use tokio::time::MissedTickBehavior;
use zephyrfs_proto::coordinator::{NodeHeartbeatRequest, NodeHeartbeatResponse};

use crate::client::Coordinator;
use crate::client::attempt::Attempt;
use crate::client::error::CallError;
use crate::client::heartbeat_stream::{HeartbeatStream, WINDOW_LIMIT, WindowResults};
use crate::runner::calls::{CallResult, Caller, Outcome};

/// Interval at which collected heartbeats are sent.
const SEND_INTERVAL: Duration = Duration::from_millis(100);

/// The heartbeat streams of a fleet.
#[derive(Debug)]
pub struct Streams {
    streams: Vec<mpsc::UnboundedSender<Heartbeat>>,
    call_results: mpsc::UnboundedReceiver<Vec<CallResult>>,
    /// Each worker ends when its sender in `streams` is dropped.
    workers: JoinSet<()>,
}

/// A heartbeat with the data needed to report its result and retry it.
#[derive(Debug)]
struct Heartbeat {
    origin: Origin,
    request: NodeHeartbeatRequest,
}

#[derive(Clone, Copy, Debug)]
struct Origin {
    caller: Caller,
    attempt: Attempt,
}

/// Sends the heartbeats of one stream. Each node has at most one heartbeat here, so the size of the fleet limits the
/// queue.
struct StreamWorker {
    coordinator: Arc<Coordinator>,
    heartbeats: mpsc::UnboundedReceiver<Heartbeat>,
    call_results: mpsc::UnboundedSender<Vec<CallResult>>,
    queued: Vec<Heartbeat>,
    unacknowledged: VecDeque<Vec<Origin>>,
}

/// Reason why a worker stopped using a stream.
enum StreamEnd {
    /// The run has ended.
    RunEnded,
    /// The stream is broken.
    Broken(CallError),
}

impl Streams {
    /// Creates `count` streams. Each is opened when it has heartbeats to send.
    #[must_use]
    pub fn new(coordinator: &Arc<Coordinator>, count: usize) -> Self {
        let (result_sender, call_results) = mpsc::unbounded_channel();
        let mut workers = JoinSet::new();
        let streams = (0..count)
            .map(|_| {
                let (stream, heartbeats) = mpsc::unbounded_channel();
                let worker = StreamWorker {
                    coordinator: Arc::clone(coordinator),
                    heartbeats,
                    call_results: result_sender.clone(),
                    queued: Vec::new(),
                    unacknowledged: VecDeque::new(),
                };
                workers.spawn(worker.run());
                stream
            })
            .collect();
        Streams {
            streams,
            call_results,
            workers,
        }
    }

    /// Queues the heartbeat of a node.
    pub fn heartbeat(&self, caller: Caller, request: NodeHeartbeatRequest, attempt: Attempt) {
        let Some(stream) = caller
            .node
            .0
            .checked_rem(self.streams.len())
            .and_then(|number| self.streams.get(number))
        else {
            return;
        };
        let origin = Origin { caller, attempt };
        // If a worker has panicked, `next` reports it.
        let _ = stream.send(Heartbeat { origin, request });
    }

    /// Returns the next results; never completes if there are no streams. Cancel safe.
    ///
    /// # Errors
    /// Fails if a worker panicked.
    pub async fn next(&mut self) -> Result<Vec<CallResult>, JoinError> {
        loop {
            tokio::select! {
                Some(call_results) = self.call_results.recv() => return Ok(call_results),
                Some(ended) = self.workers.join_next() => ended?,
                else => std::future::pending().await,
            }
        }
    }
}

impl StreamWorker {
    async fn run(mut self) {
        let mut attempt = self.coordinator.first_attempt();
        loop {
            if self.queued.is_empty() && !self.receive().await {
                return;
            }
            let broken = match self.coordinator.open_heartbeat_stream(attempt).await {
                Ok(stream) => match self.use_stream(stream, &mut attempt).await {
                    StreamEnd::RunEnded => return,
                    StreamEnd::Broken(error) => error,
                },
                Err(error) => error,
            };
            self.fail_all(&broken);
            tokio::time::sleep(attempt.backoff()).await;
            attempt = attempt.next();
        }
    }

    /// Waits for heartbeats. Returns false if the run has ended.
    async fn receive(&mut self) -> bool {
        let room = WINDOW_LIMIT - self.queued.len().min(WINDOW_LIMIT);
        self.heartbeats.recv_many(&mut self.queued, room).await > 0
    }

    async fn use_stream(&mut self, mut stream: HeartbeatStream, attempt: &mut Attempt) -> StreamEnd {
        let mut ticks = tokio::time::interval(SEND_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                results = stream.next_ack() => match results {
                    Ok(results) => {
                        // The stream works, so the next reconnect starts without backoff.
                        *attempt = attempt.after_success();
                        self.report_window(results);
                    }
                    Err(error) => return StreamEnd::Broken(error),
                },
                any = self.heartbeats.recv_many(&mut self.queued, WINDOW_LIMIT) => {
                    if any == 0 {
                        return StreamEnd::RunEnded;
                    }
                }
                _ = ticks.tick() => {
                    while !self.queued.is_empty() && !stream.is_full() {
                        if let Err(error) = self.send_window(&mut stream) {
                            return StreamEnd::Broken(error);
                        }
                    }
                }
            }
        }
    }

    fn send_window(&mut self, stream: &mut HeartbeatStream) -> Result<(), CallError> {
        let count = self.queued.len().min(WINDOW_LIMIT);
        let (origins, requests) = self
            .queued
            .drain(..count)
            .map(|Heartbeat { origin, request }| (origin, request))
            .unzip();
        self.unacknowledged.push_back(origins);
        stream.send(requests)
    }

    /// Reports the results of the oldest window.
    fn report_window(&mut self, results: WindowResults) {
        let origins = self.unacknowledged.pop_front().unwrap_or_default();
        let mut tasks_or_errors: Vec<Result<Vec<String>, CallError>> =
            origins.iter().map(|_| Ok(Vec::new())).collect();
        for (position, result) in results {
            if let Some(place) = tasks_or_errors.get_mut(position) {
                *place = result;
            }
        }
        let call_results = origins
            .into_iter()
            .zip(tasks_or_errors)
            .map(|(origin, result)| origin.result(result.map(accepted)))
            .collect();
        self.report(call_results);
    }

    /// Reports all queued and unacknowledged heartbeats as failed, so that they are retried.
    fn fail_all(&mut self, error: &CallError) {
        let unacknowledged = self.unacknowledged.drain(..).flatten();
        let queued = self.queued.drain(..).map(|heartbeat| heartbeat.origin);
        let call_results = unacknowledged
            .chain(queued)
            .map(|origin| origin.result(Err(error.clone())))
            .collect();
        self.report(call_results);
    }

    fn report(&self, call_results: Vec<CallResult>) {
        // The receiver is gone when the run has ended.
        let _ = self.call_results.send(call_results);
    }
}

impl Origin {
    fn result(self, result: Result<NodeHeartbeatResponse, CallError>) -> CallResult {
        let Origin { caller, attempt } = self;
        CallResult {
            caller,
            outcome: Outcome::Heartbeat(attempt, result),
        }
    }
}

fn accepted(tasks: Vec<String>) -> NodeHeartbeatResponse {
    NodeHeartbeatResponse {
        heartbeat_interval_ms: 0,
        success: true,
        message: String::new(),
        tasks,
    }
}

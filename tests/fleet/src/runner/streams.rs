//! Sends heartbeats over streams. A few workers collect the heartbeats of all nodes into windows; the results have the
//! same form as those of calls.
//!
//! A broken stream is reopened at the next endpoint. Its unacknowledged heartbeats are reported as failed, and the
//! nodes retry them, so nothing is queued here while the coordinator is unavailable.

use std::collections::VecDeque;
use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;
use tokio::time::MissedTickBehavior;
use zephyrfs_proto::coordinator::NodeHeartbeatRequest;

use crate::client::Coordinator;
use crate::client::attempt::Attempt;
use crate::client::error::CallError;
use crate::client::heartbeat_stream::{HeartbeatStream, WINDOW_LIMIT, WindowResults};
use crate::layout::NodeIndex;

/// Interval at which collected heartbeats are sent.
const SEND_INTERVAL: Duration = Duration::from_millis(100);

/// The heartbeat streams of a fleet.
#[derive(Debug)]
pub struct Streams {
    streams: Vec<mpsc::UnboundedSender<Heartbeat>>,
}

/// A heartbeat with the receiver of its result.
#[derive(Debug)]
struct Heartbeat {
    origin: Origin,
    request: NodeHeartbeatRequest,
}

type Origin = oneshot::Sender<Result<Vec<String>, CallError>>;

/// Sends the heartbeats of one stream. Each node has at most one heartbeat here, so the size of the fleet limits the
/// queue.
struct StreamWorker {
    coordinator: Arc<Coordinator>,
    heartbeats: mpsc::UnboundedReceiver<Heartbeat>,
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
    pub fn new(coordinator: &Arc<Coordinator>, count: NonZeroUsize, workers: &mut JoinSet<()>) -> Self {
        let streams = (0..count.get())
            .map(|_| {
                let (stream, heartbeats) = mpsc::unbounded_channel();
                let worker = StreamWorker {
                    coordinator: Arc::clone(coordinator),
                    heartbeats,
                    queued: Vec::new(),
                    unacknowledged: VecDeque::new(),
                };
                workers.spawn(worker.run());
                stream
            })
            .collect();
        Streams { streams }
    }

    /// Sends the heartbeat of a node, and returns its tasks.
    ///
    /// # Errors
    /// Fails if the stream breaks or the coordinator refuses the heartbeat.
    pub fn heartbeat(
        &self,
        node: NodeIndex,
        request: NodeHeartbeatRequest,
    ) -> impl Future<Output = Result<Vec<String>, CallError>> + use<> {
        let (origin, result) = oneshot::channel();
        let _is_running = self.streams[node.0 % self.streams.len()].send(Heartbeat { origin, request });
        async {
            match result.await {
                Ok(result) => result,
                // The worker has panicked or was stopped, and both end the run.
                Err(_) => std::future::pending().await,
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
        for (origin, result) in origins.into_iter().zip(tasks_or_errors) {
            // The node may have failed since.
            let _received = origin.send(result);
        }
    }

    /// Reports all queued and unacknowledged heartbeats as failed, so that they are retried.
    fn fail_all(&mut self, error: &CallError) {
        let unacknowledged = self.unacknowledged.drain(..).flatten();
        let queued = self.queued.drain(..).map(|heartbeat| heartbeat.origin);
        for origin in unacknowledged.chain(queued) {
            let _received = origin.send(Err(error.clone()));
        }
    }
}

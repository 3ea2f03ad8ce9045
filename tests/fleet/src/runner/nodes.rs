//! Runs each simulated node on the agent that `store` uses, with simulated disks, measured calls and planned failures.

use std::collections::{HashMap, HashSet};
use std::num::NonZeroUsize;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use bytesize::ByteSize;
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::task::{JoinError, JoinSet};
use tokio::time::{self, sleep, sleep_until};
use tokio_util::sync::CancellationToken;
use zephyrfs_agent::{Agent, Heartbeat, Node};
use zephyrfs_proto::coordinator::{NodeHeartbeatRequest, RegisterNodeResponse, UpdateChunkLocationsRequest};
use zephyrfs_proto::task::{DELETE, REPLICATE, Task};

use crate::chunk_id::ChunkId;
use crate::client::attempt::Attempt;
use crate::client::error::CallError;
use crate::client::rpc::Rpc;
use crate::client::{Coordinator, IdempotencyKey};
use crate::fleet::Fleet;
use crate::layout::NodeIndex;
use crate::losses::Losses;
use crate::measure::counters::Counters;
use crate::node::{CopyRate, Incarnation, OPEN_TASKS_LIMIT, SimNode, StoreResult};
use crate::operation::Operation;
use crate::runner::failures::NodeFailure;
use crate::runner::heartbeat_schedule::HeartbeatSchedule;
use crate::runner::streams::Streams;

/// Maximum number of concurrent calls.
const MAX_CALLS: usize = 256;

/// Behavior of the nodes.
#[derive(Clone, Debug)]
pub struct NodeBehavior {
    /// Heartbeat interval of a node.
    pub heartbeat: Duration,
    /// Rate at which nodes copy chunks; `None` if they ignore tasks.
    pub copy_rate: Option<CopyRate>,
    /// Simulated failures, with times relative to `begin`.
    pub node_failures: Vec<NodeFailure>,
    /// Token that is cancelled when the times of failures start to count.
    pub begin: CancellationToken,
    /// Number of heartbeat streams; 0 sends each heartbeat as a separate call.
    pub streams: usize,
}

/// Runs all nodes.
#[derive(Debug)]
pub struct Nodes {
    fleet: Arc<Fleet>,
    coordinator: Arc<Coordinator>,
    counters: Arc<Counters>,
    losses: Arc<Losses>,
    behavior: NodeBehavior,
    heartbeat_schedule: HeartbeatSchedule,
    /// Time from which failures count, the same for all nodes.
    began: OnceLock<time::Instant>,
    calls: Semaphore,
    streams: Option<Streams>,
    /// Nodes whose first registration has no final result yet.
    starting: Mutex<HashSet<NodeIndex>>,
    all_started: CancellationToken,
}

/// A node until its next failure.
struct Member {
    nodes: Arc<Nodes>,
    index: NodeIndex,
    incarnation: Incarnation,
}

impl Nodes {
    /// Prepares the nodes. They start to register when `run` is called.
    #[must_use]
    pub fn new(
        fleet: Arc<Fleet>,
        coordinator: Arc<Coordinator>,
        counters: Arc<Counters>,
        losses: Arc<Losses>,
        behavior: NodeBehavior,
    ) -> Self {
        Nodes {
            heartbeat_schedule: HeartbeatSchedule::new(Instant::now(), behavior.heartbeat, fleet.len()),
            starting: Mutex::new(fleet.indexes().collect()),
            began: OnceLock::new(),
            calls: Semaphore::new(MAX_CALLS),
            streams: None,
            fleet,
            coordinator,
            counters,
            losses,
            behavior,
            all_started: CancellationToken::new(),
        }
    }

    /// Token that is cancelled when every node has registered, been rejected, or failed.
    #[must_use]
    pub fn all_started(&self) -> CancellationToken {
        self.all_started.clone()
    }

    /// Runs the nodes until `stop` is cancelled. Calls in flight are dropped then.
    ///
    /// # Errors
    /// Fails if a task panicked.
    pub async fn run(mut self, stop: CancellationToken) -> Result<(), JoinError> {
        let mut running = JoinSet::new();
        self.streams = NonZeroUsize::new(self.behavior.streams)
            .map(|count| Streams::new(&self.coordinator, count, &mut running));
        let failures = self.behavior.node_failures.iter();
        let failures: HashMap<_, _> = failures.map(|failure| (failure.node, *failure)).collect();
        let nodes = Arc::new(self);
        for index in nodes.fleet.indexes() {
            match failures.get(&index) {
                Some(&failure) => running.spawn(Arc::clone(&nodes).run_failing(failure)),
                None => running.spawn(Arc::clone(&nodes).run_node(index)),
            };
        }
        while let Some(Some(ended)) = stop.run_until_cancelled(running.join_next()).await {
            ended?;
        }
        running.shutdown().await;
        Ok(())
    }

    async fn run_node(self: Arc<Self>, index: NodeIndex) {
        let incarnation = self.fleet.with(index, |node| node.incarnation());
        Agent::new(Member {
            nodes: self,
            index,
            incarnation,
        })
        .run(())
        .await;
    }

    async fn run_failing(
        self: Arc<Self>,
        NodeFailure {
            node: index,
            from,
            until,
        }: NodeFailure,
    ) {
        let wait = async |time| {
            self.behavior.begin.cancelled().await;
            sleep_until(*self.began.get_or_init(time::Instant::now) + time).await;
        };
        tokio::select! {
            biased;
            () = wait(from) => {}
            () = Arc::clone(&self).run_node(index) => wait(from).await,
        }
        self.fleet.with(index, |node| {
            node.fail();
            self.losses.record_lost(node.chunks().cloned(), Instant::now());
        });
        self.mark_started(index);
        let Some(until) = until else { return };
        wait(until).await;
        self.fleet.with(index, |node| {
            node.recover(Instant::now());
            self.losses
                .record_returned(node.chunks().cloned(), Instant::now());
        });
        self.counters.registered_again.increment();
        self.run_node(index).await;
    }

    /// Repeats a call until its result is final.
    async fn retry<T, F: Future<Output = Result<T, CallError>>>(
        &self,
        call: impl Fn(Attempt) -> F,
    ) -> Result<T, CallError> {
        let mut attempt = self.coordinator.first_attempt();
        loop {
            match call(attempt).await {
                Err(error) if error.is_retryable() => {}
                result => return result,
            }
            sleep(attempt.backoff()).await;
            attempt = attempt.next();
        }
    }

    /// Makes one attempt. Its request and its large future use memory only while it has its turn.
    async fn call<R: Rpc>(
        &self,
        request: impl Fn() -> R,
        attempt: Attempt,
        key: Option<&IdempotencyKey>,
    ) -> Result<R::Reply, CallError> {
        let _turn = self.calls.acquire().await;
        Box::pin(self.coordinator.call(request(), attempt, key)).await
    }

    async fn write<R: Rpc>(&self, request: impl Fn() -> R + Copy) -> Result<R::Reply, CallError> {
        let key = IdempotencyKey::random();
        self.retry(|attempt| self.call(request, attempt, Some(&key)))
            .await
    }

    /// Checks that the coordinator assigned the id that the node requested.
    fn check_id(&self, node: NodeIndex, reply: &RegisterNodeResponse) -> Result<(), CallError> {
        let asked = &self.fleet.profile(node).id;
        if reply.assigned_node_id == *asked {
            return Ok(());
        }
        let message = format!("node {asked:?} was assigned the id {:?}", reply.assigned_node_id);
        let error = CallError::BadReply {
            operation: Operation::RegisterNode,
            message,
        };
        self.coordinator.record(&error);
        Err(error)
    }

    fn mark_started(&self, node: NodeIndex) {
        let mut starting = self.starting.lock();
        if starting.remove(&node) && starting.is_empty() {
            self.all_started.cancel();
        }
    }

    fn record_unreadable(&self, message: String) {
        self.counters.tasks_unreadable.increment();
        let operation = Operation::NodeHeartbeat;
        self.coordinator
            .record(&CallError::BadReply { operation, message });
    }
}

impl Member {
    /// Returns `None` after a failure. A task on another thread can outlive its agent for a moment.
    fn with<R>(&self, act: impl FnOnce(&mut SimNode) -> R) -> Option<R> {
        self.nodes.fleet.with(self.index, |node| {
            (node.incarnation() == self.incarnation).then(|| act(node))
        })
    }

    /// Returns `None` unless the node has the chunk afterwards.
    async fn copy(&self, task: &Task, chunk: &ChunkId) -> Option<()> {
        let (nodes, size) = (&self.nodes, ByteSize::b(task.size));
        if self.with(|node| node.holds(chunk))? {
            return Some(());
        }
        self.with(|node| node.expect_chunk(chunk))?;
        let rejections = if nodes.fleet.has_usable_source(self.index, chunk, &task.sources) {
            let rate = nodes.behavior.copy_rate?;
            sleep_until(
                self.with(|node| node.queue_copy(size, rate, Instant::now()))?
                    .into(),
            )
            .await;
            if self.with(|node| node.store_chunk(chunk, size))? == StoreResult::Stored {
                return Some(());
            }
            &nodes.counters.tasks_without_room
        } else {
            &nodes.counters.tasks_without_source
        };
        if self.with(|node| node.reject_task(&task.id))? {
            rejections.increment();
        }
        None
    }
}

impl Node for Member {
    type Session = ();

    // The load on the coordinator must be the one that `--heartbeat` asks for.
    const EARLY_HEARTBEAT: Option<Duration> = None;
    const MAX_TASKS: usize = OPEN_TASKS_LIMIT;

    async fn register(&self, (): &mut ()) -> bool {
        let (nodes, index) = (&self.nodes, self.index);
        let registered = nodes.write(|| nodes.fleet.profile(index).registration());
        if registered
            .await
            .and_then(|reply| nodes.check_id(index, &reply))
            .is_err()
        {
            self.with(SimNode::set_rejected);
            nodes.counters.definite_failures.increment();
            nodes.mark_started(index);
            return false;
        }
        self.with(SimNode::set_registered);
        nodes.mark_started(index);
        sleep(self.rest(time::Instant::now())).await;
        true
    }

    async fn heartbeat(&self, (): &()) -> Heartbeat {
        let nodes = &self.nodes;
        let request = || NodeHeartbeatRequest {
            node_id: nodes.fleet.profile(self.index).id.clone(),
            stats: self.with(|node| node.stats(Instant::now())),
            connectivity: None,
        };
        let send = |attempt| async move {
            match &nodes.streams {
                Some(streams) => streams.heartbeat(self.index, request()).await,
                None => Ok(nodes.call(request, attempt, None).await?.tasks),
            }
        };
        match nodes.retry(send).await {
            Ok(tasks) => {
                nodes.counters.heartbeats.increment();
                Heartbeat::Accepted(nodes.behavior.copy_rate.map_or_else(Vec::new, |_| tasks))
            }
            Err(CallError::Refused { .. }) => {
                self.with(SimNode::set_unregistered);
                nodes.counters.registered_again.increment();
                Heartbeat::MustRegister
            }
            Err(_) => {
                nodes.counters.definite_failures.increment();
                Heartbeat::Failed
            }
        }
    }

    fn rest(&self, _: time::Instant) -> Duration {
        let now = Instant::now();
        self.nodes.heartbeat_schedule.next(self.index, now) - now
    }

    async fn execute(&self, task: &Task, _: time::Instant) -> bool {
        let (nodes, chunk) = (&self.nodes, ChunkId::from(task.chunk_id.as_str()));
        let (done, operation) = match task.kind.as_str() {
            REPLICATE => (self.copy(task, &chunk).await, "add"),
            DELETE => (self.with(|node| node.delete_chunk(&chunk)), "remove"),
            kind => {
                nodes.record_unreadable(format!("unknown task type {kind:?}"));
                return false;
            }
        };
        let Some(()) = done else { return false };
        let request = || UpdateChunkLocationsRequest {
            chunk_id: chunk.to_string(),
            node_ids: vec![nodes.fleet.profile(self.index).id.clone()],
            operation: operation.to_owned(),
            hash: String::new(),
        };
        let confirmed = nodes.write(request).await;
        self.with(|node| {
            node.finish_task(&task.id);
            match confirmed {
                Ok(_) if task.kind == DELETE => nodes.counters.tasks_deleted.increment(),
                Ok(_) => {
                    nodes.counters.tasks_replicated.increment();
                    nodes.losses.record_copied(&chunk, Instant::now());
                }
                // The chunk was deleted during the task. The node keeps its copy until a task deletes it.
                Err(CallError::Refused { .. }) => nodes.counters.tasks_overtaken.increment(),
                Err(_) => nodes.counters.definite_failures.increment(),
            }
        });
        confirmed.is_ok()
    }

    fn unreadable(&self, text: &str, error: &serde_json::Error) {
        self.nodes
            .record_unreadable(format!("invalid task: {error}: {text:.200}"));
    }
}

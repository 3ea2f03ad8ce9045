//! The side of a storage node in the protocol with the coordinator.
//!
//! [`Agent`] decides when a [`Node`] registers, sends heartbeats and executes tasks. It holds no connections, so one process
//! can run many. A node with real [`Storage`] also uses [`Coordinators`], [`Confirmations`] and [`send_inventories`].
//!
//! Programs use this crate as the module `agent` of `zephyrfs-client`.

mod call_meter;
mod confirmations;
mod coordinators;
mod inventory;
mod links;
mod port_check;
mod process;
#[cfg(test)]
mod tests;

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::task::{JoinError, JoinSet};
use tokio::time::{Instant, sleep};
use zephyrfs_proto::task::Task;

pub use call_meter::CallTraffic;
pub use confirmations::{Confirmations, Unconfirmed};
pub use coordinators::{Coordinators, GrpcClient, until_accepted};
pub use inventory::{Storage, send_inventories};
pub use links::{Links, LinksError, SharedLinks};
pub use process::{Process, SeenState};

/// What an [`Agent`] needs from a node.
pub trait Node: Send + Sync + 'static {
    /// What the node remembers about its registration.
    type Session: Send + Sync;

    /// Delay of the heartbeat that asks for more tasks once all are finished. `None` keeps to the regular heartbeats.
    const EARLY_HEARTBEAT: Option<Duration> = Some(Duration::from_millis(200));

    /// Maximum number of unfinished tasks. The coordinator repeats the others.
    const MAX_TASKS: usize = usize::MAX;

    /// Registers the node. Returns false if it gives up.
    fn register(&self, session: &mut Self::Session) -> impl Future<Output = bool> + Send;

    /// Work beside the heartbeats, such as inventories. If it ends, the node registers again.
    fn while_registered(&self) -> impl Future<Output = ()> + Send {
        std::future::pending()
    }

    /// Sends a heartbeat.
    fn heartbeat(&self, session: &Self::Session) -> impl Future<Output = Heartbeat> + Send;

    /// Returns the time until the next regular heartbeat.
    fn rest(&self, last_began: Instant) -> Duration;

    /// Ends when the node has a change to report that cannot wait for the next regular heartbeat.
    fn urgent_change(&self) -> impl Future<Output = ()> + Send {
        std::future::pending()
    }

    /// Executes and confirms a task. Returns true if that succeeded.
    fn execute(&self, task: &Task, received: Instant) -> impl Future<Output = bool> + Send;

    /// Reports a task that cannot be parsed.
    fn unreadable(&self, _text: &str, error: &serde_json::Error) {
        tracing::warn!(%error, "Cannot read a task from the coordinator");
    }
}

/// Result of a heartbeat.
#[derive(Debug)]
pub enum Heartbeat {
    /// Contains the tasks as JSON.
    Accepted(Vec<String>),
    /// The next one may succeed.
    Failed,
    /// The coordinator does not know the node, or the registration is out of date.
    MustRegister,
}

/// Runs one node. Dropping it stops the node's tasks.
pub struct Agent<N> {
    shared: Arc<Shared<N>>,
    running: Mutex<JoinSet<()>>,
}

struct Shared<N> {
    node: N,
    tasks: Mutex<Tasks>,
    /// All tasks are finished, so the coordinator may have more.
    finished: Notify,
}

#[derive(Default)]
struct Tasks {
    /// Ids of tasks that were not finished yet. The coordinator repeats them in each heartbeat.
    open: HashSet<String>,
    /// One of the current tasks succeeded. Otherwise an early heartbeat would only bring the failed ones again.
    has_progress: bool,
}

impl<N: Node> Agent<N> {
    /// Creates an agent without tasks.
    pub fn new(node: N) -> Self {
        let shared = Arc::new(Shared {
            node,
            tasks: Mutex::default(),
            finished: Notify::new(),
        });
        Self {
            shared,
            running: Mutex::default(),
        }
    }

    /// Registers the node, and does so again whenever necessary. Ends only if the node gives up.
    pub async fn run(&self, mut session: N::Session) {
        let node = &self.shared.node;
        while node.register(&mut session).await {
            tokio::select! {
                biased;
                () = node.while_registered() => {}
                () = self.send_heartbeats(&session) => {}
            }
        }
    }

    async fn send_heartbeats(&self, session: &N::Session) {
        let Shared { node, finished, .. } = &*self.shared;
        loop {
            let began = Instant::now();
            match node.heartbeat(session).await {
                Heartbeat::Accepted(tasks) => self.start(&tasks),
                Heartbeat::Failed => {}
                Heartbeat::MustRegister => return,
            }
            let early = async {
                let delay = N::EARLY_HEARTBEAT?;
                finished.notified().await;
                sleep(delay).await;
                Some(())
            };
            tokio::select! {
                biased;
                () = sleep(node.rest(began)) => {}
                Some(()) = early => {}
                () = node.urgent_change() => {}
            }
        }
    }

    /// Starts those tasks that are new.
    fn start(&self, tasks: &[String]) {
        let mut running = self.running.lock();
        let received = Instant::now();
        while let Some(ended) = running.try_join_next() {
            if let Err(Ok(panic)) = ended.map_err(JoinError::try_into_panic) {
                std::panic::resume_unwind(panic);
            }
        }
        for text in tasks {
            match serde_json::from_str(text) {
                Ok(task) if self.shared.admit(&task) => {
                    running.spawn(Arc::clone(&self.shared).execute(task, received));
                }
                Ok(_) => {}
                Err(error) => self.shared.node.unreadable(text, &error),
            }
        }
    }
}

impl<N: Node> Shared<N> {
    fn admit(&self, task: &Task) -> bool {
        let open = &mut self.tasks.lock().open;
        open.len() < N::MAX_TASKS && open.insert(task.id.clone())
    }

    async fn execute(self: Arc<Self>, task: Task, received: Instant) {
        let is_done = self.node.execute(&task, received).await;
        let mut tasks = self.tasks.lock();
        tasks.has_progress |= is_done;
        tasks.open.remove(&task.id);
        if tasks.open.is_empty() && std::mem::take(&mut tasks.has_progress) {
            self.finished.notify_one();
        }
    }
}

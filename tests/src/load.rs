//! Clients that register files continuously and record every request.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use serde_json::json;
use tokio::task::JoinHandle;

use crate::rest::{Response, Rest};
use crate::wait::until;

/// Pause after a failed request, so that clients do not flood an unreachable replica.
const RETRY_PAUSE: Duration = Duration::from_millis(20);

/// One request of a client.
#[derive(Debug, Clone)]
pub struct Attempt {
    /// Id of the file to register.
    pub file: String,
    /// Name of the replica that got the request.
    pub replica: String,
    /// Time of sending, since the start of the load.
    pub sent: Duration,
    /// Time of the response or timeout, since the start of the load.
    pub ended: Duration,
    /// Response, or the reason why there was none.
    pub response: Result<Response, String>,
}

impl Attempt {
    /// Returns true if the registration was acknowledged.
    pub fn is_acknowledged(&self) -> bool {
        self.response
            .as_ref()
            .is_ok_and(|response| response.status == 201)
    }
}

/// Running clients.
pub struct Load {
    began: Instant,
    is_stopping: Arc<AtomicBool>,
    /// Number of acknowledged registrations by replica.
    acknowledged: Arc<Mutex<BTreeMap<String, u64>>>,
    clients: Vec<JoinHandle<Vec<Attempt>>>,
}

impl Load {
    /// Starts `clients` clients for each replica. File ids consist of the load's name, the replica, the client and a
    /// number.
    pub fn start(name: &str, replicas: &[(String, Rest)], clients: usize) -> Self {
        let mut load = Self {
            began: Instant::now(),
            is_stopping: Arc::default(),
            acknowledged: Arc::default(),
            clients: Vec::new(),
        };
        for (replica, rest) in replicas {
            for client in 0..clients {
                let prefix = format!("{name}-{replica}-{client}");
                let work = load.work(prefix, replica.clone(), rest.clone());
                load.clients.push(tokio::spawn(work));
            }
        }
        load
    }

    fn work(
        &self,
        prefix: String,
        replica: String,
        rest: Rest,
    ) -> impl Future<Output = Vec<Attempt>> + use<> {
        let (began, is_stopping) = (self.began, Arc::clone(&self.is_stopping));
        let acknowledged = Arc::clone(&self.acknowledged);
        async move {
            let mut attempts = Vec::new();
            for number in 0.. {
                if is_stopping.load(Ordering::Relaxed) {
                    break;
                }
                let file = format!("{prefix}-{number}");
                let body = json!({"file_id": file, "file_name": file, "file_size": 1_000, "file_hash": file,
                    "chunks": [{"chunk_id": file, "hash": file, "size": 1_000, "index": 0}]});
                let sent = began.elapsed();
                let response = rest.send("POST", "/api/v1/files/register", Some(&body)).await;
                let attempt = Attempt {
                    file,
                    replica: replica.clone(),
                    sent,
                    ended: began.elapsed(),
                    response: response.map_err(|error| error.to_string()),
                };
                if attempt.is_acknowledged() {
                    let mut counts = acknowledged.lock();
                    *counts.entry(replica.clone()).or_default() += 1;
                } else {
                    tokio::time::sleep(RETRY_PAUSE).await;
                }
                attempts.push(attempt);
            }
            attempts
        }
    }

    /// Returns the time since the start of the load.
    pub fn now(&self) -> Duration {
        self.began.elapsed()
    }

    /// Waits until each of the replicas has acknowledged `more` further registrations.
    pub async fn until_acknowledged(&self, more: u64, replicas: &[String]) {
        let count = |replica: &String| {
            let counts = self.acknowledged.lock();
            counts.get(replica).copied().unwrap_or(0)
        };
        let before: Vec<u64> = replicas.iter().map(count).collect();
        until(
            &format!("{replicas:?} acknowledge {more} registrations each"),
            async || {
                let mut pairs = replicas.iter().zip(&before);
                pairs
                    .all(|(replica, before)| count(replica) >= before + more)
                    .then_some(())
            },
        )
        .await;
    }

    /// Lets the clients finish their current requests and returns all requests.
    ///
    /// # Panics
    /// If a client panicked.
    #[allow(clippy::panic, reason = "a client that panics fails the test")]
    pub async fn stop(self) -> Vec<Attempt> {
        self.is_stopping.store(true, Ordering::Relaxed);
        let mut attempts = Vec::new();
        for client in self.clients {
            attempts.extend(
                client
                    .await
                    .unwrap_or_else(|error| panic!("a client failed: {error}")),
            );
        }
        attempts
    }
}

/// Returns the longest time after `since` without an acknowledged registration.
pub fn longest_gap(attempts: &[Attempt], since: Duration) -> Duration {
    let acknowledged = attempts.iter().filter(|attempt| attempt.is_acknowledged());
    let mut times: Vec<_> = acknowledged
        .map(|attempt| attempt.ended)
        .filter(|ended| *ended > since)
        .collect();
    times.sort_unstable();
    let starts = std::iter::once(since).chain(times.iter().copied());
    let gaps = starts.zip(&times).map(|(start, end)| *end - start);
    gaps.max().unwrap_or(Duration::MAX)
}

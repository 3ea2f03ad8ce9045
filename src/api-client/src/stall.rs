//! Tells a node that hangs from a slow line: timeouts count the time without progress.

use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until};

/// Bytes that count as progress. A node must not keep a transfer alive with a trickle.
const STEP: u64 = 16 << 10;

/// A transfer may stand still for this many timeouts while others with the same node advance.
const MAX_TIMEOUTS: u32 = 6;

#[derive(Debug)]
struct Progress(Mutex<LastStep>);

#[derive(Debug)]
struct LastStep {
    at: Instant,
    bytes_since: u64,
}

impl LastStep {
    fn now() -> Self {
        Self {
            at: Instant::now(),
            bytes_since: 0,
        }
    }
}

impl Progress {
    fn new() -> Self {
        Self(Mutex::new(LastStep::now()))
    }

    fn add(&self, bytes: u64) {
        let mut last = self.0.lock();
        last.bytes_since = last.bytes_since.saturating_add(bytes);
        if last.bytes_since >= STEP {
            *last = LastStep::now();
        }
    }
}

/// Progress of all transfers with each node. They share one line, and some may get little of it.
#[derive(Debug, Default)]
pub(crate) struct Stalls(Mutex<HashMap<String, Weak<Progress>>>);

impl Stalls {
    /// Starts to watch a transfer.
    pub(crate) fn watch(&self, address: &str, timeout: Duration) -> Watch {
        let mut nodes = self.0.lock();
        let node = nodes.get(address).and_then(Weak::upgrade).unwrap_or_else(|| {
            let node = Arc::new(Progress::new());
            nodes.retain(|_, other| other.strong_count() > 0);
            nodes.insert(address.to_owned(), Arc::downgrade(&node));
            node
        });
        Watch {
            node,
            own: Progress::new(),
            timeout,
        }
    }
}

/// Progress of one transfer.
#[derive(Debug)]
pub(crate) struct Watch {
    node: Arc<Progress>,
    own: Progress,
    pub(crate) timeout: Duration,
}

impl Watch {
    pub(crate) fn advance(&self, bytes: u64) {
        self.node.add(bytes);
        self.own.add(bytes);
    }

    /// Records progress of unknown size, such as a response.
    pub(crate) fn step(&self) {
        self.advance(STEP);
    }

    /// Discounts a time in which the caller did not wait for the node.
    pub(crate) fn excuse(&self, time: Duration) {
        self.own.0.lock().at += time;
    }

    /// Waits for `work`; `None` if the transfer stalls first.
    pub(crate) async fn run<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        let stalled = async {
            loop {
                let own = self.own.0.lock().at;
                let node = self.node.0.lock().at;
                let deadline = (own.max(node) + self.timeout).min(own + self.timeout * MAX_TIMEOUTS);
                if deadline <= Instant::now() {
                    return;
                }
                sleep_until(deadline).await;
            }
        };
        tokio::select! {
            biased;
            result = work => Some(result),
            () = stalled => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::time::{Instant, sleep};

    use super::{STEP, Stalls};

    #[tokio::test(start_paused = true)]
    async fn transfer_stalls_without_progress_of_its_own_or_of_its_node() {
        // Bytes per second of this transfer and of another one, and the seconds until the stall.
        for (own, other, expected) in [(STEP, 0, None), (1, 0, Some(10)), (0, STEP, Some(60))] {
            let stalls = Stalls::default();
            let began = Instant::now();
            let [watch, second] = [(); 2].map(|()| stalls.watch("node", Duration::from_secs(10)));
            let transfer = async {
                for _ in 0..100 {
                    sleep(Duration::from_secs(1)).await;
                    watch.advance(own);
                    second.advance(other);
                }
            };
            let stalled = watch.run(transfer).await.is_none();
            assert_eq!(stalled.then(|| began.elapsed().as_secs()), expected);
        }
    }
}

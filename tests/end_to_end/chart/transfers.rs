//! Users of a gateway who store and read files without pause, and never retry.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use reqwest::{Method, header};
use tokio::task::JoinSet;
use zephyrfs_tests::{Rest, until_ok};

const USERS: usize = 2;
const PAUSE: Duration = Duration::from_millis(200);
const TIMEOUT: Duration = Duration::from_secs(40);

/// The gateway stores a small body with other calls than a large one.
const SIZES: [usize; 2] = [4 << 10, 100 << 10];

/// The requests of one period.
#[derive(Debug, Default)]
pub(super) struct Summary {
    pub(super) requests: usize,
    pub(super) slowest: Duration,
    pub(super) failures: Vec<String>,
}

pub(super) struct Transfers {
    shared: Arc<Shared>,
    users: JoinSet<()>,
}

struct Shared {
    gateway: Rest,
    summary: Mutex<Summary>,
    /// The numbers of the acknowledged files.
    stored: Mutex<Vec<usize>>,
    next_file: AtomicUsize,
    is_stopping: AtomicBool,
}

impl Transfers {
    pub(super) fn start(gateway: &str) -> Self {
        let shared = Arc::new(Shared {
            gateway: Rest::new(gateway.to_owned(), TIMEOUT),
            summary: Mutex::default(),
            stored: Mutex::default(),
            next_file: AtomicUsize::new(0),
            is_stopping: AtomicBool::new(false),
        });
        let users = (0..USERS).map(|_| Arc::clone(&shared).work()).collect();
        Self { shared, users }
    }

    /// Waits until several more files are stored.
    pub(super) async fn until_more(&self) {
        let before = self.shared.stored.lock().len();
        until_ok("more files are stored", async || {
            let is_enough = self.shared.stored.lock().len() >= before + 2 * USERS;
            let describe = || format!("{:?}", self.shared.summary.lock());
            is_enough.then_some(()).ok_or_else(describe)
        })
        .await;
    }

    /// Returns the requests since the last call.
    pub(super) fn take_summary(&self) -> Summary {
        std::mem::take(&mut *self.shared.summary.lock())
    }

    /// Stops the users, and checks that every acknowledged file has its content.
    pub(super) async fn stop_and_read_all(self) {
        self.shared.is_stopping.store(true, Ordering::Relaxed);
        self.users.join_all().await;
        let stored = self.shared.stored.lock().clone();
        for number in stored {
            self.shared.read(number).await;
        }
        assert_eq!(self.shared.summary.lock().failures, Vec::<String>::new());
    }
}

impl Shared {
    async fn work(self: Arc<Self>) {
        while !self.is_stopping.load(Ordering::Relaxed) {
            let number = self.next_file.fetch_add(1, Ordering::Relaxed);
            if self.send(Method::PUT, number, content(number)).await.is_some() {
                let earlier = {
                    let mut stored = self.stored.lock();
                    stored.push(number);
                    stored[rand::random_range(0..stored.len())]
                };
                self.read(earlier).await;
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    async fn read(&self, number: usize) {
        let received = self.send(Method::GET, number, Vec::new()).await;
        if received.is_some_and(|received| received != content(number)) {
            self.summary
                .lock()
                .failures
                .push(format!("file {number} has wrong bytes"));
        }
    }

    /// Records a request, and returns the body of a successful response.
    async fn send(&self, method: Method, number: usize, body: Vec<u8>) -> Option<Vec<u8>> {
        let began = Instant::now();
        let url = format!("{}/files/file-{number}", self.gateway.base());
        // A stopping gateway closes idle connections, and a request that meets such a close would need a retry.
        let request = self.gateway.http().request(method.clone(), url);
        let request = request.header(header::CONNECTION, "close").body(body);
        let response = async {
            let response = request.send().await?;
            reqwest::Result::Ok((response.status(), response.bytes().await?))
        };
        let response = response.await;
        let mut summary = self.summary.lock();
        summary.requests += 1;
        summary.slowest = summary.slowest.max(began.elapsed());
        match response {
            Ok((status, body)) if status.is_success() => Some(body.into()),
            failure => {
                summary
                    .failures
                    .push(format!("{method} of file {number}: {failure:?}"));
                None
            }
        }
    }
}

fn content(number: usize) -> Vec<u8> {
    let mut content = vec![0; SIZES[number % SIZES.len()]];
    let mut hasher = blake3::Hasher::new();
    hasher.update(&number.to_le_bytes());
    hasher.finalize_xof().fill(&mut content);
    content
}

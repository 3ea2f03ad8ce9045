//! Access to the coordinator and to storage nodes while files are transferred.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use rand::seq::SliceRandom as _;
use serde::de::DeserializeOwned;
use tokio::sync::{Mutex, Semaphore, SemaphorePermit};
use tokio::time::Instant;
use zephyrfs_proto::coordinator::FileRecord;
use zephyrfs_proto::rest::{GetFileInfoResponse, List, NodeRecord};
use zephyrfs_runtime::Random;

use super::{Files, TransferError};
use crate::{ApiResponse, ClientError, IdempotencyKey, Request, RetrySafety, StatusCode};

/// Capability of nodes that serve chunks over HTTP.
pub(super) const CHUNKS_HTTP: &str = "chunks-http";

/// Timeout of requests to the coordinator, including retries. A transfer continues after an election.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Minimum time between two requests for the list of nodes.
const REFRESH_INTERVAL: Duration = Duration::from_secs(2);

/// Time for which one call waits for nodes that are still deleting the content to store.
const DELETION_TIME: Duration = Duration::from_secs(60);

/// Memory for chunks in transit, in units.
const UNITS: u32 = 48;

/// Size of a unit in bytes. A chunk needs at least one, and at most all.
const UNIT: u64 = 512 << 10;

/// Levels of failure domains, widest first.
const DOMAINS: [&str; 4] = ["region", "zone", "rack", "host"];

/// State of one call of [`Files`].
pub(super) struct Transfer {
    pub(super) files: Files,
    done_bytes: AtomicU64,
    total_bytes: AtomicU64,
    known: Mutex<(Option<Instant>, Arc<Nodes>)>,
    /// Set once no coordinator could be reached for long. Thousands of files would wait for each of them otherwise.
    has_given_up: AtomicBool,
    /// Time at which a deletion first held up a chunk.
    first_held_up: OnceLock<Instant>,
    memory: Semaphore,
}

/// Storage nodes that serve chunks over HTTP, by id.
#[derive(Debug, Default)]
pub(super) struct Nodes(BTreeMap<String, Node>);

/// A storage node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Node {
    pub(super) id: String,
    pub(super) address: String,
    /// Only active nodes get new chunks. Others may still serve theirs.
    pub(super) is_active: bool,
    domain: [String; DOMAINS.len()],
}

impl Transfer {
    pub(super) fn new(files: &Files) -> Self {
        Self {
            files: files.clone(),
            done_bytes: AtomicU64::new(0),
            total_bytes: AtomicU64::new(0),
            known: Mutex::default(),
            has_given_up: AtomicBool::new(false),
            first_held_up: OnceLock::new(),
            memory: Semaphore::new(UNITS as usize),
        }
    }

    /// Sends a request to the coordinator.
    pub(super) async fn ask(&self, request: &Request<'_>) -> Result<ApiResponse, ClientError> {
        if self.has_given_up.load(Ordering::Relaxed) {
            let attempts = "the coordinators were unavailable before".to_owned();
            return Err(ClientError::Unavailable { attempts });
        }
        let response = self.files.client.send(request, TIMEOUT).await;
        if let Err(ClientError::Unavailable { .. } | ClientError::UnknownOutcome { .. }) = &response {
            self.has_given_up.store(true, Ordering::Relaxed);
        }
        response
    }

    /// Returns `None` if the coordinator does not know the item.
    pub(super) async fn look_up<T: DeserializeOwned>(
        &self,
        request: &Request<'_>,
    ) -> Result<Option<T>, ClientError> {
        match self.ask(request).await {
            Err(ClientError::Rejected { status, .. }) if status == StatusCode::NOT_FOUND => Ok(None),
            response => response?.read().map(Some),
        }
    }

    /// Returns true if a chunk whose old copies are being deleted is worth another attempt. All chunks share the time.
    pub(super) fn may_await_deletions(&self) -> bool {
        self.first_held_up.get_or_init(Instant::now).elapsed() < DELETION_TIME
    }

    pub(super) fn new_key(&self) -> RetrySafety {
        RetrySafety::Keyed(IdempotencyKey::draw(&self.files.random))
    }

    pub(super) fn start(&self, total_bytes: u64) {
        self.total_bytes.store(total_bytes, Ordering::Relaxed);
        self.advance(0);
    }

    pub(super) fn advance(&self, bytes: u64) {
        let done = self.done_bytes.fetch_add(bytes, Ordering::Relaxed) + bytes;
        (self.files.progress)(done, self.total_bytes.load(Ordering::Relaxed));
    }

    /// Reserves memory for a chunk.
    pub(super) async fn reserve(&self, size: u64) -> Result<SemaphorePermit<'_>, TransferError> {
        let units = u32::try_from(size.div_ceil(UNIT))
            .unwrap_or(UNITS)
            .clamp(1, UNITS);
        let reserved = self.memory.acquire_many(units).await;
        reserved.map_err(|_closed| TransferError::Aborted)
    }

    /// Returns the storage nodes.
    pub(super) async fn nodes(&self) -> Result<Arc<Nodes>, ClientError> {
        let mut known = self.known.lock().await;
        if known.0.is_none() {
            *known = (Some(Instant::now()), Arc::new(self.read_nodes().await?));
        }
        Ok(Arc::clone(&known.1))
    }

    /// Returns the storage nodes again, because some of those that were known failed.
    pub(super) async fn current_nodes(&self) -> Result<Arc<Nodes>, ClientError> {
        let mut known = self.known.lock().await;
        if known.0.is_none_or(|read| read.elapsed() >= REFRESH_INTERVAL) {
            *known = (Some(Instant::now()), Arc::new(self.read_nodes().await?));
        }
        Ok(Arc::clone(&known.1))
    }

    async fn read_nodes(&self) -> Result<Nodes, ClientError> {
        let nodes = self.list(Request::get(["nodes"]), Node::of).await?;
        Ok(Nodes(
            nodes.into_iter().map(|node| (node.id.clone(), node)).collect(),
        ))
    }

    /// Returns a file; `None` if it does not exist.
    pub(super) async fn file(&self, id: &str) -> Result<Option<FileRecord>, ClientError> {
        let found = self
            .look_up::<GetFileInfoResponse>(&Request::get(["files", id]))
            .await?;
        Ok(found.and_then(|found| found.file_info))
    }

    /// Reads all pages of a list, and returns what `keep` makes of their items.
    pub(super) async fn list<T: DeserializeOwned, K>(
        &self,
        list: Request<'_>,
        keep: impl Fn(T) -> Option<K>,
    ) -> Result<Vec<K>, ClientError> {
        let list = list.query("limit", "1000");
        let (mut request, mut kept) = (list.clone(), Vec::new());
        loop {
            let page: List<T> = self.ask(&request).await?.read()?;
            kept.extend(page.items.into_iter().filter_map(&keep));
            match page.next_page_token.filter(|token| !token.is_empty()) {
                Some(token) => request = list.clone().query("page_token", token),
                None => return Ok(kept),
            }
        }
    }
}

impl Node {
    /// Returns `None` for a node that does not serve chunks over HTTP.
    fn of(item: NodeRecord) -> Option<Self> {
        let NodeRecord {
            node_id,
            status,
            addresses,
            mut capabilities,
            ..
        } = item;
        capabilities.remove(CHUNKS_HTTP)?;
        Some(Self {
            id: node_id,
            is_active: status == "active",
            address: addresses.into_iter().next()?,
            domain: DOMAINS.map(|level| capabilities.remove(level).unwrap_or_default()),
        })
    }

    /// Number of failure domains that two nodes share.
    fn levels_shared_with(&self, other: &Self) -> usize {
        let pairs = self.domain.iter().zip(&other.domain);
        pairs.take_while(|(one, other)| one == other).count()
    }
}

impl Nodes {
    pub(super) fn find(&self, id: &str) -> Option<&Node> {
        self.0.get(id)
    }

    pub(super) fn all(&self) -> impl Iterator<Item = &Node> {
        self.0.values()
    }

    /// Returns an active node that was not tried yet, in other failure domains than those that have the chunk, if possible.
    pub(super) fn substitute(&self, tried: &[String], holders: &[Node], random: &Random) -> Option<&Node> {
        let mut left: Vec<&Node> = self
            .all()
            .filter(|node| node.is_active && !tried.contains(&node.id))
            .collect();
        random.draw(|rng| left.shuffle(rng));
        left.into_iter().min_by_key(|node| {
            let shared = holders.iter().map(|holder| node.levels_shared_with(holder));
            shared.max().unwrap_or_default()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::{CHUNKS_HTTP, Node, NodeRecord, Nodes, Random};

    fn item(id: &str, zone: &str) -> NodeRecord {
        NodeRecord {
            node_id: id.to_owned(),
            status: "active".to_owned(),
            addresses: vec![format!("http://{id}")],
            capabilities: [(CHUNKS_HTTP, "1"), ("zone", zone)]
                .map(|(key, value)| (key.to_owned(), value.to_owned()))
                .into(),
            ..NodeRecord::default()
        }
    }

    #[test]
    fn substitute_is_in_another_zone_if_possible() {
        let mut old = item("old", "z");
        old.capabilities.remove(CHUNKS_HTTP);
        assert_eq!(Node::of(old), None);
        let nodes = [("a1", "a"), ("a2", "a"), ("b1", "b"), ("b2", "b")];
        let nodes = nodes.map(|(id, zone)| (id.to_owned(), Node::of(item(id, zone)).unwrap()));
        let nodes = Nodes(nodes.into());
        let holder = nodes.find("a1").unwrap().clone();
        let substitute = |tried: &[&str]| {
            let tried: Vec<String> = tried.iter().map(|id| (*id).to_owned()).collect();
            nodes
                .substitute(&tried, std::slice::from_ref(&holder), &Random::default())
                .map(|node| node.id.as_str())
        };
        assert_eq!(substitute(&["a1", "b1"]), Some("b2"));
        assert_eq!(substitute(&["a1", "b1", "b2"]), Some("a2"));
        assert_eq!(substitute(&["a1", "b1", "b2", "a2"]), None);
    }
}

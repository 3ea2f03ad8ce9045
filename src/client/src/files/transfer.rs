//! Access to the coordinator and to storage nodes while files are transferred.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use serde::de::DeserializeOwned;
use tokio::sync::Mutex;
use tokio::time::Instant;
use zephyrfs_proto::coordinator::FileRecord;
use zephyrfs_proto::rest::{GetFileInfoResponse, List, NodeRecord};

use super::Files;
use super::dry_run::Growth;
use super::suspects::Suspects;
use super::tickets::TicketQueue;
use super::window::Window;
use crate::{Api, ApiResponse, ClientError, IdempotencyKey, Request, RetrySafety, StatusCode};

/// Capability of nodes that serve chunks over HTTP.
pub(super) const CHUNKS_HTTP: &str = "chunks-http";

/// Minimum time between two requests for the list of nodes.
const REFRESH_INTERVAL: Duration = Duration::from_secs(2);

/// State of one call of [`Files`].
pub(super) struct Transfer {
    pub(super) files: Files,
    /// Has a circuit breaker, which all requests of this call share.
    pub(super) api: Api,
    done_bytes: AtomicU64,
    total_bytes: AtomicU64,
    known: Mutex<(Option<Instant>, Arc<Nodes>)>,
    pub(super) window: Window,
    pub(super) suspects: Suspects,
    pub(super) ticket_queue: TicketQueue,
    pub(super) growth: Growth,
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
    pub(super) distance: Distance,
    zone: Option<String>,
    region: Option<String>,
}

/// What a node has in common with the client, the nearest first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Distance {
    Zone,
    Region,
    Far,
}

impl Transfer {
    pub(super) fn new(files: &Files) -> Self {
        Self {
            files: files.clone(),
            api: files.api().with_circuit_breaker(),
            done_bytes: AtomicU64::new(0),
            total_bytes: AtomicU64::new(0),
            known: Mutex::default(),
            window: Window::new(),
            suspects: Suspects::within(
                files
                    .relayed
                    .as_ref()
                    .map(|relayed| Arc::clone(&relayed.suspects)),
            ),
            ticket_queue: TicketQueue::default(),
            growth: Growth::default(),
        }
    }

    /// Sends a request to the coordinator.
    pub(super) async fn ask(&self, request: &Request<'_>) -> Result<ApiResponse, ClientError> {
        Ok(self.api.send(request, |_| {}).await?)
    }

    /// Makes all further requests fail at once.
    pub(super) fn give_up(&self) {
        self.api.give_up();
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

    pub(super) fn new_key(&self) -> RetrySafety {
        RetrySafety::Keyed(IdempotencyKey::draw(&self.files.random))
    }

    pub(super) fn start(&self, total_bytes: u64) {
        self.total_bytes.store(total_bytes, Ordering::Relaxed);
        self.advance(0);
    }

    pub(super) fn add_total(&self, more_bytes: u64) {
        self.total_bytes.fetch_add(more_bytes, Ordering::Relaxed);
    }

    pub(super) fn advance(&self, bytes: u64) {
        let done = self.done_bytes.fetch_add(bytes, Ordering::Relaxed) + bytes;
        let total = self.total_bytes.load(Ordering::Relaxed);
        // Chunks that are sent again count twice.
        (self.files.progress)(done.min(total), total);
    }

    /// Returns the storage nodes.
    pub(super) async fn nodes(&self) -> Result<Arc<Nodes>, ClientError> {
        let mut known = self.known.lock().await;
        if known.0.is_none() {
            if let Some(relayed) = &self.files.relayed
                && let Some((read, nodes)) = &*relayed.nodes.lock()
                && read.elapsed() < REFRESH_INTERVAL
            {
                return Ok(Arc::clone(nodes));
            }
            *known = (Some(Instant::now()), self.read_nodes().await?);
        }
        Ok(Arc::clone(&known.1))
    }

    /// Returns the storage nodes again, because some of those that were known failed.
    pub(super) async fn current_nodes(&self) -> Result<Arc<Nodes>, ClientError> {
        let mut known = self.known.lock().await;
        if known.0.is_none_or(|read| read.elapsed() >= REFRESH_INTERVAL) {
            *known = (Some(Instant::now()), self.read_nodes().await?);
        }
        Ok(Arc::clone(&known.1))
    }

    async fn read_nodes(&self) -> Result<Arc<Nodes>, ClientError> {
        let mut nodes = self.list(Request::get(["nodes"]), Node::of).await?;
        let is_near = |node: &Node| node.zone.is_some() && node.zone == self.files.zone;
        let regions: BTreeSet<_> = nodes
            .iter()
            .filter(|node| is_near(node))
            .filter_map(|node| node.region.clone())
            .collect();
        for node in &mut nodes {
            if is_near(node) {
                node.distance = Distance::Zone;
            } else if node
                .region
                .as_ref()
                .is_some_and(|region| regions.contains(region))
            {
                node.distance = Distance::Region;
            }
        }
        let nodes = Arc::new(Nodes(
            nodes.into_iter().map(|node| (node.id.clone(), node)).collect(),
        ));
        if let Some(relayed) = &self.files.relayed {
            *relayed.nodes.lock() = Some((Instant::now(), Arc::clone(&nodes)));
        }
        Ok(nodes)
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
        keep: impl Fn(T) -> Option<K> + Sync,
    ) -> Result<Vec<K>, ClientError> {
        let mut kept = Vec::new();
        let take = |item| {
            kept.extend(keep(item));
            true
        };
        self.visit(list, take).await?;
        Ok(kept)
    }

    /// Passes the items of all pages of a list to `visit`, until it returns false.
    pub(super) async fn visit<T: DeserializeOwned>(
        &self,
        list: Request<'_>,
        visit: impl FnMut(T) -> bool,
    ) -> Result<(), ClientError> {
        self.visit_by(list, 1_000, visit).await
    }

    /// Like [`Self::visit`], with pages of this size.
    pub(super) async fn visit_by<T: DeserializeOwned>(
        &self,
        list: Request<'_>,
        page_size: usize,
        mut visit: impl FnMut(T) -> bool,
    ) -> Result<(), ClientError> {
        let list = Request {
            is_list: true,
            ..list.query("limit", page_size.to_string())
        };
        let mut request = list.clone();
        loop {
            let page: List<T> = self.ask(&request).await?.read_list()?;
            let wants_more = page.items.into_iter().all(&mut visit);
            match page
                .next_page_token
                .filter(|token| wants_more && !token.is_empty())
            {
                Some(token) => request = list.clone().query("page_token", token),
                None => return Ok(()),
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
            capabilities,
            ..
        } = item;
        capabilities.get(CHUNKS_HTTP)?;
        Some(Self {
            id: node_id,
            distance: Distance::Far,
            zone: capabilities.get("zone").cloned(),
            region: capabilities.get("region").cloned(),
            is_active: status == "active",
            address: addresses.into_iter().next()?,
        })
    }
}

impl Nodes {
    pub(super) fn find(&self, id: &str) -> Option<&Node> {
        self.0.get(id)
    }

    pub(super) fn all(&self) -> impl Iterator<Item = &Node> {
        self.0.values()
    }
}

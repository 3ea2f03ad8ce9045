//! Chunks on storage nodes. Callers choose another node if a request fails.

mod batched;
mod dialer;
mod download;
mod error;
pub mod forwarding;
mod joined;
mod pools;
mod request;
mod shards;
mod visit;

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use reqwest::header::{CONTENT_LENGTH, CONTENT_TYPE, RANGE};
use reqwest::{Body, Method, Response, StatusCode};
use tokio::time::{Instant, sleep, timeout};
use zephyrfs_proto::batch;
use zephyrfs_proto::coordinator::IssueTicketsResponse;
use zephyrfs_tls::{ClientConfig, ClientFiles, Token, Voucher};

use crate::batches::Batches;
use crate::error::ClientError;
use crate::proofs::{CHALLENGE, Challenge, PROVEN_RANGE, ProvenRange};
use crate::stall::{Stalls, Watch};
use crate::transport::{Http, Transport};
pub use download::{ChunkPart, Download};
pub use error::{NodeError, Obstacle};
use forwarding::{FORWARD_TO, OpenForwarding, Stored, list_nodes};
use joined::JoinedNodes;
use pools::Pools;
use request::NodeRequest;
pub use shards::ShardPart;
pub use visit::Visit;

/// Default of the maximum time without progress.
const STALL_TIMEOUT: Duration = Duration::from_secs(20);

/// Header of the response to `HEAD`: the number of bytes of the chunk that the node has received from running uploads. A sender
/// cannot tell by itself, because its buffers can hold a whole chunk.
pub const RECEIVED_BYTES: &str = "received-bytes";

/// Header with which a client asks for proof that it has sent a chunk, and in which the node returns it.
pub const RECEIPT: &str = "receipt";

/// Header with which a client offers to carry the node's report to the coordinator, and in which the node returns a voucher.
pub const VOUCHER: &str = "voucher";

/// Header with which a reader says that it verifies the content, and has the node check its copy if that fails.
pub const READER_VERIFIES: &str = "reader-verifies";

/// Header with which a `HEAD` asks only whether a disk of the node rests, and in which the node answers `true` or `false`.
pub const RESTING: &str = "resting";

/// What a writer asks for besides storing a chunk.
#[derive(Debug, Clone, Copy, Default)]
#[doc(hidden)]
pub struct Wanted {
    pub receipt: bool,
    pub voucher: bool,
}

/// Maximum length of a receipt. A node must not be able to make a commit too large.
const MAX_RECEIPT: usize = 110;

/// Minimum rate of an upload to a node that answers, but does not tell its progress, in bytes per second.
const MIN_UPLOAD_RATE: u64 = 8 << 10;

/// Minimum rate at which a node reads or syncs a chunk, in bytes per second.
const MIN_DISK_RATE: u64 = 8 << 20;

/// Largest upload that may use a connection that has been idle. It fits in the node's buffers.
const MAX_SMALL_UPLOAD: u64 = 64 << 10;

/// Part of an error message that is shown.
const MAX_REASON: usize = 300;

/// HTTP client of storage nodes. Connections are reused.
#[derive(Debug, Clone)]
pub struct NodeClient {
    /// Shows no certificate.
    pools: Pools,
    ticket: Option<Token>,
    timeout: Duration,
    stalls: Arc<Stalls>,
    joined: Arc<Mutex<JoinedNodes>>,
    /// Name that the certificate of a joined node must have.
    server_name: Option<Arc<str>>,
    batches: Arc<Batches>,
    /// The caller's transport replaces the network, also for joined nodes.
    has_transport: bool,
    visit: Option<Visit>,
}

impl NodeClient {
    /// Creates a client that trusts the CA in `files`. Nodes are shown only [tickets](Self::with_ticket), so neither the
    /// certificate in `files` nor the token is used.
    ///
    /// # Errors
    /// If the files cannot be used.
    pub fn new(
        user_agent: &'static str,
        files: &ClientFiles,
        _token: Option<Token>,
    ) -> Result<Self, ClientError> {
        let anonymous = ClientFiles {
            ca: files.ca.clone(),
            identity: None,
        };
        Self::with_tls(
            user_agent,
            &anonymous.config("http/1.1").map_err(ClientError::Tls)?,
        )
    }

    /// Creates a client with these TLS settings.
    #[doc(hidden)]
    pub fn with_tls(user_agent: &str, tls: &ClientConfig) -> Result<Self, ClientError> {
        Ok(Self::with_pools(Pools::by_host(user_agent, tls)?))
    }

    fn with_pools(pools: Pools) -> Self {
        Self {
            pools,
            ticket: None,
            timeout: STALL_TIMEOUT,
            stalls: Arc::default(),
            joined: Arc::default(),
            batches: Arc::default(),
            server_name: None,
            has_transport: false,
            visit: None,
        }
    }

    /// Creates a client that sends all requests through `transport` instead of the network.
    ///
    /// # Errors
    /// If no HTTP client can be created.
    pub fn over(transport: Arc<dyn Transport>) -> Result<Self, ClientError> {
        // This client only builds requests, so the slow reading of the system's certificates is not needed.
        let builder = reqwest::Client::builder()
            .tls_backend_preconfigured(zephyrfs_tls::unverified().map_err(ClientError::Tls)?);
        let client = builder.no_proxy().build().map_err(ClientError::HttpClient)?;
        let http = Http {
            client,
            transport: Some(transport),
        };
        Ok(Self {
            has_transport: true,
            ..Self::with_pools(Pools::new(|_| Ok(http.clone()))?)
        })
    }

    /// Sets the maximum time without progress; by default 20 s.
    #[must_use]
    pub fn with_timeout(self, timeout: Duration) -> Self {
        Self { timeout, ..self }
    }

    /// Returns a client that opens a connection for each request. Call it last, because a ticket can choose other connections.
    #[doc(hidden)]
    #[must_use]
    pub fn without_reuse(mut self) -> Self {
        self.pools.stop_reuse();
        self.batches = Arc::default();
        self
    }

    /// Tells nodes if the reads are for a visitor.
    #[doc(hidden)]
    #[must_use]
    pub fn for_visit(self, visit: Option<Visit>) -> Self {
        Self { visit, ..self }
    }

    /// Returns a client that shows only this ticket of the coordinator.
    #[must_use]
    pub fn with_ticket(&self, ticket: &str) -> Self {
        Self {
            ticket: ticket.parse().ok(),
            ..self.clone()
        }
    }

    /// Like [`Self::with_ticket`], for the ticket at a position of a response. This also reaches nodes that have joined with an invitation.
    ///
    /// # Errors
    /// If the response has no usable CA for such a node.
    pub fn with_issued(&self, issued: &IssueTicketsResponse, position: usize) -> Result<Self, ClientError> {
        let mut client = self.with_ticket(issued.tickets.get(position).map_or("", String::as_str));
        let Some(name) = issued.server_names.get(position).filter(|name| !name.is_empty()) else {
            return Ok(client);
        };
        if !self.has_transport {
            client.pools = self.joined.lock().pools(name, issued, &self.pools.fresh.client)?;
        }
        client.server_name = Some(name.as_str().into());
        Ok(client)
    }

    /// Waits for tickets. Connections to joined nodes get as much more time as that took.
    #[doc(hidden)]
    pub async fn timing<T>(&self, issuing: impl Future<Output = T>) -> T {
        let began = Instant::now();
        let issued = issuing.await;
        *self.joined.lock().delay.lock() = began.elapsed();
        issued
    }

    /// Returns true for the client of a joined node, whose addresses come with each ticket and may change.
    #[doc(hidden)]
    pub const fn has_several_addresses(&self) -> bool {
        self.server_name.is_some()
    }

    /// Returns what tells the machine at an address from others: the id that TLS proves, or else the address.
    #[doc(hidden)]
    pub fn machine<'a>(&'a self, address: &'a str) -> &'a str {
        self.server_name.as_deref().unwrap_or(address)
    }

    /// Returns true if requests to an address are encrypted. Only those carry a ticket.
    pub fn is_encrypted(address: &str) -> bool {
        address
            .get(..8)
            .is_some_and(|scheme| scheme.eq_ignore_ascii_case("https://"))
    }

    /// Returns a value for `chunk` in other calls that only the node with this id accepts. Its address may lead to another one.
    pub fn on_node(chunk: &str, node_id: &str) -> String {
        format!("{chunk}?node={}", utf8_percent_encode(node_id, NON_ALPHANUMERIC))
    }

    /// Returns true if a node has a chunk. It has read the content again, and the coordinator knows it.
    ///
    /// # Errors
    /// [`NodeError`].
    pub async fn confirm(&self, address: &str, chunk: &str) -> Result<bool, NodeError> {
        self.confirm_sized(address, chunk, 0).await
    }

    /// Like [`Self::confirm`], with time to read a chunk of this size.
    #[doc(hidden)]
    pub async fn confirm_sized(&self, address: &str, chunk: &str, size: u64) -> Result<bool, NodeError> {
        self.ask(Method::POST, address, chunk, size).await
    }

    /// Returns true if a node has a file for a chunk. The content is not read.
    ///
    /// # Errors
    /// [`NodeError`].
    pub async fn has(&self, address: &str, chunk: &str) -> Result<bool, NodeError> {
        self.ask(Method::HEAD, address, chunk, 0).await
    }

    /// Returns true if a node says that one of its disks rests. The question does not wake it.
    #[doc(hidden)]
    pub async fn is_resting(&self, address: &str, chunk: &str) -> Result<bool, NodeError> {
        let mut request = self.request(Method::HEAD, address, chunk)?;
        request.builder = request.builder.header(RESTING, "wanted");
        let response = self.send(address, request, &self.watch(address, 0)).await?;
        Ok(response
            .headers()
            .get(RESTING)
            .is_some_and(|answer| answer == "true"))
    }

    async fn ask(&self, method: Method, address: &str, chunk: &str, size: u64) -> Result<bool, NodeError> {
        let request = self.request(method, address, chunk)?;
        match self.send(address, request, &self.watch(address, size)).await {
            Ok(_) => Ok(true),
            Err(error) if error.status() == Some(StatusCode::NOT_FOUND) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Watches a request for which the node reads or syncs `size` bytes.
    fn watch(&self, address: &str, size: u64) -> Watch {
        self.stalls.watch(
            self.machine(address),
            self.timeout + Duration::from_secs(size / MIN_DISK_RATE),
        )
    }

    /// Returns the response unless it is an error.
    async fn send(
        &self,
        address: &str,
        request: NodeRequest<'_>,
        watch: &Watch,
    ) -> Result<Response, NodeError> {
        let response = watch
            .run(Box::pin(request.send()))
            .await
            .ok_or_else(|| NodeError::stalled(address, watch.timeout))?;
        let response = response.map_err(|error| NodeError::of_transport(address, &error))?;
        watch.step();
        self.accept(address, response).await
    }

    async fn accept(&self, address: &str, mut response: Response) -> Result<Response, NodeError> {
        let status = response.status();
        if status.is_success() {
            return Ok(response);
        }
        let mut text = Vec::new();
        let reading = async {
            while text.len() < MAX_REASON
                && let Ok(Some(part)) = response.chunk().await
            {
                text.extend_from_slice(&part[..part.len().min(MAX_REASON)]);
            }
        };
        // The status says enough.
        let _incomplete = timeout(self.timeout, reading).await;
        let text = String::from_utf8_lossy(&text);
        Err(NodeError::of_response(address, status, &text, response.headers()))
    }

    /// Stores a chunk on a node. Once this succeeds, the chunk is on its disk and the coordinator knows it.
    ///
    /// # Errors
    /// [`NodeError`]; the node may have the chunk nevertheless.
    pub async fn put(&self, address: &str, chunk: &str, content: Bytes) -> Result<(), NodeError> {
        self.put_body(
            address,
            chunk,
            content.len() as u64,
            content.into(),
            Wanted::default(),
            &[],
        )
        .await
        .map(drop)
    }

    /// Like [`Self::put`], for a body of `size` bytes that may be a stream. The node may forward it to the nodes with these ids.
    #[doc(hidden)]
    pub async fn put_body(
        &self,
        address: &str,
        chunk: &str,
        size: u64,
        body: Body,
        wanted: Wanted,
        forward_to: &[&str],
    ) -> Result<Stored, NodeError> {
        let stored = |response: Response| {
            let text = |name, max_length| {
                let text = response.headers().get(name)?.to_str().ok()?;
                (text.len() <= max_length).then(|| text.to_owned())
            };
            let forwards = response.headers().contains_key(FORWARD_TO);
            Stored {
                receipt: text(RECEIPT, MAX_RECEIPT),
                voucher: text(VOUCHER, Voucher::MAX_LENGTH).filter(|_| wanted.voucher),
                forwarding: forwards.then_some(OpenForwarding(response)),
            }
        };
        let watch = self.watch(address, size);
        let mut batched = None;
        if let Some(content) = body.as_bytes()
            && content.len() <= batch::MAX_CHUNK
            && forward_to.is_empty()
        {
            let content = Some(Bytes::copy_from_slice(content));
            batched = Some(Box::pin(self.send_with_others(address, chunk, content, wanted)).await?);
        }
        if let Some(response) = batched.as_mut().and_then(|batched| batched.response.take()) {
            return self.accept(address, response).await.map(stored);
        }
        let mut request = self.request(Method::PUT, address, chunk)?;
        if wanted.receipt {
            request.builder = request.builder.header(RECEIPT, "wanted");
        }
        if wanted.voucher {
            request.builder = request.builder.header(VOUCHER, "wanted");
        }
        if !forward_to.is_empty() {
            request.builder = request.builder.header(FORWARD_TO, list_nodes(forward_to));
        }
        request.builder = request
            .builder
            .header(CONTENT_TYPE, "application/octet-stream")
            .header(CONTENT_LENGTH, size)
            .body(body);
        request.is_large = size > MAX_SMALL_UPLOAD;
        tokio::select! {
            biased;
            response = self.send(address, request, &watch) => response.map(stored),
            never = self.follow_upload(address, chunk, size, &watch) => match never {},
        }
    }

    /// Asks a node from time to time how much of a chunk it has received.
    async fn follow_upload(&self, address: &str, chunk: &str, size: u64, watch: &Watch) -> Infallible {
        let trusted_until = Instant::now() + Duration::from_secs(size / MIN_UPLOAD_RATE);
        let mut known = 0;
        loop {
            sleep(self.timeout / 4).await;
            // Without an answer there is no progress, and the upload ends with a stall.
            let Ok(request) = self.request(Method::HEAD, address, chunk) else {
                continue;
            };
            let Ok(response) = Box::pin(request.send()).await else {
                continue;
            };
            let received = response.headers().get(RECEIVED_BYTES);
            match received.and_then(|text| text.to_str().ok()?.parse::<u64>().ok()) {
                Some(received) => {
                    watch.advance(received.min(size).saturating_sub(known));
                    known = known.max(received);
                }
                None if Instant::now() < trusted_until => watch.step(),
                None => {}
            }
        }
    }

    /// Opens a chunk on a node.
    ///
    /// # Errors
    /// [`NodeError`].
    pub async fn get(&self, address: &str, chunk: &str) -> Result<Download, NodeError> {
        self.get_sized(address, chunk, u64::MAX).await
    }

    /// Like [`Self::get`], for a chunk of the expected size. Small ones that are read at the same time share their requests.
    ///
    /// # Errors
    /// [`NodeError`].
    pub async fn get_sized(&self, address: &str, chunk: &str, size: u64) -> Result<Download, NodeError> {
        let watch = self.watch(address, 0);
        let mut batched = None;
        // A batch mixes callers, and nodes count the reads of visitors separately.
        if size <= batch::MAX_CHUNK as u64 && self.visit.is_none() {
            batched = Some(Box::pin(self.send_with_others(address, chunk, None, Wanted::default())).await?);
        }
        let response = match batched.as_mut().and_then(|batched| batched.response.take()) {
            Some(response) => self.accept(address, response).await?,
            None => {
                let request = self.request(Method::GET, address, chunk)?;
                self.send(address, request, &watch).await?
            }
        };
        Ok(Download::new(address, response, watch, &ChunkPart::Whole))
    }

    /// Asks for a part of a chunk of the expected size. The node may send the whole chunk instead.
    ///
    /// The node may skip its own check, so a caller that finds damage must call [`Self::have_checked`].
    #[doc(hidden)]
    pub async fn get_part(
        &self,
        address: &str,
        chunk: &str,
        size: u64,
        part: &ChunkPart,
    ) -> Result<Download, NodeError> {
        let mut headers = vec![(READER_VERIFIES, "true".to_owned())];
        let read_first = match part {
            ChunkPart::Whole if size <= batch::MAX_CHUNK as u64 => {
                return self.get_sized(address, chunk, size).await;
            }
            ChunkPart::Whole => 0,
            ChunkPart::From(offset) => {
                headers.push((RANGE.as_str(), format!("bytes={offset}-")));
                size
            }
            ChunkPart::Proven(range) => {
                headers.push((PROVEN_RANGE, range.to_string()));
                size
            }
        };
        self.get_with(address, chunk, read_first, part, &headers).await
    }

    /// Has a node check its copy of a chunk, and report it if it is damaged. Nodes do that before they send a plain range.
    ///
    /// # Errors
    /// [`NodeError`], also if the copy is damaged.
    #[doc(hidden)]
    pub async fn have_checked(&self, address: &str, chunk: &str, size: u64) -> Result<(), NodeError> {
        let first_byte = (RANGE.as_str(), "bytes=0-0".to_owned());
        self.get_with(address, chunk, size, &ChunkPart::Whole, &[first_byte])
            .await
            .map(drop)
    }

    /// Has a node answer a challenge, and send a range with its proof. The node may send the whole chunk instead.
    ///
    /// # Errors
    /// [`NodeError`].
    #[doc(hidden)]
    pub async fn challenge(
        &self,
        address: &str,
        chunk: &str,
        challenge: Challenge,
        range: &ProvenRange,
    ) -> Result<Download, NodeError> {
        let headers = [
            (PROVEN_RANGE, range.to_string()),
            (CHALLENGE, challenge.to_string()),
        ];
        let part = ChunkPart::Proven(range.clone());
        self.get_with(address, chunk, range.chunk_size(), &part, &headers)
            .await
    }

    /// Like [`Self::get`], and asks the node to read from its disk instead of a cache, as it does for a challenge.
    ///
    /// # Errors
    /// [`NodeError`].
    #[doc(hidden)]
    pub async fn get_from_disk(&self, address: &str, chunk: &str) -> Result<Download, NodeError> {
        let header = ("cache-control", "no-cache".to_owned());
        self.get_with(address, chunk, 0, &ChunkPart::Whole, &[header])
            .await
    }

    /// The node may read all `size` bytes from its disk before it answers.
    async fn get_with(
        &self,
        address: &str,
        chunk: &str,
        size: u64,
        part: &ChunkPart,
        headers: &[(&str, String)],
    ) -> Result<Download, NodeError> {
        let watch = self.watch(address, size);
        let mut request = self.request(Method::GET, address, chunk)?;
        for (name, value) in headers {
            request.builder = request.builder.header(*name, value);
        }
        let response = self.send(address, request, &watch).await?;
        Ok(Download::new(address, response, watch, part))
    }
}

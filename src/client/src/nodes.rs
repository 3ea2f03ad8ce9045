//! Chunks on storage nodes. Callers choose another node if a request fails.

use std::collections::HashMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use reqwest::header::{AUTHORIZATION, CONTENT_LENGTH, CONTENT_TYPE};
use reqwest::redirect::Policy;
use reqwest::{Body, Method, RequestBuilder, Response, StatusCode, Url};
use tokio::time::{Instant, sleep, timeout};
use zephyrfs_proto::batch::{self, Item};
use zephyrfs_proto::coordinator::IssueTicketsResponse;
use zephyrfs_runtime::text::ends_in_folder;
use zephyrfs_tls::{ClientConfig, ClientFiles, Token, for_joined_node};

use crate::batches::{Batches, Destination, Lane};
use crate::error::ClientError;
use crate::stall::{Stalls, Watch};
use crate::transport::{Http, Resolver, Transport, TransportError};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// Default of the maximum time without progress.
const STALL_TIMEOUT: Duration = Duration::from_secs(20);

/// Start of the reason of a stall.
const STALLED: &str = "no progress";

/// Header of the response to `HEAD`: the number of bytes of the chunk that the node has received from running uploads. A sender
/// cannot tell by itself, because its buffers can hold a whole chunk.
pub const RECEIVED_BYTES: &str = "received-bytes";

/// Header with which a client asks for proof that it has sent a chunk, and in which the node returns it.
pub const RECEIPT: &str = "receipt";

/// Maximum length of a receipt. A node must not be able to make a commit too large.
const MAX_RECEIPT: usize = 110;

/// Minimum rate of an upload to a node that answers, but does not tell its progress, in bytes per second.
const MIN_UPLOAD_RATE: u64 = 8 << 10;

/// Minimum rate at which a node reads or syncs a chunk, in bytes per second.
const MIN_DISK_RATE: u64 = 8 << 20;

/// Longest time for a batch of reads. One chunk on a disk that hangs delays all of them.
const READ_BATCH_TIME: Duration = Duration::from_secs(1);

/// Joined nodes whose connections are kept.
const MAX_JOINED: usize = 1_024;
/// Part of an error message that is shown.
const MAX_REASON: usize = 300;

/// HTTP client of storage nodes. Connections are reused.
#[derive(Debug, Clone)]
pub struct NodeClient {
    /// Shows no certificate.
    http: Http,
    pass: Pass,
    timeout: Duration,
    stalls: Arc<Stalls>,
    joined: Arc<Mutex<JoinedNodes>>,
    /// Name that the certificate of a joined node must have.
    server_name: Option<Arc<str>>,
    batches: Arc<Batches>,
}

/// Clients by the name in a node's certificate. They share no connections, because two nodes may claim one address.
#[derive(Debug, Default)]
struct JoinedNodes {
    roots: String,
    clients: HashMap<String, reqwest::Client>,
}

fn http_client(user_agent: &str, tls: ClientConfig) -> Result<reqwest::Client, ClientError> {
    reqwest::Client::builder()
        .tls_backend_preconfigured(tls)
        .no_proxy()
        .redirect(Policy::none())
        .connect_timeout(CONNECT_TIMEOUT)
        .dns_resolver(Resolver(CONNECT_TIMEOUT))
        .user_agent(user_agent)
        .build()
        .map_err(ClientError::HttpClient)
}

/// What the client shows to a node.
#[derive(Debug, Clone)]
enum Pass {
    /// A ticket of the coordinator.
    Ticket(Token),
    /// Its own credentials, which are valid for all chunks.
    Legacy {
        /// Shows its certificate.
        certified: Option<reqwest::Client>,
        /// The node gets a ticket made from it, because it could abuse the token itself.
        token: Option<Token>,
    },
}

/// Failure of a request to a storage node.
#[derive(Debug, thiserror::Error)]
pub enum NodeError {
    /// The node did not answer, or the connection broke.
    #[error("{address}: {reason}")]
    Unreachable {
        /// Address of the node.
        address: String,
        /// The reason.
        reason: String,
    },
    /// The node refused the request.
    #[error("{address}: {status}: {reason}")]
    Refused {
        /// Address of the node.
        address: String,
        /// HTTP status.
        status: StatusCode,
        /// Its explanation.
        reason: String,
    },
}

/// The content of a chunk as it arrives. The caller checks its hash.
#[derive(Debug)]
pub struct Download {
    address: String,
    response: Response,
    watch: Watch,
    /// End of the last call. Until the next one, the node is not to blame.
    idle_since: Instant,
}

impl NodeError {
    /// Returns the name of the failure in `Verification.causes`.
    pub fn cause_name(&self) -> &'static str {
        match self {
            Self::Refused { .. } => "refused",
            Self::Unreachable { .. } if self.is_stall() => "timeout",
            Self::Unreachable { reason, .. }
                if reason.contains("certificate") || reason.contains("fatal alert") =>
            {
                "certificate"
            }
            Self::Unreachable { .. } => "connection",
        }
    }

    /// Returns true if the request ended with a timeout.
    pub(crate) fn is_stall(&self) -> bool {
        matches!(self, Self::Unreachable { reason, .. } if reason.starts_with(STALLED))
    }
}

impl NodeClient {
    /// Creates a client. Without [a ticket](Self::with_ticket), it uses legacy access: the certificate in `files`, or the token.
    ///
    /// # Errors
    /// If the files cannot be used.
    pub fn new(
        user_agent: &'static str,
        files: &ClientFiles,
        token: Option<Token>,
    ) -> Result<Self, ClientError> {
        let build = |files: &ClientFiles| {
            http_client(user_agent, files.config("http/1.1").map_err(ClientError::Tls)?)
        };
        let client = build(&ClientFiles {
            ca: files.ca.clone(),
            identity: None,
        })?;
        let certified = files.identity.as_ref().map(|_| build(files)).transpose()?;
        Ok(Self {
            http: Http {
                client,
                transport: None,
            },
            pass: Pass::Legacy { certified, token },
            timeout: STALL_TIMEOUT,
            stalls: Arc::default(),
            joined: Arc::default(),
            batches: Arc::default(),
            server_name: None,
        })
    }

    /// Creates a client without credentials that sends all requests through `transport` instead of the network.
    ///
    /// # Errors
    /// If no HTTP client can be created.
    pub fn over(transport: Arc<dyn Transport>) -> Result<Self, ClientError> {
        // This client only builds requests, so the slow reading of the system's certificates is not needed.
        let builder = reqwest::Client::builder()
            .tls_backend_preconfigured(zephyrfs_tls::unverified().map_err(ClientError::Tls)?);
        let client = builder.no_proxy().build().map_err(ClientError::HttpClient)?;
        Ok(Self {
            http: Http {
                client,
                transport: Some(transport),
            },
            pass: Pass::Legacy {
                certified: None,
                token: None,
            },
            timeout: STALL_TIMEOUT,
            stalls: Arc::default(),
            joined: Arc::default(),
            batches: Arc::default(),
            server_name: None,
        })
    }

    /// Sets the maximum time without progress; by default 20 s.
    #[must_use]
    pub fn with_timeout(self, timeout: Duration) -> Self {
        Self { timeout, ..self }
    }

    /// Returns a client whose legacy access is that of a token.
    pub(crate) fn for_caller(&self, token: Option<Token>) -> Self {
        Self {
            pass: Pass::Legacy {
                certified: None,
                token,
            },
            ..self.clone()
        }
    }

    /// Returns a client that shows only this ticket of the coordinator. An empty one stands for legacy access.
    #[must_use]
    pub fn with_ticket(&self, ticket: &str) -> Self {
        let pass = ticket.parse().map_or_else(|_| self.pass.clone(), Pass::Ticket);
        Self { pass, ..self.clone() }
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
        let mut joined = self.joined.lock();
        if joined.roots != issued.node_ca || joined.clients.len() >= MAX_JOINED {
            *joined = JoinedNodes {
                roots: issued.node_ca.clone(),
                clients: HashMap::new(),
            };
        }
        client.http.client = match joined.clients.get(name) {
            Some(known) => known.clone(),
            None => http_client(
                env!("CARGO_PKG_NAME"),
                for_joined_node(&issued.node_ca, name).map_err(ClientError::Tls)?,
            )?,
        };
        joined.clients.insert(name.clone(), client.http.client.clone());
        client.server_name = Some(name.as_str().into());
        // A volunteer must not get credentials that are valid at other nodes.
        if matches!(client.pass, Pass::Legacy { .. }) {
            client.pass = Pass::Legacy {
                certified: None,
                token: None,
            };
        }
        Ok(client)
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
    pub(crate) async fn confirm_sized(
        &self,
        address: &str,
        chunk: &str,
        size: u64,
    ) -> Result<bool, NodeError> {
        self.ask(Method::POST, address, chunk, size).await
    }

    /// Returns true if a node has a file for a chunk. The content is not read.
    ///
    /// # Errors
    /// [`NodeError`].
    pub async fn has(&self, address: &str, chunk: &str) -> Result<bool, NodeError> {
        self.ask(Method::HEAD, address, chunk, 0).await
    }

    async fn ask(&self, method: Method, address: &str, chunk: &str, size: u64) -> Result<bool, NodeError> {
        match self
            .send(
                address,
                self.request(method, address, chunk)?,
                &self.watch(address, size),
            )
            .await
        {
            Err(NodeError::Refused {
                status: StatusCode::NOT_FOUND,
                ..
            }) => Ok(false),
            response => response.map(|_| true),
        }
    }

    /// Watches a request for which the node reads or syncs `size` bytes.
    fn watch(&self, address: &str, size: u64) -> Watch {
        self.stalls
            .watch(address, self.timeout + Duration::from_secs(size / MIN_DISK_RATE))
    }

    /// Returns the response unless it is an error.
    async fn send(
        &self,
        address: &str,
        request: RequestBuilder,
        watch: &Watch,
    ) -> Result<Response, NodeError> {
        let response = watch
            .run(self.http.send(request))
            .await
            .ok_or_else(|| stalled(address, watch))?;
        let response = response.map_err(|error| unreachable(address, &error))?;
        watch.step();
        self.accept(address, response).await
    }

    /// Tries to read a chunk, or to store `content`, in a batch. Without a response, the caller sends its own request, and keeps the
    /// lane meanwhile.
    async fn send_with_others(
        &self,
        address: &str,
        chunk: &str,
        content: Option<Bytes>,
        wants_receipt: bool,
    ) -> Result<(Option<Response>, Arc<Lane>), NodeError> {
        let (id, node) = split_node(chunk);
        let (
            Route {
                url,
                certified,
                ticket,
            },
            is_write,
        ) = (self.route(address, "batch", node)?, content.is_some());
        let lane = self.batches.enter(Destination {
            url,
            server_name: self.server_name.clone(),
            shows_certificate: certified.is_some(),
            is_write,
        });
        let authorization = ticket
            .map(|ticket| ticket.header().as_bytes().to_vec())
            .unwrap_or_default();
        let http = Http {
            client: certified.unwrap_or(&self.http.client).clone(),
            transport: self.http.transport.clone(),
        };
        let within = (self.timeout / 4).min(if is_write { Duration::MAX } else { READ_BATCH_TIME });
        let reply = lane
            .send(
                Item {
                    chunk_id: id.to_owned(),
                    authorization,
                    content,
                    wants_receipt,
                },
                http,
                within,
            )
            .await;
        let response = reply.and_then(|batch::Reply { status, body }| {
            let mut response = http::Response::builder()
                .status(u16::try_from(status).ok()?)
                .header(CONTENT_LENGTH, body.len());
            if wants_receipt && !body.is_empty() {
                response = response.header(RECEIPT, &*body);
            }
            response.body(body).ok().map(Response::from)
        });
        Ok((response, lane))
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
        Err(NodeError::Refused {
            address: address.to_owned(),
            status,
            reason: String::from_utf8_lossy(&text)
                .trim()
                .replace(char::is_control, " "),
        })
    }

    /// Stores a chunk on a node. Once this succeeds, the chunk is on its disk and the coordinator knows it.
    ///
    /// # Errors
    /// [`NodeError`]; the node may have the chunk nevertheless.
    pub async fn put(&self, address: &str, chunk: &str, content: Bytes) -> Result<(), NodeError> {
        self.put_body(address, chunk, content.len() as u64, content.into(), false)
            .await
            .map(drop)
    }

    /// Like [`Self::put`], for a body of `size` bytes that may be a stream. Returns the receipt if one is wanted.
    pub(crate) async fn put_body(
        &self,
        address: &str,
        chunk: &str,
        size: u64,
        body: Body,
        wants_receipt: bool,
    ) -> Result<Option<String>, NodeError> {
        let receipt = |response: Response| {
            let text = response.headers().get(RECEIPT)?.to_str().ok();
            text.filter(|text| text.len() <= MAX_RECEIPT).map(str::to_owned)
        };
        let watch = self.watch(address, size);
        let _lane = match body
            .as_bytes()
            .filter(|content| content.len() <= batch::MAX_CHUNK)
            .map(Bytes::copy_from_slice)
        {
            None => None,
            content => match Box::pin(self.send_with_others(address, chunk, content, wants_receipt)).await? {
                (Some(response), _) => return self.accept(address, response).await.map(receipt),
                (None, lane) => Some(lane),
            },
        };
        let request = self.request(Method::PUT, address, chunk)?;
        let request = if wants_receipt {
            request.header(RECEIPT, "wanted")
        } else {
            request
        };
        let request = request
            .header(CONTENT_TYPE, "application/octet-stream")
            .header(CONTENT_LENGTH, size);
        tokio::select! {
            biased;
            response = self.send(address, request.body(body), &watch) => response.map(receipt),
            never = self.follow_upload(address, chunk, size, &watch) => match never {},
        }
    }

    /// Asks a node from time to time how much of a chunk it has received.
    async fn follow_upload(&self, address: &str, chunk: &str, size: u64, watch: &Watch) -> Infallible {
        let (trusted_until, mut known) = (Instant::now() + Duration::from_secs(size / MIN_UPLOAD_RATE), 0);
        loop {
            sleep(self.timeout / 4).await;
            // Without an answer there is no progress, and the upload ends with a stall.
            let Ok(request) = self.request(Method::HEAD, address, chunk) else {
                continue;
            };
            let Ok(response) = self.http.send(request).await else {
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
        let batched = if size <= batch::MAX_CHUNK as u64 {
            Some(Box::pin(self.send_with_others(address, chunk, None, false)).await?)
        } else {
            None
        };
        let response = match batched {
            Some((Some(response), _)) => self.accept(address, response).await?,
            _ => {
                self.send(address, self.request(Method::GET, address, chunk)?, &watch)
                    .await?
            }
        };
        Ok(Download {
            address: address.to_owned(),
            response,
            watch,
            idle_since: Instant::now(),
        })
    }

    fn request(&self, method: Method, address: &str, chunk: &str) -> Result<RequestBuilder, NodeError> {
        let (id, node) = split_node(chunk);
        let Route {
            url,
            certified,
            ticket,
        } = self.route(address, id, node)?;
        let request = certified.unwrap_or(&self.http.client).request(method, url);
        Ok(match ticket {
            Some(ticket) => request.header(AUTHORIZATION, ticket.header()),
            None => request,
        })
    }

    /// The address comes from a node, and the id of the chunk from any user, so neither may choose the path.
    fn route(&self, address: &str, id: &str, node: Option<&str>) -> Result<Route<'_>, NodeError> {
        let scheme = if address.contains("://") { "" } else { "http://" };
        let base = Url::parse(&format!("{scheme}{address}")).ok();
        let base = base.filter(|url| matches!(url.scheme(), "http" | "https") && ends_in_folder(address));
        let mut url = base.ok_or_else(|| NodeError::Unreachable {
            address: address.to_owned(),
            reason: "this is not a storage node address".to_owned(),
        })?;
        let (is_encrypted, has_path) = (url.scheme() == "https", url.path() != "/");

        if let Ok(mut path) = url.path_segments_mut() {
            path.pop_if_empty().extend(["chunks", id]);
        }
        url.set_query(node.map(|node| format!("node={node}")).as_deref());
        let (certified, ticket) = match &self.pass {
            _ if !is_encrypted => (None, None),
            Pass::Ticket(ticket) => (None, Some(ticket.clone())),
            // Below a path may be another service that trusts the certificate.
            Pass::Legacy { certified, token } => (
                certified.as_ref().filter(|_| !has_path),
                token.as_ref().and_then(Token::ticket),
            ),
        };
        Ok(Route {
            url,
            certified,
            ticket,
        })
    }
}

/// Where a request goes, and what it shows.
struct Route<'c> {
    url: Url,
    certified: Option<&'c reqwest::Client>,
    ticket: Option<Token>,
}

/// Splits the result of [`NodeClient::on_node`].
fn split_node(chunk: &str) -> (&str, Option<&str>) {
    chunk
        .split_once("?node=")
        .map_or((chunk, None), |(id, node)| (id, Some(node)))
}

impl Download {
    /// Returns the size that the node has announced.
    pub fn size(&self) -> Option<u64> {
        self.response
            .headers()
            .get(CONTENT_LENGTH)?
            .to_str()
            .ok()?
            .parse()
            .ok()
    }

    /// Returns the next part; `None` at the end.
    ///
    /// # Errors
    /// [`NodeError`] if the connection breaks, also if the node noticed that its copy is damaged.
    pub async fn next(&mut self) -> Result<Option<Bytes>, NodeError> {
        self.watch.excuse(self.idle_since.elapsed());
        let part = self
            .watch
            .run(self.response.chunk())
            .await
            .ok_or_else(|| stalled(&self.address, &self.watch))?;
        let part = part.map_err(|error| unreachable(&self.address, &error.into()))?;
        self.watch
            .advance(part.as_ref().map_or(0, |part| part.len() as u64));
        self.idle_since = Instant::now();
        Ok(part)
    }
}

fn unreachable(address: &str, error: &TransportError) -> NodeError {
    NodeError::Unreachable {
        address: address.to_owned(),
        reason: error.to_string(),
    }
}

fn stalled(address: &str, watch: &Watch) -> NodeError {
    NodeError::Unreachable {
        address: address.to_owned(),
        reason: format!("{STALLED} for {}", humantime::format_duration(watch.timeout)),
    }
}

#[cfg(test)]
mod tests {
    use reqwest::Method;

    use super::{ClientFiles, NodeClient};

    #[test]
    fn address_and_id_cannot_choose_the_path_or_expose_a_ticket() {
        let token = "zfs_0_1".parse().ok();
        let legacy = NodeClient::new("test", &ClientFiles::default(), token).unwrap();
        for nodes in [legacy.with_ticket("zfc_x"), legacy] {
            let build =
                |address, chunk| Some(nodes.request(Method::GET, address, chunk).ok()?.build().unwrap());
            for (address, chunk, url) in [
                ("n:1", "c", "http://n:1/chunks/c"),
                (
                    "https://n/store/",
                    "c?node=a%2Fb",
                    "https://n/store/chunks/c?node=a%2Fb",
                ),
                ("https://n", "../drain#?x", "https://n/chunks/..%2Fdrain%23%3Fx"),
            ] {
                let request = build(address, chunk).unwrap();
                assert_eq!(request.url().as_str(), url);
                assert_eq!(
                    request.headers().contains_key("authorization"),
                    url.starts_with("https")
                );
            }
            for address in [
                "https://n/drain#",
                "https://n/drain?",
                "https://n/a/%2E./b",
                "https://u@n",
                "file:///a",
                "n\\a",
            ] {
                assert!(build(address, "c").is_none(), "{address}");
            }
        }
    }
}

//! Chunks on storage nodes. Callers choose another node if a request fails.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use reqwest::header::{AUTHORIZATION, CONTENT_TYPE};
use reqwest::redirect::Policy;
use reqwest::{Method, RequestBuilder, Response, StatusCode};
use tokio::time::{Instant, timeout};
use zephyrfs_tls::{ClientFiles, TICKET_VALIDITY, Token};

use crate::error::ClientError;
use crate::transport::{Http, Transport, TransportError};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// Maximum time without any progress.
const STALL_TIMEOUT: Duration = Duration::from_secs(20);

/// Minimum rate of an upload in bytes per second.
const MIN_UPLOAD_RATE: u64 = 256 << 10;

/// Part of an error message that is shown.
const MAX_REASON: usize = 300;

/// HTTP client of storage nodes. Connections are reused.
#[derive(Debug)]
pub struct NodeClient {
    http: Http,
    token: Option<Token>,
    /// Shown to storage nodes instead of the token, which they could abuse.
    ticket: Mutex<Option<(Instant, Token)>>,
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
}

impl NodeClient {
    /// Creates a client. It identifies itself with the certificate in `files`, or with tickets of the token.
    ///
    /// # Errors
    /// If the files cannot be used.
    pub fn new(
        user_agent: &'static str,
        files: &ClientFiles,
        token: Option<Token>,
    ) -> Result<Self, ClientError> {
        let tls = files.config("http/1.1").map_err(ClientError::Tls)?;
        let http = reqwest::Client::builder()
            .tls_backend_preconfigured(tls)
            .no_proxy()
            .redirect(Policy::none())
            .connect_timeout(CONNECT_TIMEOUT)
            .user_agent(user_agent)
            .build()
            .map_err(ClientError::HttpClient)?;
        Ok(Self {
            http: Http {
                client: http,
                transport: None,
            },
            token,
            ticket: Mutex::default(),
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
            token: None,
            ticket: Mutex::default(),
        })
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
        self.ask(Method::POST, address, chunk).await
    }

    /// Returns true if a node has a file for a chunk. The content is not read.
    ///
    /// # Errors
    /// [`NodeError`].
    pub async fn has(&self, address: &str, chunk: &str) -> Result<bool, NodeError> {
        self.ask(Method::HEAD, address, chunk).await
    }

    async fn ask(&self, method: Method, address: &str, chunk: &str) -> Result<bool, NodeError> {
        let request = self.request(method, address, chunk).timeout(STALL_TIMEOUT);
        match self.http.send(request).await {
            Ok(response) if response.status() == StatusCode::NOT_FOUND => Ok(false),
            Ok(response) => accepted(address, response).await.map(|_| true),
            Err(error) => Err(unreachable(address, &error)),
        }
    }

    /// Stores a chunk on a node. Once this succeeds, the chunk is on its disk and the coordinator knows it.
    ///
    /// # Errors
    /// [`NodeError`]; the node may have the chunk nevertheless.
    pub async fn put(&self, address: &str, chunk: &str, content: Bytes) -> Result<(), NodeError> {
        let limit = STALL_TIMEOUT + Duration::from_secs(content.len() as u64 / MIN_UPLOAD_RATE);
        let request = self
            .request(Method::PUT, address, chunk)
            .header(CONTENT_TYPE, "application/octet-stream")
            .timeout(limit)
            .body(content);
        let response = self
            .http
            .send(request)
            .await
            .map_err(|error| unreachable(address, &error))?;
        accepted(address, response).await.map(drop)
    }

    /// Opens a chunk on a node.
    ///
    /// # Errors
    /// [`NodeError`].
    pub async fn get(&self, address: &str, chunk: &str) -> Result<Download, NodeError> {
        let opening = timeout(
            STALL_TIMEOUT,
            self.http.send(self.request(Method::GET, address, chunk)),
        );
        let response = match opening.await {
            Ok(response) => response.map_err(|error| unreachable(address, &error))?,
            Err(_) => return Err(stalled(address)),
        };
        Ok(Download {
            address: address.to_owned(),
            response: accepted(address, response).await?,
        })
    }

    fn request(&self, method: Method, address: &str, chunk: &str) -> RequestBuilder {
        let scheme = if address.contains("://") { "" } else { "http://" };
        let url = format!("{scheme}{}/chunks/{chunk}", address.trim_end_matches('/'));
        let request = self.http.client.request(method, url);
        match self.ticket() {
            Some(ticket) => request.header(AUTHORIZATION, ticket.header()),
            None => request,
        }
    }

    /// Returns a ticket that is valid for at least half of the usual time.
    fn ticket(&self) -> Option<Token> {
        let token = self.token.as_ref()?;
        let mut last = self.ticket.lock();
        if let Some((created, ticket)) = &*last
            && created.elapsed() < TICKET_VALIDITY / 2
        {
            return Some(ticket.clone());
        }
        let ticket = token.ticket()?;
        *last = Some((Instant::now(), ticket.clone()));
        Some(ticket)
    }
}

impl Download {
    /// Returns the next part; `None` at the end.
    ///
    /// # Errors
    /// [`NodeError`] if the connection breaks, also if the node noticed that its copy is damaged.
    pub async fn next(&mut self) -> Result<Option<Bytes>, NodeError> {
        match timeout(STALL_TIMEOUT, self.response.chunk()).await {
            Ok(part) => part.map_err(|error| unreachable(&self.address, &error.into())),
            Err(_) => Err(stalled(&self.address)),
        }
    }
}

async fn accepted(address: &str, mut response: Response) -> Result<Response, NodeError> {
    let status = response.status();
    if status.is_success() {
        return Ok(response);
    }
    let mut text = Vec::new();
    while text.len() < MAX_REASON
        && let Ok(Ok(Some(part))) = timeout(STALL_TIMEOUT, response.chunk()).await
    {
        text.extend_from_slice(&part[..part.len().min(MAX_REASON)]);
    }
    Err(NodeError::Refused {
        address: address.to_owned(),
        status,
        reason: String::from_utf8_lossy(&text).trim().to_owned(),
    })
}

fn unreachable(address: &str, error: &TransportError) -> NodeError {
    NodeError::Unreachable {
        address: address.to_owned(),
        reason: error.to_string(),
    }
}

fn stalled(address: &str) -> NodeError {
    NodeError::Unreachable {
        address: address.to_owned(),
        reason: format!("no data for {} s", STALL_TIMEOUT.as_secs()),
    }
}

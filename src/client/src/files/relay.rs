//! Transfers on behalf of many callers, each with its own rights.
//!
//! Internal: this serves `gateway`, and any release may change it.

use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use reqwest::header::{AUTHORIZATION, HeaderMap};
use serde::de::DeserializeOwned;
use tokio::time::Instant;
use zephyrfs_proto::coordinator::FileRecord;

pub use super::get::{IdCheck, Layout, Reader};
pub use super::names::unescape;
pub use super::put::{Ending, Writer};
pub use super::rules::{Clash, MoveRules, NameRules, Placement, is_encrypted};
use super::suspects::Suspects;
use super::transfer::Nodes;
use crate::{
    Access, Api, Client, ClientError, ClientFiles, EncryptionKey, Endpoints, Files, NodeClient, Request,
    RetrySafety, Token, TransferError,
};

/// Outlasts an election, and ends before callers usually give up.
const TIMEOUT: Duration = Duration::from_secs(20);

type NodeList = Option<(Instant, Arc<Nodes>)>;

/// What a call of a relay knows beyond its own experience.
#[derive(Clone, Default)]
pub(super) struct Relayed {
    pub(super) nodes: Arc<Mutex<NodeList>>,
    pub(super) suspects: Arc<Suspects>,
    pub(super) has_token: bool,
}

/// Connections without credentials, which all callers share.
pub struct Relay {
    files: Files,
    common: Relayed,
}

/// The network as one caller may use it.
#[derive(Clone)]
pub struct Caller(Files);

impl Relay {
    /// See [`Files::with_encryption`], [`Files::with_unencrypted`] and [`Files::with_zone`] for the last arguments.
    pub fn new(
        endpoints: Endpoints,
        user_agent: &'static str,
        ca: Option<PathBuf>,
        keys: Vec<EncryptionKey>,
        allows_plain: bool,
        zone: Option<String>,
    ) -> Result<Self, ClientError> {
        let trusted = ClientFiles { ca, identity: None };
        let client = Client::with_access(
            endpoints,
            user_agent,
            Access::new(&trusted, None).map_err(ClientError::Tls)?,
        );
        let files = Files::new(Arc::new(client), NodeClient::new(user_agent, &trusted, None)?);
        Ok(Self {
            files: files
                .with_timeout(TIMEOUT)
                .with_encryption(keys)
                .with_unencrypted(allows_plain)
                .with_zone(zone),
            common: Relayed::default(),
        })
    }

    /// Checks that a replica is healthy.
    pub async fn probe(&self, timeout: Duration) -> Result<(), ClientError> {
        self.files.client.probe(timeout).await
    }

    /// Acts with a token. Coordinators that trust this host as a proxy log the address.
    pub fn caller(&self, token: Option<Token>, address: Option<IpAddr>) -> Caller {
        let mut headers = HeaderMap::from_iter(token.as_ref().map(|token| (AUTHORIZATION, token.header())));
        if let Some(Ok(address)) = address.map(|address| address.to_canonical().to_string().try_into()) {
            headers.insert("x-forwarded-for", address);
        }
        Caller(Files {
            relayed: Some(Relayed {
                has_token: token.is_some(),
                ..self.common.clone()
            }),
            client: Arc::new(self.files.client.for_caller(headers)),
            nodes: Arc::new(self.files.nodes.for_caller(token)),
            ..self.files.clone()
        })
    }
}

impl Caller {
    /// Returns a client of the coordinator with the rights of this caller.
    pub fn api(&self) -> Api {
        self.0.api()
    }

    /// Sends a request to the coordinator.
    pub async fn ask<T: DeserializeOwned>(&self, mut request: Request<'_>) -> Result<T, ClientError> {
        request.is_list = request.retry_safety == RetrySafety::ReadOnly;
        Box::pin(self.0.client.send(&request, TIMEOUT)).await?.read_list()
    }

    /// Begins to write a file, or the entry of a folder.
    pub async fn writer(&self, id: &str, is_folder: bool) -> Result<Writer, TransferError> {
        Box::pin(Writer::new(&self.0, id, is_folder)).await
    }

    /// Checks that a file can be read with the keys of the relay.
    pub fn layout(&self, record: FileRecord) -> Result<Layout, TransferError> {
        Layout::of(&self.0, record)
    }

    /// Begins to read.
    pub fn reader(&self) -> Reader {
        Reader::new(&self.0)
    }
}

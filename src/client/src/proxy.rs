//! Transfers on behalf of many callers, each with its own rights.
//!
//! Internal: this serves `gateway`, and any release may change it.

use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use reqwest::header::{AUTHORIZATION, HeaderMap};
use zephyrfs_api_client::{Api, ClientError, Endpoints, NodeClient, Replicas, Token};
use zephyrfs_cipher::EncryptionKey;
use zephyrfs_proto::coordinator::{ChunkOnNode, FileRecord, GetFileInfoResponse};

pub use crate::catalog::batches::{ANY_NAME, change_files, find_first_files};
pub use crate::catalog::rules::encryption::is_encrypted;
pub use crate::catalog::rules::moves::MoveRules;
pub use crate::catalog::rules::policies::{PolicyChange, PolicyComparison};
pub use crate::content::budget::{Budget, BudgetSizes, SPOOL_UNIT, TransitSizes};
pub use crate::content::names::{has_other_forms, unescape};
pub use crate::content::spool::Spool;
pub use crate::get::id_check::IdCheck;
pub use crate::get::layout::Layout;
use crate::get::reader::{ChunkOwner, Reader};
pub use crate::get::to_stream::VerifiedBytes;
pub use crate::put::chunker::{MAX_BODY_FILE, Schedule};
pub use crate::put::renewal::renewal_interval;
pub use crate::put::stream::{
    Condition, Ending, Product, Segment, StoredStream, StreamSource, StreamTarget, StreamWriter,
};
pub use crate::put::writer::MAX_SMALL_FILE;
use crate::transfer::Transfer;
use crate::transfer::files::{Files, Proxied};
use crate::transfer::shortcuts::FirstChunk;
use crate::transfer::upcoming::UpcomingReads;
use crate::transfer::visitors::Visitor;

/// Outlasts an election, and ends before callers usually give up.
const TIMEOUT: Duration = Duration::from_secs(20);

/// Chunks of each file whose tickets are issued together with those of other files.
const EXPECTED_CHUNKS: usize = 8;

/// Connections without credentials, which all callers share.
pub struct Proxy {
    files: Files,
    replicas: Replicas,
    common: Proxied,
}

/// The network as one caller may use it.
#[derive(Clone)]
pub struct Caller {
    files: Files,
    /// From the last lookup, for the next read. A layout cannot keep it, because callers share those.
    first_chunk: Arc<Mutex<FirstChunk>>,
    /// Set if the reads of several files share their nodes and their requests for tickets.
    common_reader: Option<Reader>,
}

impl Proxy {
    /// See [`Files::with_encryption`], [`Files::with_unencrypted`] and [`Files::with_zone`] for the last arguments.
    pub fn new(
        endpoints: Endpoints,
        user_agent: &'static str,
        ca: Option<PathBuf>,
        keys: Vec<EncryptionKey>,
        allows_plain: bool,
        zone: Option<String>,
    ) -> Result<Self, ClientError> {
        let replicas = Replicas::new(endpoints, user_agent, ca)?;
        let files = Files::new(
            replicas.client(),
            NodeClient::with_tls(user_agent, &replicas.tls())?,
        );
        Ok(Self {
            replicas,
            files: files
                .with_timeout(TIMEOUT)
                .with_encryption(keys)
                .with_unencrypted(allows_plain)
                .with_zone(zone),
            common: Proxied::default(),
        })
    }

    /// See [`Files::with_forwarding`].
    #[must_use]
    pub const fn with_forwarding(mut self, forwarding: zephyrfs_api_client::Forwarding) -> Self {
        self.files.speeds.uplink.mode = forwarding;
        self
    }

    /// Learns new replicas and CAs for ever. Returns at once without TLS.
    pub async fn follow_cluster(&self) {
        self.replicas.follow().await;
    }

    /// Checks that a replica is healthy.
    pub async fn probe(&self, timeout: Duration) -> Result<(), ClientError> {
        self.replicas.client().probe(timeout).await
    }

    /// Acts with a token. `forwarded_for` lists the caller's addresses, as the header `X-Forwarded-For` does.
    pub fn caller(&self, token: Option<Token>, forwarded_for: Option<String>) -> Caller {
        let has_token = token.is_some();
        let mut headers = HeaderMap::from_iter(token.map(|token| (AUTHORIZATION, token.header())));
        if let Some(Ok(addresses)) = forwarded_for.map(TryInto::try_into) {
            headers.insert("x-forwarded-for", addresses);
        }
        let files = Files {
            proxied: Some(Proxied {
                has_token,
                ..self.common.clone()
            }),
            client: Arc::new(self.replicas.client().for_caller(headers)),
            ..self.files.clone()
        };
        Caller {
            files,
            first_chunk: Arc::default(),
            common_reader: None,
        }
    }
}

impl Caller {
    /// Limits a caller to public files. It can then only [look them up](Self::look_up_to_read) and [read](Self::read) them.
    #[must_use]
    pub fn only_public(mut self) -> Self {
        if let Some(proxied) = &mut self.files.proxied {
            proxied.is_public = true;
        }
        self.into_visitor()
    }

    /// Makes the reads of a caller count against the share of the nodes' traffic that visitors have.
    #[must_use]
    pub fn into_visitor(mut self) -> Self {
        if let Some(proxied) = &mut self.files.proxied {
            let refusals = Arc::clone(&proxied.refused_visitors);
            proxied.visitor = Some(Arc::new(Visitor::new(refusals)));
        }
        self
    }

    /// Returns the same caller for the reads of these files, in this order. They share their requests to the coordinator.
    #[must_use]
    pub fn for_reads_of<'f>(&self, files: impl Iterator<Item = &'f FileRecord>) -> Self {
        let mut places = Vec::new();
        for file in files {
            // A large file takes so long that its tickets would be too old.
            for chunk in file.chunks.iter().take(EXPECTED_CHUNKS) {
                places.extend(chunk.stored_at_nodes.iter().map(|node| ChunkOnNode {
                    chunk_id: chunk.chunk_id.clone(),
                    node_id: node.clone(),
                    file_id: file.file_id.clone(),
                    upload_id: String::new(),
                }));
            }
        }
        let mut transfer = Transfer::new(&self.files);
        transfer.upcoming = UpcomingReads::of(places);
        Self {
            files: self.files.clone(),
            first_chunk: Arc::default(),
            common_reader: Some(Reader {
                transfer: Arc::new(transfer),
                owner: ChunkOwner::CurrentFile,
            }),
        }
    }

    /// Returns a client of the coordinator with the rights of this caller.
    pub fn api(&self) -> Api {
        self.files.api()
    }

    /// Prepares to write a file, or the entry of a folder.
    pub fn writer(&self, target: StreamTarget, budget: &Budget) -> Result<StreamWriter, ClientError> {
        StreamWriter::for_proxy(&self.files, target, budget)
    }

    /// See [`Files::stored_spelling`].
    pub async fn stored_spelling(&self, path: &str) -> Result<String, ClientError> {
        self.files.stored_spelling(path).await
    }

    /// Looks up a file, and prepares the next [read](Self::read) of its first chunk.
    pub async fn look_up_to_read(&self, id: &str) -> Result<GetFileInfoResponse, ClientError> {
        let (found, first_chunk) = Transfer::new(&self.files).look_up_to_read(id).await?;
        *self.first_chunk.lock() = first_chunk;
        Ok(found)
    }

    /// Checks that a file can be read with the keys of the proxy.
    pub fn layout(&self, record: FileRecord) -> Result<Layout, ClientError> {
        Layout::of(record, false, &self.files.keys)
    }

    /// Yields the verified bytes of a range of a file.
    pub fn read(&self, layout: Arc<Layout>, range: Range<u64>, budget: &Budget) -> VerifiedBytes {
        if let Some(reader) = &self.common_reader {
            return reader.stream(layout, range, budget);
        }
        let reader = Reader::new(&self.files, ChunkOwner::CurrentFile);
        let first_chunk = std::mem::take(&mut *self.first_chunk.lock());
        reader.transfer.prepare_read(first_chunk);
        reader.stream(layout, range, budget)
    }
}

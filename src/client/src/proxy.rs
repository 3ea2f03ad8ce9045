//! Transfers on behalf of many callers, each with its own rights.
//!
//! Internal: this serves `gateway`, and any release may change it.

use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use reqwest::header::{AUTHORIZATION, HeaderMap};
use zephyrfs_api_client::{Api, Client, ClientError, Endpoints, NodeClient, Replicas, Token};
use zephyrfs_cipher::EncryptionKey;
use zephyrfs_proto::coordinator::{ChunkOnNode, FileRecord, GetFileInfoResponse};
use zephyrfs_proto::rest::FileChange;
use zephyrfs_tls::Credentials;

pub use crate::catalog::batches::{
    ANY_NAME, change_files, delete_files, find_first_files, withdraw_versions,
};
use crate::catalog::dry_run::Planned;
pub use crate::catalog::rules::encryption::is_encrypted;
pub use crate::catalog::rules::moves::MoveRules;
pub use crate::catalog::rules::policies::{PolicyChange, PolicyComparison};
pub use crate::content::budget::{Budget, BudgetSizes, SPOOL_UNIT, TransitSizes};
pub use crate::content::digests::{derived_etag, first_hash};
pub use crate::content::names::{has_other_forms, unescape};
pub use crate::content::spool::Spool;
pub use crate::get::id_check::IdCheck;
pub use crate::get::layout::Layout;
use crate::get::reader::{ChunkOwner, Reader};
pub use crate::get::to_stream::VerifiedBytes;
pub use crate::put::chunker::{MAX_BODY_FILE, Schedule};
pub use crate::put::opening::check_body_size;
pub use crate::put::renewal::renewal_interval;
pub use crate::put::stream::{
    Condition, Ending, Product, Segment, StoredStream, StreamSource, StreamTarget, StreamWriter,
};
pub use crate::put::writer::MAX_SMALL_FILE;
use crate::report::Outcome;
use crate::transfer::Transfer;
pub use crate::transfer::cluster_keys::FileKeys;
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

    /// Sets the proxy's own credentials. Only the [caller for public files](Self::public_caller) uses them.
    pub fn set_credentials(&mut self, credentials: Credentials) -> Result<(), ClientError> {
        self.replicas.set_credentials(credentials)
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
        self.caller_through(&self.replicas.client(), token, forwarded_for)
    }

    /// Acts for a stranger, who can only [look up](Caller::look_up_to_read), [open](Caller::open) and [read](Caller::read) public
    /// files. For those under a key of the cluster, the proxy needs credentials with the role `gateway`.
    pub fn public_caller(&self, forwarded_for: Option<String>) -> Caller {
        let mut caller = self.caller_through(&self.replicas.identified_client(), None, forwarded_for);
        if let Some(proxied) = &mut caller.files.proxied {
            proxied.is_public = true;
        }
        caller.into_visitor()
    }

    fn caller_through(&self, client: &Client, token: Option<Token>, forwarded_for: Option<String>) -> Caller {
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
            client: Arc::new(client.for_caller(headers)),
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

    /// Returns the key with which this id is written now: the proxy's own, or the cluster's. `None` if content is stored plain, or if
    /// the caller may not write the id. All callers share a cache of keys, so the answer says nothing about the caller's rights.
    pub async fn key_for_writing(&self, id: &str) -> Result<Option<EncryptionKey>, ClientError> {
        if let Some(own) = self.files.keys.for_writing() {
            return Ok(Some(own.clone()));
        }
        let keys = Transfer::new(&self.files).keys_to_write(&[id]).await?;
        Ok(keys.into_values().next())
    }

    /// Like [`Self::key_for_writing`], after a refusal with the cause `StaleKey` or `PlainRefused`. It bypasses and updates the cache.
    pub async fn fresh_key_for_writing(&self, id: &str) -> Result<Option<EncryptionKey>, ClientError> {
        if let Some(own) = self.files.keys.for_writing() {
            return Ok(Some(own.clone()));
        }
        if !self.files.may_get_keys() {
            return Ok(None);
        }
        Transfer::new(&self.files).fresh_key_to_write(id).await
    }

    /// Returns the keys of files with these ids and hashes, which the caller must have looked up or listed. Only keys that are not
    /// cached cost a request.
    pub async fn keys_for_reading(&self, files: &[(&str, &str)]) -> Result<FileKeys, ClientError> {
        Transfer::new(&self.files).keys_to_read(files).await
    }

    /// Like [`change_files`], also between top-level names. The first move of a renamed top-level folder hands over its keys. Other
    /// files that need another key are read and stored again, which takes as long as their transfer.
    pub async fn change_files(
        &self,
        changes: Vec<FileChange>,
        names: &str,
        budget: &Budget,
    ) -> Vec<Result<Outcome, ClientError>> {
        let transfer = Transfer::new(&self.files);
        // Only a dry run needs the sizes. That before a handover of keys lists them itself.
        let plan = |change| Planned {
            change,
            size: 0,
            expected: Outcome::New,
        };
        let planned = changes.into_iter().map(plan).collect();
        Box::pin(transfer.make_changes(planned, names, Some(budget))).await
    }

    /// Prepares to write a file, or the entry of a folder. The writer gets its key by itself.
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

    /// Checks that a file which the caller has looked up can be read, with a key of the proxy or of the cluster.
    pub async fn open(&self, record: FileRecord) -> Result<Layout, ClientError> {
        Transfer::new(&self.files).layout(record, false).await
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

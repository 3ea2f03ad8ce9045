//! The body of a request. It ends only after its length and all its checksums have matched.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use axum::body::Body;
use axum::http::HeaderMap;
use bytes::Bytes;
use data_encoding::{BASE64, HEXLOWER};
use fast_md5::Md5;
use futures::{StreamExt as _, TryStreamExt as _};
use tokio::sync::OwnedSemaphorePermit;
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout, timeout_at};
use zephyrfs_client::proxy::{Budget, IdCheck, MAX_SMALL_FILE, SPOOL_UNIT, Spool};

use super::digests::Hasher;

use super::{Algorithm, Budgets, ByteStream, Checksum, Digests, text};
use crate::failure::{Code, Failure, Result};

const IDLE_TIMEOUT: Duration = Duration::from_secs(120);

/// Time for which a small body is awaited before its sender's rights are known. Strangers must not hold a connection for long.
const PEEK_TIME: Duration = Duration::from_secs(1);

/// A piece of this size is hashed on another thread, while the transfer continues. For less, changing threads costs more.
const HASHED_ASIDE: usize = 128 << 10;

pub(crate) fn stream_of(body: Body) -> ByteStream {
    body.into_data_stream()
        .map_err(|_| Code::IncompleteBody.with("the body ended early; nothing was stored"))
        .boxed()
}

/// The sender's claims about its content.
#[derive(Default)]
pub(crate) struct Expected {
    pub(crate) size: Option<u64>,
    pub(crate) md5: Option<Vec<u8>>,
    pub(crate) sha256: Option<Vec<u8>>,
    /// The checksum to compute and store.
    pub(crate) algorithm: Option<Algorithm>,
    /// Its value, which may follow the content.
    pub(crate) checksum: Arc<OnceLock<String>>,
}

impl Expected {
    pub(crate) fn of(headers: &HeaderMap) -> Result<Self> {
        if headers.contains_key("content-range") {
            return Code::InvalidArgument.fail("a part of a file cannot be written; send all of it");
        }
        let md5 = |text: &str| {
            BASE64
                .decode(text.as_bytes())
                .ok()
                .filter(|hash| hash.len() == 16)
                .ok_or_else(|| Code::InvalidDigest.with("Content-MD5 must be an MD5 hash in Base64"))
        };
        Ok(Self {
            size: text(headers, "content-length").and_then(|size| size.parse().ok()),
            md5: text(headers, "content-md5").map(md5).transpose()?,
            ..Self::default()
        })
    }
}

pub(crate) struct Incoming {
    content: ByteStream,
    pub(super) expected: Expected,
    /// Bytes that have arrived, but have not been taken.
    unread: Bytes,
    /// Bytes that have arrived.
    pub(super) size: u64,
    /// Set if the body has ended or failed before it was taken.
    end: Option<Result<Digests>>,
    /// Covers a body that was read as a whole.
    memory: Option<OwnedSemaphorePermit>,
    /// Empty while `hashing` has them.
    hashers: Hashers,
    hashing: Option<JoinHandle<Hashers>>,
}

/// Everything that is computed from the content.
struct Hashers {
    id_check: Option<IdCheck>,
    md5: Md5,
    sha256: Option<Hasher>,
    checksum: Option<Hasher>,
}

impl Default for Hashers {
    fn default() -> Self {
        Self {
            id_check: None,
            md5: Md5::new(),
            sha256: None,
            checksum: None,
        }
    }
}

impl Hashers {
    fn update(&mut self, bytes: &[u8]) {
        self.md5.update(bytes);
        for hasher in self.sha256.iter_mut().chain(&mut self.checksum) {
            hasher.update(bytes);
        }
        if let Some(id_check) = &mut self.id_check {
            id_check.update(bytes);
        }
    }
}

impl Incoming {
    pub(crate) fn new(content: ByteStream, expected: Expected) -> Self {
        Self {
            content,
            unread: Bytes::new(),
            size: 0,
            end: None,
            memory: None,
            hashers: Hashers {
                sha256: expected.sha256.as_ref().map(|_| Algorithm::Sha256.hasher()),
                checksum: expected.algorithm.map(Algorithm::hasher),
                ..Hashers::default()
            },
            hashing: None,
            expected,
        }
    }

    /// Returns the content of a folder's entry, or of a session.
    pub(crate) fn empty() -> Self {
        let expected = Expected {
            size: Some(0),
            ..Expected::default()
        };
        Self::new(futures::stream::empty().boxed(), expected)
    }

    /// If the id of the new file is a hash, requires the content to have it.
    pub(crate) fn matching_id(mut self, id: &str) -> Self {
        self.hashers.id_check = IdCheck::of(id);
        self
    }

    /// Waits briefly for a small body. Returns true if it is complete and has passed its checks. [`Self::take`] still yields it, or
    /// its failure.
    pub(super) async fn arrives_at_once(&mut self, budget: &Budget) -> bool {
        let Some(size) = self.expected.size.filter(|size| *size <= MAX_SMALL_FILE) else {
            return false;
        };
        if size > SPOOL_UNIT {
            self.memory = budget.block_in_memory(size as usize);
            if self.memory.is_none() {
                return false;
            }
        }
        let deadline = Instant::now() + PEEK_TIME;
        let mut arrived = Vec::with_capacity(size as usize);
        arrived.extend_from_slice(&self.unread);
        while self.end.is_none()
            && self.size <= size
            && let Ok(received) = timeout_at(deadline, self.receive()).await
        {
            match received {
                Ok(Some(bytes)) => arrived.extend_from_slice(&bytes),
                Ok(None) => self.end = Some(self.verify()),
                Err(failure) => self.end = Some(Err(failure)),
            }
        }
        self.unread = arrived.into();
        matches!(self.end, Some(Ok(_)))
    }

    /// Reads up to `limit` bytes. The last ones come with the digests of all.
    ///
    /// It returns without them only after it has seen that more follows. So the last bytes never leave before they are checked.
    pub(super) async fn take(&mut self, limit: u64, budget: &Budget) -> Result<(Spool, Option<Digests>)> {
        let most = if self.end.is_some() {
            limit.min(self.size)
        } else {
            limit
        };
        let mut spool = Spool::new(budget, most);
        loop {
            let room = (limit - spool.size()) as usize;
            let fitting = self.unread.split_to(self.unread.len().min(room));
            spool.push(&fitting).await?;
            if !self.unread.is_empty() {
                return Ok((spool, None));
            }
            // Both refer to a buffer, which can be freed during the wait.
            drop(fitting);
            self.unread = Bytes::new();
            self.memory = None;
            if let Some(end) = self.end.take() {
                return Ok((spool, Some(end?)));
            }
            match self.receive().await? {
                Some(bytes) => self.unread = bytes,
                None => return Ok((spool, Some(self.verify()?))),
            }
        }
    }

    /// Waits for further bytes, and has them hashed. Cancelling it loses none.
    async fn receive(&mut self) -> Result<Option<Bytes>> {
        if let Some(hashing) = &mut self.hashing {
            let hashed = hashing.await;
            self.hashing = None;
            self.hashers = hashed.map_err(Failure::internal)?;
        }
        let Ok(next) = timeout(IDLE_TIMEOUT, self.content.try_next()).await else {
            return Code::RequestTimeout.fail("the body has stalled; nothing was stored");
        };
        let Some(bytes) = next? else {
            return Ok(None);
        };
        self.size += bytes.len() as u64;
        if bytes.len() < HASHED_ASIDE {
            self.hashers.update(&bytes);
        } else {
            let mut hashers = std::mem::take(&mut self.hashers);
            let bytes = bytes.clone();
            self.hashing = Some(tokio::task::spawn_blocking(move || {
                hashers.update(&bytes);
                hashers
            }));
        }
        Ok(Some(bytes))
    }

    /// Compares the complete body with everything that the sender has claimed.
    fn verify(&mut self) -> Result<Digests> {
        let expected = &self.expected;
        let size = self.size;
        let Hashers {
            id_check,
            md5,
            sha256,
            checksum,
        } = std::mem::take(&mut self.hashers);
        if id_check.is_some_and(|id_check| id_check.finish().is_err()) {
            return Code::BadDigest
                .fail("an id of 64 hex digits must be the BLAKE3 or SHA-256 hash of the content");
        }
        if let Some(declared) = expected.size
            && declared != size
        {
            return Code::IncompleteBody.fail(format!(
                "the body has {size} bytes instead of {declared}; nothing was stored"
            ));
        }
        if sha256.map(Hasher::finish) != expected.sha256 {
            return Code::XAmzContentSHA256Mismatch
                .fail("the body differs from the signed one; nothing was stored");
        }
        let md5 = md5.finalize().to_vec();
        let value = checksum.map(|hasher| BASE64.encode(&hasher.finish()));
        let has_wrong_md5 = expected.md5.as_ref().is_some_and(|given| *given != md5);
        let has_wrong_checksum = expected
            .checksum
            .get()
            .is_some_and(|given| Some(given) != value.as_ref());
        if has_wrong_md5 || has_wrong_checksum {
            return Code::BadDigest.fail("the body does not match its checksum; nothing was stored");
        }
        let checksum = expected.algorithm.zip(value);
        Ok(Digests {
            size,
            etag: HEXLOWER.encode(&md5),
            checksum: checksum.map(|(algorithm, value)| Checksum { algorithm, value }),
            part_checksums: Vec::new(),
        })
    }

    /// Reads and parses a document of at most `limit` bytes.
    pub(crate) async fn parse<T>(
        mut self,
        limit: usize,
        budgets: &Budgets,
        parse: impl FnOnce(&str) -> Result<T>,
    ) -> Result<T> {
        let (spool, Some(digests)) = self.take(limit as u64, &budgets.content).await? else {
            return Code::EntityTooLarge.fail(format!("the body may have at most {limit} bytes"));
        };
        let _memory = budgets.content.transit(digests.size).await?;
        let bytes = spool.into_bytes().await?;
        let Ok(text) = zephyrfs_runtime::text::decode(&bytes) else {
            return Code::InvalidArgument.fail("the body must be text in UTF-8");
        };
        parse(&text)
    }
}

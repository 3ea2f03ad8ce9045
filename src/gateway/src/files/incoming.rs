//! The body of a request. It ends only after its length and all its checksums have matched.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use axum::body::Body;
use axum::http::HeaderMap;
use bytes::Bytes;
use data_encoding::{BASE64, HEXLOWER};
use futures::{StreamExt as _, TryStreamExt as _};
use md5::{Digest as _, Md5};
use tokio::time::timeout;

use super::digests::Hasher;
use super::spool::Spool;
use super::{Algorithm, Budgets, Checksum, Content, Digests, text};
use crate::failure::{Code, Result};

const IDLE_TIMEOUT: Duration = Duration::from_secs(120);

pub(crate) fn stream_of(body: Body) -> Content {
    body.into_data_stream()
        .map_err(|_| Code::IncompleteBody.with("the body ended early; nothing was stored"))
        .boxed()
}

/// What a sender says about its content.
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
    content: Content,
    pub(super) expected: Expected,
    unread: Bytes,
    pub(super) size: u64,
    md5: Md5,
    sha256: Option<Hasher>,
    checksum: Option<Hasher>,
}

impl Incoming {
    pub(crate) fn new(content: Content, expected: Expected) -> Self {
        Self {
            content,
            unread: Bytes::new(),
            size: 0,
            md5: Md5::new(),
            sha256: expected.sha256.as_ref().map(|_| Algorithm::Sha256.hasher()),
            checksum: expected.algorithm.map(Algorithm::hasher),
            expected,
        }
    }

    /// Reads up to `limit` bytes. The last ones come with the digests of all.
    pub(super) async fn take(&mut self, limit: usize, budgets: &Budgets) -> Result<(Spool, Option<Digests>)> {
        let mut spool = Spool::default();
        loop {
            spool
                .push(
                    &self.unread.split_to(self.unread.len().min(limit - spool.len())),
                    budgets,
                )
                .await?;
            if !self.unread.is_empty() {
                return Ok((spool, None));
            }
            // Frees the buffer of the connection.
            self.unread = Bytes::new();
            let next = timeout(IDLE_TIMEOUT, self.content.try_next())
                .await
                .or_else(|_| Code::RequestTimeout.fail("the body has stalled; nothing was stored"))??;
            let Some(bytes) = next else {
                return Ok((spool, Some(self.verify()?)));
            };
            self.size += bytes.len() as u64;
            self.md5.update(&bytes);
            self.sha256
                .iter_mut()
                .chain(&mut self.checksum)
                .for_each(|hasher| hasher.update(&bytes));
            self.unread = bytes;
        }
    }

    fn verify(&mut self) -> Result<Digests> {
        let (expected, size, md5) = (&self.expected, self.size, self.md5.finalize_reset().to_vec());
        if let Some(declared) = expected.size.filter(|declared| *declared != size) {
            return Code::IncompleteBody.fail(format!(
                "the body has {size} bytes instead of {declared}; nothing was stored"
            ));
        }
        if self.sha256.take().map(Hasher::finish) != expected.sha256 {
            return Code::XAmzContentSHA256Mismatch
                .fail("the body differs from the signed one; nothing was stored");
        }
        let value = self.checksum.take().map(|hasher| BASE64.encode(&hasher.finish()));
        if expected.md5.as_ref().is_some_and(|given| *given != md5)
            || expected
                .checksum
                .get()
                .is_some_and(|given| Some(given) != value.as_ref())
        {
            return Code::BadDigest.fail("the body does not match its checksum; nothing was stored");
        }
        Ok(Digests {
            size,
            etag: HEXLOWER.encode(&md5),
            checksum: expected
                .algorithm
                .zip(value)
                .map(|(algorithm, value)| Checksum { algorithm, value }),
        })
    }

    /// Reads and parses a document of at most `limit` bytes.
    pub(crate) async fn parse<T>(
        mut self,
        limit: usize,
        budgets: &Budgets,
        parse: impl FnOnce(&str) -> Result<T>,
    ) -> Result<T> {
        let (spool, Some(digests)) = self.take(limit, budgets).await? else {
            return Code::EntityTooLarge.fail(format!("the body may have at most {limit} bytes"));
        };
        let _memory = budgets.transit(digests.size).await?;
        parse(
            &zephyrfs_runtime::text::decode(&spool.into_bytes().await?)
                .or_else(|_| Code::InvalidArgument.fail("the body must be text in UTF-8"))?,
        )
    }
}

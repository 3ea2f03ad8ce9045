//! A request whose signature is valid.

use std::collections::HashMap;
use std::ffi::OsStr;
use std::sync::Arc;

use axum::body::{Body, HttpBody as _};
use axum::http::request::Parts;
use axum::response::Response;
use data_encoding::HEXLOWER_PERMISSIVE;
use percent_encoding::percent_decode_str;
use serde::de::DeserializeOwned;
use zephyrfs_client::escape;
use zephyrfs_client::relay::unescape;

use super::chunked;
use super::signature::{Claim, Signer, UNSIGNED};
use super::xml::{self, Xml};
use crate::failure::{Code, Result};
use crate::files::{Algorithm, Checksum, Expected, Files, Incoming, query_of, set, stream_of, text};
use crate::gateway::Gateway;

/// Id and secret of the key for networks without authentication.
const EXAMPLE_KEY: &str = "zephyrfs";

const MAX_KEY_BYTES: usize = 1_024;

/// Enough for 10,000 parts or 1,000 keys.
const MAX_DOCUMENT: usize = 3 << 20;

pub(super) struct Call {
    pub(super) files: Files,
    pub(super) request: Parts,
    pub(super) query: HashMap<String, String>,
    pub(super) bucket: String,
    pub(super) key: String,
    signer: Signer,
}

/// Returns the id of a file. Names that are not UTF-8 keep their escapes as keys.
pub(super) fn id_of(bucket: &str, key: &str) -> String {
    let path = format!("{bucket}/{key}");
    if unescape(&path).to_str().is_some() {
        escape(OsStr::new(&path))
    } else {
        path
    }
}

/// Reverses [`id_of`].
pub(super) fn key_of(id: &str) -> String {
    let key = id.split_once('/').map_or("", |(_, key)| key);
    unescape(key).into_string().unwrap_or_else(|_| key.to_owned())
}

/// Returns the bucket and the key in an encoded path.
pub(super) fn split(path: &str) -> Result<(String, String)> {
    let path = percent_decode_str(path)
        .decode_utf8()
        .or_else(|_| Code::InvalidArgument.fail("a key must be UTF-8"))?;
    let path = path.strip_prefix('/').unwrap_or(&path);
    let (bucket, key) = path.split_once('/').unwrap_or((path, ""));
    Ok((bucket.to_owned(), key.to_owned()))
}

impl Call {
    pub(super) async fn new(gateway: &Arc<Gateway>, mut request: Parts) -> Result<Self> {
        let query = query_of(&request.uri);
        let claim = Claim::of(&request, &query)?;
        let (token, secret) = match gateway.secrets.open_access_key(claim.key_id) {
   Some((token, secret)) => (Some(token), secret),
   None if claim.key_id == EXAMPLE_KEY && gateway.is_open().await? => (None, EXAMPLE_KEY.to_owned()),
   None => return Code::InvalidAccessKeyId.fail("this access key is unknown; `gateway access-key` makes one of a token and this gateway's --gateway-key"),
  };
        let signer = claim.verify(&request, &secret, chrono::Utc::now().timestamp())?;
        // Links carry headers as parameters. The SDK for JavaScript adds the checksum of an empty body, because it has none yet.
        for (name, value) in &query {
            if name.to_lowercase().starts_with("x-amz-")
                && (name.as_str(), value.as_str()) != ("x-amz-checksum-crc32", "AAAAAA==")
            {
                set(&mut request.headers, name, value)?;
            }
        }
        let (bucket, key) = split(request.uri.path())?;
        if key.len() > MAX_KEY_BYTES && matches!(request.method.as_str(), "PUT" | "POST") {
            return Code::KeyTooLongError.fail(format!("a key can have {MAX_KEY_BYTES} bytes"));
        }
        Ok(Self {
            files: gateway.files(token, &request)?,
            request,
            query,
            bucket,
            key,
            signer,
        })
    }

    pub(super) fn id(&self) -> String {
        id_of(&self.bucket, &self.key)
    }

    pub(super) fn header(&self, name: &str) -> Option<&str> {
        text(&self.request.headers, name)
    }

    pub(super) fn parameter(&self, name: &str) -> Option<&str> {
        self.query.get(name).map(String::as_str)
    }

    pub(super) fn number(&self, name: &str) -> Result<Option<usize>> {
        self.parameter(name)
            .map(str::parse)
            .transpose()
            .or_else(|_| Code::InvalidArgument.fail(format!("{name} must be a whole number")))
    }

    /// Returns the checksum in the headers.
    pub(super) fn checksum(&self) -> Result<Option<Checksum>> {
        let mut given = Algorithm::ALL.into_iter().filter_map(|algorithm| {
            Some(Checksum {
                algorithm,
                value: self.header(&algorithm.header())?.to_owned(),
            })
        });
        match (given.next(), given.next()) {
            (only, None) => Ok(only),
            _ => Code::InvalidRequest.fail("send only one checksum"),
        }
    }

    /// Returns the size of the content, if it is known.
    pub(super) fn size(&self, body: &Body) -> Result<Option<u64>> {
        let decoded = self
            .header("x-amz-decoded-content-length")
            .map(str::parse)
            .transpose();
        let decoded = decoded
            .or_else(|_| Code::InvalidArgument.fail("x-amz-decoded-content-length must be a whole number"))?;
        Ok(decoded.or(body
            .size_hint()
            .exact()
            .filter(|_| !self.signer.payload.starts_with("STREAMING-"))))
    }

    /// Returns the content with all its checks. It gets a checksum of the `required` kind, even if the sender gives none.
    pub(super) fn content(
        &self,
        body: Body,
        checksum: Option<Checksum>,
        required: Option<Algorithm>,
    ) -> Result<Incoming> {
        let mut expected = Expected {
            size: self.size(&body)?,
            ..Expected::of(&self.request.headers)?
        };
        let trailer = self
            .header("x-amz-trailer")
            .map(|name| Algorithm::named(name.to_lowercase().trim_start_matches("x-amz-checksum-")))
            .transpose()?;
        let algorithms = [checksum.as_ref().map(|given| given.algorithm), trailer, required];
        expected.algorithm = algorithms.into_iter().flatten().next();
        if algorithms
            .into_iter()
            .flatten()
            .any(|algorithm| Some(algorithm) != expected.algorithm)
        {
            return Code::InvalidRequest.fail("all checksums of an upload must have the same algorithm");
        }
        if let Some(given) = checksum {
            expected.checksum = Arc::new(given.value.into());
        }
        let (content, trailer) = (
            stream_of(body),
            trailer.map(|algorithm| (algorithm.header(), Arc::clone(&expected.checksum))),
        );
        let content = match self.signer.payload.as_str() {
            "STREAMING-UNSIGNED-PAYLOAD-TRAILER" => chunked::decode(content, None, trailer),
            "STREAMING-AWS4-HMAC-SHA256-PAYLOAD" | "STREAMING-AWS4-HMAC-SHA256-PAYLOAD-TRAILER" => {
                chunked::decode(content, Some(self.signer.clone()), trailer)
            }
            _ if trailer.is_some() => {
                return Code::InvalidRequest.fail("a trailer needs a streaming x-amz-content-sha256");
            }
            UNSIGNED => content,
            hash => {
                expected.sha256 =
                    Some(HEXLOWER_PERMISSIVE.decode(hash.as_bytes()).or_else(|_| {
                        Code::InvalidArgument.fail("x-amz-content-sha256 is no SHA-256 hash")
                    })?);
                content
            }
        };
        Ok(Incoming::new(content, expected))
    }

    /// Reads an XML body; `None` if it is empty.
    pub(super) async fn document<T: DeserializeOwned>(
        &self,
        body: Body,
        checksum: Option<Checksum>,
    ) -> Result<Option<T>> {
        let parse = |text: &str| {
            (!text.is_empty())
                .then(|| quick_xml::de::from_str(text))
                .transpose()
                .or_else(|error| Code::MalformedXML.fail(error))
        };
        self.content(body, checksum, None)?
            .parse(MAX_DOCUMENT, &self.files.gateway.budgets, parse)
            .await
    }

    pub(super) async fn answer(&self, root: &str, content: Xml) -> Result<Response> {
        self.files.document(xml::TYPE, content.into_document(root)).await
    }
}

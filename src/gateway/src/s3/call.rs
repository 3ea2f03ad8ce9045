//! A request whose sender's rights are known.

use std::collections::HashMap;
use std::ffi::OsStr;
use std::sync::Arc;

use axum::body::{Body, HttpBody as _};
use axum::http::request::Parts;
use axum::http::{HeaderMap, Method};
use axum::response::Response;
use data_encoding::HEXLOWER_PERMISSIVE;
use serde::de::DeserializeOwned;
use zephyrfs_client::proxy::unescape;
use zephyrfs_client::{Token, escape};
use zephyrfs_runtime::UtcTime;

use super::address::Address;
use super::chunked::{self, Trailer};
use super::cors::CrossOrigin;
use super::old_signature::{self, OldLink};
use super::signature::{Claim, PAYLOAD_HEADER, SignatureChain, UNSIGNED, copy_repeated_headers};
use super::xml::{self, Xml};
use crate::failure::{Code, Failure, Result};
use crate::files::{Algorithm, CallerFiles, Checksum, Expected, Incoming, query_of, set, stream_of, text};
use crate::gateway::Gateway;

/// Id and secret of the key for networks without authentication.
const EXAMPLE_KEY: &str = "zephyrfs";

pub(super) const DEFAULT_REGION: &str = "us-east-1";

const MAX_KEY_BYTES: usize = 1_024;

/// Enough for 10,000 parts or 1,000 keys.
const MAX_DOCUMENT: usize = 3 << 20;

/// Values of `x-amz-content-sha256` that announce a body in the format `aws-chunked`.
const CHUNKED_PREFIX: &str = "STREAMING-";
const UNSIGNED_FRAMES_AND_TRAILER: &str = "STREAMING-UNSIGNED-PAYLOAD-TRAILER";
const SIGNED_FRAMES: &str = "STREAMING-AWS4-HMAC-SHA256-PAYLOAD";
const SIGNED_FRAMES_AND_TRAILER: &str = "STREAMING-AWS4-HMAC-SHA256-PAYLOAD-TRAILER";

/// A request without its body. Read the body only through [`Call::content`] or [`Call::document`], which check it.
pub(super) struct Call {
    pub(super) files: CallerFiles,
    pub(super) request: Parts,
    pub(super) query: HashMap<String, String>,
    pub(super) bucket: String,
    pub(super) key: String,
    /// The id of the access key; empty for a reader of public files.
    pub(super) key_id: String,
    /// Only Signature Version 4 can cover a body.
    signatures: Option<SignatureChain>,
}

/// Returns the id of the file that holds an object.
///
/// Ids escape control characters and bytes that are not UTF-8, as `file put` does with the names of local files. A key
/// must be UTF-8, so the key of a name that is not UTF-8 is its escaped form.
pub(super) fn id_of(bucket: &str, key: &str) -> String {
    let path = format!("{bucket}/{key}");
    let is_escaped_already = unescape(&path).to_str().is_none();
    if is_escaped_already {
        path
    } else {
        escape(OsStr::new(&path))
    }
}

/// Reverses [`id_of`].
pub(super) fn key_of(id: &str) -> String {
    let (_bucket, escaped_key) = id.split_once('/').unwrap_or_default();
    match unescape(escaped_key).into_string() {
        Ok(key) => key,
        Err(_not_utf8) => escaped_key.to_owned(),
    }
}

/// Returns true if a request has any part of a signature. It then never counts as anonymous.
pub(super) fn is_signed(request: &Parts) -> bool {
    request.headers.contains_key("authorization") || is_signed_link(request)
}

pub(crate) fn is_signed_link(request: &Parts) -> bool {
    let query = request.uri.query().unwrap_or_default();
    let is_part = |name: &str| ["X-Amz-Algorithm", "X-Amz-Credential", old_signature::KEY_ID].contains(&name);
    form_urlencoded::parse(query.as_bytes()).any(|(name, _)| is_part(&name))
}

/// The secret that a request must be signed with, and the rights that it then has.
pub(super) struct Credentials {
    pub(super) key_id: String,
    pub(super) secret: String,
    pub(super) token: Option<Token>,
}

impl Credentials {
    /// Refuses a web page without a CORS rule. Everybody knows the key without a token, and a page needs no permission to post.
    pub(super) async fn check_page(&self, gateway: &Arc<Gateway>, request: &Parts) -> Result<()> {
        if self.token.is_none()
            && let Some(page) = CrossOrigin::of(gateway, request)
            && page.permit().await?.is_none()
        {
            return Err(page.refusal());
        }
        Ok(())
    }
}

pub(super) async fn credentials_of(gateway: &Gateway, key_id: &str) -> Result<Credentials> {
    if let Some(key) = gateway.secrets.open_access_key(key_id) {
        return Ok(Credentials {
            key_id: key_id.to_owned(),
            secret: key.secret,
            token: Some(key.token),
        });
    }
    if key_id == EXAMPLE_KEY && gateway.is_open().await? {
        return Ok(Credentials {
            key_id: key_id.to_owned(),
            secret: EXAMPLE_KEY.to_owned(),
            token: None,
        });
    }
    Code::InvalidAccessKeyId.fail(
        "this access key is unknown; `gateway access-key` makes one of a token \
         and this gateway's --gateway-key",
    )
}

/// Links carry the headers of S3 as parameters. Afterwards, other code needs to look only at the headers.
fn copy_parameters_to_headers(query: &HashMap<String, String>, headers: &mut HeaderMap) -> Result<()> {
    for (name, value) in query {
        // The SDK for JavaScript adds the checksum of an empty body to a link, because it has no body yet.
        let is_placeholder = name == "x-amz-checksum-crc32" && value == "AAAAAA==";
        if name.to_lowercase().starts_with("x-amz-") && !is_placeholder {
            set(headers, name, value)?;
        }
    }
    Ok(())
}

/// Returns the algorithm that all of these agree on.
fn common_algorithm(algorithms: &[Option<Algorithm>]) -> Result<Option<Algorithm>> {
    let mut named = algorithms.iter().flatten().copied();
    let Some(first) = named.next() else {
        return Ok(None);
    };
    if named.any(|other| other != first) {
        return Code::InvalidRequest.fail("all checksums of an upload must have the same algorithm");
    }
    Ok(Some(first))
}

impl Call {
    pub(super) async fn new(gateway: &Arc<Gateway>, mut request: Parts) -> Result<Self> {
        let query = query_of(&request.uri);
        let address = gateway.s3_hosts.address_of(&request)?;
        let is_link = !request.headers.contains_key("authorization");
        let now = UtcTime::now().as_seconds();
        let (credentials, signatures) = match OldLink::of(&request, &query) {
            Some(link) => {
                let credentials = credentials_of(gateway, link.key_id).await?;
                // Its signature covers these parameters only as headers.
                copy_parameters_to_headers(&query, &mut request.headers)?;
                link.verify(&mut request, &address, &credentials.secret, now)?;
                (credentials, None)
            }
            None => {
                let claim = Claim::of(&request, &query)?;
                let credentials = credentials_of(gateway, claim.key_id).await?;
                let signatures = claim.verify(&request, &credentials.secret, now)?;
                copy_parameters_to_headers(&query, &mut request.headers)?;
                copy_repeated_headers(&query, &mut request.headers)?;
                (credentials, Some(signatures))
            }
        };
        credentials.check_page(gateway, &request).await?;
        let mut files = gateway.s3_files(credentials.token, &request)?;
        if is_link {
            files = files.into_visitor();
        }
        Ok(Self {
            query,
            key_id: credentials.key_id,
            signatures,
            ..Self::of_caller(files, request, address)?
        })
    }

    /// Takes a request without a signature, which can only read public files.
    pub(super) fn public(gateway: &Arc<Gateway>, request: Parts) -> Result<Self> {
        let address = gateway.s3_hosts.public_address_of(&request)?;
        Ok(Self {
            query: query_of(&request.uri),
            ..Self::of_caller(gateway.public_files(&request)?, request, address)?
        })
    }

    /// Takes a request whose sender has the rights of `files`. It ignores the parameters.
    pub(super) fn of_caller(files: CallerFiles, request: Parts, address: Address) -> Result<Self> {
        // Other clients can store longer names. Those files can still be read and deleted.
        let is_write = matches!(request.method, Method::PUT | Method::POST);
        if is_write && address.key.len() > MAX_KEY_BYTES {
            return Code::KeyTooLongError.fail(format!("a key can have {MAX_KEY_BYTES} bytes"));
        }
        Ok(Self {
            files,
            request,
            query: HashMap::new(),
            bucket: address.bucket,
            key: address.key,
            key_id: String::new(),
            signatures: None,
        })
    }

    /// Returns the hash of the body, or the name of its format.
    fn payload(&self) -> &str {
        match &self.signatures {
            Some(signatures) => &signatures.payload,
            None => self.header(PAYLOAD_HEADER).unwrap_or(UNSIGNED),
        }
    }

    /// Buckets are in every region, so a client gets the one that it has signed for.
    pub(super) fn region(&self) -> &str {
        self.signatures
            .as_ref()
            .map_or(DEFAULT_REGION, SignatureChain::region)
    }

    pub(super) fn unsupported(&self, resource: &str) -> Failure {
        let method = &self.request.method;
        match resource {
            "" => Code::NotImplemented.with(format!("{method} is not supported for this resource")),
            _ => Code::NotImplemented.with(format!("{method} is not supported for ?{resource}")),
        }
    }

    pub(super) fn id(&self) -> String {
        id_of(&self.bucket, &self.key)
    }

    pub(super) fn header(&self, name: &str) -> Option<&str> {
        text(&self.request.headers, name)
    }

    pub(super) fn is_true(&self, header: &str) -> bool {
        self.header(header)
            .is_some_and(|value| value.eq_ignore_ascii_case("true"))
    }

    pub(super) fn parameter(&self, name: &str) -> Option<&str> {
        self.query.get(name).map(String::as_str)
    }

    pub(super) fn number(&self, name: &str) -> Result<Option<usize>> {
        let Some(value) = self.parameter(name) else {
            return Ok(None);
        };
        match value.parse() {
            Ok(number) => Ok(Some(number)),
            Err(_) => Code::InvalidArgument.fail(format!("{name} must be a whole number")),
        }
    }

    /// Returns the checksum in the headers.
    pub(super) fn checksum(&self) -> Result<Option<Checksum>> {
        let mut checksum = None;
        for algorithm in Algorithm::ALL {
            let Some(value) = self.header(&algorithm.header()) else {
                continue;
            };
            if checksum.is_some() {
                return Code::InvalidRequest.fail("send only one checksum");
            }
            checksum = Some(Checksum {
                algorithm,
                value: value.to_owned(),
            });
        }
        Ok(checksum)
    }

    /// Returns the size of the content, if it is known.
    pub(super) fn size(&self, body: &Body) -> Result<Option<u64>> {
        if let Some(declared) = self.header("x-amz-decoded-content-length") {
            let Ok(size) = declared.parse() else {
                return Code::InvalidArgument.fail("x-amz-decoded-content-length must be a whole number");
            };
            return Ok(Some(size));
        }
        // The length of a chunked body includes its framing.
        if self.payload().starts_with(CHUNKED_PREFIX) {
            return Ok(None);
        }
        Ok(body.size_hint().exact())
    }

    /// Returns the algorithm of the checksum that follows a chunked body.
    fn trailer_algorithm(&self) -> Result<Option<Algorithm>> {
        let Some(header) = self.header("x-amz-trailer") else {
            return Ok(None);
        };
        let header = header.to_lowercase();
        let name = header.trim_start_matches("x-amz-checksum-");
        Algorithm::named(name).map(Some)
    }

    /// Returns the content with all its checks. It gets a checksum of the `required` kind, even if the sender gives none.
    pub(super) fn content(
        &self,
        body: Body,
        checksum: Option<Checksum>,
        required: Option<Algorithm>,
    ) -> Result<Incoming> {
        let size = self.size(&body)?;
        let mut expected = Expected::of(&self.request.headers)?;
        expected.size = size;

        let header_algorithm = checksum.as_ref().map(|checksum| checksum.algorithm);
        let trailer_algorithm = self.trailer_algorithm()?;
        expected.algorithm = common_algorithm(&[header_algorithm, trailer_algorithm, required])?;
        if let Some(checksum) = checksum {
            expected.checksum = Arc::new(checksum.value.into());
        }
        let trailer = trailer_algorithm.map(|algorithm| Trailer {
            name: algorithm.header(),
            value: Arc::clone(&expected.checksum),
        });

        let body = stream_of(body);
        let content = match self.payload() {
            UNSIGNED_FRAMES_AND_TRAILER => chunked::decode(body, None, trailer),
            SIGNED_FRAMES | SIGNED_FRAMES_AND_TRAILER if self.signatures.is_some() => {
                chunked::decode(body, self.signatures.clone(), trailer)
            }
            _ if trailer.is_some() => {
                return Code::InvalidRequest.fail("a trailer needs a streaming x-amz-content-sha256");
            }
            UNSIGNED => body,
            hex_hash => {
                let Ok(hash) = HEXLOWER_PERMISSIVE.decode(hex_hash.as_bytes()) else {
                    return Code::InvalidArgument.fail("x-amz-content-sha256 is no SHA-256 hash");
                };
                expected.sha256 = Some(hash);
                body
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
            if text.is_empty() {
                return Ok(None);
            }
            match quick_xml::de::from_str(text) {
                Ok(document) => Ok(Some(document)),
                Err(error) => Code::MalformedXML.fail(error),
            }
        };
        let content = self.content(body, checksum, None)?;
        content
            .parse(MAX_DOCUMENT, &self.files.gateway.budgets, parse)
            .await
    }

    /// Reads the XML body that an operation needs.
    pub(super) async fn required_document<T: DeserializeOwned>(&self, body: Body) -> Result<T> {
        let document = self.document(body, self.checksum()?).await?;
        document.ok_or_else(|| Code::MalformedXML.with("the body is empty"))
    }

    pub(super) async fn answer(&self, root: &str, content: Xml) -> Result<Response> {
        self.files.document(xml::TYPE, content.into_document(root)).await
    }
}

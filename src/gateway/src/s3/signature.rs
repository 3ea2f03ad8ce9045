//! Signature Version 4, in a header or in a link.
//!
//! A client writes its request in a canonical form, and signs the hash of that text with a key that it derives from
//! its secret. The gateway repeats these steps and compares the results. The signature usually comes in a header:
//!
//! ```text
//! Authorization: AWS4-HMAC-SHA256 Credential=KEY_ID/SCOPE, SignedHeaders=host;x-amz-date, Signature=HEX
//! ```
//!
//! A presigned link has the same fields as parameters (`X-Amz-Credential` and so on), and a lifetime.

use std::collections::HashMap;

use axum::http::HeaderMap;
use axum::http::request::Parts;
use data_encoding::HEXLOWER;
use percent_encoding::{percent_decode_str, percent_encode, utf8_percent_encode};
use ring::digest::{SHA256, digest};
use ring::hmac;
use zephyrfs_runtime::UtcTime;

use crate::failure::{Code, Failure, Result};
use crate::files::{COMPONENT, PATH, query_of, set, text};
use crate::secrets::MAX_LINK_SECONDS;

/// Each kind of signed text starts with its own name, so one cannot pass as another.
pub(super) const REQUEST_ALGORITHM: &str = "AWS4-HMAC-SHA256";
const FRAME_ALGORITHM: &str = "AWS4-HMAC-SHA256-PAYLOAD";
const TRAILER_ALGORITHM: &str = "AWS4-HMAC-SHA256-TRAILER";

pub(super) const PAYLOAD_HEADER: &str = "x-amz-content-sha256";

/// The payload of a request whose signature does not cover its body.
pub(super) const UNSIGNED: &str = "UNSIGNED-PAYLOAD";

/// Seconds by which the clocks may differ.
pub(super) const MAX_SKEW: i64 = 900;

/// Standard headers that boto3 and version 2 of the SDK for JavaScript repeat as parameters of a link.
const REPEATED_HEADERS: [&str; 8] = [
    "cache-control",
    "content-disposition",
    "content-encoding",
    "content-language",
    "content-md5",
    "content-type",
    "if-match",
    "if-none-match",
];

pub(super) fn is_repeated_header(parameter: &str) -> bool {
    REPEATED_HEADERS
        .iter()
        .any(|header| header.eq_ignore_ascii_case(parameter))
}

/// Sets the standard headers that a link of this version has as parameters. Those are signed, so they replace the sender's own.
pub(super) fn copy_repeated_headers(query: &HashMap<String, String>, headers: &mut HeaderMap) -> Result<()> {
    for (name, value) in query {
        if is_repeated_header(name) {
            set(headers, name, value)?;
        }
    }
    Ok(())
}

/// The place of a signature's fields.
enum Fields<'r> {
    /// The value of `Authorization`: an algorithm, a space, and a list of `Name=value`.
    Header { algorithm: &'r str, list: &'r str },
    /// The parameters of a link.
    Query(&'r HashMap<String, String>),
}

impl<'r> Fields<'r> {
    fn of(request: &'r Parts, query: &'r HashMap<String, String>) -> Self {
        match text(&request.headers, "authorization") {
            Some(authorization) => {
                let (algorithm, list) = authorization.split_once(' ').unwrap_or_default();
                Self::Header { algorithm, list }
            }
            None => Self::Query(query),
        }
    }

    fn algorithm(&self) -> Option<&'r str> {
        match self {
            Self::Header { algorithm, .. } => Some(algorithm),
            Self::Query(_) => self.get("Algorithm"),
        }
    }

    fn get(&self, name: &str) -> Option<&'r str> {
        match self {
            Self::Header { list, .. } => list
                .split(',')
                .find_map(|field| field.trim().strip_prefix(name)?.strip_prefix('=')),
            Self::Query(query) => query.get(&format!("X-Amz-{name}")).map(String::as_str),
        }
    }
}

/// A request's own statements about its signature. They prove nothing until [`Claim::verify`] has passed.
pub(super) struct Claim<'r> {
    pub(super) key_id: &'r str,
    /// `DAY/REGION/s3/aws4_request`. The gateway accepts any region.
    scope: &'r str,
    /// Time of signing, such as `20300131T120000Z`.
    time: &'r str,
    /// Names, separated by semicolons.
    signed_headers: &'r str,
    signature: &'r str,
    /// Seconds for which a link is valid; `None` if the signature is in a header.
    lifetime: Option<i64>,
}

impl<'r> Claim<'r> {
    pub(super) fn of(request: &'r Parts, query: &'r HashMap<String, String>) -> Result<Self> {
        let fields = Fields::of(request, query);
        let algorithm = fields.algorithm();
        if algorithm.is_none() {
            return Code::AccessDenied.fail("S3 requests need a signature");
        }
        if algorithm != Some(REQUEST_ALGORITHM) {
            return Code::NotImplemented
                .fail("use Signature Version 4; only links and forms may have version 2");
        }
        match Self::parse(request, &fields) {
            Some(claim) if claim.has_valid_scope() => Ok(claim),
            _ => Code::AccessDenied
                .fail("the signature is incomplete, or is not for S3 and the day of x-amz-date"),
        }
    }

    fn parse(request: &'r Parts, fields: &Fields<'r>) -> Option<Self> {
        let (key_id, scope) = fields.get("Credential")?.split_once('/')?;
        let time = match fields {
            Fields::Header { .. } => text(&request.headers, "x-amz-date")?,
            Fields::Query(_) => fields.get("Date")?,
        };
        let lifetime = match fields {
            Fields::Header { .. } => None,
            Fields::Query(_) => Some(fields.get("Expires")?.parse().ok()?),
        };
        Some(Self {
            key_id,
            scope,
            time,
            signed_headers: fields.get("SignedHeaders")?,
            signature: fields.get("Signature")?,
            lifetime,
        })
    }

    fn has_valid_scope(&self) -> bool {
        is_valid_scope(self.scope, self.time)
    }

    /// Checks the request's signature. The caller must still check the body against the result.
    pub(super) fn verify(&self, request: &Parts, secret: &str, now: i64) -> Result<SignatureChain> {
        self.check_time(now)?;
        self.check_signed_headers(request)?;

        let payload = self.payload(request);
        let query = canonical_query(request.uri.query().unwrap_or_default());
        let headers = self.canonical_headers(request);
        let hash_with_path = |path: &str| {
            let method = request.method.as_str();
            let canonical_request =
                [method, path, &query, &headers, self.signed_headers, &payload].join("\n");
            sha256_hex(canonical_request.as_bytes())
        };

        // Some clients sign the path as they send it, and others in its strict encoding.
        let key = SigningKey::derive(secret, self.time, self.scope);
        let check_with_path =
            |path: &str| key.check(REQUEST_ALGORITHM, &[&hash_with_path(path)], self.signature);
        let path = request.uri.path();
        check_with_path(path).or_else(|_| check_with_path(&canonical_path(path)))?;

        Ok(SignatureChain {
            key,
            previous: self.signature.to_owned(),
            payload,
        })
    }

    fn check_time(&self, now: i64) -> Result<()> {
        let Some(signed_at) = UtcTime::parse_compact(self.time) else {
            return Code::AccessDenied.fail("x-amz-date must be a time such as 20300131T120000Z");
        };
        let age = now - signed_at.as_seconds();
        if let Some(lifetime) = self.lifetime {
            if lifetime > MAX_LINK_SECONDS {
                return Code::AccessDenied.fail("a link can be valid for at most seven days");
            }
            if age > lifetime {
                return Code::AccessDenied.fail("the link has expired; ask for a new one");
            }
        }
        let is_from_the_future = age < -MAX_SKEW;
        let is_stale = self.lifetime.is_none() && age > MAX_SKEW;
        if is_from_the_future || is_stale {
            let skew = age.abs();
            return Code::RequestTimeTooSkewed
                .fail(format!("the clocks of client and gateway differ by {skew} s"));
        }
        Ok(())
    }

    fn check_signed_headers(&self, request: &Parts) -> Result<()> {
        // All headers of S3 must be signed. Otherwise the holder of a link for an upload could turn it into a copy of
        // any file. The payload's header is exempt, because its value has its own line in the canonical request.
        let required = request
            .headers
            .keys()
            .map(|name| name.as_str())
            .filter(|name| name.starts_with("x-amz-") && *name != PAYLOAD_HEADER)
            .chain(["host"]);
        for name in required {
            if !self.signed_headers.split(';').any(|signed| signed == name) {
                return Code::AccessDenied.fail(format!("the header {name} must be signed"));
            }
        }
        // A strict order rules out repeated names, which would multiply the size of the canonical request.
        let is_sorted = self
            .signed_headers
            .split(';')
            .is_sorted_by(|one, next| one < next);
        if !is_sorted || self.signed_headers.contains(char::is_uppercase) {
            return Code::AccessDenied.fail("the signed headers must be sorted, and in lowercase");
        }
        Ok(())
    }

    /// Returns the text that stands for the body in the canonical request.
    fn payload(&self, request: &Parts) -> String {
        match text(&request.headers, PAYLOAD_HEADER) {
            Some(payload) => payload.to_owned(),
            // The author of a link does not know the body.
            None if self.lifetime.is_some() => UNSIGNED.to_owned(),
            None => sha256_hex(b""),
        }
    }

    /// Returns the headers that a link has as parameters. Version 2 of the SDK for JavaScript signs them as headers too, but
    /// browsers need not send them.
    fn headers_in_link(&self, request: &Parts) -> HashMap<String, String> {
        if self.lifetime.is_none() {
            return HashMap::new();
        }
        let parameters = query_of(&request.uri).into_iter();
        parameters
            .map(|(name, value)| (name.to_ascii_lowercase(), value))
            .filter(|(name, _)| name.starts_with("x-amz-") || is_repeated_header(name))
            .collect()
    }

    /// Returns a line `name:value,value` for each signed header.
    fn canonical_headers(&self, request: &Parts) -> String {
        let parameters = self.headers_in_link(request);
        let mut lines = String::new();
        for name in self.signed_headers.split(';') {
            let sent = request.headers.get_all(name).iter();
            let mut values: Vec<_> = sent.map(|value| canonical_value(value.as_bytes())).collect();
            if values.is_empty() {
                values.extend(
                    parameters
                        .get(name)
                        .map(|value| canonical_value(value.as_bytes())),
                );
            }
            lines.push_str(&format!("{name}:{}\n", values.join(",")));
        }
        lines
    }
}

/// The scope limits a derived key to one day and one service.
fn is_valid_scope(scope: &str, time: &str) -> bool {
    let Some(day) = time.get(.."YYYYMMDD".len()) else {
        return false;
    };
    scope.starts_with(day) && scope.ends_with("/s3/aws4_request") && scope.split('/').count() == 4
}

/// Checks the signature of the policy of a form. That text is in Base64, so it cannot pass as that of a request.
pub(super) fn check_policy(
    secret: &str,
    scope: &str,
    time: &str,
    policy: &str,
    signature: &str,
) -> Result<()> {
    if !is_valid_scope(scope, time) {
        return Code::AccessDenied.fail("x-amz-credential is not for S3 and the day of x-amz-date");
    }
    SigningKey::derive(secret, time, scope).check_text(policy, signature)
}

pub(super) fn wrong_signature() -> Failure {
    Code::SignatureDoesNotMatch
        .with("the signature is wrong; check the secret, and that no proxy changes the host or the path")
}

/// Reduces each run of whitespace to one space.
fn canonical_value(value: &[u8]) -> String {
    let text = String::from_utf8_lossy(value);
    let words: Vec<_> = text.split_ascii_whitespace().collect();
    words.join(" ")
}

/// Escapes exactly the bytes that the specification escapes.
fn canonical_path(path: &str) -> String {
    let decoded: Vec<u8> = percent_decode_str(path).collect();
    percent_encode(&decoded, PATH).to_string()
}

/// Returns the parameters in their strict encoding and sorted, without the signature itself.
fn canonical_query(query: &str) -> String {
    let encode = |text: &str| utf8_percent_encode(text, COMPONENT).to_string();
    let mut parameters = Vec::new();
    for (name, value) in form_urlencoded::parse(query.as_bytes()) {
        if name != "X-Amz-Signature" {
            parameters.push([encode(&name), encode(&value)]);
        }
    }
    // Sort before joining: the name `a` precedes `a-b`, but `a=` follows `a-b=`.
    parameters.sort();
    let pairs: Vec<_> = parameters.iter().map(|pair| pair.join("=")).collect();
    pairs.join("&")
}

fn sha256_hex(bytes: &[u8]) -> String {
    HEXLOWER.encode(digest(&SHA256, bytes).as_ref())
}

/// The key for all signatures of one request.
#[derive(Clone)]
struct SigningKey {
    hmac: hmac::Key,
    time: String,
    scope: String,
}

impl SigningKey {
    fn derive(secret: &str, time: &str, scope: &str) -> Self {
        let mut key = hmac::Key::new(hmac::HMAC_SHA256, format!("AWS4{secret}").as_bytes());
        for part in scope.split('/') {
            let derived = hmac::sign(&key, part.as_bytes());
            key = hmac::Key::new(hmac::HMAC_SHA256, derived.as_ref());
        }
        Self {
            hmac: key,
            time: time.to_owned(),
            scope: scope.to_owned(),
        }
    }

    /// Checks the signature of a "string to sign": the algorithm, the time, the scope, and then these lines.
    fn check(&self, algorithm: &str, lines: &[&str], signature: &str) -> Result<()> {
        let string_to_sign = [algorithm, &self.time, &self.scope, &lines.join("\n")].join("\n");
        self.check_text(&string_to_sign, signature)
    }

    fn check_text(&self, text: &str, signature: &str) -> Result<()> {
        // Text that is not hexadecimal becomes an empty signature, which never matches.
        let signature = HEXLOWER.decode(signature.as_bytes()).unwrap_or_default();
        hmac::verify(&self.hmac, text.as_bytes(), &signature).map_err(|_| wrong_signature())
    }
}

/// Checks the signatures in the body of a verified request.
///
/// Each signature covers the one before it, starting with the request's. So frames cannot be dropped, reordered or
/// moved to another request.
#[derive(Clone)]
pub(super) struct SignatureChain {
    key: SigningKey,
    previous: String,
    /// The signed hash of the body, or the name of its format.
    pub(super) payload: String,
}

impl SignatureChain {
    pub(super) fn region(&self) -> &str {
        self.key.scope.split('/').nth(1).unwrap_or_default()
    }

    pub(super) fn check_frame(&mut self, content_hash: &[u8], signature: &str) -> Result<()> {
        // The format has a line for the hash of a frame's headers, but frames of S3 have none.
        let headers_hash = sha256_hex(b"");
        let content_hash = HEXLOWER.encode(content_hash);
        self.key.check(
            FRAME_ALGORITHM,
            &[&self.previous, &headers_hash, &content_hash],
            signature,
        )?;
        signature.clone_into(&mut self.previous);
        Ok(())
    }

    /// Checks the last signature of a body.
    pub(super) fn check_trailer(&self, name: &str, value: &str, signature: &str) -> Result<()> {
        let hash = sha256_hex(format!("{name}:{value}\n").as_bytes());
        self.key
            .check(TRAILER_ALGORITHM, &[&self.previous, &hash], signature)
    }
}

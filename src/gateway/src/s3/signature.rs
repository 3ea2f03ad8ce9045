//! Signature Version 4, in a header or in a link.

use std::collections::HashMap;

use axum::http::request::Parts;
use chrono::NaiveDateTime;
use data_encoding::HEXLOWER;
use percent_encoding::{percent_decode_str, percent_encode, utf8_percent_encode};
use ring::digest::{SHA256, digest};
use ring::hmac;

use crate::failure::{Code, Result};
use crate::files::{COMPONENT, PATH, text};
use crate::secrets::MAX_LINK_SECONDS;

const ALGORITHM: &str = "AWS4-HMAC-SHA256";
const PAYLOAD_HEADER: &str = "x-amz-content-sha256";
pub(super) const UNSIGNED: &str = "UNSIGNED-PAYLOAD";

/// Seconds by which the clocks may differ.
const MAX_SKEW: i64 = 900;

/// What a request says about its signature.
pub(super) struct Claim<'r> {
    pub(super) key_id: &'r str,
    scope: &'r str,
    time: &'r str,
    headers: &'r str,
    signature: &'r str,
    /// Seconds for which a link is valid.
    lifetime: Option<i64>,
}

/// Checks a chain of signatures: that of the request, and then those in its body.
#[derive(Clone)]
pub(super) struct Signer {
    key: hmac::Key,
    time_and_scope: String,
    previous: String,
    /// The signed hash of the body, or the name of its format.
    pub(super) payload: String,
}

fn sha256(bytes: &[u8]) -> String {
    HEXLOWER.encode(digest(&SHA256, bytes).as_ref())
}

impl<'r> Claim<'r> {
    pub(super) fn of(request: &'r Parts, query: &'r HashMap<String, String>) -> Result<Self> {
        let header =
            text(&request.headers, "authorization").map(|value| value.split_once(' ').unwrap_or_default());
        let field = |name: &str| match header {
            Some((_, fields)) => fields
                .split(',')
                .find_map(|field| field.trim().strip_prefix(name)?.strip_prefix('=')),
            None => query.get(&format!("X-Amz-{name}")).map(String::as_str),
        };
        match header.map(|(algorithm, _)| algorithm).or(field("Algorithm")) {
            Some(ALGORITHM) => {}
            None if !query.contains_key("AWSAccessKeyId") => {
                return Code::AccessDenied.fail("S3 requests need a signature");
            }
            _ => {
                return Code::NotImplemented
                    .fail("only Signature Version 4 is supported; in boto3, set signature_version to s3v4");
            }
        }
        let parse = || {
            let (key_id, scope) = field("Credential")?.split_once('/')?;
            let (time, lifetime) = match header {
                Some(_) => (text(&request.headers, "x-amz-date")?, None),
                None => (field("Date")?, Some(field("Expires")?.parse().ok()?)),
            };
            let is_for_s3 = scope.starts_with(time.get(..8)?)
                && scope.ends_with("/s3/aws4_request")
                && scope.split('/').count() == 4;
            is_for_s3.then_some(Self {
                key_id,
                scope,
                time,
                headers: field("SignedHeaders")?,
                signature: field("Signature")?,
                lifetime,
            })
        };
        parse().ok_or_else(|| {
            Code::AccessDenied.with("the signature is incomplete, or is not for S3 and the day of x-amz-date")
        })
    }

    pub(super) fn verify(&self, request: &Parts, secret: &str, now: i64) -> Result<Signer> {
        self.check_time(now)?;
        // Otherwise the holder of a link for an upload could turn it into a copy of any file.
        let mut needed = request
            .headers
            .keys()
            .map(|name| name.as_str())
            .filter(|name| name.starts_with("x-amz-") && *name != PAYLOAD_HEADER)
            .chain(["host"]);
        if let Some(name) = needed.find(|name| !self.headers.split(';').any(|signed| signed == *name)) {
            return Code::AccessDenied.fail(format!("the header {name} must be signed"));
        }
        let key = |bytes: &[u8]| hmac::Key::new(hmac::HMAC_SHA256, bytes);
        let usual = || {
            if self.lifetime.is_some() {
                UNSIGNED.to_owned()
            } else {
                sha256(b"")
            }
        };
        let mut signer = Signer {
            key: self
                .scope
                .split('/')
                .fold(key(format!("AWS4{secret}").as_bytes()), |last, part| {
                    key(hmac::sign(&last, part.as_bytes()).as_ref())
                }),
            time_and_scope: format!("{}\n{}", self.time, self.scope),
            previous: String::new(),
            payload: text(&request.headers, PAYLOAD_HEADER).map_or_else(usual, str::to_owned),
        };
        let (rest, path) = (self.canonical(request, &signer.payload)?, request.uri.path());
        let mut check = |path: &str| {
            signer.check(
                "",
                &sha256(format!("{}\n{path}\n{rest}", request.method).as_bytes()),
                self.signature,
            )
        };
        // Some clients sign the path as they send it, and others in its strict encoding.
        check(path).or_else(|_| {
            check(&percent_encode(&Vec::from_iter(percent_decode_str(path)), PATH).to_string())
        })?;
        Ok(signer)
    }

    fn check_time(&self, now: i64) -> Result<()> {
        let signed = NaiveDateTime::parse_from_str(self.time, "%Y%m%dT%H%M%SZ")
            .or_else(|_| Code::AccessDenied.fail("x-amz-date must be a time such as 20300131T120000Z"))?;
        let age = now - signed.and_utc().timestamp();
        match self.lifetime {
            Some(lifetime) if lifetime > MAX_LINK_SECONDS => {
                Code::AccessDenied.fail("a link can be valid for at most seven days")
            }
            Some(lifetime) if age > lifetime => {
                Code::AccessDenied.fail("the link has expired; ask for a new one")
            }
            _ if age < -MAX_SKEW || self.lifetime.is_none() && age > MAX_SKEW => Code::RequestTimeTooSkewed
                .fail(format!(
                    "the clocks of client and gateway differ by {} s",
                    age.abs()
                )),
            _ => Ok(()),
        }
    }

    /// Returns the signed text after the method and the path.
    fn canonical(&self, request: &Parts, payload: &str) -> Result<String> {
        let pairs = form_urlencoded::parse(request.uri.query().unwrap_or_default().as_bytes())
            .filter(|(name, _)| name != "X-Amz-Signature");
        let mut pairs: Vec<_> = pairs
            .map(|(name, value)| [name, value].map(|text| utf8_percent_encode(&text, COMPONENT).to_string()))
            .collect();
        pairs.sort();
        // A repeated name would multiply the size of the text.
        if !self.headers.split(';').is_sorted_by(|one, next| one < next)
            || self.headers.contains(char::is_uppercase)
        {
            return Code::AccessDenied.fail("the signed headers must be sorted, and in lowercase");
        }
        let line = |name: &str| {
            let values = request.headers.get_all(name).iter().map(|value| {
                Vec::from_iter(String::from_utf8_lossy(value.as_bytes()).split_ascii_whitespace()).join(" ")
            });
            format!("{name}:{}\n", Vec::from_iter(values).join(","))
        };
        let query = Vec::from_iter(pairs.iter().map(|pair| pair.join("="))).join("&");
        Ok(format!(
            "{query}\n{}\n{}\n{payload}",
            String::from_iter(self.headers.split(';').map(line)),
            self.headers
        ))
    }
}

impl Signer {
    fn check(&mut self, kind: &str, hashes: &str, signature: &str) -> Result<()> {
        let text = format!(
            "{ALGORITHM}{kind}\n{}\n{}{hashes}",
            self.time_and_scope, self.previous
        );
        hmac::verify(
            &self.key,
            text.as_bytes(),
            &HEXLOWER.decode(signature.as_bytes()).unwrap_or_default(),
        )
        .or_else(|_| {
            Code::SignatureDoesNotMatch.fail(
                "the signature is wrong; check the secret, and that no proxy changes the host or the path",
            )
        })?;
        self.previous = format!("{signature}\n");
        Ok(())
    }

    pub(super) fn check_frame(&mut self, hash: &[u8], signature: &str) -> Result<()> {
        self.check(
            "-PAYLOAD",
            &format!("{}\n{}", sha256(b""), HEXLOWER.encode(hash)),
            signature,
        )
    }

    pub(super) fn check_trailer(&mut self, line: &str, signature: &str) -> Result<()> {
        self.check("-TRAILER", &sha256(line.as_bytes()), signature)
    }
}

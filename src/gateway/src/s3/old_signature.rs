//! Signature Version 2, which boto3 still uses by default for links and forms.
//!
//! It covers neither the body nor most parameters, so requests with the header `Authorization` must use version 4.

use std::collections::{BTreeMap, HashMap};

use axum::http::request::Parts;
use data_encoding::BASE64;
use ring::hmac;

use super::address::Address;
use super::features::RESOURCES;
use super::signature::{MAX_SKEW, is_repeated_header, wrong_signature};
use crate::failure::{Code, Result};
use crate::files::{set, text};
use crate::secrets::MAX_LINK_SECONDS;

pub(super) const KEY_ID: &str = "AWSAccessKeyId";

/// The other parameters of the signature.
const EXPIRES: &str = "Expires";
const SIGNATURE: &str = "Signature";

/// Standard headers that the signature covers.
const STANDARD_HEADERS: [&str; 2] = ["content-md5", "content-type"];

/// Returns true for a parameter that carries a part of the signature, or a standard header.
pub(super) fn is_part_of_link(name: &str) -> bool {
    [KEY_ID, EXPIRES, SIGNATURE].contains(&name) || is_repeated_header(name)
}

/// A link's own statements. They prove nothing until [`OldLink::verify`] has passed.
pub(super) struct OldLink<'q> {
    pub(super) key_id: &'q str,
    query: &'q HashMap<String, String>,
}

impl<'q> OldLink<'q> {
    pub(super) fn of(request: &Parts, query: &'q HashMap<String, String>) -> Option<Self> {
        let key_id = query.get(KEY_ID)?;
        (!request.headers.contains_key("authorization")).then_some(Self { key_id, query })
    }

    /// Checks the signature, and adds the standard headers that the request has only as parameters.
    pub(super) fn verify(
        &self,
        request: &mut Parts,
        address: &Address,
        secret: &str,
        now: i64,
    ) -> Result<()> {
        let parameter = |name| self.query.get(name).map_or("", String::as_str);
        let Ok(expires_at) = parameter(EXPIRES).parse::<i64>() else {
            return Code::AccessDenied.fail("Expires must be a time in Unix seconds");
        };
        if now > expires_at {
            return Code::AccessDenied.fail("the link has expired; ask for a new one");
        }
        if expires_at - now > MAX_LINK_SECONDS + MAX_SKEW {
            return Code::AccessDenied.fail("a link can be valid for at most seven days");
        }
        for (name, value) in self.query {
            if is_repeated_header(name) && !request.headers.contains_key(name) {
                set(&mut request.headers, name, value)?;
            }
        }

        let [md5, content_type] =
            STANDARD_HEADERS.map(|name| text(&request.headers, name).unwrap_or_default());
        let method = &request.method;
        let headers = canonical_headers(request)?;
        let start = format!("{method}\n{md5}\n{content_type}\n{expires_at}\n{headers}");
        let mut path = request.uri.path().to_owned();
        if address.is_hosted {
            path.insert_str(0, &format!("/{}", address.bucket));
        }
        let parameters = self.canonical_parameters();
        let check_with_path = |path: &str| {
            check(
                secret,
                &format!("{start}{path}{parameters}"),
                parameter(SIGNATURE),
            )
        };
        check_with_path(&path).or_else(|failure| {
            // boto3 signs the path of a bucket with a final slash, even if it sends none.
            if address.key.is_empty() {
                return check_with_path(&format!("{path}/"));
            }
            Err(failure)
        })
    }

    /// Returns the parameters that choose an operation, an object or the headers of the response.
    fn canonical_parameters(&self) -> String {
        let is_covered = |name: &str| {
            RESOURCES.contains(&name)
                || ["partNumber", "versionId"].contains(&name)
                || name.starts_with("response-")
        };
        let covered: BTreeMap<_, _> = self.query.iter().filter(|(name, _)| is_covered(name)).collect();
        let mut text = String::new();
        for (name, value) in covered {
            text.push(if text.is_empty() { '?' } else { '&' });
            text.push_str(name);
            if !value.is_empty() {
                text.extend(["=", value]);
            }
        }
        text
    }
}

/// Returns a line for each header of S3. So the holder of a link cannot add one.
fn canonical_headers(request: &Parts) -> Result<String> {
    let mut sorted = BTreeMap::<&str, Vec<&str>>::new();
    for (name, value) in &request.headers {
        if name.as_str().starts_with("x-amz-") {
            let Ok(value) = str::from_utf8(value.as_bytes()) else {
                return Code::InvalidArgument.fail(format!("{name} must be UTF-8"));
            };
            sorted.entry(name.as_str()).or_default().push(value.trim());
        }
    }
    let mut lines = String::new();
    for (name, values) in sorted {
        lines.extend([name, ":", &values.join(","), "\n"]);
    }
    Ok(lines)
}

/// Checks the signature of a text.
pub(super) fn check(secret: &str, text: &str, signature: &str) -> Result<()> {
    let key = hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, secret.as_bytes());
    // Some clients leave a plus unescaped, which a query turns into a space.
    let signature = BASE64.decode(signature.replace(' ', "+").as_bytes());
    hmac::verify(&key, text.as_bytes(), &signature.unwrap_or_default()).map_err(|_| wrong_signature())
}

//! Finds the bucket and the key of a request, in its host name and its path.

use axum::http::HeaderMap;
use axum::http::request::Parts;
use percent_encoding::percent_decode_str;
use zephyrfs_server::http::name_in;

use crate::failure::{Code, Failure, Result};
use crate::files::text;

/// The names of the S3 API.
pub(crate) struct S3Hosts {
    /// Each name below one of these is a bucket.
    domains: Vec<String>,
    /// Other names of this gateway.
    known: Vec<String>,
}

/// The target of a request. Either part may be empty.
pub(super) struct Address {
    pub(super) bucket: String,
    pub(super) key: String,
    /// The bucket is in the host name.
    pub(super) is_hosted: bool,
}

/// Returns the part of a name before a domain.
fn below<'n>(name: &'n str, domain: &str) -> Option<&'n str> {
    name.strip_suffix(domain)?.strip_suffix('.')
}

impl S3Hosts {
    pub(crate) fn new(domains: &[String], other_names: &[String]) -> Self {
        let others = other_names.iter().filter_map(|name| name_in(name.trim()));
        Self {
            domains: domains.to_vec(),
            known: others.chain(["localhost".to_owned()]).collect(),
        }
    }

    /// Returns true if the host of a request is one of the domains, or a bucket below one.
    pub(crate) fn includes(&self, headers: &HeaderMap) -> bool {
        let is_within = |name: String| {
            let mut domains = self.domains.iter();
            domains.any(|domain| name == *domain || below(&name, domain).is_some())
        };
        !self.domains.is_empty() && text(headers, "host").and_then(name_in).is_some_and(is_within)
    }

    /// Returns the bucket in the host name. A name that seems to have one is refused without a domain, because the first folder of
    /// the key would be taken for the bucket.
    fn bucket_in(&self, headers: &HeaderMap) -> Result<Option<String>> {
        let Some(name) = text(headers, "host").and_then(name_in) else {
            return Ok(None);
        };
        if self.domains.contains(&name) || self.known.contains(&name) {
            return Ok(None);
        }
        let buckets = self.domains.iter().filter_map(|domain| below(&name, domain));
        if let Some(bucket) = buckets.min_by_key(|bucket| bucket.len()) {
            return Ok(Some(bucket.to_owned()));
        }
        if self.known.iter().any(|known| below(&name, known).is_some()) {
            let domain = name.split_once('.').unwrap_or_default().1;
            return Code::InvalidRequest.fail(format!(
                "the host name {name:.253} seems to contain a bucket; use path-style addresses, or start the gateway with \
                 --s3-domain {domain:.253}. If it is the gateway's own name, use --allow-host {name:.253}"
            ));
        }
        Ok(None)
    }

    pub(super) fn address_of(&self, request: &Parts) -> Result<Address> {
        let path = request.uri.path();
        let hosted = self.bucket_in(&request.headers)?;
        let (bucket, key) = match &hosted {
            Some(bucket) => split(&format!("/{bucket}{path}"))?,
            None => split(path)?,
        };
        Ok(Address {
            bucket,
            key,
            is_hosted: hosted.is_some(),
        })
    }
}

/// Returns the bucket and the key in an encoded path.
pub(super) fn split(path: &str) -> Result<(String, String)> {
    let Ok(decoded) = percent_decode_str(path).decode_utf8() else {
        return Code::InvalidArgument.fail("a key must be UTF-8");
    };
    let relative = decoded.strip_prefix('/').unwrap_or(&decoded);
    let (bucket, key) = relative.split_once('/').unwrap_or((relative, ""));
    Ok((bucket.to_owned(), key.to_owned()))
}

pub(super) fn lacks_bucket() -> Failure {
    Code::MethodNotAllowed.with(
        "the path must start with a bucket; use path-style addresses, or start the gateway with --s3-domain",
    )
}

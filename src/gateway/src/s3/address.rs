//! Finds the bucket and the key of a request, in its host name and its path.

use std::net::IpAddr;

use axum::http::HeaderMap;
use axum::http::request::Parts;
use percent_encoding::percent_decode_str;
use zephyrfs_server::http::{is_this_machine, name_in};
use zephyrfs_tls::Certificates;
use zephyrfs_tls::dns::HOME_DOMAINS;

use crate::failure::{Code, Failure, Result, log_refused_host};
use crate::files::text;

/// Like [`HOME_DOMAINS`], these are never the name of one machine, so the label before them is no bucket.
const TOP_DOMAINS: [&str; 7] = [
    "com",
    "containers.internal",
    "docker.internal",
    "example",
    "net",
    "org",
    "test",
];

/// The names of the S3 API.
pub(crate) struct S3Hosts {
    /// Each name below one of these is a bucket.
    domains: Vec<String>,
    /// Other names of this gateway.
    known: Vec<String>,
    /// They name the gateway too.
    pub(crate) certificates: Option<Certificates>,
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

/// Returns false if a name cannot consist of a bucket and the host name of an endpoint.
fn may_have_bucket(name: &str) -> bool {
    let Some((first, rest)) = name.split_once('.') else {
        return false;
    };
    let is_address = name.trim_matches(['[', ']']).parse::<IpAddr>().is_ok();
    // `s3` is too short for a bucket. With more labels, it could begin one that has dots.
    let is_s3_of_domain = first == "s3" && rest.split('.').count() <= 2;
    let is_kubernetes_service = name.split('.').nth(2) == Some("svc");
    let is_in_tailnet = below(rest, "ts.net").is_some_and(|tailnet| !tailnet.contains('.'));
    let is_in_top_domain = TOP_DOMAINS.contains(&rest) || HOME_DOMAINS.contains(&rest);
    !(is_address || is_in_tailnet || is_s3_of_domain || is_kubernetes_service || is_in_top_domain)
}

impl S3Hosts {
    pub(crate) fn new(domains: &[String], other_names: &[String]) -> Self {
        let others = other_names.iter().filter_map(|name| name_in(name.trim()));
        Self {
            domains: domains.to_vec(),
            known: others.chain(["localhost".to_owned()]).collect(),
            certificates: None,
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

    /// Returns true if the certificate names this host, and nothing suggests that it is meant for a bucket there: neither a
    /// wildcard, nor a shorter name.
    fn is_certified(&self, name: &str) -> bool {
        let (Some(certificates), Some((_, parent))) = (&self.certificates, name.split_once('.')) else {
            return false;
        };
        let mut ancestors = name.match_indices('.').map(|(dot, _)| &name[dot + 1..]);
        certificates.is_for(name)
            && !certificates.is_for(&format!("any-other-bucket.{parent}"))
            && !ancestors.any(|ancestor| certificates.is_for(ancestor))
    }

    /// Returns the bucket in the host name. A name that has one is refused without a domain, because the first folder of the key
    /// would be taken for the bucket. If `is_strict`, so is a name that may have one.
    ///
    /// Whether such a bucket exists proves nothing: a client with a misspelled bucket must not write into another one.
    fn bucket_in(&self, headers: &HeaderMap, is_strict: bool) -> Result<Option<String>> {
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
        let is_below_known = self.known.iter().any(|known| below(&name, known).is_some());
        let is_doubtful = || may_have_bucket(&name) && !is_this_machine(&name) && !self.is_certified(&name);
        if is_below_known || (is_strict && is_doubtful()) {
            let domain = name.split_once('.').unwrap_or_default().1;
            let remedy = format!(
                "the gateway cannot tell if the host name {name:.253} contains a bucket; start it with --s3-domain \
                 (GATEWAY_S3_DOMAINS) and the host name of the client's endpoint: {name:.253} if buckets are in paths, or \
                 {domain:.253} if they are in host names"
            );
            log_refused_host(&remedy);
            return Code::InvalidRequest.fail(remedy);
        }
        Ok(None)
    }

    /// Returns the target of a signed request.
    pub(super) fn address_of(&self, request: &Parts) -> Result<Address> {
        self.find_address(request, true)
    }

    /// Returns the target of a request that reads only what everybody may know. An unknown name counts as the gateway's own.
    pub(super) fn public_address_of(&self, request: &Parts) -> Result<Address> {
        self.find_address(request, false)
    }

    fn find_address(&self, request: &Parts, is_strict: bool) -> Result<Address> {
        let path = request.uri.path();
        let hosted = self.bucket_in(&request.headers, is_strict)?;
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

#[cfg(test)]
mod tests {
    use super::{Code, S3Hosts};
    use crate::testing::{headers, outcome};

    fn bucket_in(hosts: &S3Hosts, host: &str) -> Result<Option<String>, Code> {
        outcome(hosts.bucket_in(&headers(&[&format!("host: {host}")]), true))
    }

    #[test]
    fn name_that_may_contain_a_bucket_is_refused() {
        let hosts = S3Hosts::new(&[], &[]);
        for host in [
            "photos.s3.example:8071",
            "photos.hub.example.org",
            "my.photos.hub.example",
            "s3.backups.hub.example",
            "photos.gateway",
            "photos.localhost",
            "photos.nas.local",
            "photos.nas.fritz.box",
            "photos.nas.tail1234.ts.net",
            "photos.gateway.zephyrfs.svc",
            "files.example.org",
        ] {
            assert_eq!(bucket_in(&hosts, host), Err(Code::InvalidRequest), "{host}");
        }
    }

    #[test]
    fn name_that_cannot_contain_a_bucket_needs_no_option() {
        let hosts = S3Hosts::new(&[], &[]);
        for host in [
            "gateway:8071",
            "192.168.1.2:8071",
            "[::ffff:192.168.1.2]:8071",
            "nas.local",
            "nas.fritz.box",
            "nas.tail1234.ts.net",
            "host.docker.internal",
            "nas.home.arpa",
            "hub.example",
            "s3.example.de",
            "gateway.zephyrfs.svc.cluster.local.",
        ] {
            assert_eq!(bucket_in(&hosts, host), Ok(None), "{host}");
        }
    }

    #[test]
    fn domain_serves_both_kinds_of_addresses() {
        let hosts = S3Hosts::new(&["files.example.org".to_owned()], &[]);
        assert_eq!(bucket_in(&hosts, "files.example.org"), Ok(None));
        let bucket = bucket_in(&hosts, "my.photos.files.example.org");
        assert_eq!(bucket, Ok(Some("my.photos".to_owned())));
    }
}

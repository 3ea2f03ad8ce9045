//! Endpoints of the REST API: one URL per replica.

use std::fmt;
use std::str::FromStr;

use reqwest::Url;

const PREFIX: [&str; 2] = ["api", "v1"];

/// URL of a replica's REST API, without `/api/v1`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Endpoint(Url);

/// Endpoints in the order in which they are tried. Contains at least one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Endpoints(Vec<Endpoint>);

/// Error for text that is not a valid endpoint.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidEndpoint {
    /// The text is not a URL.
    #[error("`{0}` is not a URL such as http://127.0.0.1:8090")]
    NotAUrl(String),
    /// The scheme is unknown.
    #[error("`{0}` must start with http:// or https://")]
    UnsupportedScheme(String),
    /// The URL has a user, a query or a fragment.
    #[error(
        "an endpoint must consist of host, port and optional path, without user, password, query or fragment"
    )]
    UnsupportedPart,
}

impl Endpoint {
    /// Returns the URL of a resource of the API. Segments must not be empty, `.` or `..`.
    pub(crate) fn resource(&self, segments: &[&str], query: &[(&'static str, String)]) -> Url {
        let mut url = self.0.clone();
        // Always succeeds: only URLs without a host have no segments.
        if let Ok(mut path) = url.path_segments_mut() {
            path.pop_if_empty().extend(PREFIX).extend(segments);
        }
        if !query.is_empty() {
            url.query_pairs_mut().extend_pairs(query);
        }
        url
    }
}

impl Endpoint {
    fn is_encrypted(&self) -> bool {
        self.0.scheme() == "https"
    }
}

impl FromStr for Endpoint {
    type Err = InvalidEndpoint;

    fn from_str(text: &str) -> Result<Self, InvalidEndpoint> {
        let with_scheme = if text.contains("://") {
            text.to_owned()
        } else {
            format!("http://{text}")
        };
        let url = Url::parse(&with_scheme).map_err(|_| InvalidEndpoint::NotAUrl(text.to_owned()))?;
        if !matches!(url.scheme(), "http" | "https") {
            return Err(InvalidEndpoint::UnsupportedScheme(text.to_owned()));
        }
        let has_user = !url.username().is_empty() || url.password().is_some();
        if has_user || url.query().is_some() || url.fragment().is_some() {
            return Err(InvalidEndpoint::UnsupportedPart);
        }
        Ok(Self(url))
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = self.0.as_str().trim_end_matches('/');
        match self.0.port() {
            Some(_) => f.write_str(text),
            // The usual port is part of no URL, but it explains why a connection fails.
            None => {
                let host = self.0.host_str().unwrap_or_default();
                let path = self.0.path().trim_end_matches('/');
                let (scheme, port) = if self.is_encrypted() {
                    ("https", 443)
                } else {
                    ("http", 80)
                };
                write!(f, "{scheme}://{host}:{port}{path}")
            }
        }
    }
}

impl Endpoints {
    /// Returns the host of each endpoint.
    pub fn hosts(&self) -> impl Iterator<Item = String> {
        self.0
            .iter()
            .filter_map(|endpoint| endpoint.resource(&[], &[]).host_str().map(str::to_owned))
    }

    /// Returns the URLs, without a final slash.
    pub fn urls(&self) -> impl Iterator<Item = String> {
        self.0
            .iter()
            .map(|endpoint| endpoint.0.as_str().trim_end_matches('/').to_owned())
    }

    pub(crate) fn as_slice(&self) -> &[Endpoint] {
        &self.0
    }

    /// Returns true if any of them uses TLS.
    pub(crate) fn need_tls(&self) -> bool {
        self.0.iter().any(Endpoint::is_encrypted)
    }

    pub(crate) fn count(&self) -> u32 {
        u32::try_from(self.0.len()).unwrap_or(u32::MAX)
    }
}

impl FromStr for Endpoints {
    type Err = InvalidEndpoint;

    fn from_str(text: &str) -> Result<Self, InvalidEndpoint> {
        let items = text.split(',').map(str::trim).filter(|item| !item.is_empty());
        let endpoints = items.map(str::parse).collect::<Result<Vec<_>, _>>()?;
        if endpoints.is_empty() {
            return Err(InvalidEndpoint::NotAUrl(text.to_owned()));
        }
        Ok(Self(endpoints))
    }
}

#[cfg(test)]
mod tests {
    use super::{Endpoint, Endpoints, InvalidEndpoint};

    fn resource(endpoint: &str, segments: &[&str], query: &[(&'static str, String)]) -> String {
        endpoint
            .parse::<Endpoint>()
            .unwrap()
            .resource(segments, query)
            .to_string()
    }

    #[test]
    fn special_characters_in_ids_are_escaped() {
        assert_eq!(
            resource("http://h:8090", &["nodes", "a/b?c#d%2e ü"], &[]),
            "http://h:8090/api/v1/nodes/a%2Fb%3Fc%23d%252e%20%C3%BC"
        );
        assert_eq!(
            resource("http://h:8090", &["nodes", "%2e%2e"], &[]),
            "http://h:8090/api/v1/nodes/%252e%252e"
        );
    }

    #[test]
    fn path_of_the_endpoint_precedes_the_api_prefix() {
        for endpoint in ["http://h/gateway", "http://h/gateway/"] {
            assert_eq!(
                resource(endpoint, &["cluster"], &[]),
                "http://h/gateway/api/v1/cluster"
            );
        }
    }

    #[test]
    fn special_characters_in_queries_are_escaped() {
        assert_eq!(
            resource("http://h", &["files"], &[("page_token", "a&b=c".to_owned())]),
            "http://h/api/v1/files?page_token=a%26b%3Dc"
        );
    }

    #[test]
    fn endpoint_list_may_contain_spaces_and_omit_the_scheme() {
        let endpoints: Endpoints = "http://a:1, b:2,,http://[::1]:3/".parse().unwrap();
        let shown: Vec<_> = endpoints.as_slice().iter().map(ToString::to_string).collect();
        assert_eq!(shown, ["http://a:1", "http://b:2", "http://[::1]:3"]);
    }

    #[test]
    fn port_is_always_named() {
        let shown = |text: &str| text.parse::<Endpoint>().unwrap().to_string();
        assert_eq!(shown("localhost"), "http://localhost:80");
        assert_eq!(shown("replica:80"), "http://replica:80");
        assert_eq!(shown("http://proxy/zephyrfs/"), "http://proxy:80/zephyrfs");
        assert_eq!(shown("https://proxy/"), "https://proxy:443");
    }

    #[test]
    fn invalid_endpoints_are_rejected() {
        for text in ["", " , ", "http://", "http://a:99999", "a b"] {
            let result = text.parse::<Endpoints>();
            assert!(
                matches!(result, Err(InvalidEndpoint::NotAUrl(_))),
                "{text:?}: {result:?}"
            );
        }
        for text in ["ftp://a", "ws://a:1"] {
            assert_eq!(
                text.parse::<Endpoints>(),
                Err(InvalidEndpoint::UnsupportedScheme(text.to_owned()))
            );
        }
        for text in ["http://u:p@a", "http://a/?b=c", "http://a/#d"] {
            assert_eq!(text.parse::<Endpoints>(), Err(InvalidEndpoint::UnsupportedPart));
        }
    }
}

//! Coordinator endpoints as given on the command line.

use std::fmt;
use std::str::FromStr;

use tonic::transport::Uri;

/// A URI of the form `http://host:port` or `https://host:port`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EndpointUri(Uri);

/// Reason why an endpoint is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EndpointError {
    /// The text is not a URI with a host.
    #[error("invalid URI {0:?}; expected http://host:port")]
    Malformed(String),
    /// The scheme is neither `http` nor `https`.
    #[error("unsupported scheme in {0:?}; expected http://host:port or https://host:port")]
    Scheme(String),
    /// The URI has a path or a query.
    #[error("unexpected path or query in {0:?}; expected http://host:port")]
    Path(String),
}

impl FromStr for EndpointUri {
    type Err = EndpointError;

    fn from_str(text: &str) -> Result<Self, EndpointError> {
        let malformed = || EndpointError::Malformed(text.to_owned());
        // `host:port` alone would be parsed as a URI without a scheme.
        let full = if text.contains("://") {
            text.to_owned()
        } else {
            format!("http://{text}")
        };
        let uri: Uri = full.parse().map_err(|_| malformed())?;
        if !matches!(uri.scheme_str(), Some("http" | "https")) {
            return Err(EndpointError::Scheme(text.to_owned()));
        }
        if uri.host().is_none_or(str::is_empty) {
            return Err(malformed());
        }
        if uri.path() != "/" || uri.query().is_some() {
            return Err(EndpointError::Path(text.to_owned()));
        }
        Ok(EndpointUri(uri))
    }
}

impl EndpointUri {
    /// Returns true if connections are encrypted.
    #[must_use]
    pub fn is_encrypted(&self) -> bool {
        self.0.scheme_str() == Some("https")
    }

    /// Returns the URI for opening connections.
    #[must_use]
    pub fn uri(&self) -> Uri {
        self.0.clone()
    }
}

impl fmt::Display for EndpointUri {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = self.0.to_string();
        formatter.write_str(text.trim_end_matches('/'))
    }
}

#[cfg(test)]
mod tests {
    use super::{EndpointError, EndpointUri};

    #[test]
    fn scheme_is_optional() {
        for text in [
            "http://coordinator:8080",
            "coordinator:8080",
            "http://coordinator:8080/",
        ] {
            let endpoint: EndpointUri = text.parse().unwrap();
            assert_eq!(endpoint.to_string(), "http://coordinator:8080");
            assert!(!endpoint.is_encrypted());
        }
        let encrypted: EndpointUri = "https://coordinator:8080".parse().unwrap();
        assert!(encrypted.is_encrypted());
    }

    #[test]
    fn unsupported_endpoints_are_rejected() {
        let parse = |text: &str| text.parse::<EndpointUri>();
        assert!(matches!(
            parse("ftp://coordinator:8080"),
            Err(EndpointError::Scheme(_))
        ));
        assert!(matches!(
            parse("http://coordinator:8080/api"),
            Err(EndpointError::Path(_))
        ));
        assert!(matches!(parse("http://"), Err(EndpointError::Malformed(_))));
        assert!(matches!(parse(""), Err(EndpointError::Malformed(_))));
    }
}

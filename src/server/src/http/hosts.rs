//! Protection against DNS rebinding.
//!
//! A web page can point its own host name at 127.0.0.1. The browser then treats a server on that address as the page's own,
//! and CORS does not apply. Only the `Host` header reveals this, because it still has the page's name.

use std::net::IpAddr;
use std::sync::Arc;

use axum::http::uri::Authority;
use axum::http::{HeaderMap, header};

/// The host names under which a server without authentication answers. The default allows all names.
#[derive(Debug, Clone, Default)]
pub struct AllowedHosts(Option<Arc<[String]>>);

/// A host name that is not allowed.
#[derive(Debug, PartialEq, Eq)]
pub struct ForeignHost(pub String);

impl AllowedHosts {
    /// Allows these names, `localhost` and all IP addresses. The name `*` allows all names.
    pub fn only(names: &[String]) -> Self {
        if names.iter().any(|name| name == "*") {
            return Self::default();
        }
        Self(Some(
            names.iter().filter_map(|name| name_in(name.trim())).collect(),
        ))
    }

    /// Checks the `Host` header of a request. Browsers always send one.
    ///
    /// # Errors
    /// [`ForeignHost`].
    pub fn check(&self, headers: &HeaderMap) -> Result<(), ForeignHost> {
        let (Some(allowed), Some(host)) = (&self.0, headers.get(header::HOST)) else {
            return Ok(());
        };
        let host = String::from_utf8_lossy(host.as_bytes());
        match name_in(&host) {
            Some(name) if is_localhost(&name) || address_in(&name).is_some() => Ok(()),
            Some(name) if allowed.contains(&name) => Ok(()),
            Some(name) => Err(ForeignHost(name)),
            None => Err(ForeignHost(host.into_owned())),
        }
    }

    /// Returns true if a web page with this origin comes from this machine or from an allowed name. Other IP addresses do not
    /// count, because anyone can serve a page from one.
    pub fn includes_origin(&self, origin: &str) -> bool {
        let Some(allowed) = &self.0 else {
            return true;
        };
        let name = origin.split_once("://").and_then(|(_, host)| name_in(host));
        name.is_some_and(|name| {
            let is_loopback = address_in(&name).is_some_and(|address| address.is_loopback());
            is_loopback || is_localhost(&name) || allowed.contains(&name)
        })
    }
}

/// Returns the name in `NAME` or `NAME:PORT`, in lower case and without a final dot.
pub fn name_in(host: &str) -> Option<String> {
    let authority: Authority = host.parse().ok()?;
    Some(authority.host().trim_end_matches('.').to_ascii_lowercase())
}

fn address_in(name: &str) -> Option<IpAddr> {
    name.trim_matches(['[', ']']).parse().ok()
}

/// Names below `localhost` cannot be registered.
fn is_localhost(name: &str) -> bool {
    name == "localhost" || name.ends_with(".localhost")
}

#[cfg(test)]
mod tests {
    use axum::http::{HeaderMap, header};

    use super::AllowedHosts;

    fn allows(hosts: &AllowedHosts, host: &str) -> bool {
        let headers = HeaderMap::from_iter([(header::HOST, host.parse().unwrap())]);
        hosts.check(&headers).is_ok()
    }

    #[test]
    fn only_listed_names_localhost_and_addresses_are_allowed() {
        let hosts = AllowedHosts::only(&["Files.example".to_owned(), String::new()]);
        for host in [
            "files.example",
            "FILES.example.:80",
            "localhost:1",
            "a.localhost",
            "10.0.0.1",
            "[::1]:80",
        ] {
            assert!(allows(&hosts, host), "{host}");
        }
        for host in [
            "other.example",
            "a.files.example",
            "localhost.example",
            "127.0.0.1.example",
            "",
            "a b",
        ] {
            assert!(!allows(&hosts, host), "{host}");
            assert!(allows(&AllowedHosts::default(), host), "{host}");
            assert!(allows(&AllowedHosts::only(&["*".to_owned()]), host), "{host}");
        }
    }

    #[test]
    fn pages_count_only_from_this_machine_and_listed_names() {
        let hosts = AllowedHosts::only(&["files.example".to_owned()]);
        for origin in [
            "http://localhost:3000",
            "http://127.0.0.1",
            "https://files.example",
        ] {
            assert!(hosts.includes_origin(origin), "{origin}");
        }
        for origin in ["https://other.example", "http://192.0.2.1", "null"] {
            assert!(!hosts.includes_origin(origin), "{origin}");
        }
    }
}

//! Protection against DNS rebinding.
//!
//! A web page can point its own host name at 127.0.0.1. The browser then treats a server on that address as the page's own,
//! and CORS does not apply. Only the `Host` header reveals this, because it still has the page's name.

use std::net::IpAddr;
use std::sync::{Arc, LazyLock};

use axum::http::uri::Authority;
use axum::http::{HeaderMap, header};

use super::browsers::is_browser;

static HOST_NAME: LazyLock<String> =
    LazyLock::new(|| gethostname::gethostname().to_string_lossy().to_ascii_lowercase());

/// The host names under which a server without authentication answers, besides `localhost` and IP addresses.
#[derive(Debug, Clone, Default)]
pub enum AllowedHosts {
    /// Browsers may use the name of this machine, and other programs any name.
    #[default]
    Unlisted,
    /// These names, for all callers. A list that is not empty includes the name of this machine.
    Listed(Arc<[String]>),
    /// All names.
    All,
}

/// A host name that is not allowed.
#[derive(Debug, PartialEq, Eq)]
pub struct ForeignHost(pub String);

impl AllowedHosts {
    /// Allows these names, `localhost` and all IP addresses. The name `*` allows all names.
    pub fn only(names: &[String]) -> Self {
        if names.iter().any(|name| name == "*") {
            return Self::All;
        }
        Self::Listed(names.iter().filter_map(|name| name_in(name.trim())).collect())
    }

    /// Checks the `Host` header of a request. Browsers always send one.
    ///
    /// # Errors
    /// [`ForeignHost`].
    pub fn check(&self, headers: &HeaderMap) -> Result<(), ForeignHost> {
        let is_checked = match self {
            Self::Unlisted => is_browser(headers),
            Self::Listed(_) => true,
            Self::All => false,
        };
        let Some(host) = headers.get(header::HOST).filter(|_| is_checked) else {
            return Ok(());
        };
        let host = String::from_utf8_lossy(host.as_bytes());
        match name_in(&host) {
            Some(name) if is_localhost(&name) || address_in(&name).is_some() => Ok(()),
            Some(name) if self.has_name(&name) => Ok(()),
            Some(name) => Err(ForeignHost(name)),
            None => Err(ForeignHost(host.into_owned())),
        }
    }

    fn has_name(&self, name: &str) -> bool {
        match self {
            Self::Unlisted => is_this_machine(name),
            // Adding a name must not take away one that has worked without a list.
            Self::Listed(names) => {
                names.iter().any(|listed| listed == name) || (!names.is_empty() && is_this_machine(name))
            }
            Self::All => true,
        }
    }

    /// Returns false if there is a list, and a web page with this origin comes neither from this machine nor from a listed name.
    /// Other IP addresses do not count, because anyone can serve a page from one.
    pub fn includes_origin(&self, origin: &str) -> bool {
        let Self::Listed(allowed) = self else {
            return true;
        };
        let name = origin.split_once("://").and_then(|(_, host)| name_in(host));
        name.is_some_and(|name| {
            let is_loopback = address_in(&name).is_some_and(|address| address.is_loopback());
            is_loopback || is_localhost(&name) || allowed.contains(&name)
        })
    }
}

/// Returns true for `localhost`, and for the host name of this machine, also with `.local`. The name must be in lower case.
pub fn is_this_machine(name: &str) -> bool {
    name == "localhost" || name == *HOST_NAME || name.strip_suffix(".local") == Some(HOST_NAME.as_str())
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
            super::HOST_NAME.as_str(),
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
            assert!(allows(&AllowedHosts::All, host), "{host}");
            assert!(allows(&AllowedHosts::only(&["*".to_owned()]), host), "{host}");
        }
    }

    #[test]
    fn without_a_list_only_browsers_need_a_known_name() {
        let allows = |host: &str, others: &[(&'static str, &str)]| {
            let mut headers = HeaderMap::from_iter([(header::HOST, host.parse().unwrap())]);
            for (name, value) in others {
                headers.insert(*name, value.parse().unwrap());
            }
            AllowedHosts::default().check(&headers).is_ok()
        };
        let programs: [&[_]; 5] = [
            &[
                ("user-agent", "VLC/3.0.20 LibVLC/3.0.20"),
                ("accept-language", "en_US"),
            ],
            &[],
            &[
                ("user-agent", "python-requests/2"),
                ("accept-encoding", "gzip, deflate"),
            ],
            &[("user-agent", "Mozilla/5.0 (Windows NT 10.0) PowerShell/7")],
            &[("accept-language", "*"), ("sec-fetch-mode", "cors")],
        ];
        for program in programs {
            assert!(allows("coordinator.zephyrfs.svc:8090", program), "{program:?}");
        }
        let pages: [&[_]; 6] = [
            &[
                ("user-agent", "LibVLC/3"),
                ("accept-language", "en"),
                ("accept-encoding", "identity"),
            ],
            &[(
                "user-agent",
                "Mozilla/5.0 (X11) AppleWebKit/537 (KHTML, like Gecko)",
            )],
            &[("user-agent", "node"), ("accept-language", "*")],
            &[("accept-language", "")],
            &[("origin", "http://rebound.example:8090")],
            &[("sec-fetch-site", "same-origin"), ("sec-fetch-mode", "cors")],
        ];
        for page in pages {
            assert!(!allows("rebound.example:8090", page), "{page:?}");
            for own in ["localhost:8090", "192.168.1.2", super::HOST_NAME.as_str()] {
                assert!(allows(own, page), "{own} {page:?}");
            }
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

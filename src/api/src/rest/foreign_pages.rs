//! Refuses requests from web pages of foreign origins.
//!
//! CORS only hides responses from such pages. A form or a simple request still arrives, with the network access of the
//! person who has the page open.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::{HeaderMap, Method, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use zephyrfs_server::http::AllowedHosts;

use super::api_error::ApiError;
use super::cors::allows_all;

/// Set by browsers, but only for HTTPS and localhost. Pages cannot change it.
const FETCH_SITE: &str = "sec-fetch-site";

/// The web pages that may use the API.
#[derive(Clone, Debug)]
pub(super) struct Pages {
    writers: Writers,
    /// Narrows the origin `*`. Otherwise a foreign page would need no host name: it could call 127.0.0.1 directly.
    hosts: AllowedHosts,
}

impl Pages {
    pub(super) fn new(origins: &[String], need_credentials: bool, hosts: AllowedHosts) -> Self {
        Self {
            writers: Writers::new(origins, need_credentials),
            hosts: if allows_all(origins) {
                hosts
            } else {
                AllowedHosts::default()
            },
        }
    }

    /// Returns true if a page must neither read nor write.
    fn exclude(&self, headers: &HeaderMap) -> bool {
        let Some(origin) = headers.get(header::ORIGIN) else {
            return false;
        };
        let origin = origin.to_str().unwrap_or_default();
        !self.hosts.includes_origin(origin) && is_from_other_origin(headers)
    }
}

/// Origins whose pages may write.
#[derive(Clone, Debug)]
enum Writers {
    All,
    /// These, and pages of this server.
    Only(Arc<[String]>),
}

impl Writers {
    /// `["*"]` stands for all origins, but not if clients need credentials: browsers would add them to requests of every
    /// page.
    fn new(origins: &[String], need_credentials: bool) -> Self {
        match (allows_all(origins), need_credentials) {
            (true, false) => Self::All,
            (true, true) => Self::Only(Arc::default()),
            (false, _) => Self::Only(origins.into()),
        }
    }

    /// Returns true if a write with these headers comes from a page of another origin. Programs send no origin.
    fn exclude(&self, headers: &HeaderMap) -> bool {
        let Self::Only(origins) = self else {
            return false;
        };
        let origin = headers.get(header::ORIGIN);
        let is_listed = origin.is_some_and(|origin| origins.iter().any(|allowed| origin == allowed));
        !is_listed && is_from_other_origin(headers)
    }
}

/// Returns true if a request comes from a page that this server has not served.
fn is_from_other_origin(headers: &HeaderMap) -> bool {
    // Text that is no ASCII equals nothing below.
    let text = |name: &str| headers.get(name).map(|value| value.to_str().unwrap_or_default());
    if let Some(site) = text(FETCH_SITE) {
        return !matches!(site, "same-origin" | "none");
    }
    let host = text(header::HOST.as_str()).unwrap_or_default();
    let is_own = |origin: &str| {
        let origin_host = origin.split_once("://").map(|(_, host)| host);
        origin_host.is_some_and(|origin_host| origin_host.eq_ignore_ascii_case(host))
    };
    text(header::ORIGIN.as_str()).is_some_and(|origin| !is_own(origin))
}

/// Middleware that refuses requests from pages of foreign origins.
pub(super) async fn refuse_foreign_pages(
    State(pages): State<Pages>,
    request: Request,
    next: Next,
) -> Response {
    let is_read = matches!(*request.method(), Method::GET | Method::HEAD | Method::OPTIONS);
    let forbidden = if pages.exclude(request.headers()) {
        "use this coordinator, because http.allowed_hosts does not list their name"
    } else if !is_read && pages.writers.exclude(request.headers()) {
        "change data"
    } else {
        return next.run(request).await;
    };
    let origin = request.headers().get(header::ORIGIN);
    let origin = origin.map_or("another site".into(), |origin| {
        String::from_utf8_lossy(origin.as_bytes())
    });
    let details = format!(
        "web pages of {origin} must not {forbidden}; to allow it, add the origin to http.cors_origins"
    );
    ApiError::new(StatusCode::FORBIDDEN, "foreign origin", details).into_response()
}

#[cfg(test)]
mod tests {
    use axum::http::{HeaderMap, HeaderName, HeaderValue};

    use super::Writers;

    fn excluded(origins: &[&str], headers: &[(&'static str, &'static str)]) -> bool {
        let origins: Vec<String> = origins.iter().map(|&origin| origin.to_owned()).collect();
        let header = |&(name, value)| (HeaderName::from_static(name), HeaderValue::from_static(value));
        let headers: HeaderMap = headers.iter().map(header).collect();
        Writers::new(&origins, false).exclude(&headers)
    }

    #[test]
    fn only_pages_of_foreign_origins_are_excluded() {
        const HOST: (&str, &str) = ("host", "files.example:8090");
        let allowed = &["https://console.example"];
        for (headers, expected) in [
            // Programs, and pages of this server.
            (vec![HOST], false),
            (vec![HOST, ("origin", "http://files.example:8090")], false),
            (vec![HOST, ("origin", "http://FILES.example:8090")], false),
            (vec![HOST, ("origin", "https://console.example")], false),
            // A proxy changed the host.
            (
                vec![
                    ("host", "127.0.0.1:8090"),
                    ("origin", "https://files.example"),
                    ("sec-fetch-site", "same-origin"),
                ],
                false,
            ),
            (
                vec![
                    HOST,
                    ("origin", "https://console.example"),
                    ("sec-fetch-site", "cross-site"),
                ],
                false,
            ),
            (vec![HOST, ("origin", "http://files.example")], true),
            (vec![HOST, ("origin", "https://evil.example")], true),
            (vec![HOST, ("origin", "null")], true),
            (vec![HOST, ("origin", "")], true),
            (vec![("origin", "https://evil.example")], true),
            (vec![HOST, ("sec-fetch-site", "cross-site")], true),
            (vec![HOST, ("sec-fetch-site", "same-site")], true),
        ] {
            assert_eq!(excluded(allowed, &headers), expected, "{headers:?}");
            assert!(!excluded(&["*"], &headers), "{headers:?}");
        }
    }

    #[test]
    fn open_default_ends_when_clients_need_credentials() {
        let all = Writers::new(&["*".to_owned()], true);
        let headers = |origin: &'static str| -> HeaderMap {
            let header = |(name, value)| (HeaderName::from_static(name), HeaderValue::from_static(value));
            [("host", "files.example"), ("origin", origin)]
                .map(header)
                .into_iter()
                .collect()
        };
        assert!(all.exclude(&headers("https://other.example")));
        assert!(!all.exclude(&headers("https://files.example")), "its own pages");
    }
}

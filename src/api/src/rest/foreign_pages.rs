//! Refuses requests from web pages of foreign origins.
//!
//! CORS only hides responses from such pages. A form or a simple request still arrives, with the network access of the
//! person who has the page open.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::{HeaderMap, Method, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use zephyrfs_server::http::{AllowedHosts, is_from_other_origin, is_navigation};

use super::api_error::ApiError;
use super::cors::allows_all;

/// The web pages that may use the API, besides those of this server.
#[derive(Clone, Debug)]
pub(super) enum Pages {
    Listed(Arc<[String]>),
    /// The origin `*`. A list of host names narrows it, because a foreign page needs no name to call 127.0.0.1.
    All(AllowedHosts),
    /// The origin `*` while clients need credentials. Browsers would add a certificate to the writes of every page.
    AllReaders,
}

impl Pages {
    pub(super) fn new(origins: &[String], need_credentials: bool, hosts: AllowedHosts) -> Self {
        match (allows_all(origins), need_credentials) {
            (true, false) => Self::All(hosts),
            (true, true) => Self::AllReaders,
            (false, _) => Self::Listed(origins.into()),
        }
    }

    /// Returns what the page that has sent a request must not do; `None` if the request is allowed.
    fn forbid(&self, method: &Method, headers: &HeaderMap) -> Option<&'static str> {
        let is_read = matches!(*method, Method::GET | Method::HEAD | Method::OPTIONS);
        if !is_from_other_origin(headers) || (is_read && is_navigation(headers)) {
            return None;
        }
        let origin = headers.get(header::ORIGIN);
        let origin = origin.and_then(|origin| origin.to_str().ok()).unwrap_or_default();
        match self {
            Self::Listed(origins) if origins.iter().any(|listed| listed == origin) => None,
            Self::Listed(_) => Some("use this coordinator"),
            Self::All(hosts) if hosts.includes_origin(origin) => None,
            Self::All(_) => Some("use this coordinator, because http.allowed_hosts does not list their name"),
            Self::AllReaders if is_read => None,
            Self::AllReaders => Some("change data"),
        }
    }
}

/// Middleware that refuses requests from pages of foreign origins.
pub(super) async fn refuse_foreign_pages(
    State(pages): State<Pages>,
    request: Request,
    next: Next,
) -> Response {
    let Some(forbidden) = pages.forbid(request.method(), request.headers()) else {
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
    use axum::http::{HeaderMap, HeaderName, HeaderValue, Method};

    use super::{AllowedHosts, Pages};

    const HOST: (&str, &str) = ("host", "files.example:8090");

    fn pages(origin: &str, need_credentials: bool) -> Pages {
        Pages::new(&[origin.to_owned()], need_credentials, AllowedHosts::default())
    }

    fn excluded(pages: &Pages, method: &Method, headers: &[(&'static str, &'static str)]) -> bool {
        let header = |&(name, value)| (HeaderName::from_static(name), HeaderValue::from_static(value));
        let headers: HeaderMap = headers.iter().map(header).collect();
        pages.forbid(method, &headers).is_some()
    }

    #[test]
    fn only_pages_of_foreign_origins_are_excluded() {
        let listed = pages("https://console.example", false);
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
            for method in [Method::GET, Method::POST] {
                assert_eq!(
                    excluded(&listed, &method, &headers),
                    expected,
                    "{method} {headers:?}"
                );
                assert!(!excluded(&pages("*", false), &method, &headers), "{headers:?}");
            }
        }
    }

    #[test]
    fn foreign_page_may_link_to_the_status_page() {
        let listed = pages("https://console.example", false);
        let link = [
            HOST,
            ("sec-fetch-site", "cross-site"),
            ("sec-fetch-mode", "navigate"),
        ];
        assert!(!excluded(&listed, &Method::GET, &link));
        assert!(excluded(&listed, &Method::POST, &link));
    }

    #[test]
    fn all_origins_may_only_read_when_clients_need_credentials() {
        let all = pages("*", true);
        let foreign = [HOST, ("origin", "https://other.example")];
        assert!(excluded(&all, &Method::POST, &foreign));
        assert!(!excluded(&all, &Method::GET, &foreign));
        let own = [HOST, ("origin", "https://files.example:8090")];
        assert!(!excluded(&all, &Method::POST, &own));
    }
}

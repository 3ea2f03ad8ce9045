//! Recognizes the requests of browsers, by the headers that a web page can neither remove nor forge.

use axum::http::{HeaderMap, header};

/// Browsers set both, but only for HTTPS and localhost.
const FETCH_SITE: &str = "sec-fetch-site";
const FETCH_MODE: &str = "sec-fetch-mode";

/// Text that is no ASCII counts as empty.
fn text<'h>(headers: &'h HeaderMap, name: &str) -> Option<&'h str> {
    headers.get(name).map(|value| value.to_str().unwrap_or_default())
}

/// Returns true if a browser may have sent a request.
///
/// When a page reads from its own origin over plain HTTP, only `Accept-Language` is certain: the page can change its value,
/// and in some browsers the `User-Agent`, but it cannot remove the header.
pub(super) fn is_browser(headers: &HeaderMap) -> bool {
    let agent = text(headers, header::USER_AGENT.as_str()).unwrap_or_default();
    if agent.contains("Gecko") || headers.contains_key(header::ORIGIN) || headers.contains_key(FETCH_SITE) {
        return true;
    }
    // A page that poses as VLC cannot remove `Accept-Encoding`.
    if agent.contains("LibVLC") && !headers.contains_key(header::ACCEPT_ENCODING) {
        return false;
    }
    // Node.js sends a language too. It also sends the mode without the site, which no browser does.
    headers.contains_key(header::ACCEPT_LANGUAGE) && !headers.contains_key(FETCH_MODE)
}

/// Returns true if a request comes from a page that this server has not served.
pub fn is_from_other_origin(headers: &HeaderMap) -> bool {
    if let Some(site) = text(headers, FETCH_SITE) {
        return !matches!(site, "same-origin" | "none");
    }
    let host = text(headers, header::HOST.as_str()).unwrap_or_default();
    let is_own = |origin: &str| {
        let origin_host = origin.split_once("://").map(|(_, host)| host);
        origin_host.is_some_and(|origin_host| origin_host.eq_ignore_ascii_case(host))
    };
    text(headers, header::ORIGIN.as_str()).is_some_and(|origin| !is_own(origin))
}

/// Returns true if a browser follows a link. The page with the link does not see the response. Forms that post have an origin.
pub fn is_navigation(headers: &HeaderMap) -> bool {
    text(headers, FETCH_MODE) == Some("navigate") && !headers.contains_key(header::ORIGIN)
}

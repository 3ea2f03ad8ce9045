//! Decides if a client gets the page or JSON.

use axum::http::{HeaderMap, header};
use headers_accept::Accept;
use mediatype::MediaType;
use mediatype::names::{APPLICATION, HTML, JSON, TEXT};

const PAGE: MediaType<'static> = MediaType::new(TEXT, HTML);

/// By preference. Programs that accept everything get JSON.
const AVAILABLE: [MediaType<'static>; 2] = [MediaType::new(APPLICATION, JSON), PAGE];

/// Returns true if a client prefers HTML to JSON.
pub(in crate::rest) fn prefers_page(headers: &HeaderMap) -> bool {
    let values = headers.get_all(header::ACCEPT).iter();
    let values: Vec<&str> = values.filter_map(|value| value.to_str().ok()).collect();
    let accept = values.join(",").parse::<Accept>();
    accept.is_ok_and(|accept| accept.negotiate(&AVAILABLE) == Some(&PAGE))
}

#[cfg(test)]
mod tests {
    use axum::http::{HeaderMap, header};

    use super::prefers_page;

    #[test]
    fn only_clients_that_prefer_html_get_the_page() {
        for (accept, expected) in [
            (vec![], false),
            (vec![""], false),
            (vec!["*/*"], false),
            (vec!["application/json"], false),
            (vec!["application/json, text/plain, */*"], false),
            (vec!["application/json;q=0.9, text/html;q=0.8"], false),
            (vec!["text/html;q=0, */*"], false),
            (vec!["nonsense"], false),
            (
                vec!["text/html,application/xhtml+xml,application/xml;q=0.9,image/avif,*/*;q=0.8"],
                true,
            ),
            (vec!["text/html, application/json;q=0.9"], true),
            (vec!["application/json;q=0.5", "text/html"], true),
            (vec!["text/html, application/json"], true),
            (vec!["TEXT/HTML"], true),
        ] {
            let mut headers = HeaderMap::new();
            for value in &accept {
                headers.append(header::ACCEPT, value.parse().unwrap());
            }
            assert_eq!(prefers_page(&headers), expected, "{accept:?}");
        }
    }
}

//! The status page, which browsers get at `/`. It consists of static files and reads everything else from the API.

mod accept;
mod files;

use axum::Router;
use axum::extract::Path;
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode, Uri, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;

pub(super) use accept::prefers_page;
use files::{File, START};

use super::fallback::unknown_route;

/// Headers of all files. The page loads nothing from other servers, and other pages must not show it in a frame.
const PROTECTION: [(HeaderName, HeaderValue); 5] = [
    (
        header::CONTENT_SECURITY_POLICY,
        HeaderValue::from_static(
            "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
             base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; \
             trusted-types lit-html",
        ),
    ),
    (
        header::X_CONTENT_TYPE_OPTIONS,
        HeaderValue::from_static("nosniff"),
    ),
    (header::X_FRAME_OPTIONS, HeaderValue::from_static("DENY")),
    (header::REFERRER_POLICY, HeaderValue::from_static("no-referrer")),
    // Browsers ask with the ETag whether a file has changed.
    (header::CACHE_CONTROL, HeaderValue::from_static("no-cache")),
];

/// Returns the routes of all files except the page itself. They need no permission.
pub(super) fn routes() -> Router {
    Router::new().route("/page/{*name}", get(serve))
}

/// Returns the page itself.
pub(super) fn start(request: &HeaderMap) -> Response {
    respond(&START, request)
}

async fn serve(Path(name): Path<String>, uri: Uri, headers: HeaderMap) -> Response {
    match File::find(&name) {
        Some(file) => respond(&file, &headers),
        None => unknown_route(uri).await.into_response(),
    }
}

fn respond(file: &File, request: &HeaderMap) -> Response {
    let tag = format!("\"{}\"", blake3::hash(file.content.as_bytes()).to_hex());
    let known = request.get(header::IF_NONE_MATCH);
    let known = known.and_then(|tags| tags.to_str().ok()).unwrap_or_default();
    // A proxy that compresses responses makes the tag weak.
    let is_known = known
        .split(',')
        .any(|known| known.trim().trim_start_matches("W/") == tag);
    let tag = [(header::ETAG, tag)];
    if is_known {
        return (StatusCode::NOT_MODIFIED, PROTECTION, tag).into_response();
    }
    let content_type = [(header::CONTENT_TYPE, file.content_type())];
    (PROTECTION, tag, content_type, file.content).into_response()
}

#[cfg(test)]
mod tests {
    use axum::http::{HeaderMap, StatusCode, header};

    use super::start;

    #[test]
    fn unchanged_file_is_not_sent_again() {
        let mut headers = HeaderMap::new();
        let first = start(&headers);
        assert_eq!(first.status(), StatusCode::OK);
        let tag = first.headers()[header::ETAG].to_str().unwrap().to_owned();
        for (known, expected) in [
            (tag.clone(), StatusCode::NOT_MODIFIED),
            (format!("\"other\", W/{tag}"), StatusCode::NOT_MODIFIED),
            ("\"other\"".to_owned(), StatusCode::OK),
        ] {
            headers.insert(header::IF_NONE_MATCH, known.parse().unwrap());
            assert_eq!(start(&headers).status(), expected, "{known}");
        }
    }
}

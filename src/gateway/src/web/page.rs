//! The files of the file manager and of the page of a link, which are part of the program.

use std::sync::Arc;

use axum::Router;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse as _, Redirect, Response};
use axum::routing::get;
use zephyrfs_server::page::SHARED_FILES;

use crate::failure::Result;
use crate::files::Conditions;
use crate::gateway::Gateway;

/// Without a policy for trusted types, the page cannot turn any text into markup.
const HEADERS: [(&str, &str); 4] = [
    (
        "content-security-policy",
        "default-src 'self'; object-src 'none'; worker-src 'none'; base-uri 'none'; form-action 'self'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'",
    ),
    ("x-content-type-options", "nosniff"),
    ("referrer-policy", "no-referrer"),
    ("cache-control", "no-cache"),
];

macro_rules! files {
    ($($name:literal),*) => {
        [$(($name, include_str!(concat!("static/", $name)))),*]
    };
}

pub(super) fn router() -> Router<Arc<Gateway>> {
    let own = files!(
        "account.js",
        "actions.js",
        "api.js",
        "batches.js",
        "changes.js",
        "clashes.js",
        "downloads.js",
        "dragging.js",
        "files.css",
        "health.js",
        "history.js",
        "link.js",
        "listing.js",
        "main.js",
        "names.js",
        "parts.js",
        "place.js",
        "previews.js",
        "sharing.js",
        "transfer.js",
        "uploads.js",
        "viewer.js"
    );
    let parts = own.into_iter().chain(SHARED_FILES);
    let parts = parts.map(|(name, content)| (format!("/page/{name}"), content));
    let mut router = Router::new().route("/status", get(status));
    for (path, content) in parts.chain([
        ("/".to_owned(), include_str!("static/index.html")),
        ("/link".to_owned(), include_str!("static/link.html")),
    ]) {
        let kind = mime_guess::from_path(&path).first_raw().unwrap_or("text/html");
        router = router.route(
            &path,
            get(async move |request: HeaderMap| respond(kind, content, &request)),
        );
    }
    router
}

/// A browser that has the file gets only a confirmation, which matters on a metered line.
fn respond(content_type: &'static str, content: &'static str, request: &HeaderMap) -> Result<Response> {
    let hash = blake3::hash(content.as_bytes()).to_hex();
    let tag = [("etag", format!("\"{hash}\""))];
    if !Conditions::of(request, "").check_read(&hash, 0)? {
        return Ok((StatusCode::NOT_MODIFIED, HEADERS, tag).into_response());
    }
    Ok((HEADERS, tag, [("content-type", content_type)], content).into_response())
}

async fn status(State(gateway): State<Arc<Gateway>>) -> Redirect {
    Redirect::temporary(&gateway.status_url)
}

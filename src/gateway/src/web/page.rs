//! The files of the file manager and of the page of a link, which are part of the program.

use std::sync::Arc;

use axum::Router;
use axum::extract::{Path, State};
use axum::http::HeaderMap;
use axum::response::{Redirect, Response};
use axum::routing::get;
use zephyrfs_server::page::{File, Page};
use zephyrfs_server::page_files;

use crate::failure::{Code, Result};
use crate::gateway::Gateway;

static PAGE: Page = Page {
    // For players, for the viewer of PDF, and for downloads.
    directives: "media-src 'self'; frame-src 'self'; form-action 'self'",
    files: page_files!(
        "static":
        "account.js",
        "actions.js",
        "api.js",
        "batches.js",
        "changes.js",
        "clashes.js",
        "devices.js",
        "dialogs.js",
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
        "unfinished.js",
        "uploads.js",
        "viewer.js",
    ),
};

pub(super) fn router() -> Router<Arc<Gateway>> {
    let document = |file: File| get(async move |request: HeaderMap| PAGE.send(file, &request));
    Router::new()
        .route("/", document(("index.html", include_str!("static/index.html"))))
        .route("/link", document(("link.html", include_str!("static/link.html"))))
        .route("/page/{*name}", get(serve))
        .route("/status", get(status))
}

async fn serve(Path(name): Path<String>, request: HeaderMap) -> Result<Response> {
    PAGE.respond(&name, &request)
        .ok_or_else(|| Code::NoSuchKey.with("the file manager has no such part"))
}

async fn status(State(gateway): State<Arc<Gateway>>) -> Redirect {
    Redirect::temporary(&gateway.status_url)
}

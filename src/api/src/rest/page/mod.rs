//! The status page, which browsers get at `/`. It consists of static files and reads everything else from the API.

mod accept;

use axum::Router;
use axum::extract::Path;
use axum::http::{HeaderMap, Uri};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use zephyrfs_server::page::Page;
use zephyrfs_server::page_files;

pub(super) use accept::prefers_page;

use super::fallback::unknown_route;

static PAGE: Page = Page {
    directives: "form-action 'none'",
    files: page_files!(
        "static":
        "actions.js",
        "api.js",
        "changes.js",
        "details.js",
        "dialogs.css",
        "health.js",
        "main.js",
        "narrow.css",
        "polling.js",
        "problems.js",
        "state.js",
        "views.css",
        "views/confirmation.js",
        "views/details.js",
        "views/events.js",
        "views/form.js",
        "views/node_map.js",
        "views/nodes.js",
        "views/page.js",
        "views/parts.js",
        "views/people.js",
        "views/policies.js",
        "views/repair.js",
        "views/replicas.js",
        "views/sign_in.js",
        "views/summary.js",
        "views/users.js",
    ),
};

/// Returns the routes of all files except the page itself. They need no permission.
pub(super) fn routes() -> Router {
    Router::new().route("/page/{*name}", get(serve))
}

/// Returns the page itself.
pub(super) fn start(request: &HeaderMap) -> Response {
    PAGE.send(("index.html", include_str!("static/index.html")), request)
}

async fn serve(Path(name): Path<String>, uri: Uri, headers: HeaderMap) -> Response {
    match PAGE.respond(&name, &headers) {
        Some(response) => response,
        None => unknown_route(uri).await.into_response(),
    }
}

//! Serves the page and the commands on loopback.
//!
//! Any local user may read the report. Orders need the key from the data directory, in a header that no web page can add.

use std::io;
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Request, State};
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::middleware::{Next, from_fn, from_fn_with_state};
use axum::response::{Html, IntoResponse as _, Response};
use axum::routing::{get, post};
use axum::{Json, Router};
use tokio::net::TcpListener;
use tokio::sync::{Mutex, watch};
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use zephyrfs_runtime::{Throttle, clock};
use zephyrfs_server::http::{self, AllowedHosts, ServerOptions};
use zephyrfs_server::program::block_in_place;
use zephyrfs_tls::write_whole;

use super::address_file::{ControlAddress, FILE};
use super::orders::Order;
use super::page;
use super::report::Report;
use crate::node::Node;
use crate::reach::Reach;

/// Headers with the secrets of a [`ControlAddress`].
pub(super) const KEY: &str = "control-key";
pub(super) const PROOF: &str = "control-proof";

const POLICY: &str = "default-src 'none'; style-src 'unsafe-inline'; img-src data:; frame-ancestors 'none'";
const MAX_CONNECTIONS: usize = 16;

/// Each report costs a call to the coordinator, so visitors of the page share one for this long.
const MAX_REPORT_AGE: Duration = Duration::from_secs(2);

/// Interval at which new disks get the file `control`.
const PUBLISH_INTERVAL: Duration = Duration::from_millis(250);

struct Control {
    node: Arc<Node>,
    address: ControlAddress,
    reach: watch::Receiver<Option<Reach>>,
    shown: Mutex<Option<(Instant, Report)>>,
}

impl Control {
    async fn report(&self) -> Report {
        let reach = self.reach.borrow().clone();
        Report::of(&self.node, reach).await
    }
}

/// Serves until `stop` is cancelled. The node also runs without its page.
pub(crate) async fn serve(
    node: Arc<Node>,
    port: u16,
    state_dir: Option<PathBuf>,
    reach: watch::Receiver<Option<Reach>>,
    stop: CancellationToken,
) {
    let (listener, port) = match bind(port).await {
        Ok(bound) => bound,
        Err(error) => {
            tracing::warn!(%error, "Cannot listen on loopback, so `store status` and the page do not work");
            return;
        }
    };
    let control = Arc::new(Control {
        node,
        address: ControlAddress::new(port),
        reach,
        shown: Mutex::default(),
    });
    if let Some(directory) = state_dir {
        let write = || {
            std::fs::create_dir_all(&directory)?;
            write_whole(&directory.join(FILE), &control.address.to_line(), 0o600)
        };
        if let Err(error) = block_in_place(write).await {
            tracing::warn!(%error, "Cannot write to the state directory, so `store status` needs a working disk");
        }
    }
    tracing::info!(url = control.address.url(), "Page for the node's owner ready");
    let app = Router::new()
        .route("/report", get(report))
        .route("/orders", post(order))
        .route_layer(from_fn_with_state(Arc::clone(&control), authenticate))
        .route("/", get(show))
        .layer(from_fn(keep_out_web_pages))
        .with_state(Arc::clone(&control));
    let options = ServerOptions {
        max_connections: MAX_CONNECTIONS,
        drain_timeout: Duration::from_secs(1),
        ..ServerOptions::named("page")
    };
    crate::beside(http::serve(listener, app, options, stop), publish(&control)).await;
}

/// Takes a free port if another node on this machine has the wanted one.
async fn bind(port: u16) -> io::Result<(TcpListener, u16)> {
    let listener = match TcpListener::bind((Ipv4Addr::LOCALHOST, port)).await {
        Ok(listener) => listener,
        Err(error) => {
            tracing::debug!(%error, port, "Cannot use the page's port; taking a free one");
            TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?
        }
    };
    let port = listener.local_addr()?.port();
    Ok((listener, port))
}

/// Writes the address to each disk once it is usable.
async fn publish(control: &Control) {
    let log_throttle = Throttle::new(Duration::from_hours(24));
    let mut published: Vec<PathBuf> = Vec::new();
    loop {
        let mut pause = PUBLISH_INTERVAL;
        for directory in control.node.disks().directories() {
            let root = directory.volume.root().to_owned();
            if !directory.is_usable() {
                published.retain(|other| *other != root);
                continue;
            }
            if published.contains(&root) {
                continue;
            }
            let (directory, line) = (Arc::clone(directory), control.address.to_line());
            let written = control
                .node
                .on_disks(move |_| directory.volume.write_note(FILE, 0, line.as_bytes()));
            match written.await.and_then(|written| Ok(written?)) {
                Ok(()) => published.push(root),
                Err(error) => {
                    pause = Duration::from_secs(10);
                    if log_throttle.allows(clock::now()) {
                        tracing::warn!(%error, "Cannot write the file `control`, so `store status` may not find this node");
                    }
                }
            }
        }
        sleep(pause).await;
    }
}

/// Refuses rebound host names, and whatever other sites request except by a link.
async fn keep_out_web_pages(request: Request, next: Next) -> Response {
    let headers = request.headers();
    let is = |name: &str, value: &str| headers.get(name).is_some_and(|found| found == value);
    let is_from_other_site = is("sec-fetch-site", "cross-site") || is("sec-fetch-site", "same-site");
    if AllowedHosts::only(&[]).check(headers).is_err()
        || headers.contains_key(header::ORIGIN)
        || (is_from_other_site && !is("sec-fetch-dest", "document"))
    {
        return (
            StatusCode::FORBIDDEN,
            "open this page as localhost or 127.0.0.1\n",
        )
            .into_response();
    }
    let protections = [
        (header::CONTENT_SECURITY_POLICY, POLICY),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::CACHE_CONTROL, "no-store"),
    ];
    (protections, next.run(request).await).into_response()
}

async fn authenticate(State(control): State<Arc<Control>>, request: Request, next: Next) -> Response {
    if !has_secret(request.headers(), KEY, &control.address.key) {
        return (
            StatusCode::FORBIDDEN,
            "use the commands of `store` as the node's user\n",
        )
            .into_response();
    }
    ([(PROOF, control.address.proof.clone())], next.run(request).await).into_response()
}

/// Compares in constant time, as hashes of BLAKE3 do.
pub(super) fn has_secret(headers: &HeaderMap, name: &str, secret: &str) -> bool {
    let shown = headers.get(name).map(HeaderValue::as_bytes);
    shown.is_some_and(|shown| blake3::hash(shown) == blake3::hash(secret.as_bytes()))
}

async fn show(State(control): State<Arc<Control>>) -> Html<String> {
    let mut shown = control.shown.lock().await;
    let (at, report) = match shown.take().filter(|(at, _)| at.elapsed() < MAX_REPORT_AGE) {
        Some(recent) => recent,
        None => {
            let report = control.report().await;
            (Instant::now(), report)
        }
    };
    let html = page::render(&report);
    *shown = Some((at, report));
    Html(html)
}

async fn report(State(control): State<Arc<Control>>) -> Json<Report> {
    Json(control.report().await)
}

async fn order(State(control): State<Arc<Control>>, Json(order): Json<Order>) -> (StatusCode, String) {
    match Box::pin(order.execute(&control.node)).await {
        Ok(message) => {
            tracing::info!(?order, "The coordinator has accepted the owner's request");
            (StatusCode::OK, message)
        }
        Err(error) => (StatusCode::CONFLICT, error.to_string()),
    }
}

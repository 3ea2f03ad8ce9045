//! Protects a node without credentials from web pages, and from callers on the internet.
//!
//! A coordinator decides about public addresses, because it knows the other nodes and `auth.trusted_networks`.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::middleware::{Next, from_fn_with_state};
use axum::response::Response;
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};
use tonic::Code;
use tonic::metadata::AsciiMetadataValue;
use zephyrfs_agent::Storage as _;
use zephyrfs_proto::coordinator as wire;
use zephyrfs_runtime::networks::is_nearby;
use zephyrfs_server::http::{AllowedHosts, is_from_other_origin, is_navigation};
use zephyrfs_tls::ClientInfo;

use super::error::ApiError;
use crate::node::Node;

/// Time for which an answer is used. An older one still counts while no coordinator answers.
const MAX_AGE: Duration = Duration::from_secs(10);

const MAX_ANSWERS: usize = 10_000;

const QUESTION_TIMEOUT: Duration = Duration::from_secs(3);

struct Outsiders {
    node: Arc<Node>,
    /// The owner has asked for `--access everybody`.
    admits_all_addresses: bool,
    /// The time of each answer, and whether the address is admitted.
    answers: Mutex<HashMap<IpAddr, (Instant, bool)>>,
}

/// Protects all routes of a node that asks for no tickets.
pub(crate) fn refuse_outsiders(app: Router, node: Arc<Node>, admits_all_addresses: bool) -> Router {
    let outsiders = Outsiders {
        node,
        admits_all_addresses,
        answers: Mutex::default(),
    };
    app.layer(from_fn_with_state(Arc::new(outsiders), check))
}

async fn check(
    State(outsiders): State<Arc<Outsiders>>,
    request: Request,
    next: Next,
) -> Result<Response, ApiError> {
    if matches!(request.uri().path(), "/health" | "/live" | "/ready") {
        return Ok(next.run(request).await);
    }
    let headers = request.headers();
    let is_foreign_page = is_from_other_origin(headers) && !is_navigation(headers);
    if is_foreign_page || AllowedHosts::Unlisted.check(headers).is_err() {
        return Err(ApiError::new(
            StatusCode::FORBIDDEN,
            "web pages must not use a storage node; in a browser, open it by its IP address",
        ));
    }
    let client = request.extensions().get::<ClientInfo>();
    let address = client.and_then(|client| client.address);
    if let Some(address) = address.map(|address| address.ip().to_canonical())
        && !outsiders.admits_all_addresses
        && !is_nearby(address)
    {
        Box::pin(outsiders.check_address(address)).await?;
    }
    Ok(next.run(request).await)
}

impl Outsiders {
    async fn check_address(&self, address: IpAddr) -> Result<(), ApiError> {
        let known = self.answers.lock().get(&address).copied();
        let mut is_admitted = known.map(|(_, is_admitted)| is_admitted);
        if known.is_none_or(|(at, _)| at.elapsed() >= MAX_AGE) {
            is_admitted = self.ask(address).await.or(is_admitted);
            if let Some(is_admitted) = is_admitted {
                self.remember(address, is_admitted);
            }
        }
        match is_admitted {
            Some(true) => Ok(()),
            Some(false) => Err(ApiError::new(
                StatusCode::FORBIDDEN,
                &format!(
                    "this node has no authentication, so it refuses the public address {address}; add the address to \
                     the coordinators' auth.trusted_networks, or start the node with --access everybody"
                ),
            )),
            None => Err(ApiError::new(
                StatusCode::SERVICE_UNAVAILABLE,
                "no coordinator could check this public address; try again",
            )),
        }
    }

    fn remember(&self, address: IpAddr, is_admitted: bool) {
        let mut answers = self.answers.lock();
        if answers.len() >= MAX_ANSWERS {
            answers.clear();
        }
        answers.insert(address, (Instant::now(), is_admitted));
    }

    /// Makes a read on behalf of the caller, which a coordinator refuses if it would refuse the caller. Returns `None` without
    /// an answer.
    async fn ask(&self, address: IpAddr) -> Option<bool> {
        let caller = AsciiMetadataValue::try_from(address.to_string()).ok()?;
        let question = wire::GetNodeRequest {
            node_id: self.node.id(),
        };
        let links = self.node.links();
        let asking = links.coordinators.call(question, |mut client, mut request| {
            request.metadata_mut().insert("x-forwarded-for", caller.clone());
            // It works without a quorum.
            request
                .metadata_mut()
                .insert("consistency", AsciiMetadataValue::from_static("local"));
            async move { client.get_node(request).await }
        });
        match timeout(QUESTION_TIMEOUT, asking).await {
            Ok(Ok(_)) => Some(true),
            Ok(Err(error)) if error.code() == Code::PermissionDenied => Some(false),
            failure => {
                tracing::debug!(?failure, %address, "Cannot check a public address");
                None
            }
        }
    }
}

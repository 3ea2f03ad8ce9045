//! Reaches the storage nodes through the replicas of a running cluster, for the dry run of a recovery.

use axum::http::Uri;
use futures::future::{LocalBoxFuture, join_all};
use zephyrfs_cli::display;
use zephyrfs_cli::exit::CliError;
use zephyrfs_client::Credentials;
use zephyrfs_client::agent::Links;
use zephyrfs_proto::coordinator as wire;
use zephyrfs_service::backups::Collector;

use super::recover::local;

const USER_AGENT: &str = concat!("zephyrfs-coordinator/", env!("CARGO_PKG_VERSION"));

/// Returns a future that passes the calls of nodes from these replicas to the collector, until all replicas have failed.
///
/// # Errors
/// `Local` if a URL or the credentials cannot be used.
pub(super) fn through_replicas<'c>(
    urls: &[String],
    credentials: &Credentials,
    collector: &'c Collector,
) -> Result<LocalBoxFuture<'c, CliError>, CliError> {
    let mut relays = Vec::new();
    for url in urls {
        let uri: Uri = url.parse().map_err(local)?;
        let links = Links::new(USER_AGENT, &[uri], credentials).map_err(local)?;
        let url = url.clone();
        relays.push(async move { format!("{url}: {}", relay(&links, collector).await) });
    }
    Ok(Box::pin(async move {
        let reasons = join_all(relays).await;
        CliError::Rejected(format!(
            "no replica passes on the backups of its nodes; they need release 0.20 or later, and must accept the CA or an \
             operator's credentials: {}",
            display::escaped(&reasons.join("; "))
        ))
    }))
}

/// Returns the reason why the replica has failed.
async fn relay(links: &Links, collector: &Collector) -> String {
    let mut request = wire::RehearseRecoveryRequest::default();
    loop {
        let sent = links.coordinators.call(request, async |mut client, request| {
            client.rehearse_recovery(request).await
        });
        let response = match sent.await {
            Ok(response) => response,
            Err(status) => return format!("{}: {}", status.code(), status.message()),
        };
        request = wire::RehearseRecoveryRequest {
            call: response.call,
            answer: response.offer.map(|offer| collector.receive(offer, None)),
        };
    }
}

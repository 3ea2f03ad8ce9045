//! Finds out whether others can reach a joined node, and follows its IP address.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use axum::http::Uri;
use tokio::sync::watch;
use tokio::time::sleep;
use zephyrfs_client::agent::SharedLinks;
use zephyrfs_proto::coordinator as wire;

use crate::node::Profile;

const INTERVAL: Duration = Duration::from_secs(120);
const RETRY_DELAY: Duration = Duration::from_secs(2);

/// Returns the URL of a port at the IP address that a coordinator has seen.
pub(crate) fn url_of(ip: &str, port: u16) -> Option<String> {
    Some(format!(
        "https://{}",
        SocketAddr::new(ip.parse::<IpAddr>().ok()?, port)
    ))
}

async fn check(links: &SharedLinks, url: &str) -> Option<wire::CheckAddressResponse> {
    let url: Uri = url.parse().ok()?;
    let request = wire::CheckAddressRequest {
        address: format!("{}:{}", url.host()?, url.port_u16().unwrap_or(443)),
    };
    let checked = links
        .get()
        .coordinators
        .call(request, async |mut client, request| {
            client.check_address(request).await
        })
        .await;
    checked
        .inspect_err(|error| tracing::debug!(error = error.message(), "Cannot have the address checked"))
        .ok()
}

/// Reports each change, for ever. `fallback` is another URL to try, or `None` if the user has chosen the address.
pub(crate) async fn follow_address(
    links: SharedLinks,
    profile: watch::Sender<Profile>,
    port: u16,
    fallback: Option<String>,
) {
    let (mut was_reachable, mut failures) = (false, 0_u32);
    loop {
        let address = profile.borrow().address.clone();
        match check(&links, &address).await {
            None => {}
            Some(checked) if checked.is_reachable => {
                if !was_reachable {
                    tracing::info!(address, "The coordinator can reach this node");
                }
                (was_reachable, failures) = (true, 0);
            }
            Some(wire::CheckAddressResponse { seen_ip, .. }) => {
                (was_reachable, failures) = (false, failures.saturating_add(1));
                for other in [url_of(&seen_ip, port), fallback.clone()]
                    .into_iter()
                    .flatten()
                    .filter(|other| fallback.is_some() && *other != address)
                {
                    if check(&links, &other)
                        .await
                        .is_some_and(|checked| checked.is_reachable)
                    {
                        profile.send_modify(|profile| profile.address = other);
                        failures = 0;
                        break;
                    }
                }
                // The first check may have met a certificate that was about to be renewed.
                if failures >= 2 && failures.is_power_of_two() {
                    tracing::warn!(
                        address,
                        seen_ip,
                        port,
                        "Others cannot reach this node. Open the port in the firewall and forward it in the router, or correct --advertise and --listen"
                    );
                }
            }
        }
        sleep(if was_reachable {
            INTERVAL
        } else {
            RETRY_DELAY.saturating_mul(failures.max(1)).min(INTERVAL)
        })
        .await;
    }
}

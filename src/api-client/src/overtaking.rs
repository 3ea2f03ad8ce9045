//! Gets around a replica that hangs behind a load balancer.
//!
//! Its kernel keeps the connection alive, and it has no address of its own that could be probed. So a caller cannot tell it from a
//! replica that is only slow. The request therefore stays under way, and is sent once more, over a new connection on which a
//! healthy replica has just answered.

use std::time::Duration;

use reqwest::{Response, StatusCode};
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep, sleep_until};

use crate::attempt::{begin, finish};
use crate::client::Client;
use crate::endpoint::Endpoint;
use crate::request::{Request, RetrySafety};
use crate::transport::Http;

/// Time without a response after which a request is overtaken.
const OVERTAKE_AFTER: Duration = Duration::from_secs(2);

/// A body gets time to cross a line of this many bytes per second, because sending it twice would make such a line slower still.
const SLOW_LINE_RATE: u64 = 16 << 10;

/// Time for which a new connection may stay silent, unless the line is known to be slow.
const PROBE_TIME: Duration = Duration::from_millis(500);

/// Requests of one client that overtake at the same time. A coordinator that is slow under load must not get each one twice.
const MAX_AT_ONCE: usize = 4;

/// The turns of one client's requests to overtake.
#[derive(Debug)]
pub(crate) struct Turns(Semaphore);

impl Default for Turns {
    fn default() -> Self {
        Self(Semaphore::new(MAX_AT_ONCE))
    }
}

/// Returns true if the request may be under way twice. One with a limited time for retries is long work, such as a backup.
pub(crate) fn is_allowed(request: &Request<'_>) -> bool {
    request.retry_safety != RetrySafety::Unsafe && request.retry_time == Duration::MAX
}

/// Sends a request again when its time has come, and sets `is_sent` then. Returns `None` if that brings no definite response.
pub(crate) async fn overtake(
    client: &Client,
    endpoint: &Endpoint,
    request: &Request<'_>,
    limit: Duration,
    is_sent: &mut bool,
) -> Option<Response> {
    let deadline = Instant::now() + limit;
    let bytes = request.body.as_ref().map_or(0, Vec::len) as u64;
    sleep(OVERTAKE_AFTER + Duration::from_secs(bytes / SLOW_LINE_RATE)).await;
    let _turn = client.turns.0.acquire().await.ok()?;
    let http = connect_to_healthy_replica(client, endpoint).await?;
    *is_sent = true;
    let url = endpoint.resource(&request.path, &request.query);
    let left = deadline.saturating_duration_since(Instant::now());
    let response = begin(&http, url, request, left).await.ok()?;
    let is_definite = !matches!(
        response.status(),
        StatusCode::BAD_GATEWAY | StatusCode::SERVICE_UNAVAILABLE | StatusCode::GATEWAY_TIMEOUT
    );
    is_definite.then_some(response)
}

/// Opens connections until a healthy replica answers on one. The result uses that connection for its next request.
pub(crate) async fn connect_to_healthy_replica(client: &Client, endpoint: &Endpoint) -> Option<Http> {
    let mut limit = PROBE_TIME.max(client.line.connect_time() * 2);
    loop {
        let next_probe = Instant::now() + limit;
        let http = client.separate_pool(limit).ok()?;
        let probe = http.client.get(format!("{endpoint}/health")).timeout(limit);
        if let Ok(response) = http.send(probe).await
            && finish(response, limit)
                .await
                .is_ok_and(|(status, _)| status.is_success())
        {
            return Some(http);
        }
        sleep_until(next_probe).await;
        // A distant replica needs more time, and one that is down gets fewer probes.
        limit += limit / 4;
    }
}

//! The time that a connection to a coordinator may take on the caller's line.
//!
//! A short timeout leaves a dead replica soon, but allows no connection while the modem's queue is full. After a timeout, a bare
//! TCP handshake with all replicas tells the two cases apart.

use std::time::Duration;

use futures::future::select_ok;
use parking_lot::Mutex;
use reqwest::Url;
use tokio::time::{Instant, timeout};
use zephyrfs_tls::Connector;

use crate::Endpoints;

/// TCP and TLS take one round trip each. The third allows for a growing queue.
const ROUND_TRIPS: u32 = 3;
const MAX_ROUND_TRIP: Duration = Duration::from_secs(5);
const REMEMBER_FOR: Duration = Duration::from_mins(5);

/// The last measured round trip, with the time of that measurement.
#[derive(Debug, Default)]
pub(crate) struct Line(Mutex<Option<(Duration, Instant)>>);

impl Line {
    /// Returns the time that a connection needs; zero unless one has timed out lately.
    pub(crate) fn connect_time(&self) -> Duration {
        let recent = self.0.lock().filter(|(_, at)| at.elapsed() < REMEMBER_FOR);
        recent.map_or(Duration::ZERO, |(round_trip, _)| round_trip * ROUND_TRIPS)
    }

    /// Measures the round trip to the nearest endpoint, and returns its position; `None` if none answers in time.
    pub(crate) async fn measure(&self, endpoints: &Endpoints, limit: Duration) -> Option<usize> {
        let began = Instant::now();
        let connect = |(position, url): (usize, String)| async move {
            let url = Url::parse(&url).map_err(std::io::Error::other)?;
            let host = url.host_str().unwrap_or_default();
            let address = format!("{host}:{}", url.port_or_known_default().unwrap_or_default());
            let connector = Connector::plain().with_timeout(MAX_ROUND_TRIP);
            connector.open_tcp(&address).await.map(|_| position)
        };
        let first = select_ok(endpoints.urls().enumerate().map(connect).map(Box::pin));
        let (position, _) = timeout(limit, first).await.ok()?.ok()?;
        *self.0.lock() = Some((began.elapsed(), Instant::now()));
        Some(position)
    }
}

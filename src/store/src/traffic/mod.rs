//! Counts what the owner's line carries, and keeps it within the limits.
//!
//! Bodies are paced, and connections are not. So heartbeats, handshakes and questions never wait behind a transfer.

mod lan;
mod month;
mod pacer;
mod requests;
#[cfg(test)]
mod tests;
mod visitors;

use std::io;
use std::net::IpAddr;
use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use axum::BoxError;
use axum::http::Uri;
use bytes::Bytes;
use futures::stream::{BoxStream, try_unfold};
use futures::{Stream, StreamExt as _, TryStreamExt as _};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tokio::time::timeout;
use zephyrfs_api_client::{Download, NodeError};
use zephyrfs_proto::capability::{MonthlyTraffic, TRAFFIC_EXHAUSTED, TRAFFIC_RESERVE};
use zephyrfs_proto::coordinator::connectivity;

use crate::Limits;
pub(crate) use lan::Lan;
pub(crate) use month::{CalendarMonth, Month};
use pacer::Pacer;
use pacer::Queue;
pub(crate) use requests::limit_requests;
pub(crate) use visitors::visit_of;

/// Estimated bytes of a request and of its response without their bodies: headers, and a share of the handshakes.
const REQUEST_OVERHEAD: u64 = 700;

/// Lowest rate at which a node reads one of its downloads, in bytes per second. The sender closes a connection whose
/// buffers, which can hold megabytes, have not drained for 30 s.
const MIN_READ_RATE: u64 = 64 << 10;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Direction {
    Sent,
    Received,
}

/// State of the month's traffic.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Allowance {
    #[default]
    Available,
    /// The rest is for last copies.
    Reserve,
    Exhausted,
}

impl Allowance {
    /// Returns the value of the capability `traffic`.
    pub(crate) const fn capability(self) -> Option<&'static str> {
        match self {
            Self::Available => None,
            Self::Reserve => Some(TRAFFIC_RESERVE),
            Self::Exhausted => Some(TRAFFIC_EXHAUSTED),
        }
    }
}

impl From<Allowance> for connectivity::Allowance {
    fn from(allowance: Allowance) -> Self {
        match allowance {
            Allowance::Available => Self::Available,
            Allowance::Reserve => Self::Reserve,
            Allowance::Exhausted => Self::Exhausted,
        }
    }
}

/// What the coordinator learns about the month's traffic.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct TrafficReport {
    pub(crate) allowance: Allowance,
    /// `None` without a limit.
    pub(crate) month: Option<MonthlyTraffic>,
}

impl TrafficReport {
    fn new(used: u64, limit: Option<u64>) -> Self {
        let month = limit.map(|limit| MonthlyTraffic { used, limit });
        let allowance = match month {
            Some(month) if month.is_exhausted() => Allowance::Exhausted,
            Some(month) if month.left_before_reserve() == 0 => Allowance::Reserve,
            _ => Allowance::Available,
        };
        Self {
            allowance,
            // The allowance says all about a limit of zero, which a heartbeat cannot tell from none.
            month: month.filter(|month| month.limit > 0).map(MonthlyTraffic::rounded),
        }
    }
}

/// The month's traffic does not allow a transfer.
#[derive(Debug, Clone, Copy, thiserror::Error)]
#[error("this node has reached its owner's limit on monthly traffic; use another node")]
pub(crate) struct OutOfTraffic;

/// Bytes in each direction.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Flow {
    pub(crate) sent: u64,
    pub(crate) received: u64,
}

impl Flow {
    pub(crate) const fn total(self) -> u64 {
        self.sent.saturating_add(self.received)
    }

    const fn add(&mut self, other: Self) {
        self.sent = self.sent.saturating_add(other.sent);
        self.received = self.received.saturating_add(other.received);
    }
}

#[derive(Default)]
struct Counts {
    month: Month,
    since_tick: Flow,
    per_second: Flow,
}

/// The traffic of a node.
pub(crate) struct Traffic {
    limits: Limits,
    upload: Pacer,
    download: Pacer,
    counts: Mutex<Counts>,
    report: watch::Sender<TrafficReport>,
    lan: Mutex<Lan>,
}

/// Returns the bytes on the line for so many bytes of a body. TLS, TCP, IP and Ethernet add about 6 %.
const fn with_framing(bytes: u64) -> u64 {
    bytes.saturating_add(bytes / 16)
}

impl Traffic {
    pub(crate) fn new(limits: Limits) -> Arc<Self> {
        Arc::new(Self {
            upload: Pacer::new(limits.upload_rate),
            download: Pacer::new(limits.download_rate),
            report: watch::Sender::new(TrafficReport::new(0, limits.monthly_traffic)),
            limits,
            counts: Mutex::default(),
            lan: Mutex::default(),
        })
    }

    pub(crate) const fn limits(&self) -> &Limits {
        &self.limits
    }

    pub(crate) fn month(&self) -> Month {
        self.counts.lock().month
    }

    /// Returns the bytes per second of the last few seconds.
    pub(crate) fn rates(&self) -> Flow {
        self.counts.lock().per_second
    }

    pub(crate) fn allowance(&self) -> Allowance {
        self.report().allowance
    }

    pub(crate) fn report(&self) -> TrafficReport {
        *self.report.borrow()
    }

    /// Waits until the report differs from `known`.
    pub(crate) async fn report_changed(&self, known: TrafficReport) {
        // The sender outlives this call.
        let _is_open = self
            .report
            .subscribe()
            .wait_for(|now| *now != known)
            .await
            .is_ok();
    }

    /// Checks that the allowance is no worse than `worst`.
    pub(crate) fn require(&self, worst: Allowance) -> Result<(), OutOfTraffic> {
        if self.allowance() <= worst {
            Ok(())
        } else {
            Err(OutOfTraffic)
        }
    }

    pub(crate) fn set_lan(&self, lan: Lan) {
        *self.lan.lock() = lan;
    }

    /// Returns true if a direct connection with this address does not cross the owner's line.
    pub(crate) fn is_in_lan(&self, ip: IpAddr) -> bool {
        self.lan.lock().contains(ip)
    }

    /// Adds what earlier processes have counted.
    pub(crate) fn restore(&self, mut saved: Month) {
        self.change(|counts| {
            saved.used.add(counts.month.used);
            saved.for_visitors = saved.for_visitors.saturating_add(counts.month.for_visitors);
            counts.month = saved;
        });
    }

    /// Records that time has passed. `calendar` is `None` while the date is unknown.
    pub(crate) fn tick(&self, elapsed: Duration, calendar: Option<CalendarMonth>) {
        self.change(|counts| {
            counts.month.advance(elapsed, calendar, self.limits.longest_month);
            let latest = std::mem::take(&mut counts.since_tick);
            let seconds = elapsed.as_secs_f64().max(0.001);
            let average = |before: u64, bytes: u64| before.midpoint((bytes as f64 / seconds) as u64);
            counts.per_second = Flow {
                sent: average(counts.per_second.sent, latest.sent),
                received: average(counts.per_second.received, latest.received),
            };
        });
    }

    fn change(&self, change: impl FnOnce(&mut Counts)) {
        let mut counts = self.counts.lock();
        change(&mut counts);
        let report = TrafficReport::new(counts.month.used.total(), self.limits.monthly_traffic);
        self.report
            .send_if_modified(|known| std::mem::replace(known, report) != report);
    }

    /// Counts bytes on the line, and TCP's acknowledgements of them.
    fn count(&self, direction: Direction, bytes: u64) {
        let acknowledgements = bytes / 48;
        let (sent, received) = match direction {
            Direction::Sent => (bytes, acknowledgements),
            Direction::Received => (acknowledgements, bytes),
        };
        self.change(|counts| {
            counts.month.used.add(Flow { sent, received });
            counts.since_tick.add(Flow { sent, received });
        });
    }

    const fn pacer(&self, direction: Direction) -> &Pacer {
        match direction {
            Direction::Sent => &self.upload,
            Direction::Received => &self.download,
        }
    }

    /// Counts requests that must not wait, and their bodies. Other transfers slow down for them afterwards.
    pub(crate) fn note_requests(&self, requests: u64, bodies: Flow) {
        for (direction, bytes) in [
            (Direction::Sent, bodies.sent),
            (Direction::Received, bodies.received),
        ] {
            self.note(direction, with_framing(bytes) + requests * REQUEST_OVERHEAD);
        }
    }

    fn note(&self, direction: Direction, bytes: u64) {
        self.count(direction, bytes);
        self.pacer(direction).owe(bytes);
    }

    /// Makes up for traffic that could not wait. Runs until the future is dropped.
    pub(crate) async fn repay(&self) {
        tokio::join!(self.upload.repay(), self.download.repay());
    }

    /// Waits until the download rate allows this node to fetch something.
    pub(crate) async fn wait_for_download(&self) {
        self.download.wait_until_repaid().await;
    }

    /// Returns the number of downloads that the rate allows at once, up to `wanted`.
    pub(crate) fn parallel_downloads(&self, wanted: usize) -> usize {
        let rate = self.limits.download_rate.unwrap_or(u64::MAX);
        (rate / MIN_READ_RATE).clamp(1, wanted as u64) as usize
    }

    /// Counts and paces a body. It fails midway if the allowance gets worse than `worst`.
    fn pace<E: Into<BoxError> + 'static>(
        self: &Arc<Self>,
        direction: Direction,
        queue: Queue,
        worst: Allowance,
        body: impl Stream<Item = Result<Bytes, E>> + Send + 'static,
    ) -> BoxStream<'static, Result<Bytes, BoxError>> {
        let transfer = Transfer {
            turns: self.pacer(direction).join(queue),
            traffic: Arc::clone(self),
            direction,
            worst,
            body: body.map_err(Into::into).boxed(),
            rest: Bytes::new(),
            has_begun: false,
        };
        try_unfold(transfer, |mut transfer| async move {
            Ok(transfer.next().await?.map(|slice| (slice, transfer)))
        })
        .boxed()
    }

    /// Counts and paces an upload that this node passes on to another one.
    pub(crate) fn forward(
        self: &Arc<Self>,
        body: impl Stream<Item = io::Result<Bytes>> + Send + 'static,
    ) -> Result<BoxStream<'static, io::Result<Bytes>>, OutOfTraffic> {
        self.require(Allowance::Available)?;
        self.note_requests(1, Flow::default());
        let paced = self.pace(Direction::Sent, Queue::Forwarding, Allowance::Available, body);
        Ok(paced.map_err(io::Error::other).boxed())
    }

    /// Counts and paces a download of this node from `address`.
    pub(crate) fn meter(self: &Arc<Self>, download: Download, address: &str) -> MeteredDownload {
        let uri = download.reached_at().unwrap_or(address).parse::<Uri>();
        let ip = uri.ok().and_then(|uri| uri.host()?.parse().ok());
        let is_free = ip.is_some_and(|ip| self.is_in_lan(ip));
        if !is_free {
            self.note_requests(1, Flow::default());
        }
        MeteredDownload {
            download,
            traffic: (!is_free).then(|| Arc::clone(self)),
        }
    }
}

/// A body that is passed on in slices.
struct Transfer {
    traffic: Arc<Traffic>,
    direction: Direction,
    turns: pacer::Turns,
    worst: Allowance,
    body: BoxStream<'static, Result<Bytes, BoxError>>,
    rest: Bytes,
    has_begun: bool,
}

impl Transfer {
    async fn next(&mut self) -> Result<Option<Bytes>, BoxError> {
        while self.rest.is_empty() {
            match self.body.try_next().await? {
                Some(part) => self.rest = part,
                None => return Ok(None),
            }
        }
        // The transfer was admitted, and a small one is cheaper to finish than to repeat.
        if std::mem::replace(&mut self.has_begun, true) {
            self.traffic.require(self.worst)?;
        }
        let pacer = self.traffic.pacer(self.direction);
        let slice = self.rest.split_to(self.rest.len().min(pacer.slice_size()));
        let bytes = with_framing(slice.len() as u64);
        pacer.wait(&self.turns, bytes).await;
        self.traffic.count(self.direction, bytes);
        Ok(Some(slice))
    }
}

/// A download of this node that counts against its limits.
pub(crate) struct MeteredDownload {
    download: Download,
    /// `None` within the LAN.
    traffic: Option<Arc<Traffic>>,
}

impl MeteredDownload {
    /// Like [`Download::next`].
    pub(crate) async fn next(&mut self) -> Result<Option<Bytes>, NodeError> {
        let part = self.download.next().await?;
        if let (Some(traffic), Some(part)) = (&self.traffic, &part) {
            traffic.note(Direction::Received, with_framing(part.len() as u64));
            let max_wait = Duration::from_secs_f64(part.len() as f64 / MIN_READ_RATE as f64);
            // Otherwise the next download starts later.
            let _is_repaid = timeout(max_wait, traffic.wait_for_download()).await;
        }
        Ok(part)
    }
}

impl Deref for MeteredDownload {
    type Target = Download;

    fn deref(&self) -> &Download {
        &self.download
    }
}

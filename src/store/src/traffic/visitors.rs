//! The share of the month's traffic for visitors: readers of public files, and holders of links.

use std::sync::Arc;

use axum::http::HeaderMap;
use axum::http::header::AUTHORIZATION;
use zephyrfs_api_client::Visit;
use zephyrfs_proto::capability::MonthlyTraffic;
use zephyrfs_tls::{ChunkTicket, VISITOR_HOLDER};

use super::{REQUEST_OVERHEAD, Traffic, with_framing};

/// Visitors may not use the node's remaining traffic.
#[derive(Debug, Clone, Copy, thiserror::Error)]
#[error("this node has no more traffic for public files and links this month; use another node")]
pub(crate) struct ShareUsedUp;

/// Returns `None` unless a request is that of a visitor. Strangers can get tickets without a gateway, so those count too.
pub(crate) fn visit_of(headers: &HeaderMap) -> Option<Visit> {
    Visit::of(headers).or_else(|| {
        let text = headers
            .get(AUTHORIZATION)?
            .to_str()
            .ok()?
            .strip_prefix("Bearer ")?;
        let ticket = ChunkTicket::parse(text)?;
        (ticket.head.holder == VISITOR_HOLDER).then_some(Visit::New)
    })
}

/// Returns the traffic that a body causes, with its acknowledgements.
const fn cost_of(bytes: u64) -> u64 {
    let framed = with_framing(bytes);
    framed.saturating_add(framed / 48)
}

/// A response that was counted in advance, so that concurrent ones cannot exceed the share. What is not sent is given back.
pub(super) struct Claim {
    traffic: Arc<Traffic>,
    month: u64,
    unsent: u64,
}

impl Claim {
    pub(super) const fn note_sent(&mut self, bytes: usize) {
        self.unsent = self.unsent.saturating_sub(bytes as u64);
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        let mut counts = self.traffic.counts.lock();
        if counts.month.number == self.month {
            counts.month.for_visitors = counts.month.for_visitors.saturating_sub(cost_of(self.unsent));
        }
    }
}

impl Traffic {
    /// Counts a response of this size for a visitor, if it fits into the share and leaves the reserve alone.
    pub(super) fn claim_for_visitor(self: &Arc<Self>, visit: Visit, size: u64) -> Result<Claim, ShareUsedUp> {
        let cost = cost_of(size).saturating_add(2 * REQUEST_OVERHEAD);
        let mut counts = self.counts.lock();
        let month = &mut counts.month;
        if let Some(limit) = self.limits.monthly_traffic {
            let used = month.used.total();
            let traffic = MonthlyTraffic { used, limit };
            let room = traffic.left_for_visitors(month.for_visitors);
            if cost > room || (visit == Visit::New && room <= traffic.kept_for_begun_visits()) {
                return Err(ShareUsedUp);
            }
        }
        month.for_visitors = month.for_visitors.saturating_add(cost);
        Ok(Claim {
            traffic: Arc::clone(self),
            month: month.number,
            unsent: size,
        })
    }
}

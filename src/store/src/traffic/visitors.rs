//! The share of the month's traffic for visitors: readers of public files, and holders of links.

use std::sync::Arc;

use axum::http::HeaderMap;
use axum::http::header::AUTHORIZATION;
use zephyrfs_api_client::Visit;
use zephyrfs_tls::{ChunkTicket, VISITOR_HOLDER};

use super::{REQUEST_OVERHEAD, RESERVE_DIVISOR, Traffic, with_framing};

/// Visitors get this fraction of a month's traffic.
const SHARE_DIVISOR: u64 = 4;

/// This fraction of a month's traffic is the end of their share, which only downloads that have begun may use.
const FINISHING_DIVISOR: u64 = 10;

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
            let in_share = (limit / SHARE_DIVISOR).saturating_sub(month.for_visitors);
            let before_reserve = (limit - limit / RESERVE_DIVISOR).saturating_sub(month.used.total());
            let room = in_share.min(before_reserve);
            if cost > room || (visit == Visit::New && room <= limit / FINISHING_DIVISOR) {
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

//! Vouchers, with which a client's commit reports a chunk in the node's place.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use rand::RngExt as _;
use zephyrfs_agent::{Storage as _, Unconfirmed};
use zephyrfs_runtime::Random;
use zephyrfs_tls::TicketKey;

use super::{Holding, Node};
use crate::chunk_id::ChunkId;

/// The way in which the coordinator learns of a new chunk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Confirmation {
    /// The node reports it, and waits for the answer.
    Report,
    /// The client gets a voucher, if the node can give one now.
    Voucher,
}

impl Confirmation {
    pub(crate) const fn of(wants_voucher: bool) -> Self {
        if wants_voucher {
            Self::Voucher
        } else {
            Self::Report
        }
    }
}

pub(super) fn new_key(random: &Random) -> Option<TicketKey> {
    TicketKey::new(&random.draw(|rng| rng.random()))
        .inspect_err(
            |error| tracing::warn!(%error, "Cannot create a key for vouchers; uploads will be slower"),
        )
        .ok()
}

impl Node {
    /// Returns a voucher for a durable chunk whose writing began during this registration; `None` if the chunk must be reported
    /// at once. The caller has the chunk's lock.
    pub(super) async fn vouch(&self, id: ChunkId, size: u64, registration: u64) -> Option<String> {
        // Until its first inventory is complete, the coordinator may not have this registration.
        let is_settled = registration > 0 && !self.is_listing.load(Ordering::Relaxed);
        let key = self.voucher_key.as_ref().filter(|_| is_settled)?;
        let voucher = self
            .process
            .vouch(self.id(), id.to_string(), size, registration)?;
        let reported = self
            .confirmations
            .follow_voucher(Holding::whole(id, size).into_wire(), registration);
        // This waits only for its place among the reports. The task waits for the answer.
        let reported = reported.await;
        let needs_inventory = Arc::clone(&self.needs_inventory);
        tokio::spawn(async move {
            // An inventory is repeated until it arrives.
            if let Err(Unconfirmed::Unavailable(_)) = reported.await {
                needs_inventory.notify_one();
            }
        });
        Some(voucher.sign(key))
    }
}

//! Vouchers, with which a client's commit reports a chunk in the node's place.
//!
//! The coordinator may know nothing of such a chunk before that commit. An ordinary report or an inventory would then make it an
//! unknown chunk, which alarms the operator. So it stays marked as fresh until a report has said where it comes from.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use rand::RngExt as _;
use zephyrfs_agent::{Storage as _, Unconfirmed};
use zephyrfs_runtime::{Random, panics};
use zephyrfs_tls::TicketKey;

use super::holding::Inspection;
use super::{ChunkError, Holding, Node};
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
        let disks = Arc::clone(&self.disks);
        tokio::spawn(async move {
            match reported.await {
                // A panic has been logged.
                Ok(()) => drop(panics::blocking(move || disks.remove_mark(id)).await),
                // The inventory of the new registration finds the mark.
                Err(Unconfirmed::Rejected) => {}
                // An inventory is repeated until it arrives.
                Err(Unconfirmed::Unavailable(_)) => needs_inventory.notify_one(),
            }
        });
        Some(voucher.sign(key))
    }

    /// Like [`Self::report`], for a fresh chunk. The caller has its lock.
    pub(super) async fn report_fresh(&self, holding: Holding) -> Result<(), ChunkError> {
        let id = holding.id;
        let confirmed = self.confirmations.confirm_fresh(holding.into_wire()).await;
        if !matches!(confirmed, Err(Unconfirmed::Unavailable(_))) {
            self.on_disks(move |disks| disks.remove_mark(id)).await?;
        }
        self.recorded(confirmed, ChunkError::Unrecorded)
    }

    /// Reports the fresh chunks whose ids begin with this byte, before an inventory lists them.
    pub(super) async fn report_fresh_chunks(&self, prefix: u8) -> Result<(), ChunkError> {
        for id in self.on_disks(move |disks| disks.fresh_chunks(prefix)).await? {
            let _lock = self.locks.lock(id).await;
            // A report counts as proof of the content, and an earlier process may have left the mark.
            match self.inspect(id).await {
                Ok(Inspection {
                    holding: Some(holding),
                    ..
                }) => match self.report_fresh(holding).await {
                    Ok(()) | Err(ChunkError::Rejected) => {}
                    Err(error) => return Err(error),
                },
                // One unreadable file must not hold up the inventory.
                Ok(_) | Err(ChunkError::Disk(_)) => self.on_disks(move |disks| disks.remove_mark(id)).await?,
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }
}

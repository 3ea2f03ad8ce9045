//! Reports changes of chunks to the coordinator, in order. Those that arrive together share a request.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, timeout, timeout_at};
use tonic::Status;
use zephyrfs_proto::coordinator as wire;
use zephyrfs_runtime::panics;

use super::coordinators::is_too_large;
use super::{Links, Process, SharedLinks};

/// Maximum number of changes in one request, set by the API.
const MAX_CHANGES: usize = 1_000;
/// Time for which reports wait for the first registration.
const REGISTRATION_TIMEOUT: Duration = Duration::from_secs(5);
/// A chunk with a voucher is reported after this time at the latest, and usually not before half of it. By then, its commit has
/// recorded it, and the report needs no log entry.
const VOUCHER_TIME: Duration = Duration::from_secs(6);

/// Confirms chunks, removals and verifications.
pub struct Confirmations(mpsc::Sender<Waiting>);

type Waiting = (ChunkChange, oneshot::Sender<Result<(), Unconfirmed>>);

enum ChunkChange {
    Stored(wire::HeldChunk),
    /// A client has sent it, and has asked for a voucher in vain.
    Fresh(wire::HeldChunk),
    /// What is left after the node has lost a whole copy or a shard.
    Reduced(wire::HeldChunk),
    /// With the number of the registration during which it was stored, and the time.
    Vouched(wire::HeldChunk, u64, Instant),
    Removed(String),
    Verified(wire::Verification),
    /// No change; it only ends the wait of those before it.
    Flush,
}

/// Reason why a copy does not count.
#[derive(Debug, Clone)]
pub enum Unconfirmed {
    /// The coordinator does not want it.
    Rejected,
    /// No coordinator answered.
    Unavailable(String),
}

impl Confirmations {
    /// Also returns the job that sends the requests.
    pub fn new(node_id: impl Fn() -> String, links: SharedLinks) -> (Self, impl Future<Output = ()>) {
        Self::of_process(node_id, links, None)
    }

    /// Like [`Self::new`]. With a process, the coordinator recognizes requests that arrive late.
    pub fn of_process(
        node_id: impl Fn() -> String,
        links: SharedLinks,
        process: Option<Arc<Process>>,
    ) -> (Self, impl Future<Output = ()>) {
        let (sender, mut receiver) = mpsc::channel(MAX_CHANGES);
        let job = async move {
            let mut waiting = Vec::<Waiting>::new();
            let mut limit = MAX_CHANGES;
            while !waiting.is_empty() || receiver.recv_many(&mut waiting, limit).await > 0 {
                let deadline = vouched_at(&waiting[0]).unwrap_or_else(Instant::now) + VOUCHER_TIME;
                let mut checked = 0;
                while waiting.len() < limit && are_vouched(&waiting[checked..]) {
                    checked = waiting.len();
                    let more = timeout_at(deadline, receiver.recv_many(&mut waiting, limit)).await;
                    if more.unwrap_or_default() == 0 {
                        break;
                    }
                }
                let batch = waiting.drain(..limit.min(due_count(&waiting, limit))).collect();
                let answered =
                    panics::isolate(answer(node_id(), &links.get(), process.as_deref(), batch)).await;
                // A panic has been logged.
                if let Some(too_large) = answered.unwrap_or_default() {
                    limit = too_large.len() / 2;
                    waiting.splice(..0, too_large);
                }
                if let Some(process) = &process {
                    process.end_report();
                }
            }
        };
        (Self(sender), job)
    }

    /// Waits until the coordinator has recorded a chunk.
    ///
    /// # Errors
    /// If the copy does not count.
    pub async fn confirm(&self, chunk: wire::HeldChunk) -> Result<(), Unconfirmed> {
        self.report(ChunkChange::Stored(chunk)).await
    }

    /// Like [`Self::confirm`], for a chunk whose upload the coordinator may not have recorded yet.
    ///
    /// # Errors
    /// If the copy does not count.
    pub async fn confirm_fresh(&self, chunk: wire::HeldChunk) -> Result<(), Unconfirmed> {
        self.report(ChunkChange::Fresh(chunk)).await
    }

    /// Waits until the coordinator has recorded what is left of a chunk, after the node has lost its whole copy or its shard. Like a
    /// removal, this outdates earlier reports.
    ///
    /// # Errors
    /// If no coordinator answered.
    pub async fn reduced(&self, left: wire::HeldChunk) -> Result<(), Unconfirmed> {
        self.report(ChunkChange::Reduced(left)).await
    }

    /// Reports a chunk for which a client has a voucher, in case that never commits. Returns a future of the result once the
    /// report has its place among the others. The result is [`Unconfirmed::Rejected`] if the node has registered again.
    pub async fn follow_voucher(
        &self,
        chunk: wire::HeldChunk,
        registration: u64,
    ) -> impl Future<Output = Result<(), Unconfirmed>> + use<> {
        self.enqueue(ChunkChange::Vouched(chunk, registration, Instant::now()))
            .await
    }

    /// Waits until the coordinator has answered all earlier reports, including those that follow vouchers.
    ///
    /// # Errors
    /// [`Unconfirmed::Unavailable`].
    pub async fn flush(&self) -> Result<(), Unconfirmed> {
        self.report(ChunkChange::Flush).await
    }

    /// Waits until the coordinator has recorded that a chunk is gone.
    ///
    /// # Errors
    /// If no coordinator answered.
    pub async fn removed(&self, chunk_id: String) -> Result<(), Unconfirmed> {
        self.report(ChunkChange::Removed(chunk_id)).await
    }

    /// Waits until the coordinator has the result of a task to verify copies.
    ///
    /// # Errors
    /// If no coordinator answered.
    pub async fn verified(&self, result: wire::Verification) -> Result<(), Unconfirmed> {
        self.report(ChunkChange::Verified(result)).await
    }

    async fn report(&self, change: ChunkChange) -> Result<(), Unconfirmed> {
        self.enqueue(change).await.await
    }

    async fn enqueue(&self, change: ChunkChange) -> impl Future<Output = Result<(), Unconfirmed>> + use<> {
        let (result, received) = oneshot::channel();
        // A failure drops the sender of the result.
        drop(self.0.send((change, result)).await);
        let stopping = |_| Unconfirmed::Unavailable("the node is stopping".to_owned());
        async move { received.await.map_err(stopping)? }
    }
}

const fn vouched_at((change, _): &Waiting) -> Option<Instant> {
    match change {
        ChunkChange::Vouched(_, _, at) => Some(*at),
        _ => None,
    }
}

/// Returns true if no client waits for any of these changes.
fn are_vouched(changes: &[Waiting]) -> bool {
    changes.iter().all(|change| vouched_at(change).is_some())
}

/// Returns the number of changes to report now. The latest vouchers stay behind, because their commits are still on the way.
fn due_count(changes: &[Waiting], limit: usize) -> usize {
    let is_due = |change: &Waiting| vouched_at(change).is_none_or(|at| at.elapsed() >= VOUCHER_TIME / 2);
    let due = changes.iter().rposition(is_due).map_or(1, |last| last + 1);
    // A full queue must not be sent in tiny pieces.
    if changes.len() >= limit {
        due.max(limit / 2)
    } else {
        due
    }
}

/// Reports a batch, or returns it if it has to be split.
async fn answer(
    node_id: String,
    links: &Links,
    process: Option<&Process>,
    batch: Vec<Waiting>,
) -> Option<Vec<Waiting>> {
    let mut report = wire::ReportChunksRequest {
        node_id,
        has_vouched: batch
            .iter()
            .all(|(change, _)| matches!(change, ChunkChange::Vouched(..) | ChunkChange::Flush)),
        ..Default::default()
    };
    let is_current = |registration: u64| process.is_none_or(|process| process.registration() == registration);
    let mut latest = BTreeMap::new();
    for (change, _) in &batch {
        match change {
            ChunkChange::Stored(chunk) | ChunkChange::Reduced(chunk) => {
                latest.insert(&chunk.chunk_id, Some(chunk));
            }
            ChunkChange::Fresh(chunk) => {
                report.vouched_ids.push(chunk.chunk_id.clone());
                latest.insert(&chunk.chunk_id, Some(chunk));
            }
            // Otherwise its disk may be gone. The inventory after a registration covers it.
            ChunkChange::Vouched(chunk, registration, _) => {
                if is_current(*registration) {
                    if !report.has_vouched {
                        report.vouched_ids.push(chunk.chunk_id.clone());
                    }
                    latest.insert(&chunk.chunk_id, Some(chunk));
                }
            }
            ChunkChange::Removed(id) => {
                latest.insert(id, None);
            }
            ChunkChange::Verified(result) => report.verifications.push(result.clone()),
            ChunkChange::Flush => {}
        }
    }
    for (id, chunk) in latest {
        match chunk {
            Some(chunk) => report.chunks.push(chunk.clone()),
            None => report.removed.push(id.clone()),
        }
    }
    let is_empty = report.chunks.is_empty() && report.removed.is_empty() && report.verifications.is_empty();
    let rejected = if is_empty {
        Ok(BTreeSet::new())
    } else {
        let is_reduction = batch
            .iter()
            .any(|(change, _)| matches!(change, ChunkChange::Reduced(_)));
        send(report, is_reduction, links, process).await
    };
    if batch.len() > 1 && rejected.as_ref().is_err_and(is_too_large) {
        return Some(batch);
    }
    for (change, result) in batch {
        // The client may be gone.
        let _received = result.send(match (&rejected, change) {
            (Ok(rejected), ChunkChange::Stored(chunk) | ChunkChange::Fresh(chunk))
                if rejected.contains(&chunk.chunk_id) =>
            {
                Err(Unconfirmed::Rejected)
            }
            (Ok(_), ChunkChange::Vouched(_, registration, _)) if !is_current(registration) => {
                Err(Unconfirmed::Rejected)
            }
            (Ok(_), _) => Ok(()),
            (Err(error), _) => Err(Unconfirmed::Unavailable(error.message().to_owned())),
        });
    }
    None
}

/// Returns the chunks that do not count.
async fn send(
    report: wire::ReportChunksRequest,
    is_reduction: bool,
    links: &Links,
    process: Option<&Process>,
) -> Result<BTreeSet<String>, Status> {
    let node_id = report.node_id.clone();
    let removed = report.removed.clone();
    if let Some(process) = process {
        // Without a registration, the coordinator says what is wrong.
        drop(
            timeout(
                REGISTRATION_TIMEOUT,
                process.is_registered.subscribe().wait_for(|is| *is),
            )
            .await,
        );
        if is_reduction || !removed.is_empty() {
            process.note_removal();
        }
    }
    let sent = links.coordinators.call(report, |mut client, request| async move {
        match process {
            Some(process) => client
                .report_chunks(process.sign(request))
                .await
                .inspect(|response| process.observe(response)),
            None => client.report_chunks(request).await,
        }
    });
    let response = sent.await?;
    if !response.success {
        return Err(Status::aborted(response.message));
    }
    if !response.recorded_removals {
        for chunk_id in &removed {
            let update = wire::UpdateChunkLocationsRequest {
                chunk_id: chunk_id.clone(),
                node_ids: vec![node_id.clone()],
                operation: "remove".to_owned(),
                hash: String::new(),
            };
            // If the coordinator does not know the chunk, nothing is left to record.
            links
                .coordinators
                .call(update, async |mut client, request| {
                    client.update_chunk_locations(request).await
                })
                .await?;
        }
    }
    Ok(response.rejected.into_iter().chain(removed).collect())
}

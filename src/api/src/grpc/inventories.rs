//! Inventories: a node streams pages that list its chunks, and gets one response with the result.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;
use tonic::{Request, Status, Streaming};
use zephyrfs_core::engine::At;
use zephyrfs_proto::coordinator as wire;
use zephyrfs_service::{
    ChunkDescription, InvalidField, Inventory, InventoryResult, NodeProcess, Scope, Service, ServiceError,
};

use super::middleware::{Deadline, MessageMemory, StreamMemory, decoding_error, wait_until};
use super::status::{RpcResult, respond_or_reject};
use crate::convert::Convert;

/// Maximum wait for the next page. Only a few inventories are processed at a time, so a slow one blocks others.
const PAGE_TIMEOUT: Duration = Duration::from_secs(60);

/// Minimum average rate after the first minute, for the same reason.
const MIN_CHUNKS_PER_SECOND: u64 = 10;

/// Maximum duration of an inventory.
const MAX_DURATION: Duration = Duration::from_secs(3_600);

/// Receives inventories.
pub(super) struct Inventories {
    service: Arc<Service>,
    stopping: CancellationToken,
}

/// Receives the pages of one inventory.
struct Pages {
    messages: Streaming<wire::InventoryPage>,
    /// Memory of the received messages.
    memory: Option<StreamMemory>,
    started: Instant,
    /// Chunks received so far.
    chunks: u64,
    /// The client ends with a page without chunks. Some gRPC libraries end a stream normally when it is cancelled.
    has_end_marker: bool,
}

/// A page, and the memory that it uses.
type Page = (wire::InventoryPage, Option<MessageMemory>);

/// Reason why an inventory failed.
enum InventoryError {
    Stream(Status),
    Service(ServiceError),
}

impl Inventories {
    /// Inventories in progress end when `stopping` is cancelled.
    pub(super) const fn new(service: Arc<Service>, stopping: CancellationToken) -> Self {
        Self { service, stopping }
    }

    /// Receives an inventory. If the stream breaks, the chunks reported so far stay recorded, and none are marked as
    /// missing.
    pub(super) async fn receive(
        &self,
        request: Request<Streaming<wire::InventoryPage>>,
    ) -> RpcResult<wire::ReportInventoryResponse> {
        let (metadata, extensions, messages) = request.into_parts();
        let refuse = |field: InvalidField| super::status::status(field.into());
        let process = super::context::process(&metadata).map_err(refuse)?;
        let pages = Pages {
            messages,
            memory: extensions.get::<StreamMemory>().cloned(),
            started: Instant::now(),
            chunks: 0,
            has_end_marker: super::context::has_end_marker(&metadata).map_err(refuse)?,
        };
        let scope = extensions.get::<Scope>().cloned().unwrap_or_default();
        let taken = tokio::select! {
            biased;
            () = self.stopping.cancelled() => Err(InventoryError::Stream(Status::unavailable(
                "this replica is stopping; send the inventory to another replica",
            ))),
            () = wait_until(extensions.get::<Deadline>().copied()) => Err(timed_out(
                "the deadline passed before the inventory was complete; chunks recorded so far stay recorded",
            )),
            () = sleep(MAX_DURATION) => Err(timed_out("the inventory took longer than an hour; send it again at a higher rate")),
            taken = self.receive_pages(pages, &scope, process.as_deref()) => taken,
        };
        match taken {
            Ok((taken, wrong_size)) => Ok(respond_or_reject(Ok(taken))?
                .map(|counts| wire::ReportInventoryResponse { wrong_size, ..counts })),
            Err(InventoryError::Service(error)) => respond_or_reject(Err::<At<InventoryResult>, _>(error)),
            Err(InventoryError::Stream(status)) => Err(status),
        }
    }

    async fn receive_pages(
        &self,
        mut pages: Pages,
        scope: &Scope,
        process: Option<&NodeProcess>,
    ) -> Result<(At<InventoryResult>, Vec<String>), InventoryError> {
        let Some((wire::InventoryPage { node_id, chunks }, memory)) = pages.next().await? else {
            return Err(invalid("node_id", "is missing: the stream contained no page"));
        };
        scope.check(&node_id)?;
        let mut inventory = self
            .service
            .copies
            .begin_ordered_inventory(node_id, process)
            .await?;
        let replaced = inventory.replaced();
        let rest = async move {
            inventory
                .take(chunks.into_iter().map(ChunkDescription::convert).collect())
                .await?;
            drop(memory);
            while let Some((page, _memory)) = pages.next_of(&inventory).await? {
                inventory
                    .take(page.chunks.into_iter().map(ChunkDescription::convert).collect())
                    .await?;
            }
            let wrong_size = inventory.wrong_size().iter().map(ToString::to_string).collect();
            Ok((inventory.finish().await?, wrong_size))
        };
        tokio::select! {
            biased;
            () = replaced => Err(InventoryError::Stream(Status::aborted(
                "replaced by a newer inventory of this node; chunks recorded so far stay recorded",
            ))),
            taken = rest => taken,
        }
    }
}

impl Pages {
    /// Returns a further page of an inventory that has begun; `None` if it is complete.
    async fn next_of(&mut self, inventory: &Inventory) -> Result<Option<Page>, InventoryError> {
        let Some((page, memory)) = self.next().await? else {
            if self.has_end_marker {
                return Err(InventoryError::Stream(Status::aborted(
                    "the inventory ended without its end marker, a page without chunks; send it again",
                )));
            }
            return Ok(None);
        };
        if !page.node_id.is_empty() && page.node_id != inventory.node().as_str() {
            return Err(invalid("node_id", "must be the same in all pages"));
        }
        if !page.chunks.is_empty() {
            return Ok(Some((page, memory)));
        }
        if self.has_end_marker && self.next().await?.is_none() {
            return Ok(None);
        }
        Err(invalid(
            "chunks",
            "must not be empty except in the first page, and in the last with end-marker",
        ))
    }

    /// Returns the next page; `None` after the last.
    async fn next(&mut self) -> Result<Option<Page>, InventoryError> {
        let page = timeout(PAGE_TIMEOUT, self.messages.message())
            .await
            .map_err(|_| timed_out("no page arrived for a minute; send the inventory again"))?
            .map_err(|status| InventoryError::Stream(decoding_error(&status).unwrap_or(status)))?;
        let Some(page) = page else {
            return Ok(None);
        };
        self.chunks += page.chunks.len() as u64;
        if is_too_slow(self.chunks, self.started.elapsed()) {
            return Err(timed_out(
                "fewer than 10 chunks per second arrived; send the inventory again at a higher rate",
            ));
        }
        let memory = self.memory.as_ref().map(StreamMemory::next_message);
        Ok(Some((page, memory)))
    }
}

/// Returns true if the chunks arrived below the minimum rate.
fn is_too_slow(chunks: u64, took: Duration) -> bool {
    chunks < took.saturating_sub(PAGE_TIMEOUT).as_secs() * MIN_CHUNKS_PER_SECOND
}

fn invalid(field: &str, problem: &str) -> InventoryError {
    InventoryError::Service(ServiceError::Invalid(InvalidField::new(field, problem)))
}

fn timed_out(reason: &str) -> InventoryError {
    InventoryError::Stream(Status::deadline_exceeded(reason))
}

impl From<ServiceError> for InventoryError {
    fn from(error: ServiceError) -> Self {
        Self::Service(error)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::is_too_slow;

    #[test]
    fn minimum_rate_applies_after_the_first_minute() {
        for (chunks, seconds, is_slow) in [
            (0, 60, false),
            (0, 61, true),
            (9, 61, true),
            (10, 61, false),
            (5_999, 660, true),
            (6_000, 660, false),
        ] {
            let took = Duration::from_secs(seconds);
            assert_eq!(is_too_slow(chunks, took), is_slow, "{chunks} in {seconds} s");
        }
    }
}

//! Inventories: a node streams pages that list its chunks, and gets one response with the result.

use std::sync::Arc;
use std::time::Duration;

use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt as _};
use tokio::time::{Instant, sleep_until, timeout};
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status, Streaming};
use zephyrfs_core::engine::At;
use zephyrfs_proto::coordinator as wire;
use zephyrfs_service::{InvalidField, Inventory, InventoryResult, Scope, Service, ServiceError};

use super::middleware::{Deadline, MessageMemory, StreamMemory, decoding_error, wait_until};
use super::status::{RpcResult, respond_or_reject};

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

/// The responses to `CompareInventory`.
pub(super) type InventoryAnswers = BoxStream<'static, Result<wire::InventoryAnswer, Status>>;

type PageStream = BoxStream<'static, Result<wire::ComparedPage, Status>>;

/// An inventory whose first page has arrived, but is not compared yet.
struct Begun {
    inventory: Inventory,
    first: Page,
    pages: Pages,
    limits: TimeLimits,
}

/// Whatever ends an inventory early.
struct TimeLimits {
    stopping: CancellationToken,
    deadline: Option<Deadline>,
    latest_end: Instant,
}

/// Receives the pages of one inventory.
struct Pages {
    messages: PageStream,
    /// Memory of the received messages.
    memory: Option<StreamMemory>,
    started: Instant,
    /// Chunks received so far.
    chunks: u64,
    /// The client ends with a page without chunks. Some gRPC libraries end a stream normally when it is cancelled.
    has_end_marker: bool,
}

/// A page, and the memory that it uses.
type Page = (wire::ComparedPage, Option<MessageMemory>);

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
        let listed = |wire::InventoryPage { node_id, chunks }| wire::ComparedPage {
            node_id,
            chunks,
            same_parts: Vec::new(),
        };
        match self
            .begin(request.map(|pages| pages.map_ok(listed).boxed()))
            .await
        {
            Ok(begun) => Box::pin(begun.finish()).await,
            Err(error) => error.into_response(),
        }
    }

    /// Like [`Self::receive`], but first sends the digests of what the node is expected to have.
    pub(super) async fn compare(
        &self,
        request: Request<Streaming<wire::ComparedPage>>,
    ) -> RpcResult<InventoryAnswers> {
        let last = |result: Response<wire::ReportInventoryResponse>| wire::InventoryAnswer {
            digests: Vec::new(),
            shard_digests: Vec::new(),
            result: Some(result.into_inner()),
        };
        let answers = match self.begin(request.map(StreamExt::boxed)).await {
            Ok(begun) => {
                let first = wire::InventoryAnswer {
                    digests: begun.inventory.digests(),
                    shard_digests: begun.inventory.shard_digests(),
                    result: None,
                };
                stream::iter([Ok(first)])
                    .chain(stream::once(begun.finish()).map_ok(last))
                    .boxed()
            }
            Err(error) => stream::iter([Ok(last(error.into_response()?))]).boxed(),
        };
        Ok(Response::new(answers))
    }

    /// Reads the first page, and begins the inventory of its node.
    async fn begin(&self, request: Request<PageStream>) -> Result<Begun, InventoryError> {
        let (metadata, extensions, messages) = request.into_parts();
        let process = super::context::process(&metadata).map_err(ServiceError::from)?;
        let mut pages = Pages {
            messages,
            memory: extensions.get::<StreamMemory>().cloned(),
            started: Instant::now(),
            chunks: 0,
            has_end_marker: super::context::has_end_marker(&metadata).map_err(ServiceError::from)?,
        };
        let limits = TimeLimits {
            stopping: self.stopping.clone(),
            deadline: extensions.get::<Deadline>().copied(),
            latest_end: pages.started + MAX_DURATION,
        };
        let scope = extensions.get::<Scope>().cloned().unwrap_or_default();
        let beginning = async {
            let Some(first) = pages.next().await? else {
                return Err(invalid("node_id", "is missing: the stream contained no page"));
            };
            let node_id = first.0.node_id.clone();
            scope.check(&node_id)?;
            let copies = &self.service.copies;
            let inventory = copies
                .begin_ordered_inventory(node_id, process.as_deref())
                .await?;
            Ok((inventory, first))
        };
        let (inventory, first) = limits.apply(beginning).await?;
        Ok(Begun {
            inventory,
            first,
            pages,
            limits,
        })
    }
}

impl Begun {
    /// Receives the remaining pages.
    async fn finish(self) -> RpcResult<wire::ReportInventoryResponse> {
        let Self {
            mut inventory,
            first,
            mut pages,
            limits,
        } = self;
        let replaced = inventory.replaced();
        let rest = async move {
            let mut next = Some(first);
            while let Some((page, memory)) = next {
                let same = inventory.take_same(&page.same_parts)?;
                pages.count(same + page.chunks.len() as u64)?;
                inventory.take(page.chunks).await?;
                drop(memory);
                next = pages.next_of(inventory.node().as_str()).await?;
            }
            let wrong_size = inventory.wrong_size().iter().map(ToString::to_string).collect();
            Ok((inventory.finish().await?, wrong_size))
        };
        let taking = async {
            tokio::select! {
                biased;
                () = replaced => Err(InventoryError::Stream(Status::aborted(
                    "replaced by a newer inventory of this node; chunks recorded so far stay recorded",
                ))),
                taken = rest => taken,
            }
        };
        match Box::pin(limits.apply(taking)).await {
            Ok((taken, wrong_size)) => Ok(respond_or_reject(Ok(taken))?
                .map(|counts| wire::ReportInventoryResponse { wrong_size, ..counts })),
            Err(error) => error.into_response(),
        }
    }
}

impl TimeLimits {
    async fn apply<T>(
        &self,
        work: impl Future<Output = Result<T, InventoryError>>,
    ) -> Result<T, InventoryError> {
        tokio::select! {
            biased;
            () = self.stopping.cancelled() => Err(InventoryError::Stream(Status::unavailable(
                "this replica is stopping; send the inventory to another replica",
            ))),
            () = wait_until(self.deadline) => Err(timed_out(
                "the deadline passed before the inventory was complete; chunks recorded so far stay recorded",
            )),
            () = sleep_until(self.latest_end) => Err(timed_out("the inventory took longer than an hour; send it again at a higher rate")),
            result = work => result,
        }
    }
}

impl Pages {
    /// Returns a further page of an inventory that has begun; `None` if it is complete.
    async fn next_of(&mut self, node_id: &str) -> Result<Option<Page>, InventoryError> {
        let Some((page, memory)) = self.next().await? else {
            if self.has_end_marker {
                return Err(InventoryError::Stream(Status::aborted(
                    "the inventory ended without its end marker, a page without chunks; send it again",
                )));
            }
            return Ok(None);
        };
        if !page.node_id.is_empty() && page.node_id != node_id {
            return Err(invalid("node_id", "must be the same in all pages"));
        }
        if !page.chunks.is_empty() || !page.same_parts.is_empty() {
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
        let page = timeout(PAGE_TIMEOUT, self.messages.try_next())
            .await
            .map_err(|_| timed_out("no page arrived for a minute; send the inventory again"))?
            .map_err(|status| InventoryError::Stream(decoding_error(&status).unwrap_or(status)))?;
        let Some(page) = page else {
            return Ok(None);
        };
        let memory = self.memory.as_ref().map(StreamMemory::next_message);
        Ok(Some((page, memory)))
    }

    /// Counts the chunks of a page, and checks the rate.
    fn count(&mut self, chunks: u64) -> Result<(), InventoryError> {
        self.chunks += chunks;
        if is_too_slow(self.chunks, self.started.elapsed()) {
            return Err(timed_out(
                "fewer than 10 chunks per second arrived; send the inventory again at a higher rate",
            ));
        }
        Ok(())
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

impl InventoryError {
    fn into_response(self) -> RpcResult<wire::ReportInventoryResponse> {
        match self {
            Self::Service(error) => respond_or_reject(Err::<At<InventoryResult>, _>(error)),
            Self::Stream(status) => Err(status),
        }
    }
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

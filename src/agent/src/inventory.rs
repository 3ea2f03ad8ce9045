//! Reports all chunks on the disks.

use std::future::ready;
use std::mem::take;
use std::sync::Arc;
use std::time::Duration;

use futures::{FutureExt as _, Stream, StreamExt as _, stream};
use rand::RngExt as _;
use tokio::sync::{Notify, mpsc, oneshot};
use tokio::time::{Instant, sleep, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::task::AbortOnDropHandle;
use tonic::{Code, Request, Status};
use zephyrfs_proto::coordinator as wire;
use zephyrfs_proto::inventory::PartDigest;
use zephyrfs_runtime::Random;

use super::Links;
use super::coordinators::{GrpcClient, is_too_large};

/// Maximum number of chunks on one page.
const PAGE: usize = 1_000;

/// Maximum delay before another attempt.
const RETRY_DELAY: Duration = Duration::from_secs(5);

/// Base of the growing delay before an inventory with missing chunks is repeated.
const RECHECK_DELAY: Duration = Duration::from_millis(250);
/// Interval between two inventories, in case one of both sides made a mistake.
const INTERVAL: Duration = Duration::from_hours(6);

/// The chunks of a node, for inventories.
pub trait Storage: Send + Sync + 'static {
    /// Returns the id of the node.
    fn id(&self) -> String;

    /// Returns the connections in use.
    fn links(&self) -> Arc<Links>;

    /// Lists one of 256 parts of the chunks; `None` if the list would be incomplete.
    ///
    /// If the ids are hashes that begin with the byte `prefix`, parts that the coordinator knows are not sent.
    fn scan(&self, prefix: u8) -> impl Future<Output = Option<Vec<wire::HeldChunk>>> + Send;

    /// Completes the chunks of a part that has to be listed. The size of a chunk may be costly to find out from a shard, so
    /// [`Self::scan`] may leave it inexact: digests cover the length of the shard instead.
    fn complete(&self, chunks: Vec<wire::HeldChunk>) -> impl Future<Output = Vec<wire::HeldChunk>> + Send {
        ready(chunks)
    }

    /// The coordinator expects another size for this chunk.
    fn on_wrong_size(&self, chunk_id: &str);

    /// An inventory is about to begin.
    fn before_listing(&self) -> impl Future<Output = ()> + Send {
        ready(())
    }

    /// The coordinator has recorded a complete inventory.
    fn on_listed(&self) {}

    /// Returns the process, if the node orders its reports.
    fn process(&self) -> Option<&super::Process> {
        None
    }
}

/// Sends an inventory now, then on demand and at an interval, until the future is dropped.
pub async fn send_inventories(node: &Arc<impl Storage>, demand: &Notify, random: &Random) {
    let mut named = Vec::new();
    let mut recheck = RECHECK_DELAY;
    let mut page_size = PAGE;
    loop {
        node.before_listing().await;
        let began = Instant::now();
        match send_inventory(node, page_size).await {
            Ok(response) => {
                let wire::ReportInventoryResponse {
                    chunks,
                    found,
                    missing,
                    wrong_size,
                    ..
                } = response;
                for id in &wrong_size {
                    node.on_wrong_size(id);
                }
                if wrong_size.len() >= PAGE && std::mem::replace(&mut named, wrong_size) != named {
                    // There may be more.
                    demand.notify_one();
                }
                node.on_listed();
                tracing::info!(chunks, found, missing, "Inventory sent");
                // A disk that keeps changing must not occupy the coordinator.
                sleep(began.elapsed() * 2).await;
                // A chunk that arrived just after the scan had passed it can be among the missing ones.
                recheck = if missing > 0 {
                    INTERVAL.min(recheck * 2)
                } else {
                    RECHECK_DELAY
                };
                let pause = if missing > 0 { recheck } else { INTERVAL };
                let _is_needed = timeout(pause, demand.notified()).await;
            }
            Err(error) if is_too_large(&error) && page_size > 1 => page_size /= 2,
            // Coordinators take few inventories at a time.
            Err(error) if error.code() == Code::Unavailable => {
                tracing::debug!(error = error.message(), "Inventory postponed");
                sleep(RETRY_DELAY.mul_f64(random.draw(|rng| rng.random_range(0.1..1.0)))).await;
            }
            Err(error) => {
                tracing::warn!(error = error.message(), "Cannot send the inventory; trying again");
                sleep(RETRY_DELAY).await;
            }
        }
    }
}

async fn send_inventory(
    node: &Arc<impl Storage>,
    page_size: usize,
) -> Result<wire::ReportInventoryResponse, Status> {
    let links = node.links();
    let no_deletions = match node.process() {
        Some(process) => Some(process.listing.write().await),
        None => None,
    };
    let request = links.coordinators.request(());
    let request = match node.process() {
        Some(process) => process.sign_inventory(request),
        None => request,
    };
    let replica = links.coordinators.preferred();
    let sent = compare(&mut replica.client(), request, node, page_size).await;
    drop(no_deletions);
    match sent {
        Ok(response) if response.success => Ok(response),
        Ok(response) => Err(Status::aborted(response.message)),
        Err(error) => {
            replica.leave(&error);
            Err(error)
        }
    }
}

/// Lists the parts whose digests differ from the coordinator's.
async fn compare(
    client: &mut GrpcClient,
    request: Request<()>,
    node: &Arc<impl Storage>,
    page_size: usize,
) -> Result<wire::ReportInventoryResponse, Status> {
    let (digests, to_compare) = oneshot::channel();
    let (pages, _scanning) = pages(node, page_size, to_compare.map(Result::ok));
    let mut answers = client
        .compare_inventory(request.map(|()| pages))
        .await?
        .into_inner();
    let mut digests = Some(digests);
    while let Some(answer) = answers.message().await? {
        if let Some(result) = answer.result {
            return Ok(result);
        }
        if let Some(digests) = digests.take() {
            // If the scan has ended, the stream has broken, which the next answer shows.
            let _is_scanning = digests.send(answer);
        }
    }
    Err(Status::aborted(
        "the coordinator ended the inventory without a result",
    ))
}

/// Starts a scan, which waits for the coordinator's digests after its first page. Dropping the handle stops it.
fn pages<S: Storage, D: Future<Output = Option<wire::InventoryAnswer>> + Send + 'static>(
    node: &Arc<S>,
    page_size: usize,
    digests: D,
) -> (
    impl Stream<Item = wire::ComparedPage> + use<S, D>,
    AbortOnDropHandle<()>,
) {
    let (pages, to_send) = mpsc::channel(2);
    let (completion, is_complete) = oneshot::channel();
    let node = Arc::clone(node);
    let scanning = tokio::spawn(async move {
        if scan(&node, page_size, digests, &pages).await.is_some() {
            let _is_awaited = completion.send(());
        }
    });
    // The end of the stream says that all other chunks are missing, so only a complete scan may end it.
    let end = stream::unfold(is_complete, |is_complete| async {
        match is_complete.await {
            Ok(()) => None,
            Err(_) => std::future::pending().await,
        }
    });
    (
        ReceiverStream::new(to_send).chain(end),
        AbortOnDropHandle::new(scanning),
    )
}

/// Reports each part as equal to its digest, or lists its chunks. Returns `None` if the inventory has ended before that.
async fn scan(
    node: &Arc<impl Storage>,
    page_size: usize,
    digests: impl Future<Output = Option<wire::InventoryAnswer>>,
    pages: &mpsc::Sender<wire::ComparedPage>,
) -> Option<()> {
    let page = |chunks, same_parts| wire::ComparedPage {
        node_id: node.id(),
        chunks,
        same_parts,
    };
    // The first page comes before the scan: chunks that are stored from now on are not missing.
    pages.send(page(Vec::new(), Vec::new())).await.ok()?;
    let digests = digests.await?;
    let (mut listed, mut same_parts, mut unsent) = (Vec::new(), Vec::new(), 0);
    for part in 0..=u8::MAX {
        let chunks = loop {
            if let Some(chunks) = node.scan(part).await {
                break chunks;
            }
            // Ending the stream after a failure would report the remaining chunks as missing.
            timeout(RETRY_DELAY, pages.closed()).await.err()?;
        };
        unsent += chunks.len();
        if !chunks.is_empty() && is_same(&chunks, part, &digests) {
            same_parts.push(part);
        } else {
            listed.extend(node.complete(chunks).await);
        }
        // Equal parts fill a page too, because the coordinator expects steady progress.
        if unsent >= page_size || part == u8::MAX {
            while !listed.is_empty() || !same_parts.is_empty() {
                let chunks = listed.drain(..listed.len().min(page_size)).collect();
                pages.send(page(chunks, take(&mut same_parts))).await.ok()?;
            }
            unsent = 0;
        }
    }
    Some(())
}

/// Returns true if the chunks of a part have the coordinator's digests.
fn is_same(chunks: &[wire::HeldChunk], part: u8, expected: &wire::InventoryAnswer) -> bool {
    let mut files = PartDigest::EMPTY;
    let mut shard_bytes = PartDigest::EMPTY;
    for chunk in chunks {
        if chunk.shard.is_empty() || !chunk.hash.is_empty() {
            files.add(&chunk.chunk_id, &chunk.hash, chunk.size.unsigned_abs());
        }
        let shards = [&chunk.shard].into_iter().chain(&chunk.further_shards);
        for shard in shards.filter(|shard| !shard.is_empty()) {
            files.add_shard(&chunk.chunk_id, shard);
        }
        if let Some(bytes) = chunk.shard_bytes {
            shard_bytes.add_shard_bytes(&chunk.chunk_id, bytes.unsigned_abs());
        }
    }
    let part = usize::from(part);
    let of_shards = expected
        .shard_digests
        .get(part)
        .filter(|digest| !digest.is_empty());
    expected
        .digests
        .get(part)
        .is_some_and(|digest| files.matches(digest))
        && of_shards.is_none_or(|digest| shard_bytes.matches(digest))
}

#[cfg(test)]
mod tests {
    use super::{PartDigest, is_same, wire};

    #[test]
    fn length_of_a_shard_matters_only_if_the_coordinator_sends_its_digest() {
        let id = "01".repeat(32);
        let held = |bytes| wire::HeldChunk {
            chunk_id: id.clone(),
            shard: "4-1".to_owned(),
            shard_bytes: Some(bytes),
            ..wire::HeldChunk::default()
        };
        let mut files = PartDigest::EMPTY;
        files.add_shard(&id, "4-1");
        let mut expected = wire::InventoryAnswer {
            digests: vec![Vec::new(), files.to_bytes()],
            ..wire::InventoryAnswer::default()
        };
        assert!(is_same(&[held(0)], 1, &expected));

        let mut lengths = PartDigest::EMPTY;
        lengths.add_shard_bytes(&id, 64);
        expected.shard_digests = vec![Vec::new(), lengths.to_bytes()];
        let same = [0, 64, 65].map(|bytes| is_same(&[held(bytes)], 1, &expected));
        assert_eq!(same, [false, true, false]);
    }
}

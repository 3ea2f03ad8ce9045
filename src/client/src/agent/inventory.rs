//! Reports all chunks on the disks.

use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt as _, stream};
use rand::RngExt as _;
use tokio::sync::{Notify, mpsc};
use tokio::time::{Instant, sleep, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::task::AbortOnDropHandle;
use tonic::{Code, Status};
use zephyrfs_proto::coordinator as wire;
use zephyrfs_runtime::Random;

use super::Links;
use super::coordinators::is_too_large;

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
    fn scan(&self, prefix: u8) -> impl Future<Output = Option<Vec<wire::HeldChunk>>> + Send;

    /// The coordinator expects another size for this chunk.
    fn on_wrong_size(&self, chunk_id: &str);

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
    let mut request = links.coordinators.request(());
    let mut _no_deletions = None;
    if let Some(process) = node.process() {
        _no_deletions = Some(process.listing.write().await);
        request = process.sign_inventory(request);
    }
    let (pages, to_send) = mpsc::channel(2);
    // The first page comes before the scan: chunks that are stored from now on are not missing.
    let scanned = Arc::clone(node);
    let scanning = AbortOnDropHandle::new(tokio::spawn(
        async move { scan(&scanned, page_size, &pages).await },
    ));
    // The end of the stream says that all other chunks are missing, so only a complete scan may end it.
    let end = stream::unfold(scanning, |scanning| async {
        match scanning.await {
            Ok(()) => None,
            Err(_) => std::future::pending().await,
        }
    });
    let (position, mut client) = links.coordinators.client();
    let sent = client
        .report_inventory(request.map(|()| ReceiverStream::new(to_send).chain(end)))
        .await;

    match sent.map(tonic::Response::into_inner) {
        Ok(response) if response.success => Ok(response),
        Ok(response) => Err(Status::aborted(response.message)),
        Err(error) => {
            links.coordinators.avoid(position);
            Err(error)
        }
    }
}

/// Lists all chunks. Ends early if nothing receives the pages.
async fn scan(node: &Arc<impl Storage>, page_size: usize, pages: &mpsc::Sender<wire::InventoryPage>) {
    let page = |chunks| wire::InventoryPage {
        node_id: node.id(),
        chunks,
    };
    if pages.send(page(Vec::new())).await.is_err() {
        return;
    }
    let mut found = Vec::new();
    for prefix in 0..=u8::MAX {
        // Ending the stream after a failure would report the remaining chunks as missing.
        loop {
            if let Some(more) = node.scan(prefix).await {
                found.extend(more);
                break;
            }
            if timeout(RETRY_DELAY, pages.closed()).await.is_ok() {
                return;
            }
        }
        while found.len() >= page_size || (prefix == u8::MAX && !found.is_empty()) {
            let rest = found.split_off(found.len().min(page_size));
            if pages.send(page(found)).await.is_err() {
                return;
            }
            found = rest;
        }
    }
}

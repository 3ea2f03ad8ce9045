//! Confirms stored chunks to the coordinator. Those that arrive together are confirmed together.

use std::collections::BTreeSet;

use futures::StreamExt as _;
use tokio::sync::{mpsc, oneshot};
use tokio_stream::wrappers::ReceiverStream;
use zephyrfs_proto::coordinator as wire;
use zephyrfs_runtime::panics;

use super::links::SharedLinks;

/// Maximum number of chunks in one request, set by the API.
const MAX_CHUNKS: usize = 1_000;

/// Requests at the same time. With few, more chunks share one.
const MAX_REQUESTS: usize = 2;

/// Confirms chunks.
pub struct Confirmations(mpsc::Sender<Stored>);

struct Stored {
    chunk: wire::HeldChunk,
    result: oneshot::Sender<Result<(), Unconfirmed>>,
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
        let (sender, receiver) = mpsc::channel(MAX_CHUNKS);
        (Self(sender), confirm_all(node_id, links, receiver))
    }

    /// Waits until the coordinator has recorded a chunk.
    ///
    /// # Errors
    /// If the copy does not count.
    pub async fn confirm(&self, chunk: wire::HeldChunk) -> Result<(), Unconfirmed> {
        let (result, received) = oneshot::channel();
        let stopping = |_| Unconfirmed::Unavailable("the node is stopping".to_owned());
        let sent = self.0.send(Stored { chunk, result }).await;
        sent.map_err(|_| Unconfirmed::Unavailable("the node is stopping".to_owned()))?;
        received.await.map_err(stopping)?
    }
}

async fn confirm_all(node_id: impl Fn() -> String, links: SharedLinks, stored: mpsc::Receiver<Stored>) {
    let batches = ReceiverStream::new(stored).ready_chunks(MAX_CHUNKS);
    batches
        .for_each_concurrent(MAX_REQUESTS, |batch| async {
            let _logged = panics::isolate(confirm_batch(node_id(), &links, batch)).await;
        })
        .await;
}

async fn confirm_batch(node_id: String, links: &SharedLinks, batch: Vec<Stored>) {
    let report = wire::ReportChunksRequest {
        node_id,
        chunks: batch.iter().map(|stored| stored.chunk.clone()).collect(),
    };
    let links = links.get();
    let reported = links.coordinators.call(report, async |mut client, request| {
        client.report_chunks(request).await
    });
    let results: Result<BTreeSet<String>, String> = match reported.await {
        Ok(response) if response.success => Ok(response.rejected.into_iter().collect()),
        Ok(response) => Err(response.message),
        Err(error) => Err(error.message().to_owned()),
    };
    for Stored { chunk, result } in batch {
        // The client may be gone.
        let _received = result.send(match &results {
            Ok(rejected) if rejected.contains(&chunk.chunk_id) => Err(Unconfirmed::Rejected),
            Ok(_) => Ok(()),
            Err(reason) => Err(Unconfirmed::Unavailable(reason.clone())),
        });
    }
}

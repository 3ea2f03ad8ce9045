//! Sending log entries to a follower over one stream.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::StreamExt;
use futures::stream::{BoxStream, Stream};
use openraft::OptionalSend;
use openraft::raft::AppendEntriesRequest;
use openraft::type_config::AsyncRuntime;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Semaphore;
use zephyrfs_proto::peer::AppendRequest;

use super::api::PeerError;
use super::batch_limit::BatchLimit;
use super::network::{AppendResult, PeerLink, rpc_error};
use super::unacknowledged::Unacknowledged;
use super::wire;
use crate::types::RaftTypes;

/// A follower hears of a commit at most this much later. Its linearizable reads wait for it.
const MAX_COMMIT_DELAY: Duration = Duration::from_millis(1);

/// Drops requests that only announce a commit if another request follows immediately, because that one announces it too. Under
/// load, this is half of all requests.
fn merge_commits<R, S>(input: S) -> impl Stream<Item = S::Item> + Send + Unpin + use<R, S>
where
    R: AsyncRuntime,
    S: Stream<Item = AppendEntriesRequest<RaftTypes<R>>> + OptionalSend + Unpin + 'static,
{
    Box::pin(futures::stream::unfold(
        (input.fuse(), None),
        async |(mut input, mut last_sent)| {
            let mut request = input.next().await?;
            // Other requests without entries find out what the follower has.
            while request.entries.is_empty() && last_sent.is_some() && request.prev_log_id == last_sent {
                match R::timeout(MAX_COMMIT_DELAY, input.next()).await {
                    Ok(Some(next)) => request = next,
                    Ok(None) | Err(_) => break,
                }
            }
            last_sent = request.entries.last().map(|last| last.log_id).or(last_sent);
            Some((request, (input, last_sent)))
        },
    ))
}

/// State shared by the requests and the replies of one stream.
struct StreamState {
    limit: Arc<Mutex<BatchLimit>>,
    /// Holds one permit unless a limited batch is unacknowledged.
    acknowledged: Semaphore,
    /// The entry that the follower needs next cannot be read.
    is_damaged: AtomicBool,
    unacknowledged: Unacknowledged,
}

impl StreamState {
    fn limit(&self) -> MutexGuard<'_, BatchLimit> {
        self.limit.lock()
    }

    fn record<T>(&self, reply: &Result<T, PeerError>) {
        match reply {
            Ok(_) => {
                self.limit().grow();
                if self.acknowledged.available_permits() == 0 {
                    self.acknowledged.add_permits(1);
                }
            }
            Err(_) => self.limit().reset(),
        }
    }
}

impl<R: AsyncRuntime> PeerLink<R> {
    /// Sends entries and returns the follower's replies.
    pub(super) async fn send_entries<'s, S>(
        &'s mut self,
        input: S,
    ) -> Result<BoxStream<'s, AppendResult<R>>, PeerError>
    where
        S: Stream<Item = AppendEntriesRequest<RaftTypes<R>>> + OptionalSend + Unpin + 'static,
    {
        let state = Arc::new(StreamState {
            limit: Arc::clone(&self.limit),
            acknowledged: Semaphore::new(1),
            is_damaged: AtomicBool::new(false),
            unacknowledged: Unacknowledged::new(self.log.meter().clone(), self.peer.name.clone()),
        });
        // Otherwise a request that waits for an acknowledgement would keep the stream open after its replies are dropped.
        let state = scopeguard::guard(state, |state| state.acknowledged.close());
        let replies = match self.check_not_replaced() {
            Ok(()) => {
                let requests = self.requests(input, Arc::clone(&state));
                self.service().append(Box::pin(requests)).await
            }
            Err(error) => Err(error),
        };
        self.record(&replies);
        if replies.is_err() {
            state.limit().reset();
        }
        let at_end = Arc::clone(&state);
        let replies = replies?.map(move |reply| {
            state.record(&reply);
            let result = reply.and_then(wire::append_reply_from::<R>);
            if let Ok(Ok(Some(matching))) = &result {
                state.unacknowledged.acknowledged(matching.index);
            }
            result.map_err(rpc_error::<R>)
        });
        // Without an error, openraft keeps reading the damaged entry, and postpones its purge and the snapshot for ever.
        let damage = futures::stream::iter([at_end]).filter_map(|state| {
            let error =
                || PeerError::Broken("an entry for this follower is damaged; it needs a snapshot".to_owned());
            let is_damaged = state.is_damaged.load(Ordering::Relaxed);
            std::future::ready(is_damaged.then(|| Err(rpc_error::<R>(error()))))
        });
        Ok(Box::pin(replies.chain(damage)))
    }

    /// Splits openraft's requests into batches. Ending this stream early makes openraft start another.
    fn requests<S>(
        &self,
        input: S,
        state: Arc<StreamState>,
    ) -> impl Stream<Item = AppendRequest> + Send + use<R, S>
    where
        S: Stream<Item = AppendEntriesRequest<RaftTypes<R>>> + OptionalSend + Unpin + 'static,
    {
        let (log, routes, target) = (self.log.clone(), Arc::clone(&self.routes), self.target);
        let input = merge_commits::<R, S>(input);
        futures::stream::unfold((input, None), move |(mut input, rest)| {
            let (state, log, routes) = (Arc::clone(&state), log.clone(), Arc::clone(&routes));
            async move {
                // Before the next request is taken: until a reply has arrived, openraft delays it by its backoff.
                let limit = *state.limit();
                if limit.is_limited() {
                    // `record` returns the permit.
                    state.acknowledged.acquire().await.ok()?.forget();
                }
                let mut request: AppendEntriesRequest<RaftTypes<R>> = match rest {
                    Some(rest) => rest,
                    None => input.next().await?,
                };
                let next = request.prev_log_id.map_or(0, |previous| previous.index + 1);
                if request.entries.is_empty() && Some(next) == log.damaged_index() {
                    state.is_damaged.store(true, Ordering::Relaxed);
                    return None;
                }
                let batch = limit.take_batch::<R>(&mut request);
                let message = wire::append_request::<R>(routes.route_to(target), &batch)
                    .inspect_err(|error| tracing::error!(%error, "Cannot encode a log entry for a follower"));
                if let Some(last) = batch.entries.last() {
                    state.unacknowledged.sent(last.log_id.index);
                }
                let rest = (!request.entries.is_empty()).then_some(request);
                Some((message.ok()?, (input, rest)))
            }
        })
    }
}

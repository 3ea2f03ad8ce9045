//! Keeps a busy party from delaying the writes of others.
//!
//! A write waits behind all that are in progress. So while several parties write, each has only a few in progress, and the
//! rest waits in a queue of its own.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use zephyrfs_runtime::clock;

use crate::base::{DEFAULT_TIMEOUT, RequestContext, ServiceError, missed_before_write, wait_until};

/// Small files that each party may have in progress.
const WIDTH: usize = 8;

/// This many chunks cost as much as a file.
const CHUNKS_PER_FILE: usize = 4;

/// A party counts for at least this time after its last write, and at most twice as long.
const MEMORY: Duration = Duration::from_secs(60);

/// The parties that have written lately.
#[derive(Default)]
pub(crate) struct Turns(Mutex<Parties>);

#[derive(Default)]
struct Parties {
    queues: BTreeMap<u64, (Instant, Arc<Semaphore>)>,
    pruned: Option<Instant>,
}

/// The right to write one file. A lone party needs no permit.
pub(crate) type Turn = Option<OwnedSemaphorePermit>;

impl Turns {
    /// Returns the queue of a party, unless it is the only one.
    fn queue_of(&self, party: u64, now: Instant) -> Option<Arc<Semaphore>> {
        let mut parties = self.0.lock();
        if parties.pruned.is_none_or(|pruned| now - pruned >= MEMORY) {
            parties.pruned = Some(now);
            parties.queues.retain(|_, (last, _)| now - *last < MEMORY);
        }
        let (last, queue) = parties
            .queues
            .entry(party)
            .or_insert_with(|| (now, Arc::new(Semaphore::new(WIDTH))));
        *last = now;
        Some(Arc::clone(queue)).filter(|_| parties.queues.len() > 1)
    }

    /// Waits until the caller may write several small files.
    pub(crate) async fn take_for_files(
        &self,
        files: usize,
        context: &RequestContext,
    ) -> Result<Turn, ServiceError> {
        self.take(files.saturating_sub(1) * CHUNKS_PER_FILE, context)
            .await
    }

    /// Waits until the caller may write a file with this many chunks.
    pub(crate) async fn take(&self, chunks: usize, context: &RequestContext) -> Result<Turn, ServiceError> {
        let now = clock::now();
        let Some(queue) = self.queue_of(context.scope.party(), now) else {
            return Ok(None);
        };
        let waiting = queue.acquire_many_owned((1 + chunks / CHUNKS_PER_FILE).min(WIDTH) as u32);
        wait_until(context.deadline.or(Some(now + DEFAULT_TIMEOUT)), waiting)
            .await
            .map(Result::ok)
            .ok_or_else(missed_before_write)
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[tokio::test]
    async fn party_waits_for_its_own_writes_only_while_another_one_writes() {
        let (turns, context) = (Turns::default(), RequestContext::default());
        let take = |chunks| turns.take(chunks, &context).now_or_never().map(Result::unwrap);
        let _alone = [take(10_000).unwrap(), take(10_000).unwrap()];
        let other = turns.queue_of(7, clock::now()).unwrap();
        let large = take(10_000).unwrap();
        assert!(take(0).is_none());
        assert_eq!(other.available_permits(), WIDTH);
        drop(large);
        assert!(take(0).is_some());
        assert!(turns.queue_of(0, clock::now() + MEMORY * 2).is_none());
    }
}

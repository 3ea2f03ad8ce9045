//! Streams of changes, one per watcher. A stream can be resumed on any replica.
//!
//! The service stores no changes for watchers. It reads them from the engine's recent changes as fast as the watcher
//! receives them. If a watcher is too slow, its next changes may no longer be available, or it is disconnected. In both
//! cases the error contains the index from which it can continue.

mod details;
mod feed;
mod filter;
mod recent;
mod watchers;

use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::{mpsc, oneshot};
use zephyrfs_core::units::AppliedIndex;
use zephyrfs_runtime::{clock, panics};

use crate::base::{Base, Scope, ServiceError, has_passed};
use feed::{Feed, refused};
use filter::Filter;

pub use details::{ChangeDetails, ChangedCopy, WatchItem};
pub use watchers::{CutOff, Watchers};

pub(crate) use recent::RecentChanges;

/// Maximum number of changes that are queued for a watcher, apart from those in the transport.
const QUEUE_LENGTH: usize = 16;

/// Stream of changes. Dropping it ends the watch.
#[derive(Debug)]
pub struct Watch {
    /// The stream contains the matching changes after this index.
    pub after: AppliedIndex,
    items: mpsc::Receiver<WatchItem>,
    /// Receives the final error; `None` after it was returned.
    end: Option<oneshot::Receiver<ServiceError>>,
}

impl Watch {
    /// Returns the next item. An error ends the stream; after that this returns `None`.
    ///
    /// # Errors
    /// Reason for the end of the watch, with the index to resume after.
    pub async fn next(&mut self) -> Option<Result<WatchItem, ServiceError>> {
        if let Some(item) = self.items.recv().await {
            return Some(Ok(item));
        }
        self.end.take()?.await.ok().map(Err)
    }
}

/// Selects the changes to watch.
#[derive(Debug, Clone, Default)]
pub struct WatchQuery {
    /// Files that the watcher may see.
    pub scope: Scope,
    /// Start after this index; `None` starts with the next change.
    pub after: Option<u64>,
    /// Kinds of changes: `node`, `file`, `chunk`, `task`, `cluster`; empty means all.
    pub kinds: Vec<String>,
    /// Ids that a change must refer to; empty means all.
    pub ids: Vec<String>,
}

/// Streams and searches of changes.
pub struct Watches {
    base: Arc<Base>,
    watchers: Arc<Watchers>,
}

impl Watches {
    pub(crate) fn new(base: &Arc<Base>) -> Arc<Self> {
        Arc::new(Self {
            base: Arc::clone(base),
            watchers: Arc::new(Watchers::new(base.limits.max_watchers)),
        })
    }

    /// Starts a watch. `deadline` is set by the client, if at all.
    ///
    /// # Errors
    /// [`ServiceError`]; `TooOld` if changes after the requested index are no longer available.
    pub async fn watch(&self, query: WatchQuery, deadline: Option<Instant>) -> Result<Watch, ServiceError> {
        let WatchQuery {
            scope,
            after,
            kinds,
            ids,
        } = query;
        let filter = Filter::new(&self.base.limits, &kinds, ids)?.within(&scope);
        if has_passed(deadline) {
            return Err(ServiceError::DeadlineExceeded {
                reason: "the deadline passed before the watch started".to_owned(),
            });
        }
        let slot = self.watchers.acquire(scope.party())?;
        let after = after.map_or_else(|| self.base.engine.totals().index, AppliedIndex::new);
        // Reports immediately if the requested index is too old.
        let looked = self.base.engine.events(after, 1, Duration::ZERO).await;
        looked.map_err(|error| refused(after, error))?;
        let (sender, items) = mpsc::channel(QUEUE_LENGTH);
        let (end_sender, end) = oneshot::channel();
        let feed = Feed {
            engine: Arc::clone(&self.base.engine),
            slot,
            filter,
            deadline: deadline.map(Into::into),
            sender,
            after,
            last_polled: clock::now().into(),
            leaderless_since: None,
        };
        tokio::spawn(async move {
            let ended = panics::isolate(feed.run()).await;
            if let Some(error) = ended.unwrap_or(Some(ServiceError::Internal)) {
                // The receiver is gone if the watcher disconnected.
                let _ = end_sender.send(error);
            }
        });
        Ok(Watch {
            after,
            items,
            end: Some(end),
        })
    }

    /// Ends all watches and rejects new ones, because this process stops.
    pub fn end_watches(&self) {
        self.watchers.end();
    }

    /// Returns the watchers of this process.
    pub fn watchers(&self) -> Arc<Watchers> {
        Arc::clone(&self.watchers)
    }
}

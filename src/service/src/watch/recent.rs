//! Recent changes of one object, from the changes that the engine still has.

use std::collections::VecDeque;
use std::time::Duration;

use zephyrfs_core::engine::{Events, EventsError};
use zephyrfs_core::units::AppliedIndex;

use super::details::{ChangeDetails, WatchItem};
use super::feed::refused;
use super::filter::Filter;
use crate::error::ServiceError;
use crate::state::Service;

/// Maximum number of indexes to search.
const MAX_INDEXES: u64 = 100_000;

/// Changes per read.
const BATCH: usize = 1_000;

/// Maximum number of changes to return.
const MAX_CHANGES: usize = 20;

/// Recent changes of an object.
pub(crate) struct RecentChanges {
    /// Last changes, oldest first.
    pub(crate) changes: Vec<ChangeDetails>,
    /// The changes after this index were searched.
    pub(crate) after: AppliedIndex,
}

impl Service {
    /// Returns the last available changes of the given kinds that refer to an id.
    ///
    /// # Errors
    /// [`ServiceError`].
    pub(crate) async fn recent_changes(
        &self,
        kinds: &[&str],
        id: &str,
    ) -> Result<RecentChanges, ServiceError> {
        let kinds: Vec<String> = kinds.iter().map(|kind| (*kind).to_owned()).collect();
        let filter = Filter::new(&self.limits, &kinds, vec![id.to_owned()])?;
        let end = self.engine.totals().index;
        let mut from = AppliedIndex::new(end.get().saturating_sub(MAX_INDEXES));
        let mut after = from;
        let mut last = VecDeque::new();
        while after < end {
            let Events { groups, through } = match self.engine.events(after, BATCH, Duration::ZERO).await {
                Ok(events) => events,
                Err(EventsError::TooOld { oldest }) => {
                    // Changes were dropped during the search. Discard the findings, so that the result has no gap.
                    last.clear();
                    (from, after) = (oldest, oldest);
                    continue;
                }
                Err(error @ EventsError::Engine(_)) => return Err(refused(after, error)),
            };
            for group in &groups {
                let wanted = group.changes.iter().filter(|change| filter.passes(change));
                last.extend(wanted.filter_map(|change| WatchItem::change(group, change, true).details));
                while last.len() > MAX_CHANGES {
                    last.pop_front();
                }
            }
            if through == after {
                break;
            }
            after = through;
            tokio::task::yield_now().await;
        }
        Ok(RecentChanges {
            changes: last.into_iter().map(|details| *details).collect(),
            after: from,
        })
    }
}

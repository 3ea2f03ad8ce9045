//! Recent changes of one object, from the changes that the engine still has.

use std::collections::VecDeque;
use std::time::Duration;

use zephyrfs_core::engine::{Events, EventsError};
use zephyrfs_core::units::AppliedIndex;

use super::Watches;
use super::details::{ChangeDetails, WatchItem};
use super::feed::refused;
use super::filter::Filter;
use crate::base::ServiceError;

/// Maximum number of indexes to search.
const MAX_INDEXES: u64 = 100_000;

/// Indexes in the first step of the search. Each later step has up to twice as many.
const FIRST_STEP: u64 = 16;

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

impl Watches {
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
        let filter = Filter::new(&self.base.limits, &kinds, vec![id.to_owned()])?;
        let end = self.base.engine.totals().index.get();
        let mut first = end.saturating_sub(MAX_INDEXES);
        let (mut after, mut step, mut searched) = (end, FIRST_STEP, 0);
        let mut changes = VecDeque::new();
        // Backwards, because it is not known how many indexes the limit allows.
        while after > first && step > 0 && changes.len() < MAX_CHANGES {
            let from = after.saturating_sub(step).max(first);
            match self.search(&filter, (from, after), &mut searched).await {
                Ok(Some(mut earlier)) => {
                    earlier.append(&mut changes);
                    keep_last(&mut earlier);
                    // A step beyond the limit is wasted, so the next one assumes as many changes per index as so far.
                    let left = self.base.limits.max_searched_changes.saturating_sub(searched) as u64;
                    let fitting = left.saturating_mul(end - from) / searched.max(1) as u64;
                    (changes, after, step) = (earlier, from, fitting.min(step * 2));
                }
                Ok(None) => break,
                Err(EventsError::TooOld { oldest }) => first = oldest.get().max(from + 1),
                Err(error @ EventsError::Engine(_)) => return Err(refused(AppliedIndex::new(from), error)),
            }
        }
        Ok(RecentChanges {
            changes: changes.into(),
            after: AppliedIndex::new(after),
        })
    }

    /// Returns the last wanted changes after one index and up to another; `None` if there are too many to search.
    async fn search(
        &self,
        filter: &Filter,
        (mut after, end): (u64, u64),
        searched: &mut usize,
    ) -> Result<Option<VecDeque<ChangeDetails>>, EventsError> {
        let mut found = VecDeque::new();
        while after < end {
            if *searched > self.base.limits.max_searched_changes {
                return Ok(None);
            }
            let Events { groups, through } = self
                .base
                .engine
                .events(AppliedIndex::new(after), BATCH, Duration::ZERO)
                .await?;
            for group in groups.iter().take_while(|group| group.index.get() <= end) {
                *searched += group.changes.len();
                let wanted = group.changes.iter().filter(|change| filter.passes(change));
                found.extend(
                    wanted.filter_map(|change| Some(*WatchItem::change(group, change, true).details?)),
                );
                keep_last(&mut found);
            }
            if through.get() == after {
                break;
            }
            after = through.get();
            tokio::task::yield_now().await;
        }
        Ok(Some(found))
    }
}

fn keep_last(changes: &mut VecDeque<ChangeDetails>) {
    changes.drain(..changes.len().saturating_sub(MAX_CHANGES));
}

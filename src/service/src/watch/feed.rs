//! Feed of one watcher: reads changes from the engine and sends the matching ones as fast as the watcher receives them.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, sleep_until};
use zephyrfs_core::Engine;
use zephyrfs_core::engine::{Events, EventsError};
use zephyrfs_core::event::EventGroup;
use zephyrfs_core::units::AppliedIndex;

use super::details::WatchItem;
use super::filter::Filter;
use super::watchers::{CutOff, WatcherSlot};
use crate::base::{ServiceError, translate};

/// Maximum number of changes per read. They are shared with the engine, not copied.
const BATCH: usize = 256;

/// Interval of progress reports if no change matches. They keep the resume index recent, and reveal a closed
/// connection.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);

/// Time without progress after which a watcher is disconnected, since its next item stays in memory. A slow watcher
/// keeps its current batch only while the engine still has these changes.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);

/// Interval at which the presence of a leader is checked while nothing changes.
const LEADER_CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// Time without a leader after which watches end. It allows for several elections. A longer gap means that this replica
/// may be isolated or removed from the cluster, and its watchers would miss changes without noticing.
const NO_LEADER_TIMEOUT: Duration = Duration::from_secs(5);

/// Pause after all available changes were sent, so that many watchers are not woken for every single command.
const POLL_PAUSE: Duration = Duration::from_millis(5);

/// State of one watcher's feed.
pub(super) struct Feed {
    pub(super) engine: Arc<dyn Engine>,
    /// Released with the feed. The few items that the watcher has not received by then may stay queued for longer.
    pub(super) slot: WatcherSlot,
    pub(super) filter: Filter,
    /// Deadline set by the watcher.
    pub(super) deadline: Option<Instant>,
    pub(super) sender: mpsc::Sender<WatchItem>,
    /// All matching changes up to this index were sent.
    pub(super) after: AppliedIndex,
    /// Last time at which the engine still had the changes after `after`.
    pub(super) last_polled: Instant,
    /// Start of the current period without a leader.
    pub(super) leaderless_since: Option<Instant>,
}

/// Reason for the end of a feed.
enum FeedEnd {
    /// The watcher disconnected.
    WatcherLeft,
    /// The watcher's deadline passed.
    DeadlinePassed,
    /// The coordinator ended the watch.
    CutOff(CutOff, ServiceError),
}

impl Feed {
    /// Runs until the watch ends. Returns the error for the watcher, which contains the index to resume after, unless
    /// the watcher disconnected.
    pub(super) async fn run(mut self) -> Option<ServiceError> {
        match self.feed().await {
            FeedEnd::WatcherLeft => None,
            FeedEnd::DeadlinePassed => Some(ServiceError::DeadlineExceeded {
                reason: format!(
                    "the deadline of the watch has passed; watch again after index {}",
                    self.after
                ),
            }),
            FeedEnd::CutOff(reason, error) => {
                self.slot.cut_off(reason);
                Some(error)
            }
        }
    }

    async fn feed(&mut self) -> FeedEnd {
        // Tell the watcher the index at which its watch begins.
        let mut last_sent = Instant::now();
        if let Err(end) = self.send(WatchItem::through(self.after)).await {
            return end;
        }
        loop {
            let until = (last_sent + PROGRESS_INTERVAL).min(Instant::now() + LEADER_CHECK_INTERVAL);
            let Events { groups, through } = match self.next_events(until).await {
                Ok(events) => events,
                Err(end) => return end,
            };
            if through > self.after {
                self.leaderless_since = None;
            } else if let Err(end) = self.check_leader() {
                return end;
            }
            let has_everything = groups.iter().map(|group| group.changes.len()).sum::<usize>() < BATCH;
            // Release each group after sending it: the engine may already have dropped it.
            for group in groups {
                match self.send_group(&group).await {
                    Ok(true) => last_sent = Instant::now(),
                    Ok(false) => {}
                    Err(end) => return end,
                }
            }
            self.after = through;
            if last_sent.elapsed() >= PROGRESS_INTERVAL {
                if let Err(end) = self.send(WatchItem::through(through)).await {
                    return end;
                }
                last_sent = Instant::now();
            }
            if has_everything && let Err(end) = self.unless_ended(sleep(POLL_PAUSE)).await {
                return end;
            }
        }
    }

    /// Returns the next changes, or none if there are none until `until`.
    async fn next_events(&mut self, until: Instant) -> Result<Events, FeedEnd> {
        let within = until.saturating_duration_since(Instant::now());
        let events = self.events(BATCH, within).await?;
        self.last_polled = Instant::now();
        Ok(events)
    }

    async fn events(&self, limit: usize, within: Duration) -> Result<Events, FeedEnd> {
        let events = self.engine.events(self.after, limit, within);
        self.unless_ended(events).await?.map_err(|error| {
            let reason = match error {
                EventsError::TooOld { .. } => CutOff::TooOld,
                EventsError::Engine(_) => CutOff::Engine,
            };
            FeedEnd::CutOff(reason, refused(self.after, error))
        })
    }

    /// Ends the watch if there has been no leader for too long. Without a leader this replica sees no changes, even if
    /// others do.
    fn check_leader(&mut self) -> Result<(), FeedEnd> {
        let status = self.engine.status();
        if status.leader.is_some() {
            self.leaderless_since = None;
            return Ok(());
        }
        let since = *self.leaderless_since.get_or_insert_with(Instant::now);
        if since.elapsed() < NO_LEADER_TIMEOUT {
            return Ok(());
        }
        let reason = status
            .not_ready
            .unwrap_or_else(|| "there is no leader".to_owned());
        let error = self.interrupted(format!("this replica may be stale: {reason}"));
        Err(FeedEnd::CutOff(CutOff::Engine, error))
    }

    /// Sends the matching changes of a group. Returns false if there are none.
    async fn send_group(&mut self, group: &EventGroup) -> Result<bool, FeedEnd> {
        let last = group
            .changes
            .iter()
            .rposition(|change| self.filter.passes(change));
        for (position, change) in group.changes.iter().enumerate() {
            if self.filter.passes(change) {
                let item = WatchItem::change(group, change, Some(position) == last);
                self.send(item).await?;
                self.slot.sent();
                if self.last_polled.elapsed() >= STALL_TIMEOUT {
                    self.events(1, Duration::ZERO).await?;
                    self.last_polled = Instant::now();
                }
            }
        }
        self.after = group.index;
        Ok(last.is_some())
    }

    /// Sends an item as soon as the watcher has capacity.
    async fn send(&self, item: WatchItem) -> Result<(), FeedEnd> {
        if let Err(mpsc::error::TrySendError::Full(item)) = self.sender.try_send(item) {
            let taken = tokio::time::timeout(STALL_TIMEOUT, self.sender.send(item));
            if self.unless_ended(taken).await?.is_err() {
                let error = self.interrupted(format!(
                    "the client received no events for {} s",
                    STALL_TIMEOUT.as_secs()
                ));
                return Err(FeedEnd::CutOff(CutOff::Stalled, error));
            }
        }
        Ok(())
    }

    /// Waits for a future, unless the watch ends first.
    async fn unless_ended<T>(&self, future: impl Future<Output = T>) -> Result<T, FeedEnd> {
        let deadline = async {
            match self.deadline {
                Some(deadline) => sleep_until(deadline).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            () = self.sender.closed() => Err(FeedEnd::WatcherLeft),
            (kind, reason) = self.slot.ending() => Err(FeedEnd::CutOff(kind, self.interrupted(reason.to_owned()))),
            () = deadline => Err(FeedEnd::DeadlinePassed),
            done = future => Ok(done),
        }
    }

    fn interrupted(&self, reason: String) -> ServiceError {
        ServiceError::WatchInterrupted {
            reason,
            resume_after: self.after,
        }
    }
}

/// Converts an error that prevents a watch from starting or continuing after an index.
pub(super) fn refused(after: AppliedIndex, error: EventsError) -> ServiceError {
    match error {
        EventsError::TooOld { oldest } => ServiceError::TooOld { after, oldest },
        EventsError::Engine(error) => translate(error, false),
    }
}

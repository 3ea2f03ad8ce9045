//! Reads the changes since the last round, and passes them to the backlog.

use std::sync::Arc;
use std::time::{Duration, Instant};

use zephyrfs_core::NodeMap;
use zephyrfs_core::engine::{Events, EventsError};
use zephyrfs_core::evidence::ReadBacks;
use zephyrfs_core::repair::{Backlog, Forecast, RepairMemory};
use zephyrfs_core::units::{AppliedIndex, Timestamp};
use zephyrfs_runtime::clock;

use super::Repairer;
use crate::base::{ServiceError, Settings};

const EVENTS_PER_PAGE: usize = 1_000;

/// The leader's work on chunks. It starts over if the settings change or the state is restored.
#[derive(Debug)]
pub(super) struct ChunkWork {
    pub(super) settings: Arc<Settings>,
    restored_at: Option<Timestamp>,
    /// Index of the last event that was read.
    followed: AppliedIndex,
    pub(super) backlog: Backlog,
    pub(super) forecast: Forecast,
    pub(super) read_backs: ReadBacks,
    /// Start of the running pass, or else of the last one.
    pub(super) pass_began: Instant,
    pub(super) last_pass: Option<FinishedPass>,
    /// Time for which the first pass has waited for the engine in this round.
    pub(super) searched: Duration,
}

/// Times of a pass over all chunks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct FinishedPass {
    pub(super) ended: Instant,
    pub(super) took: Duration,
}

impl Repairer {
    /// Adds the changes since the last round to the backlog. The tasks must be read afterwards: otherwise a chunk could
    /// wait for a task whose end has already been handled.
    pub(super) async fn follow_changes<'w>(
        &self,
        work: &'w mut Option<ChunkWork>,
        nodes: &Arc<NodeMap>,
        memory: &mut RepairMemory,
    ) -> Result<&'w mut ChunkWork, ServiceError> {
        let settings = self.base.settings();
        let totals = self.base.engine.totals();
        let restored_at = self.base.cluster_state.get().map(|row| row.restored_at);
        work.take_if(|work| work.settings != settings || work.restored_at != restored_at);
        let work = work.get_or_insert_with(|| ChunkWork {
            backlog: Backlog::new(settings.backlog(self.base.limits.max_health_bytes), nodes),
            settings,
            restored_at,
            followed: totals.index,
            forecast: Forecast::default(),
            read_backs: ReadBacks::default(),
            pass_began: clock::now(),
            last_pass: None,
            searched: Duration::ZERO,
        });
        work.searched = Duration::ZERO;
        if self.findings.has_coding_policy() {
            work.backlog.look_for_shard_nodes(nodes);
        }
        work.backlog.follow_nodes(nodes, self.findings.most_copies());
        while work.followed < totals.index && work.backlog.has_room_for_events() {
            let Some(events) = self.events_after(work.followed).await? else {
                tracing::debug!("Repair missed changes; checking all chunks");
                work.followed = totals.index;
                work.backlog.note_missed_events();
                break;
            };
            if events.through <= work.followed {
                break;
            }
            for change in events.groups.iter().flat_map(|group| &group.changes) {
                work.backlog.apply(change, memory);
            }
            work.followed = events.through;
            if work.followed < totals.index {
                tokio::task::yield_now().await;
            }
        }
        work.backlog.set_total_chunks(totals.value.chunks);
        Ok(work)
    }

    /// Returns the next page of events; `None` if the engine has discarded some.
    async fn events_after(&self, index: AppliedIndex) -> Result<Option<Events>, ServiceError> {
        let events = async {
            match self
                .base
                .engine
                .events(index, EVENTS_PER_PAGE, Duration::ZERO)
                .await
            {
                Ok(events) => Ok(Some(events)),
                Err(EventsError::TooOld { .. }) => Ok(None),
                Err(EventsError::Engine(error)) => Err(error),
            }
        };
        self.base.read("the changes", None, events).await
    }
}

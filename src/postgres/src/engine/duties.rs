//! Work of the leader in the database, besides the background jobs: assigns sequence numbers to events, and deletes old
//! events.

use std::time::{Duration, Instant};

use sqlx::query;

use super::clock::LeaderClock;
use super::instances::{DELETED_AFTER_SECONDS, INSTANCE_TABLES};
use super::poller::{MAX_PAUSE, PollerState};
use super::sequencing::{BATCH, SearchScope, assign_sequence_numbers, delete_old_events};
use super::start::PostgresEngine;
use crate::error::StoreError;

/// Interval between deletions of old events, and maximum duration of a deletion.
const DELETION_INTERVAL: Duration = Duration::from_secs(2);
const MAX_DELETION_TIME: Duration = Duration::from_millis(200);

/// Interval between searches of all events for missing sequence numbers. The usual search covers only the last two
/// minutes. The interval is well below that, so that an event gets its number before later events do.
const FULL_SEARCH_INTERVAL: Duration = Duration::from_secs(60);

/// Timeout of a search of all events. It is lower for a short lease, because the lease cannot be renewed during the
/// search.
const FULL_SEARCH_TIMEOUT: Duration = Duration::from_secs(1);

/// Maximum time to assign sequence numbers without interruption, when many events have none.
const MAX_ASSIGNMENT_TIME: Duration = Duration::from_secs(1);

async fn update_clock(state: &mut PollerState, epoch: u64) -> Result<(), StoreError> {
    let Some((reading, read_at)) = state.clock.take() else {
        return Ok(());
    };
    let clock = state.leader_clock.take().filter(|clock| clock.epoch() == epoch);
    let clock = state
        .leader_clock
        .insert(clock.unwrap_or_else(|| LeaderClock::new(epoch)));
    clock.update(&mut state.connection, reading, read_at).await
}

impl PostgresEngine {
    /// Runs the work that is due.
    pub(super) async fn do_leader_work(&self, state: &mut PollerState, epoch: u64) -> Result<(), StoreError> {
        if state.disk_full.is_some_and(|since| since.elapsed() < MAX_PAUSE) {
            return Ok(());
        }
        update_clock(state, epoch).await?;
        let numbered = self.number_events(state, epoch).await;
        if !matches!(numbered, Ok(()) | Err(StoreError::DiskFull(_))) {
            return numbered;
        }
        // This also runs when the disk is full, because deleting events frees space.
        if state.events_deleted.elapsed() >= DELETION_INTERVAL {
            state.events_deleted = Instant::now();
            let older_than = i64::try_from(self.options.keep_events.as_millis()).unwrap_or(i64::MAX);
            while delete_old_events(&mut state.connection, epoch, older_than).await? {
                if state.events_deleted.elapsed() >= MAX_DELETION_TIME {
                    break;
                }
            }
            for table in INSTANCE_TABLES {
                query(sqlx::AssertSqlSafe(format!(
                    "DELETE FROM {table} WHERE seen_at < clock_timestamp() - $1 * interval '1 second'"
                )))
                .bind(DELETED_AFTER_SECONDS)
                .execute(&mut state.connection)
                .await?;
            }
        }
        self.maintain_version(state, epoch).await?;
        numbered?;
        state.disk_full = None;
        Ok(())
    }

    /// Assigns sequence numbers to recent events, and at intervals to all events without one.
    async fn number_events(&self, state: &mut PollerState, epoch: u64) -> Result<(), StoreError> {
        let began = Instant::now();
        let mut search = SearchScope::Recent;
        if self.shared.is_full_search_due(FULL_SEARCH_INTERVAL) {
            let timeout = FULL_SEARCH_TIMEOUT.min(self.options.lease / 4);
            search = SearchScope::All { timeout };
        }
        loop {
            let numbered = match assign_sequence_numbers(&mut state.connection, epoch, search).await {
                Err(StoreError::StatementTimeout) if search != SearchScope::Recent => {
                    tracing::warn!(
                        "Searching all events for unpublished ones takes too long, probably because of a very old \
                         transaction in the database; recent events are published now, older ones later"
                    );
                    self.shared.set_last_full_search(Some(began));
                    search = SearchScope::Recent;
                    continue;
                }
                numbered => numbered?,
            };
            // An incomplete batch means that there are no more events for now.
            if numbered < BATCH {
                if search != SearchScope::Recent {
                    self.shared.set_last_full_search(Some(began));
                }
                return Ok(());
            }
            if self.is_renewal_due(state) || began.elapsed() >= MAX_ASSIGNMENT_TIME {
                return Ok(());
            }
        }
    }
}

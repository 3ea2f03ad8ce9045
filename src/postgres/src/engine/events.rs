//! Change events, read once for all watchers.

use std::sync::Arc;
use std::time::{Duration, Instant};

use sqlx::query;
use sqlx::{AssertSqlSafe, Row as _};
use zephyrfs_core::engine::{EngineError, Events, EventsError};
use zephyrfs_core::event::{EventGroup, take_groups};
use zephyrfs_core::units::AppliedIndex;

use super::errors::not_applied;
use super::start::PostgresEngine;
use crate::columns::{from_bigint, to_bigint};
use crate::error::StoreError;
use crate::tables::events;

/// Maximum number of events in a query.
const QUERY_LIMIT: i64 = 1_000;

/// Maximum size of the events in a query for the cache, without the last one.
const QUERY_BYTES: usize = 1 << 20;

/// Typical size of a stored change.
const CHANGE_BYTES: usize = 64;

/// Result of a query.
struct FetchedEvents {
    groups: Vec<Arc<EventGroup>>,
    through: u64,
    /// All events up to this sequence number were deleted.
    deleted_through: u64,
}

impl PostgresEngine {
    pub(super) async fn events_after(
        &self,
        after: AppliedIndex,
        limit: usize,
        within: Duration,
    ) -> Result<Events, EventsError> {
        let until = Instant::now() + within;
        let mut last_poll = self.last_poll.subscribe();
        loop {
            {
                let seen = last_poll.borrow_and_update();
                if let Some(reason) = seen.unavailable_reason() {
                    return Err(EngineError::Unavailable { reason }.into());
                }
                if after.get() < seen.deleted_through {
                    return Err(EventsError::TooOld {
                        oldest: AppliedIndex::new(seen.deleted_through),
                    });
                }
            }
            let last_sequence = last_poll.borrow().last_sequence;
            if last_sequence > after.get() {
                let events = self.read_events(after, limit, last_sequence).await?;
                if !events.groups.is_empty()
                    || Instant::now() >= until
                    || events.through.get() < last_sequence
                {
                    return Ok(events);
                }
            }
            let left = until.saturating_duration_since(Instant::now());
            let latest = last_sequence.max(after.get());
            let changed =
                last_poll.wait_for(|seen| seen.last_sequence > latest || seen.unavailable_reason().is_some());
            if tokio::time::timeout(left, changed).await.is_err() {
                return Ok(Events {
                    groups: Vec::new(),
                    through: AppliedIndex::new(latest.max(after.get())),
                });
            }
        }
    }

    async fn read_events(
        &self,
        after: AppliedIndex,
        limit: usize,
        last_sequence: u64,
    ) -> Result<Events, EventsError> {
        let mut cache = self.event_cache.lock().await;
        if cache.through() == 0 {
            // The position of the first watcher determines where the cache starts.
            cache.start_at(after.get());
        }
        if after.get() < cache.complete_after() {
            drop(cache);
            return self.read_uncached(after, limit, last_sequence).await;
        }
        if after.get() > cache.through().saturating_add(QUERY_LIMIT.cast_unsigned()) {
            cache.start_at(after.get());
        }
        while cache.through() < last_sequence {
            let from = cache.through();
            let read = self.select(from, last_sequence, QUERY_BYTES).await?;
            if from < read.deleted_through {
                cache.start_at(read.deleted_through.max(after.get()));
                continue;
            }
            if read.through == from {
                break;
            }
            cache.extend(read.groups, read.through);
        }
        if let Ok(events) = cache.after(after, limit) {
            return Ok(events);
        }
        // There were too many new events for the cache.
        drop(cache);
        self.read_uncached(after, limit, last_sequence).await
    }

    /// Serves a watcher that is far behind, without changing the cache for the others.
    async fn read_uncached(
        &self,
        after: AppliedIndex,
        limit: usize,
        last_sequence: u64,
    ) -> Result<Events, EventsError> {
        // What exceeds the limit would be decoded again by the next read.
        let bytes = limit.saturating_mul(CHANGE_BYTES).clamp(1, QUERY_BYTES);
        let read = self.select(after.get(), last_sequence, bytes).await?;
        if after.get() < read.deleted_through {
            return Err(EventsError::TooOld {
                oldest: AppliedIndex::new(read.deleted_through),
            });
        }
        Ok(take_groups(read.groups.iter(), limit, read.through))
    }

    async fn select(
        &self,
        after: u64,
        last_sequence: u64,
        bytes: usize,
    ) -> Result<FetchedEvents, EngineError> {
        let began = Instant::now();
        let read = self.select_events(after, last_sequence, bytes).await;
        self.report("events", began, &read);
        read.map_err(not_applied)
    }

    /// Reads only up to `last_sequence`: watchers must not see events that the poller has not seen.
    async fn select_events(
        &self,
        after: u64,
        last_sequence: u64,
        bytes: usize,
    ) -> Result<FetchedEvents, StoreError> {
        let sql = format!(
            "SELECT least(last_place, $3) AS through, forgotten_place, found, {0} FROM coordinator LEFT JOIN LATERAL ( \
                 SELECT *, count(*) OVER () AS found, sum(octet_length(changes)) OVER (ORDER BY place) - octet_length(changes) AS earlier_bytes \
                 FROM (SELECT {0} FROM events WHERE place > $1 AND place <= least(last_place, $3) ORDER BY place LIMIT $2) AS next \
             ) AS events ON earlier_bytes < $4 ORDER BY place",
            events::COLUMNS
        );
        let mut connection = self.acquire().await?;
        // All watchers wait for this query.
        let selecting = async {
            let rows = query(AssertSqlSafe(sql)).bind(to_bigint(after)).bind(QUERY_LIMIT);
            let rows = rows.bind(to_bigint(last_sequence)).bind(to_bigint(bytes as u64));
            Ok(rows.fetch_all(connection.server()?).await?)
        };
        let rows = self.with_timeout(selecting).await;
        connection.keep_unless_lost(&rows);
        let rows = rows?;
        let mut read = FetchedEvents {
            groups: Vec::new(),
            through: after,
            deleted_through: 0,
        };
        let (mut last, mut found) = (0, 0);
        for row in &rows {
            read.deleted_through = from_bigint(row.try_get("forgotten_place")?)?;
            last = from_bigint(row.try_get("through")?)?;
            if let Some(sequence) = row.try_get::<Option<i64>, _>("place")? {
                found = row.try_get("found")?;
                read.through = from_bigint(sequence)?;
                read.groups.extend(events::read(row)?.map(Arc::new));
            }
        }
        if found < QUERY_LIMIT && found <= to_bigint(rows.len() as u64) {
            read.through = read.through.max(last);
        }
        Ok(read)
    }
}

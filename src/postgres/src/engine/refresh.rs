//! Refreshes the status of the service from the database.

use std::sync::atomic::Ordering;
use std::time::Instant;

use sqlx::postgres::PgRow;
use sqlx::{AssertSqlSafe, Row as _, query};
use zephyrfs_core::encoding::Version;

use super::lease::IS_LED;
use super::poller::PollerState;
use super::sequencing::{newly_counted_events, uncounted_totals};
use super::service_state::{PollResult, totals_of};
use super::start::PostgresEngine;
use crate::columns::{Uuid, from_bigint, to_bigint};
use crate::error::StoreError;
use crate::schema::{self, MissingTable, SchemaError};
use crate::session::Session;
use crate::tables::clock::{self, ClockReading};
use crate::tables::cluster;

/// Gap in the sequence numbers after the database has lost changes. Other instances may have seen higher numbers than
/// this one: those that were assigned between two polls.
const SEQUENCE_GAP: i64 = 1_000_000;

/// The row of the table `coordinator`, with related data.
struct CoordinatorRow {
    row: PgRow,
    service_id: String,
    last_sequence: u64,
    last_event: Option<Uuid>,
    /// Event that now has the sequence number that was the last one at the previous poll.
    event_at_previous: Option<Uuid>,
    deleted_through: u64,
    epoch: u64,
    version: Version,
}

impl PostgresEngine {
    pub(super) async fn refresh_status(&self, state: &mut PollerState) -> Result<(), StoreError> {
        let previous = self.last_poll.borrow().clone();
        let mut counted = self.own_writes.confirmed();
        let mut found = self.read_coordinator_row(state, &previous).await?;
        if has_lost_changes(&found, &previous) {
            self.stop_leading(state);
            if !schema::is_complete(&mut state.connection).await? {
                return Err(self.stop_serving(&previous.service_id));
            }
            tracing::error!(
                seen = previous.last_sequence,
                found = found.last_sequence,
                "The database has lost acknowledged writes: an older backup was restored, or a standby without the \
                 latest commits was promoted. Continuing with its data; watchers have to read the state again"
            );
            continue_after_loss(state, &previous).await?;
            found = self.read_coordinator_row(state, &previous).await?;
        }
        self.pool.set_service(&found.service_id);
        let row = &found.row;
        let clock = ClockReading::read(row)?;
        self.shared.set_clock(clock.cluster);
        state.clock = Some((clock, Instant::now()));
        if row.try_get("nodes_changed")? {
            self.registry_version.fetch_add(1, Ordering::Relaxed);
        }
        let is_led: bool = row.try_get("is_led")?;
        let leader: Option<String> = row.try_get("leader")?;
        let address: Option<String> = row.try_get("leader_address")?;
        let mut totals: Vec<i64> = row.try_get("totals")?;
        // Events without a sequence number count too. They accumulate while there is no leader.
        let uncounted: Vec<i64> = row.try_get("uncounted")?;
        totals
            .iter_mut()
            .zip(uncounted)
            .for_each(|(total, more)| *total += more);
        // Writes that were committed during this poll must not count twice.
        counted.extend(row.try_get::<Vec<Uuid>, _>("newly_counted")?);
        let leads_here = |epoch| epoch == found.epoch && leader.as_ref() == Some(&self.options.name);
        if self.shared.leader_epoch().is_some_and(|epoch| !leads_here(epoch)) {
            self.stop_leading(state);
        }
        let instances = self.update_instances(state).await?;
        let seen = PollResult {
            service_id: found.service_id,
            last_sequence: found.last_sequence,
            last_event: found.last_event,
            deleted_through: found.deleted_through,
            totals: totals_of(&totals),
            leader: leader.filter(|_| is_led),
            leader_address: address
                .filter(|address| is_led && !address.is_empty())
                .map(Into::into),
            epoch: found.epoch,
            version: found.version,
            instances: instances.unwrap_or(previous.instances),
            last_success: Some(Instant::now()),
            outage: None,
            startup_error: None,
            lost_service: None,
        };
        self.update_common_version(&seen);
        let mut was = PollResult::default();
        self.own_writes
            .replace_totals(&counted, || was = self.last_poll.send_replace(seen));
        if was.outage.is_some() && was.last_success.is_some() {
            tracing::info!("The database is responding again");
        }
        Ok(())
    }

    /// Reads the row. Fails if it belongs to another service, or if an import is running.
    async fn read_coordinator_row(
        &self,
        state: &mut PollerState,
        previous: &PollResult,
    ) -> Result<CoordinatorRow, StoreError> {
        let sql = format!(
            "SELECT {} AS now_at, {}, service_id, totals, last_place, forgotten_place, leader, leader_address, \
             leader_epoch, {} AS is_led, \
             $1 > 0 AND (forgotten_place > $1 OR EXISTS (SELECT 1 FROM events WHERE place > $1 AND about_nodes)) AS nodes_changed, \
             (SELECT event_id FROM events WHERE place = last_place) AS last_event, \
             (SELECT event_id FROM events WHERE place = $1) AS event_before, \
             EXISTS (SELECT 1 FROM imports) AS is_imported, \
             (SELECT version FROM schema_version WHERE only_row) AS data_version, {} AS uncounted, \
             {} AS newly_counted FROM coordinator",
            clock::NOW,
            clock::COLUMNS,
            IS_LED,
            uncounted_totals(),
            newly_counted_events()
        );
        let found = query(AssertSqlSafe(sql))
            .bind(to_bigint(previous.last_sequence))
            .fetch_optional(&mut state.connection)
            .await;
        let row = match found {
            Ok(Some(row)) => row,
            Ok(None) => return Err(self.stop_serving(&previous.service_id)),
            Err(error) if schema::is_undefined_table(&error) => {
                return Err(self
                    .handle_missing_table(&mut state.connection, previous, error.into())
                    .await?);
            }
            Err(error) => return Err(error.into()),
        };
        // The import started while this instance was disconnected or paused.
        if row.try_get("is_imported")? {
            self.stop_leading(state);
            return Err(self.handle_schema_error(SchemaError::Importing));
        }
        let version: i64 = row.try_get("data_version")?;
        let version = u32::try_from(version).map_or(Version::FIRST, Version);
        if version > Version::NEWEST {
            self.stop_leading(state);
            let found = version.0.into();
            return Err(self.handle_schema_error(SchemaError::Newer { found }));
        }
        let service_id: String = row.try_get("service_id")?;
        if !previous.service_id.is_empty() && previous.service_id != service_id {
            return Err(self.stop_serving(&previous.service_id));
        }
        Ok(CoordinatorRow {
            service_id,
            last_sequence: from_bigint(row.try_get("last_place")?)?,
            last_event: row.try_get("last_event")?,
            event_at_previous: row.try_get("event_before")?,
            deleted_through: from_bigint(row.try_get("forgotten_place")?)?,
            epoch: from_bigint(row.try_get("leader_epoch")?)?,
            version,
            row,
        })
    }

    pub(super) fn stop_leading(&self, state: &mut PollerState) {
        if self.shared.leader_epoch().is_some() {
            tracing::info!("This instance is no longer the leader");
        }
        self.shared.stop_leading();
        state.epoch = None;
    }

    /// Converts the error about a missing table, depending on why the table is missing.
    pub(super) async fn handle_missing_table(
        &self,
        connection: &mut Session,
        previous: &PollResult,
        error: StoreError,
    ) -> Result<StoreError, StoreError> {
        Ok(match schema::find_missing_table(connection).await? {
            MissingTable::Restored => error,
            MissingTable::Dropped if previous.service_id.is_empty() => error,
            MissingTable::Dropped => self.stop_serving(&previous.service_id),
            MissingTable::Hidden => StoreError::Unavailable(format!(
                "the tables of cluster {} are not visible: grant the user USAGE on their schema, and add the schema \
                 to search_path",
                previous.service_id
            )),
            MissingTable::Migrated(found) => self.handle_schema_error(SchemaError::Newer { found }),
        })
    }

    /// Stops serving because the rows of this service are gone.
    pub(super) fn stop_serving(&self, service_id: &str) -> StoreError {
        self.shared.stop_leading();
        // Before the first successful poll, no service is known.
        if !service_id.is_empty() {
            self.last_poll
                .send_modify(|seen| seen.lost_service = Some(service_id.to_owned()));
        }
        schema::rows_gone(service_id)
    }
}

/// Returns true if the database lacks changes that it had at the previous poll: an older backup was restored, or a
/// standby without the latest commits was promoted.
fn has_lost_changes(found: &CoordinatorRow, previous: &PollResult) -> bool {
    // Other instances may have continued from there, so the sequence numbers can be as high as before.
    let is_another = found.deleted_through < previous.last_sequence
        && previous.last_event.is_some()
        && found.event_at_previous.is_some()
        && previous.last_event != found.event_at_previous;
    found.last_sequence < previous.last_sequence || found.epoch < previous.epoch || is_another
}

/// Continues with the data that the database has, since there is no newer copy. Skips all sequence numbers that any
/// instance may have reported, so that watchers learn that they missed events and instances reload the nodes.
async fn continue_after_loss(state: &mut PollerState, previous: &PollResult) -> Result<(), StoreError> {
    query(
        "UPDATE coordinator SET last_place = greatest(last_place, $1) + $3, forgotten_place = greatest(last_place, $1) + $3, \
         leader_epoch = greatest(leader_epoch, $2) WHERE only_row",
    )
    .bind(to_bigint(previous.last_sequence))
    .bind(to_bigint(previous.epoch))
    .bind(SEQUENCE_GAP)
    .execute(&mut state.connection)
    .await?;
    cluster::mark_restored(&mut state.connection).await
}

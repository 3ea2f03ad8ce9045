//! The list of running instances.

use std::sync::Arc;
use std::time::{Duration, Instant};

use sqlx::postgres::PgRow;
use sqlx::{Row as _, query};
use zephyrfs_core::encoding::Version;

use super::poller::{PollerState, with_write_timeout};
use super::service_state::Instance;
use super::start::PostgresEngine;
use crate::error::StoreError;
use crate::session::Session;

/// Interval between updates of the list.
const UPDATE_INTERVAL: Duration = Duration::from_secs(1);

/// An instance is offline after this time without an update, and deleted from the list after the second one.
pub(crate) const OFFLINE_AFTER_SECONDS: f64 = 5.0;
pub(super) const DELETED_AFTER_SECONDS: f64 = 300.0;

/// Interval between warnings about another instance of the same name.
const WARNING_INTERVAL: Duration = Duration::from_secs(600);

/// Tables with a row for each instance.
pub(super) const INSTANCE_TABLES: [&str; 3] = ["instances", "instance_versions", "instance_reports"];

impl Instance {
    fn read(row: &PgRow) -> Result<Self, sqlx::Error> {
        let newest: Option<i64> = row.try_get("newest_version")?;
        let text = |column| {
            row.try_get::<Option<String>, _>(column)
                .map(Option::unwrap_or_default)
        };
        Ok(Self {
            name: row.try_get("name")?,
            address: row.try_get("address")?,
            is_online: row.try_get("is_online")?,
            // Programs of the first version do not report one.
            newest_version: newest
                .and_then(|newest| u32::try_from(newest).ok())
                .map_or(Version::FIRST, Version),
            program_version: text("program_version")?,
            settings: text("settings")?,
            report: row.try_get::<Option<Vec<u8>>, _>("report")?.map(Arc::from),
        })
    }
}

impl PostgresEngine {
    /// Updates the entry of this instance if the database accepts writes, and reads the list, if that is due.
    pub(super) async fn update_instances(
        &self,
        state: &mut PollerState,
    ) -> Result<Option<Vec<Instance>>, StoreError> {
        if state
            .list_updated
            .is_some_and(|list_updated| list_updated.elapsed() < UPDATE_INTERVAL)
        {
            return Ok(None);
        }
        state.list_updated = Some(Instant::now());
        if self.writes.is_attempt_due() {
            match with_write_timeout(self.announce(state)).await {
                Ok(()) => {
                    if self.writes.open() {
                        // The others may have been opened while the database was read-only.
                        self.pool.close_idle();
                    }
                }
                // An earlier attempt may still hold the row.
                Err(StoreError::Conflict(_)) => {}
                // Other instances may consider this one offline. Requests are not affected.
                Err(error @ StoreError::DiskFull(_)) => {
                    state.record_full_disk(&error);
                    self.writes.note_full_disk(&error);
                }
                Err(error) => return Err(error),
            }
        }
        self.list_instances(state).await.map(Some)
    }

    async fn announce(&self, state: &mut PollerState) -> Result<(), StoreError> {
        let (was, is): (Option<String>, String) = sqlx::query_as(
            "WITH own AS (\
               INSERT INTO instances (name, address, seen_at) VALUES ($1, $2, clock_timestamp()) \
               ON CONFLICT (name) DO UPDATE SET address = excluded.address, seen_at = excluded.seen_at \
               RETURNING (SELECT seen_at::text FROM instances WHERE name = $1) AS was, seen_at\
             ), version AS (\
               INSERT INTO instance_versions (name, newest_version, settings, seen_at) SELECT $1, $3, $4, seen_at FROM own \
               ON CONFLICT (name) DO UPDATE SET newest_version = excluded.newest_version, \
               settings = excluded.settings, seen_at = excluded.seen_at\
             ), report AS (\
               INSERT INTO instance_reports (name, program_version, report, seen_at) SELECT $1, $5, $6, seen_at FROM own \
               ON CONFLICT (name) DO UPDATE SET program_version = excluded.program_version, \
               report = excluded.report, seen_at = excluded.seen_at\
             ) SELECT was, seen_at::text FROM own",
        )
        .bind(&self.options.name)
        .bind(&self.options.client_address)
        .bind(i64::from(Version::NEWEST.0))
        .bind(&self.options.settings)
        .bind(env!("CARGO_PKG_VERSION"))
        .bind(self.own_report())
        .fetch_one(&mut state.connection)
        .await?;
        let last_seen_at = state.last_seen_at.replace(is);
        if let (Some(was), Some(last_seen_at)) = (was, last_seen_at)
            && was != last_seen_at
            && state
                .duplicate_warned
                .is_none_or(|warned| warned.elapsed() >= WARNING_INTERVAL)
        {
            state.duplicate_warned = Some(Instant::now());
            tracing::warn!(
                name = self.options.name,
                "Another instance on this database has the same name, so the two are treated as one; set a different \
                 REPLICA_NAME for each"
            );
        }
        Ok(())
    }

    async fn list_instances(&self, state: &mut PollerState) -> Result<Vec<Instance>, StoreError> {
        // An entry from before the clock was set back is in the future.
        let rows = query(
            "SELECT name, address, abs(extract(epoch FROM clock_timestamp() - seen_at)) < $1 AS is_online, newest_version, \
             settings, program_version, report FROM instances LEFT JOIN instance_versions USING (name, seen_at) \
             LEFT JOIN instance_reports USING (name, seen_at) \
             WHERE seen_at > clock_timestamp() - $2 * interval '1 second' ORDER BY name",
        )
        .bind(OFFLINE_AFTER_SECONDS)
        .bind(DELETED_AFTER_SECONDS)
        .fetch_all(&mut state.connection)
        .await?;
        Ok(rows.iter().map(Instance::read).collect::<Result<_, _>>()?)
    }

    /// Returns the report of this instance for the others, if it leads.
    fn own_report(&self) -> Option<Vec<u8>> {
        let epoch = self.shared.leader_epoch()?;
        let (of_epoch, report) = &*self.shared.own_report();
        (*of_epoch == epoch).then(|| report.clone())
    }

    /// Deletes the entry of this instance.
    pub(super) async fn unregister(&self, connection: &mut Session) -> Result<(), StoreError> {
        for table in INSTANCE_TABLES {
            query(sqlx::AssertSqlSafe(format!(
                "DELETE FROM {table} WHERE name = $1"
            )))
            .bind(&self.options.name)
            .execute(&mut *connection)
            .await?;
        }
        Ok(())
    }
}

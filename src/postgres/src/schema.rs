//! Creates and migrates the tables, under a lock.
//!
//! This does not use sqlx's migrator, because that takes an advisory lock, which PostgreSQL-compatible databases may
//! lack. The lock here is a row.

use std::time::Duration;

use sqlx::{Executor as _, query, query_scalar, raw_sql};
use zephyrfs_core::encoding::Version;

use crate::alterations;
use crate::error::StoreError;
use crate::session::Session;

/// The tables of the first version.
const TABLES: &str = include_str!("../migrations/0001_tables.sql");

/// Additions to the tables, in order. Never change one that was released. Programs that do not know an addition ignore it,
/// so old and new instances can run side by side. Additions must not lock a table that running instances use.
const ADDITIONS: &[&str] = &[
    include_str!("../migrations/additions/0001_instance_versions.sql"),
    include_str!("../migrations/additions/0002_node_disks.sql"),
    include_str!("../migrations/additions/0003_cluster_state.sql"),
    include_str!("../migrations/additions/0004_cluster_clock.sql"),
    include_str!("../migrations/additions/0005_tokens.sql"),
    include_str!("../migrations/additions/0006_instance_reports.sql"),
    include_str!("../migrations/additions/0007_policies.sql"),
    include_str!("../migrations/additions/0008_policy_usage.sql"),
    include_str!("../migrations/additions/0009_policy_history.sql"),
    include_str!("../migrations/additions/0010_forgotten_change.sql"),
];

/// Newest data version that this program supports. The tables have the data version of the cluster, so that instances
/// that are too old refuse them.
const NEWEST: i64 = Version::NEWEST.0 as i64;

const DUPLICATE_TABLE: &str = "42P07";
const DUPLICATE_OBJECT: &str = "42710";
const UNDEFINED_TABLE: &str = "42P01";
const UNDEFINED_COLUMN: &str = "42703";

/// Instances that create the tables at the same time may conflict. Each retries up to this many times.
const MAX_ATTEMPTS: u32 = 5;

/// Maximum wait for another instance that is migrating the tables.
const MIGRATION_LOCK_TIMEOUT: Duration = Duration::from_secs(300);

/// The tables cannot be used.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SchemaError {
    /// A newer program migrated the tables.
    #[error(
        "the tables have version {found}, but this binary supports only versions up to {NEWEST}: run the newer \
         coordinator, or restore a backup from before the upgrade"
    )]
    Newer { found: i64 },
    /// The tables are missing, or an older program created them.
    #[error("the database has no tables of this version: start the coordinator on it once to create them")]
    Older,
    /// Another program has tables of the same names.
    #[error(
        "the database contains tables of another program ({0}): use a separate database for the coordinator"
    )]
    Foreign(String),
    /// An import has not finished, so rows are missing.
    #[error(
        "an import into this database is running or was interrupted: wait for it, or run `coordinator import` again, \
         which starts over"
    )]
    Importing,
    #[error(transparent)]
    Store(#[from] StoreError),
}

impl From<sqlx::Error> for SchemaError {
    fn from(error: sqlx::Error) -> Self {
        Self::Store(error.into())
    }
}

/// Creates or migrates the tables and checks that they may be used. `service_id` is the id of the service if it is new.
/// Nothing changes if this fails.
pub(crate) async fn prepare(connection: &mut Session, service_id: &str) -> Result<(), SchemaError> {
    migrate(connection, service_id).await?;
    reject_unfinished_import(connection).await
}

/// Checks that this program supports the tables and may use them. Changes nothing.
pub(crate) async fn check(connection: &mut Session) -> Result<(), SchemaError> {
    match version(connection).await? {
        Some(1..=NEWEST) => reject_unfinished_import(connection).await,
        Some(found) if found > NEWEST => Err(SchemaError::Newer { found }),
        Some(_) | None => Err(SchemaError::Older),
    }
}

async fn reject_unfinished_import(connection: &mut Session) -> Result<(), SchemaError> {
    let imports: bool = query_scalar("SELECT EXISTS (SELECT 1 FROM imports)")
        .fetch_one(connection)
        .await?;
    if imports {
        return Err(SchemaError::Importing);
    }
    Ok(())
}

/// Checks that the database has the rows of this service.
///
/// # Errors
/// [`StoreError::Unavailable`] if it does not.
pub(crate) async fn check_service(connection: &mut Session, service_id: &str) -> Result<(), StoreError> {
    let found: Result<Option<String>, _> = query_scalar("SELECT service_id FROM coordinator")
        .fetch_optional(connection)
        .await;
    match found {
        Ok(Some(found)) if found == service_id => Ok(()),
        Ok(_) => Err(rows_gone(service_id)),
        Err(error) if is_undefined_table(&error) => Err(rows_gone(service_id)),
        Err(error) => Err(error.into()),
    }
}

/// State of a table that a statement did not find.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum MissingTable {
    /// Dropped, or not created yet.
    Dropped,
    /// Exists again, and the tables are complete.
    Restored,
    /// Exists in a schema that this session does not see.
    Hidden,
    /// A newer program migrated the tables to this version.
    Migrated(i64),
}

/// Finds out why a table is missing that existed before.
pub(crate) async fn find_missing_table(connection: &mut Session) -> Result<MissingTable, StoreError> {
    // Check twice: a table may appear or disappear between the queries.
    for _ in 0..2 {
        if is_hidden(connection).await? {
            return Ok(MissingTable::Hidden);
        }
        match version(connection).await {
            Ok(Some(found)) if found > NEWEST => return Ok(MissingTable::Migrated(found)),
            Ok(Some(1..=NEWEST)) if is_complete(connection).await? => return Ok(MissingTable::Restored),
            Ok(_) | Err(SchemaError::Foreign(_)) => {}
            Err(SchemaError::Store(error)) => return Err(error),
            Err(error) => return Err(StoreError::Other(error.to_string())),
        }
    }
    Ok(MissingTable::Dropped)
}

/// Returns true if the tables exist in a schema that this session does not see. The catalog lists all tables, whatever
/// the user's permissions are.
async fn is_hidden(connection: &mut Session) -> Result<bool, StoreError> {
    let is_hidden = query_scalar(
        "SELECT to_regclass('coordinator') IS NULL AND EXISTS (SELECT 1 FROM pg_catalog.pg_class AS one \
         JOIN pg_catalog.pg_class AS other ON other.relnamespace = one.relnamespace \
         WHERE one.relname = 'coordinator' AND other.relname = 'schema_version')",
    )
    .fetch_one(connection)
    .await?;
    Ok(is_hidden)
}

/// Returns true if the tables are complete. Restoring a backup creates them one after the other: the version is among
/// the last, and the foreign key follows after all rows.
pub(crate) async fn is_complete(connection: &mut Session) -> Result<bool, StoreError> {
    let is_complete: bool = query_scalar(
        "SELECT EXISTS (SELECT 1 FROM schema_version WHERE only_row AND version BETWEEN 1 AND $1) AND EXISTS (SELECT 1 \
         FROM pg_catalog.pg_constraint WHERE contype = 'f' AND conrelid = to_regclass('heartbeats'))",
    )
    .bind(NEWEST)
    .fetch_one(connection)
    .await?;
    Ok(is_complete)
}

pub(crate) fn is_undefined_table(error: &sqlx::Error) -> bool {
    has_code(error, UNDEFINED_TABLE)
}

fn has_code(error: &sqlx::Error, code: &str) -> bool {
    matches!(error, sqlx::Error::Database(error) if error.code().as_deref() == Some(code))
}

/// The rows of this service were deleted or replaced while the instance was running. Serving other rows may destroy
/// data, because storage nodes would be told that their chunks are unknown. The next rows may belong to a backup that
/// is being restored table by table, under the same service id.
pub(crate) fn rows_gone(service_id: &str) -> StoreError {
    StoreError::Unavailable(format!(
        "the rows of cluster {service_id}, which this instance serves, are gone from the database: stop every \
         instance before restoring it; restart this instance to serve the current rows"
    ))
}

/// Creates or migrates the tables. Nothing changes if this fails.
pub(crate) async fn migrate(connection: &mut Session, service_id: &str) -> Result<(), SchemaError> {
    let mut attempts = 1;
    loop {
        match version(connection).await? {
            Some(1..=NEWEST) if has_additions(connection).await? => return Ok(()),
            Some(found) if found > NEWEST => return Err(SchemaError::Newer { found }),
            Some(_) | None => {}
        }
        match run_migrations(connection, service_id).await {
            // A unique violation in the catalog: another instance was faster.
            Err(SchemaError::Store(StoreError::Conflict(_))) if attempts < MAX_ATTEMPTS => attempts += 1,
            changed => return changed,
        }
    }
}

/// Returns true if the tables have all additions of this program.
pub(crate) async fn has_additions(connection: &mut Session) -> Result<bool, StoreError> {
    Ok(count_additions(connection).await? >= ADDITIONS.len())
}

async fn count_additions(connection: &mut Session) -> Result<usize, StoreError> {
    let exists: bool = query_scalar("SELECT to_regclass('schema_additions') IS NOT NULL")
        .fetch_one(&mut *connection)
        .await?;
    if !exists {
        return Ok(0);
    }
    let count: i64 = query_scalar("SELECT count(*) FROM schema_additions")
        .fetch_one(connection)
        .await?;
    Ok(usize::try_from(count).unwrap_or_default())
}

/// Creates what is missing in one transaction, which holds the lock row.
async fn run_migrations(connection: &mut Session, service_id: &str) -> Result<(), SchemaError> {
    let mut transaction = connection.begin().await?;
    let timeout = format!("SET LOCAL lock_timeout = {}", MIGRATION_LOCK_TIMEOUT.as_millis());
    transaction.execute(sqlx::AssertSqlSafe(timeout)).await?;
    // A concurrent migration waits here and then finds nothing to do.
    transaction
        .execute(
            "CREATE TABLE IF NOT EXISTS schema_version \
             (only_row boolean PRIMARY KEY CHECK (only_row), version bigint NOT NULL)",
        )
        .await
        .map_err(|error| {
            // Another instance created the table after this statement had checked for it.
            let is_there = has_code(&error, DUPLICATE_TABLE) || has_code(&error, DUPLICATE_OBJECT);
            match is_there {
                true => StoreError::Conflict(error.to_string()),
                false => error.into(),
            }
        })?;
    transaction
        .execute("INSERT INTO schema_version (only_row, version) VALUES (true, 0) ON CONFLICT (only_row) DO NOTHING")
        .await?;
    let found: i64 = query_scalar("SELECT version FROM schema_version WHERE only_row FOR UPDATE")
        .fetch_one(&mut *transaction)
        .await?;
    if found > NEWEST {
        return Err(SchemaError::Newer { found });
    }
    if found == 0 {
        if let Some(problem) = encoding_problem(&mut transaction).await? {
            return Err(StoreError::Other(problem).into());
        }
        tracing::info!("Creating the database tables");
        transaction
            .execute(raw_sql(TABLES))
            .await
            .map_err(|error| foreign_tables(error, DUPLICATE_TABLE))?;
        alterations::alter_new_tables(&mut transaction).await?;
        // No older instance uses the new tables.
        query("UPDATE schema_version SET version = $1 WHERE only_row")
            .bind(NEWEST)
            .execute(&mut *transaction)
            .await?;
    }
    add_missing(&mut transaction).await?;
    // Clients that have seen nothing have index 0, so the first index is 1.
    query(
        "INSERT INTO coordinator (only_row, service_id, totals, last_place, forgotten_place, leader_until, leader_epoch) \
         VALUES (true, $1, $2, 1, 0, '1970-01-01 00:00:00+00', 0) ON CONFLICT (only_row) DO NOTHING",
    )
    .bind(service_id)
    .bind([0_i64; zephyrfs_core::Totals::COUNTS].as_slice())
    .execute(&mut *transaction)
    .await?;
    transaction.commit().await?;
    Ok(())
}

async fn add_missing(transaction: &mut Session) -> Result<(), SchemaError> {
    transaction
        .execute("CREATE TABLE IF NOT EXISTS schema_additions (number bigint PRIMARY KEY)")
        .await?;
    let done = count_additions(transaction).await?;
    for (addition, number) in ADDITIONS.iter().zip(1_i64..).skip(done) {
        tracing::info!(number, "Extending the database tables");
        transaction
            .execute(raw_sql(*addition))
            .await
            .map_err(|error| foreign_tables(error, DUPLICATE_TABLE))?;
        query("INSERT INTO schema_additions (number) VALUES ($1)")
            .bind(number)
            .execute(&mut *transaction)
            .await?;
    }
    Ok(())
}

/// Raises the data version while this instance leads in `epoch`. From then on, older instances refuse the tables.
pub(crate) async fn raise_version(
    connection: &mut Session,
    version: Version,
    epoch: u64,
) -> Result<bool, StoreError> {
    let raised = query(
        "UPDATE schema_version SET version = $1 WHERE only_row AND version < $1 \
         AND EXISTS (SELECT 1 FROM coordinator WHERE only_row AND leader_epoch = $2)",
    )
    .bind(i64::from(version.0))
    .bind(epoch.cast_signed())
    .execute(connection)
    .await?;
    Ok(raised.rows_affected() > 0)
}

/// Describes an encoding that cannot represent all ids. `SQL_ASCII` stores any bytes unchanged.
pub(crate) async fn encoding_problem(connection: &mut Session) -> Result<Option<String>, StoreError> {
    let encoding: String = query_scalar("SELECT current_setting('server_encoding')")
        .fetch_one(connection)
        .await?;
    Ok((!matches!(encoding.as_str(), "UTF8" | "SQL_ASCII")).then(|| format!(
"the database has the encoding {encoding}, which cannot store uploads or all file names; create one with \
             `CREATE DATABASE zephyrfs ENCODING 'UTF8' LOCALE 'C' TEMPLATE template0`")))
}

/// Returns true if the database has the table of the previous server.
pub(crate) async fn has_previous_data(connection: &mut Session) -> Result<bool, sqlx::Error> {
    query_scalar("SELECT to_regclass('coordinator_data') IS NOT NULL")
        .fetch_one(connection)
        .await
}

/// Turns an error with this code into [`SchemaError::Foreign`].
fn foreign_tables(error: sqlx::Error, code: &str) -> SchemaError {
    if has_code(&error, code)
        && let sqlx::Error::Database(error) = &error
    {
        return SchemaError::Foreign(error.message().to_owned());
    }
    error.into()
}

/// Version of the tables; `None` if there are none.
async fn version(connection: &mut Session) -> Result<Option<i64>, SchemaError> {
    let exists: bool = query_scalar("SELECT to_regclass('schema_version') IS NOT NULL")
        .fetch_one(&mut *connection)
        .await?;
    if !exists {
        return Ok(None);
    }
    query_scalar("SELECT version FROM schema_version WHERE only_row")
        .fetch_optional(connection)
        .await
        .map_err(|error| foreign_tables(error, UNDEFINED_COLUMN))
}

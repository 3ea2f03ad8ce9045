//! Import of the rows of another engine.
//!
//! Rows are written in many transactions, because some databases limit the size of one. Meanwhile a row in `imports`
//! keeps instances from starting. It is deleted after all rows were read back and found equal. The next import deletes
//! the rows of an interrupted one.

use sqlx::{Executor as _, Row as _, query, query_scalar};
use zephyrfs_core::Dumper;
use zephyrfs_core::row::{Row, Timeline};
use zephyrfs_core::units::{AppliedIndex, Timestamp};

use super::batch::RowBatch;
use super::{Access, ExchangeError};
use crate::alterations;
use crate::columns::to_bigint;
use crate::dump::dump;
use crate::engine::{OFFLINE_AFTER_SECONDS, new_service_id};
use crate::error::StoreError;
use crate::schema;
use crate::session::Session;
use crate::tables::usage::{self, UsageDelta};
use crate::tables::{clock, cluster};

/// Tables, with a description of their rows for error messages. Referenced tables come first.
const TABLES: [(&str, &str); 12] = [
    ("nodes", "nodes"),
    ("node_disks", "disks of nodes"),
    ("heartbeats", "heartbeats"),
    ("files", "files"),
    ("chunks", "chunks"),
    ("chunk_replicas", "copies of chunks"),
    ("chunk_sharers", "chunks of several files"),
    ("releases", "unfinished releases"),
    ("requests", "stored responses"),
    ("tasks", "tasks"),
    ("tokens", "tokens"),
    ("policies", "policies"),
];

/// Import of rows, table by table.
pub struct Import {
    connection: Session,
    batch: RowBatch,
    added: Dumper,
    usage: UsageDelta,
    /// Time of the latest event in the rows.
    latest: Timestamp,
    timeline: Option<Timeline>,
    starts_over: bool,
    /// Holds the lock on the tables in a transaction, so that only one import runs at a time. The same transaction
    /// completes the import.
    lock: Session,
}

impl Import {
    /// Starts an import, and creates the tables if necessary. They must be empty, and no instance may be running.
    pub async fn begin(access: &Access) -> Result<Self, ExchangeError> {
        let mut connection = access.connect().await?;
        schema::migrate(&mut connection, &new_service_id()).await?;
        let lock = lock(access).await?;
        let mut transaction = connection.begin().await?;
        // An instance that is about to take the lease waits here, and then finds the row in `imports`. An instance that
        // has not noticed yet that its lease expired can no longer renew it.
        transaction
            .execute("UPDATE coordinator SET leader_epoch = leader_epoch + 1 WHERE only_row")
            .await?;
        reject_running_instances(&mut transaction).await?;
        let starts_over: bool = query_scalar("SELECT EXISTS (SELECT 1 FROM imports)")
            .fetch_one(&mut *transaction)
            .await?;
        if starts_over {
            reject_events(&mut transaction).await?;
            let names: Vec<&str> = TABLES.iter().map(|(table, _)| *table).collect();
            let truncate = format!("TRUNCATE {}", names.join(", "));
            transaction.execute(sqlx::AssertSqlSafe(truncate)).await?;
        } else {
            reject_rows(&mut transaction).await?;
            // An import writes no events. From now on, an event shows that an instance has written in spite of the
            // import.
            transaction.execute("DELETE FROM events").await?;
            transaction.execute("DELETE FROM forgotten_change").await?;
            transaction
                .execute("INSERT INTO imports (only_row, began_at) VALUES (true, clock_timestamp())")
                .await?;
        }
        alterations::allow_new_values(&mut transaction).await?;
        transaction.commit().await?;
        commit_asynchronously(&mut connection).await?;
        Ok(Self {
            connection,
            batch: RowBatch::default(),
            added: Dumper::default(),
            usage: UsageDelta::default(),
            latest: Timestamp::EPOCH,
            timeline: None,
            starts_over,
            lock,
        })
    }

    /// Returns true if an earlier import was interrupted. Its rows were deleted.
    pub const fn starts_over(&self) -> bool {
        self.starts_over
    }

    /// Adds a row.
    ///
    /// # Errors
    /// [`ExchangeError::Inconsistent`], [`ExchangeError::Database`].
    pub async fn add(&mut self, row: Row) -> Result<(), ExchangeError> {
        let encoded = self.added.add(&row);
        let bytes = encoded.map_err(|error| ExchangeError::Inconsistent(error.to_string()))?;
        if let Row::Chunk(_, chunk) = &row {
            self.usage.add(chunk, 1);
        }
        self.latest = self.latest.max(row.latest_time());
        self.batch.add(row, bytes.len());
        if self.batch.is_full() {
            self.write().await?;
        }
        Ok(())
    }

    /// Continues the history of the dump. Without one, it begins again.
    pub fn set_timeline(&mut self, timeline: Option<Timeline>) {
        self.timeline = timeline;
    }

    async fn write(&mut self) -> Result<(), ExchangeError> {
        let batch = std::mem::take(&mut self.batch);
        let mut transaction = self.connection.begin().await?;
        match batch.write(&mut transaction).await {
            Ok(()) => Ok(transaction.commit().await?),
            Err(StoreError::Conflict(what)) => Err(ExchangeError::Inconsistent(what)),
            Err(error) => Err(error.into()),
        }
    }

    /// Verifies the rows and completes the import, as of the index after `index`. Watchers have to start again, because
    /// events are not imported. If `ANALYZE` failed, returns the reason: the import is complete, but queries may be
    /// slower until it is run.
    ///
    /// # Errors
    /// [`ExchangeError::Inconsistent`] if other rows are read back; [`ExchangeError::ModifiedDuringImport`];
    /// [`ExchangeError::OutcomeUnknown`]; or an error of the database.
    pub async fn finish(mut self, index: AppliedIndex) -> Result<Option<String>, ExchangeError> {
        self.write().await?;
        self.check().await?;
        let analyzed = self.connection.execute("ANALYZE").await;
        // This transaction holds the lock, so it fails if the lock was lost. Its commit also makes the earlier,
        // asynchronous commits durable.
        reject_events(&mut self.lock).await?;
        usage::replace(&mut self.lock, &self.usage).await?;
        let row = cluster::load(&mut self.lock).await?.unwrap_or_default();
        cluster::replace(&mut self.lock, &row.imported(self.timeline.take(), self.latest)).await?;
        clock::continue_after(&mut self.lock, self.latest).await?;
        let totals = self.added.totals().to_counts().map(to_bigint);
        let counted = query(
            "UPDATE coordinator SET totals = $1, last_place = greatest(last_place, $2), \
             forgotten_place = greatest(last_place, $2) WHERE only_row AND leader_until <= clock_timestamp()",
        )
        .bind(totals.as_slice())
        .bind(to_bigint(index.get().saturating_add(1)))
        .execute(&mut self.lock)
        .await?;
        let ended = self.lock.execute("DELETE FROM imports").await?;
        if counted.rows_affected() != 1 || ended.rows_affected() != 1 {
            return Err(ExchangeError::ModifiedDuringImport);
        }
        if let Err(error) = self.lock.commit_held().await.map_err(StoreError::from) {
            return Err(if error.is_connection_lost() {
                ExchangeError::OutcomeUnknown(error.to_string())
            } else {
                error.into()
            });
        }
        Ok(analyzed.err().map(|error| StoreError::from(error).to_string()))
    }

    /// Reads all rows back and compares them with the added ones.
    async fn check(&mut self) -> Result<(), ExchangeError> {
        let mut read = Dumper::default();
        let mut failed = None;
        let mut transaction = self
            .connection
            .begin_with("BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY")
            .await?;
        dump(&mut transaction, &mut |row| {
            failed = read.add(&row).err();
            failed.is_none()
        })
        .await?;
        transaction.commit().await?;
        if let Some(error) = failed {
            return Err(ExchangeError::Inconsistent(error.to_string()));
        }
        if read.digest() == self.added.digest() {
            return Ok(());
        }
        Err(ExchangeError::Inconsistent(format!(
            "{} rows were added, but the {} rows that were read back differ",
            self.added.rows(),
            read.rows()
        )))
    }
}

/// Locks the tables until the connection is closed.
async fn lock(access: &Access) -> Result<Session, ExchangeError> {
    let mut connection = access.connect().await?;
    connection.hold_transaction("BEGIN").await?;
    let locked = query("SELECT 1 FROM schema_version WHERE only_row FOR UPDATE NOWAIT")
        .execute(&mut connection)
        .await;
    match locked.map_err(StoreError::from) {
        Ok(_) => Ok(connection),
        Err(StoreError::Conflict(_)) => Err(ExchangeError::Locked),
        Err(error) => Err(error.into()),
    }
}

async fn reject_running_instances(connection: &mut Session) -> Result<(), ExchangeError> {
    let running: Option<String> = query_scalar(
        "SELECT coalesce(leader, 'that leads') FROM coordinator WHERE leader_until > clock_timestamp() \
         UNION ALL (SELECT name FROM instances WHERE seen_at > clock_timestamp() - $1 * interval '1 second' ORDER BY name) LIMIT 1",
    )
    .bind(OFFLINE_AFTER_SECONDS)
    .fetch_optional(connection)
    .await?;
    running.map_or(Ok(()), |name| Err(ExchangeError::InUse(name)))
}

async fn reject_events(connection: &mut Session) -> Result<(), ExchangeError> {
    let exist: bool = query_scalar("SELECT EXISTS (SELECT 1 FROM events)")
        .fetch_one(connection)
        .await?;
    if exist {
        return Err(ExchangeError::ModifiedDuringImport);
    }
    Ok(())
}

async fn reject_rows(connection: &mut Session) -> Result<(), ExchangeError> {
    for (table, what) in TABLES {
        let exists = format!("SELECT EXISTS (SELECT 1 FROM {table}) AS exists");
        let row = query(sqlx::AssertSqlSafe(exists))
            .fetch_one(&mut *connection)
            .await?;
        if row.try_get("exists")? {
            return Err(ExchangeError::NotEmpty(what));
        }
    }
    Ok(())
}

/// Commits asynchronously, because only the last transaction has to be durable. A database without this setting is
/// slower.
async fn commit_asynchronously(connection: &mut Session) -> Result<(), ExchangeError> {
    Ok(connection
        .set(&[("synchronous_commit", "off".to_owned())])
        .await?)
}

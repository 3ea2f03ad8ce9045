//! Assigns sequence numbers to events. They are in the column `place`.
//!
//! Transactions commit in any order. If each one took its own number, there would be gaps that are filled later, and a
//! reader that continues after the last number it has seen would miss events. So only the leader assigns numbers, and
//! only to committed events. The last assigned number is updated in the same transaction, so the events up to it are
//! complete.

use std::time::Duration;

use sqlx::{AssertSqlSafe, Executor as _, Row as _, query, query_scalar};
use zephyrfs_core::Totals;

use crate::columns::{Uuid, to_bigint};
use crate::error::StoreError;
use crate::session::Session;
use crate::statement::join_by_key;
use crate::tables::events::{Delta, KEY_COUNT};

/// Maximum number of events that get their numbers in one transaction.
pub(super) const BATCH: usize = 2_000;

/// Maximum number of events that are deleted in one transaction.
const DELETE_BATCH: i64 = 5_000;

/// Condition for recent events. An index search needs a value that is the same for all rows, so this uses the time of
/// the statement.
const IS_RECENT: &str = "written_at > statement_timestamp() - interval '2 minutes'";

/// Maximum number of events without a sequence number that are added to the totals. Reading all of them may take long.
const MAX_COUNTED: usize = 20_000;

/// SQL expression for the changes of the totals by events without a sequence number.
pub(super) fn uncounted_totals() -> String {
    let sums: Vec<String> = (1..=Totals::COUNTS)
        .map(|number| format!("coalesce(sum(totals_delta[{number}]), 0)::bigint"))
        .collect();
    format!("(SELECT ARRAY[{}] FROM {})", sums.join(", "), first_unnumbered())
}

/// SQL expression for the ids of the events in [`uncounted_totals`], and of the last batch after the sequence number `$1`.
pub(super) fn newly_counted_events() -> String {
    format!(
        "ARRAY(SELECT event_id FROM {} UNION ALL \
         SELECT event_id FROM events WHERE place > greatest($1, last_place - {BATCH}) AND place <= last_place)",
        first_unnumbered()
    )
}

fn first_unnumbered() -> String {
    format!(
        "(SELECT event_id, totals_delta FROM events WHERE place IS NULL AND {IS_RECENT} \
         ORDER BY written_at, event_id LIMIT {MAX_COUNTED}) AS first"
    )
}

/// Events that are searched for missing sequence numbers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SearchScope {
    /// Events of the last two minutes.
    Recent,
    /// All events. This may take long: events that got their number stay in the index until all older transactions have
    /// ended.
    All {
        /// Maximum duration of the search.
        timeout: Duration,
    },
}

/// Assigns sequence numbers to events that have none, and returns how many there were. Does nothing if another instance
/// has taken the lease since `epoch`.
///
/// # Errors
/// [`StoreError::StatementTimeout`] if the search takes too long.
pub(crate) async fn assign_sequence_numbers(
    connection: &mut Session,
    epoch: u64,
    search: SearchScope,
) -> Result<usize, StoreError> {
    let condition = match search {
        SearchScope::Recent => IS_RECENT,
        SearchScope::All { .. } => "true",
    };
    let sql = format!(
        "SELECT event_id, totals_delta FROM events WHERE place IS NULL AND {condition} ORDER BY written_at, event_id LIMIT $1"
    );
    let mut transaction = connection.begin().await?;
    // The row stays locked until the end, so no other instance can take the lease or assign numbers.
    let leader: Option<(i64, Vec<i64>)> = sqlx::query_as(
        "SELECT last_place, totals FROM coordinator WHERE only_row AND leader_epoch = $1 FOR UPDATE",
    )
    .bind(epoch.cast_signed())
    .fetch_optional(&mut *transaction)
    .await?;
    let Some((last, mut totals)) = leader else {
        transaction.rollback().await?;
        return Ok(0);
    };
    if let SearchScope::All { timeout } = search {
        set_statement_timeout(&mut transaction, timeout).await?;
    }
    let rows = query(AssertSqlSafe(sql))
        .bind(to_bigint(BATCH as u64))
        .fetch_all(&mut *transaction)
        .await?;
    if let SearchScope::All { .. } = search {
        set_statement_timeout(&mut transaction, Duration::ZERO).await?;
    }
    if rows.is_empty() {
        transaction.rollback().await?;
        return Ok(0);
    }
    let mut sum: Delta = [0; Totals::COUNTS];
    let mut ids = Vec::with_capacity(rows.len());
    for row in &rows {
        ids.push(row.try_get::<Uuid, _>("event_id")?);
        let delta: Vec<i64> = row.try_get("totals_delta")?;
        sum.iter_mut().zip(delta).for_each(|(sum, delta)| *sum += delta);
    }
    totals.iter_mut().zip(sum).for_each(|(total, sum)| *total += sum);
    query(AssertSqlSafe(format!(
        "WITH placed AS (UPDATE events SET place = $2 + given.number \
         FROM unnest($1::uuid[]) WITH ORDINALITY AS given(event_id, number) WHERE {} \
         RETURNING usage_nodes, usage_copies, usage_bytes) \
         INSERT INTO node_usage SELECT added.node_id, sum(added.copies), sum(added.bytes) FROM placed CROSS JOIN LATERAL \
         unnest(usage_nodes, usage_copies, usage_bytes) AS added(node_id, copies, bytes) GROUP BY added.node_id \
         ON CONFLICT (node_id) DO UPDATE SET copies = node_usage.copies + excluded.copies, \
         bytes = node_usage.bytes + excluded.bytes",
        join_by_key("events", "given", &["event_id"])
    )))
    .bind(&ids)
    .bind(last)
    .execute(&mut *transaction)
    .await?;
    query("UPDATE coordinator SET last_place = $1, totals = $2 WHERE only_row")
        .bind(last + to_bigint(ids.len() as u64))
        .bind(&totals)
        .execute(&mut *transaction)
        .await?;
    transaction.commit().await?;
    Ok(ids.len())
}

/// Sets the statement timeout for the rest of the transaction; zero means none.
async fn set_statement_timeout(connection: &mut Session, timeout: Duration) -> Result<(), StoreError> {
    let limit = format!("SET LOCAL statement_timeout = {}", timeout.as_millis());
    connection.execute(AssertSqlSafe(limit)).await?;
    Ok(())
}

/// Deletes events that are older than this number of milliseconds. Returns true if there may be more.
pub(crate) async fn delete_old_events(
    connection: &mut Session,
    epoch: u64,
    older_than: i64,
) -> Result<bool, StoreError> {
    let mut transaction = connection.begin().await?;
    let last: Option<i64> = query_scalar(
        "SELECT max(place) FROM (SELECT place, happened_at FROM events \
         WHERE place > (SELECT forgotten_place FROM coordinator) ORDER BY place LIMIT $2) AS oldest \
         WHERE happened_at < clock_timestamp() - $1 * interval '1 millisecond'",
    )
    .bind(older_than)
    .bind(DELETE_BATCH)
    .fetch_one(&mut *transaction)
    .await?;
    let Some(last) = last else {
        transaction.rollback().await?;
        return Ok(false);
    };
    // If the database has lost changes, the stored number may be higher.
    let update = "UPDATE coordinator SET forgotten_place = greatest(forgotten_place, $2) WHERE only_row AND leader_epoch = $1";
    let fenced = query(update)
        .bind(epoch.cast_signed())
        .bind(last)
        .execute(&mut *transaction)
        .await?;
    if fenced.rows_affected() == 0 {
        transaction.rollback().await?;
        return Ok(false);
    }
    // In that case there may be any number of older events. They are deleted in batches, together with the current
    // ones.
    let delete = format!(
        "WITH deleted AS (DELETE FROM events \
             WHERE event_id IN (SELECT event_id FROM events WHERE place <= $1 ORDER BY place LIMIT $2) \
             RETURNING place, happened_at, {KEY_COUNT} AS key_count), \
         remembered AS (INSERT INTO forgotten_change \
             SELECT true, place, happened_at FROM deleted WHERE key_count > 0 ORDER BY place DESC LIMIT 1 \
             ON CONFLICT (only_row) DO UPDATE SET place = excluded.place, happened_at = excluded.happened_at) \
         SELECT count(*) FROM deleted"
    );
    let deleted: i64 = query_scalar(AssertSqlSafe(delete))
        .bind(last)
        .bind(2 * DELETE_BATCH)
        .fetch_one(&mut *transaction)
        .await?;
    transaction.commit().await?;
    Ok(deleted >= DELETE_BATCH)
}

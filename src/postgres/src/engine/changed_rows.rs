//! The log of changed rows. Its keys are part of the events.

use std::collections::BTreeSet;

use sqlx::{AssertSqlSafe, query_as, query_scalar};
use zephyrfs_core::changed_rows::{ChangeMark, ChangedRows, MAX_KEYS, RowCollector};
use zephyrfs_core::units::AppliedIndex;

use super::reads::SNAPSHOT;
use crate::columns::{Time, decode, from_bigint, to_bigint};
use crate::error::StoreError;
use crate::load::{LoadMode, load};
use crate::session::Session;
use crate::tables::events::{Content, KEY_COUNT};

/// The events after the place `$1`. The rows of a snapshot also have the changes of those that have no number yet.
const LATER: &str = "(place > $1 OR place IS NULL)";

pub(super) async fn last_change(connection: &mut Session) -> Result<Option<ChangeMark>, StoreError> {
    let sql = format!(
        "(SELECT place, happened_at FROM events WHERE place IS NOT NULL AND {KEY_COUNT} > 0 ORDER BY place DESC LIMIT 1) \
         UNION ALL SELECT place, happened_at FROM forgotten_change ORDER BY place DESC LIMIT 1"
    );
    let found: Option<(i64, Time)> = query_as(AssertSqlSafe(sql)).fetch_optional(connection).await?;
    let mark = |(place, at): (i64, Time)| {
        Ok(ChangeMark {
            at: at.0,
            index: AppliedIndex::new(from_bigint(place)?),
        })
    };
    found.map(mark).transpose()
}

pub(super) async fn changed_rows(
    connection: &mut Session,
    after: ChangeMark,
) -> Result<Option<ChangedRows>, StoreError> {
    let mut transaction = connection.begin_with(SNAPSHOT).await?;
    let rows = read(&mut transaction, after).await?;
    transaction.commit().await?;
    // The caller may have rows of events that had no number, and that a rollback has undone.
    Ok(rows.filter(|rows| rows.cluster.restored_at <= after.at))
}

async fn read(connection: &mut Session, after: ChangeMark) -> Result<Option<ChangedRows>, StoreError> {
    let place = to_bigint(after.index.get());
    let times: Vec<Time> = query_scalar(
        "SELECT happened_at FROM events WHERE place = $1 UNION ALL SELECT happened_at FROM forgotten_change WHERE place = $1",
    )
    .bind(place)
    .fetch_all(&mut *connection)
    .await?;
    if !times.iter().any(|time| time.0 == after.at) {
        return Ok(None);
    }

    // An instance may have written without keys, just after the data version rose.
    let sql = format!(
        "SELECT coalesce(sum({KEY_COUNT}), 0)::bigint, count(*) FILTER (WHERE {KEY_COUNT} IS NULL) \
         FROM events WHERE {LATER} AND cardinality(totals_delta) > 0"
    );
    let (count, without_keys): (i64, i64) = query_as(AssertSqlSafe(sql))
        .bind(place)
        .fetch_one(&mut *connection)
        .await?;
    if from_bigint(count)? > MAX_KEYS || without_keys > 0 {
        return Ok(None);
    }

    let sql = format!("SELECT changes FROM events WHERE {LATER} AND {KEY_COUNT} > 0");
    let contents: Vec<Vec<u8>> = query_scalar(AssertSqlSafe(sql))
        .bind(place)
        .fetch_all(&mut *connection)
        .await?;
    let mut keys = BTreeSet::new();
    for bytes in contents {
        let content: Content<'_> = decode("an event", &bytes)?;
        keys.extend(content.keys.into_owned());
    }

    let through = last_change(connection).await?.unwrap_or(after);
    let mut collector = RowCollector::new(keys, through);
    while let Some(reads) = collector.next_reads() {
        collector.add(&load(connection, &reads, LoadMode::Read).await?.view);
    }
    Ok(collector.finish())
}

//! Change events, each with its effect on the totals.

use std::borrow::Cow;

use serde::{Deserialize, Serialize};
use sqlx::Row;
use sqlx::postgres::PgRow;
use zephyrfs_core::Totals;
use zephyrfs_core::changed_rows::RowKey;
use zephyrfs_core::event::{Change, ChangeKind, EventGroup};
use zephyrfs_core::units::AppliedIndex;

use super::usage::UsageDelta;
use crate::columns::{Time, Uuid, decode, encode, from_bigint, to_bigint};
use crate::error::StoreError;
use crate::statement::{Statement, number_array, text_array, unnest};

/// Change of each of the totals by a write.
pub(crate) type Delta = [i64; Totals::COUNTS];

/// SQL expression for the number of an event's keys of changed rows, or null before the data version has them. It follows the
/// changes of the totals, because a further column would lock the table while older instances use it.
pub(crate) const KEY_COUNT: &str = "totals_delta[10]";
const _: () = assert!(Totals::COUNTS == 9);

/// The column `changes`.
#[derive(Serialize, Deserialize)]
pub(crate) struct Content<'w> {
    changes: Cow<'w, [Change]>,
    #[serde(default, rename = "keys@18")]
    pub(crate) keys: Cow<'w, [RowKey]>,
}

/// Event of a write.
pub(crate) struct NewEvent<'w> {
    /// Id of the proposal. It is the primary key, so a proposal cannot be written twice, however often it is retried.
    pub(crate) id: Uuid,
    pub(crate) changes: &'w [Change],
    /// Keys for the log of changed rows; `None` before the data version has that log.
    pub(crate) keys: Option<&'w [RowKey]>,
    pub(crate) delta: &'w Delta,
    pub(crate) usage: &'w UsageDelta,
}

/// Adds the events of several writes. Their times ascend strictly, because these decide their order.
pub(crate) fn insert(statement: &mut Statement, at: Time, events: &[NewEvent<'_>]) -> Result<(), StoreError> {
    if events.is_empty() {
        return Ok(());
    }
    let is_about_nodes = |event: &NewEvent<'_>| {
        event
            .changes
            .iter()
            .any(|change| change.kind() == ChangeKind::Node)
    };
    let changes = events.iter().map(|event| {
        encode(&Content {
            changes: event.changes.into(),
            keys: event.keys.unwrap_or_default().into(),
        })
    });
    let deltas = events.iter().map(|event| {
        let key_count = event.keys.map(|keys| to_bigint(keys.len() as u64));
        number_array(event.delta.iter().copied().chain(key_count))
    });
    let at = statement.bind(at)?;
    statement.bind(events.iter().map(|event| event.id).collect::<Vec<_>>())?;
    statement.bind(events.iter().map(is_about_nodes).collect::<Vec<_>>())?;
    statement.bind(changes.collect::<Result<Vec<_>, _>>()?)?;
    statement.bind(deltas.collect::<Vec<_>>())?;
    let usages = || {
        let each = events.iter().map(|event| event.usage);
        each.map(|usage| (!usage.is_empty()).then_some(usage))
    };
    let list = |usage: Option<&UsageDelta>| usage.map(|usage| text_array(usage.nodes()));
    statement.bind(usages().map(list).collect::<Vec<_>>())?;
    let list = |usage: Option<&UsageDelta>| usage.map(|usage| number_array(usage.copies()));
    statement.bind(usages().map(list).collect::<Vec<_>>())?;
    let list = |usage: Option<&UsageDelta>| usage.map(|usage| number_array(usage.bytes()));
    let last = statement.bind(usages().map(list).collect::<Vec<_>>())?;
    statement.add(&format!(
        "INSERT INTO events (event_id, happened_at, written_at, about_nodes, changes, totals_delta, \
         usage_nodes, usage_copies, usage_bytes) \
         SELECT event_id, ${at}, clock_timestamp() + row_number() OVER () * interval '1 microsecond', \
         about_nodes, changes, totals_delta::bigint[], \
         usage_nodes::text[], usage_copies::bigint[], usage_bytes::numeric[] FROM {}",
        unnest(
            last,
            &[
                ("event_id", "uuid"),
                ("about_nodes", "boolean"),
                ("changes", "bytea"),
                ("totals_delta", "text"),
                ("usage_nodes", "text"),
                ("usage_copies", "text"),
                ("usage_bytes", "text"),
            ]
        )
    ));
    Ok(())
}

/// Inserts a tombstone: an event without changes that takes the id of a proposal, so that the proposal can never be
/// committed. If an attempt at the proposal is in progress, this waits until it ends, and does nothing if it was
/// committed.
pub(crate) const INSERT_TOMBSTONE: &str = "INSERT INTO events \
    (event_id, happened_at, written_at, about_nodes, changes, totals_delta) \
    VALUES ($1, clock_timestamp(), clock_timestamp(), false, '\\x00', '{}') ON CONFLICT (event_id) DO NOTHING";

/// Inserts a tombstone if commits wait for a standby.
pub(crate) const INSERT_FOR_STANDBYS: &str = "INSERT INTO events \
    (event_id, happened_at, written_at, about_nodes, changes, totals_delta) \
    SELECT $1, clock_timestamp(), clock_timestamp(), false, '\\x00', '{}' \
    WHERE current_setting('synchronous_standby_names', true) <> ''";

/// Returns true if the event is a tombstone. Events of writes have a number for each of the totals.
pub(crate) const IS_TOMBSTONE: &str = "SELECT cardinality(totals_delta) = 0 FROM events WHERE event_id = $1";

/// Columns of an event that has a sequence number.
pub(crate) const COLUMNS: &str = "place, happened_at, changes";

/// Returns `None` for an event without changes for watchers.
pub(crate) fn read(row: &PgRow) -> Result<Option<EventGroup>, StoreError> {
    let Content { changes, .. } = decode("an event", row.try_get("changes")?)?;
    if changes.is_empty() {
        return Ok(None);
    }
    Ok(Some(EventGroup {
        index: AppliedIndex::new(from_bigint(row.try_get("place")?)?),
        at: row.try_get::<Time, _>("happened_at")?.0,
        changes: changes.into(),
    }))
}

//! Many events without a sequence number, which accumulate while there is no leader.

use std::time::Duration;

use sqlx::{Connection as _, Executor as _, PgConnection};
use zephyrfs_core::engine::Engine as _;

use super::support::{database, let_another_lead, options, sql, start, start_with, wait_until};
use crate::Options;
use crate::engine::{SearchScope, assign_sequence_numbers};
use crate::error::StoreError;
use crate::session::Session;

/// Half of the events are old. The others are in the future, so they stay recent, and are more than a poll counts.
const EVENTS: u64 = 50_000;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn backlog_is_counted_and_numbered_in_order_of_time() {
    let url = database("backlog");
    start(&url, "one").await.stop().await;
    let_another_lead("backlog");
    // Each event registers a file, without changes for watchers.
    let write = format!(
        "INSERT INTO events (event_id, happened_at, written_at, about_nodes, changes, totals_delta) \
         SELECT gen_random_uuid(), now(), now() + (1 - number % 2 * 2) * interval '1 hour', false, '\\x00', '{{0,0,0,0,1,0,0,0,0}}' \
         FROM generate_series(1, {EVENTS}) AS number"
    );
    sql("backlog", &write);
    // While this transaction is open, events that get a sequence number stay in the index of those without one.
    let mut old = PgConnection::connect(&url).await.unwrap();
    old.execute("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT count(*) FROM events")
        .await
        .unwrap();
    // A short lease would also shorten the time that the search for old events may take.
    let engine = start_with(Options {
        lease: Duration::from_secs(10),
        ..options(&url, "other")
    })
    .await;
    wait_until("some events are counted", || engine.totals().value.files > 0).await;
    let files = engine.totals().value.files;
    assert!(files < EVENTS / 2, "a poll counts too many events: {files}");
    sql("backlog", "UPDATE coordinator SET leader_until = now()");
    wait_until("all events have a sequence number", || {
        engine.totals().index.get() > EVENTS
    })
    .await;
    assert_eq!(engine.totals().value.files, EVENTS);
    let first = "SELECT written_at < now() - interval '30 minutes', min(place), max(place) FROM events GROUP BY 1 ORDER BY 2";
    assert_eq!(sql("backlog", first), "t|2|25001\nf|25002|50001");
    assert!(engine.status().not_ready.is_none(), "{:?}", engine.status());
    let mut connection = Session::lasting(PgConnection::connect(&url).await.unwrap());
    let epoch = engine.status().term;
    let timeout = Duration::from_millis(1);
    let searched = assign_sequence_numbers(&mut connection, epoch, SearchScope::All { timeout }).await;
    assert!(
        matches!(searched, Err(StoreError::StatementTimeout)),
        "{searched:?}"
    );
    // The connection still works.
    assert_eq!(
        assign_sequence_numbers(&mut connection, epoch, SearchScope::Recent)
            .await
            .unwrap(),
        0
    );
    engine.stop().await;
}

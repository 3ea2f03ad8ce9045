//! The lease of the leader.

use std::sync::Arc;
use std::time::{Duration, Instant};

use sqlx::{Connection as _, Executor as _, PgConnection};
use zephyrfs_core::engine::{Engine as _, EngineError};

use super::support::{
    MAX_WAIT, database, file, leader, let_another_lead, options, register_nodes, sql, start, start_with,
    wait_until,
};
use crate::engine::{SearchScope, assign_sequence_numbers};
use crate::session::Session;
use crate::{Options, PostgresEngine};

/// Starts an instance whose lease outlasts a stall of the machine.
async fn start_steady(url: &str, name: &str) -> Arc<PostgresEngine> {
    let config = Options {
        lease: MAX_WAIT,
        ..options(url, name)
    };
    start_with(config).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn another_instance_takes_over_after_a_handover() {
    let url = database("handover");
    let (one, other) = (start_steady(&url, "one").await, start_steady(&url, "other").await);
    let first = leader(&[&one, &other]).await;
    let second = if first.status().leads && one.status().leads {
        &other
    } else {
        &one
    };
    assert!(!second.status().leads);
    let epoch = first.status().term;
    first.transfer_leadership().await;
    assert!(!first.status().leads);
    wait_until("the second instance leads", || second.status().leads).await;
    assert!(second.status().term > epoch);
    one.stop().await;
    other.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn report_reaches_the_others_and_ends_with_the_leadership() {
    let url = database("reports");
    let (one, other) = (start_steady(&url, "one").await, start_steady(&url, "other").await);
    let first = leader(&[&one, &other]).await;
    let second = if one.status().leads { &other } else { &one };
    let epoch = first.status().term;
    first.share_report(epoch, b"first".to_vec());
    second.share_report(epoch, b"not of the leader".to_vec());
    wait_until("the other instance has the report", || {
        second.leader_report().as_deref() == Some(b"first")
    })
    .await;
    let versions = || -> Vec<String> {
        let members = second.status().members.into_iter();
        members.map(|member| member.program_version).collect()
    };
    wait_until("both program versions are known", || {
        versions() == [env!("CARGO_PKG_VERSION"); 2]
    })
    .await;

    first.transfer_leadership().await;
    wait_until("the second instance leads", || second.status().leads).await;
    wait_until("the report is gone", || first.leader_report().is_none()).await;
    second.share_report(second.status().term, b"second".to_vec());
    wait_until("the first instance has the new report", || {
        first.leader_report().as_deref() == Some(b"second")
    })
    .await;
    one.stop().await;
    other.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn replaced_leader_stops_and_assigns_no_sequence_numbers() {
    let url = database("replaced");
    let one = start(&url, "one").await;
    leader(&[&one]).await;
    register_nodes(&one).await;
    wait_until("all events have a sequence number", || {
        one.totals().index.get() == 4
    })
    .await;
    let old = one.status().term;
    // Simulates a long pause, during which another process took the lease.
    let_another_lead("replaced");
    wait_until("the instance knows its successor", || {
        one.status().leader.as_deref() == Some("third")
    })
    .await;
    wait_until("the instance does not lead", || !one.status().leads).await;
    one.execute(file("f", 1), MAX_WAIT).await.unwrap();
    let mut connection = Session::lasting(PgConnection::connect(&url).await.unwrap());
    assert_eq!(
        assign_sequence_numbers(&mut connection, old, SearchScope::Recent)
            .await
            .unwrap(),
        0
    );
    assert_eq!(
        sql("replaced", "SELECT count(*) FROM events WHERE place IS NULL"),
        "1"
    );
    let all = SearchScope::All { timeout: MAX_WAIT };
    assert_eq!(
        assign_sequence_numbers(&mut connection, old + 1, all)
            .await
            .unwrap(),
        1
    );
    wait_until("the file is counted", || one.totals().value.files == 1).await;
    // An old event of the previous leader is found as soon as this instance leads again, not only at the next regular
    // search.
    sql(
        "replaced",
        "INSERT INTO events (event_id, happened_at, written_at, about_nodes, changes, totals_delta) \
         VALUES (gen_random_uuid(), now(), now() - interval '1 hour', false, '\\x00', '{0,0,0,0,1,0,0,0,0}')",
    );
    sql("replaced", "UPDATE coordinator SET leader_until = now()");
    let again = Instant::now();
    wait_until("the old event is counted", || one.totals().value.files == 2).await;
    assert!(again.elapsed() < MAX_WAIT / 2, "{:?}", again.elapsed());
    one.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn no_instance_leads_or_serves_during_an_import() {
    let url = database("importing");
    let engine = start(&url, "one").await;
    leader(&[&engine]).await;
    let epoch = "SELECT leader_epoch FROM coordinator";
    let before: u64 = sql("importing", epoch).parse().unwrap();
    // The import holds the row until the lease has expired and the instance is about to take it again.
    let mut import = PgConnection::connect(&url).await.unwrap();
    import
        .execute("BEGIN; UPDATE coordinator SET leader_epoch = leader_epoch + 1")
        .await
        .unwrap();
    let waits = "SELECT count(*) FROM pg_stat_activity WHERE datname = 'importing' AND wait_event_type = 'Lock' \
        AND query LIKE 'UPDATE coordinator SET leader = %'";
    wait_until("the instance waits for the row", || {
        sql("importing", waits) == "1"
    })
    .await;
    import
        .execute("INSERT INTO imports VALUES (true, now()); COMMIT")
        .await
        .unwrap();
    wait_until("the instance reports the import", || {
        let reason = engine.status().not_ready;
        reason.is_some_and(|reason| reason.contains("an import into this database is running"))
    })
    .await;
    assert_eq!(sql("importing", epoch), (before + 1).to_string());
    let refused = engine.execute(file("f", 1), MAX_WAIT).await.unwrap_err();
    assert!(matches!(refused, EngineError::Unavailable { .. }), "{refused:?}");
    sql("importing", "DELETE FROM imports");
    wait_until("the instance leads again", || engine.status().leads).await;
    engine.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn instances_with_the_same_name_do_not_both_lead() {
    let url = database("namesakes");
    let (one, other) = (start_steady(&url, "same").await, start_steady(&url, "same").await);
    leader(&[&one, &other]).await;
    for _ in 0..20 {
        assert!(!(one.status().leads && other.status().leads));
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    let (leading, following) = if one.status().leads {
        (&one, &other)
    } else {
        (&other, &one)
    };
    following.stop().await;
    assert!(
        leading.status().leads,
        "an instance without the lease must not release it"
    );
    leading.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn old_events_are_deleted_and_late_watchers_get_an_error() {
    let url = database("forgotten");
    let mut config = options(&url, "one");
    config.keep_events = Duration::from_millis(1);
    let one = start_with(config).await;
    leader(&[&one]).await;
    register_nodes(&one).await;
    wait_until("all events have a sequence number", || {
        one.totals().index.get() == 4
    })
    .await;
    let begun = std::time::Instant::now();
    loop {
        let events = one
            .events(zephyrfs_core::units::AppliedIndex::new(0), 10, Duration::ZERO)
            .await;
        match events {
            Err(zephyrfs_core::engine::EventsError::TooOld { oldest }) => {
                assert_eq!(oldest.get(), 4);
                break;
            }
            Err(zephyrfs_core::engine::EventsError::Engine(EngineError::Unavailable { reason })) => {
                panic!("{reason}")
            }
            other => assert!(begun.elapsed() < MAX_WAIT, "{other:?}"),
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    assert_eq!(sql("forgotten", "SELECT count(*) FROM events"), "0");
    one.stop().await;
}

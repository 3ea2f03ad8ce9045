//! Export and import.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

use proptest::test_runner::{Config, TestRunner};
use zephyrfs_core::engine::{Engine as _, EventsError};
use zephyrfs_core::model::Model;
use zephyrfs_core::row::Row;
use zephyrfs_core::units::{AppliedIndex, Timestamp};
use zephyrfs_core::{DumpDigest, Dumper, Totals};
use zephyrfs_testkit::conformance::sequences;

use super::proxy::{HeldCommits, faulty_proxy};
use super::support::{
    MAX_WAIT, database, file, leader, node, register_nodes, sql, start, startup_error, wait_until,
};
use super::usage::assert_stored_usage;
use crate::PostgresEngine;
use crate::exchange::{Access, ExchangeError, Export, Import};

fn access(url: &str) -> Access {
    Access {
        url: url.to_owned(),
        password: None,
        name: "test".to_owned(),
    }
}

async fn import(url: &str, rows: &[Row], index: u64) -> Result<(), ExchangeError> {
    let mut import = Import::begin(&access(url)).await?;
    for row in rows {
        import.add(row.clone()).await?;
    }
    let unanalyzed = import.finish(AppliedIndex::new(index)).await?;
    assert_eq!(unanalyzed, None);
    Ok(())
}

async fn export(url: &str) -> (Vec<Row>, AppliedIndex, Totals) {
    let export = Export::begin(&access(url)).await.unwrap();
    let (index, totals) = (export.index(), *export.totals());
    let mut rows = Vec::new();
    let mut take = |row| {
        rows.push(row);
        true
    };
    export.dump(&mut take).await.unwrap();
    (rows, index, totals)
}

fn digest_of(rows: &[Row]) -> DumpDigest {
    let mut dumper = Dumper::default();
    for row in rows {
        dumper.add(row).unwrap();
    }
    dumper.digest()
}

/// Starts an instance and registers nodes and files. Only stop it when no other instance is supposed to lead.
async fn filled(url: &str) -> Arc<PostgresEngine> {
    let engine = start(url, "a").await;
    register_nodes(&engine).await;
    for number in 0..20 {
        engine
            .execute(file(&format!("f{number}"), 30), MAX_WAIT)
            .await
            .unwrap();
    }
    engine
}

/// Rows of another service.
fn rows() -> Vec<Row> {
    let mut model = Model::default();
    for (index, proposal) in (1..).zip([node("n1"), node("n2"), node("n3"), file("f", 50)]) {
        let envelope = zephyrfs_core::Envelope {
            proposed_at: Timestamp::from_millis(1_000 * index),
            proposal,
        };
        model.apply(&envelope, AppliedIndex::new(index)).unwrap();
    }
    model.rows()
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn time_continues_after_rows_that_are_in_the_future() {
    let url = database("import_from_the_future");
    let future = "SELECT floor(extract(epoch FROM now() + interval '1 hour') * 1000)::bigint";
    let future = Timestamp::from_millis(sql("import_from_the_future", future).parse().unwrap());
    let mut model = Model::default();
    let envelope = zephyrfs_core::Envelope {
        proposed_at: future,
        proposal: node("n1"),
    };
    model.apply(&envelope, AppliedIndex::new(1)).unwrap();
    import(&url, &model.rows(), 1).await.unwrap();
    let engine = start(&url, "a").await;
    assert!(engine.now() >= future, "{:?} is before {future:?}", engine.now());
    engine.stop().await;
}

#[test]
#[ignore = "scripts/test postgres"]
fn random_rows_survive_import_and_export() {
    let url = database("exchange");
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap();
    let mut runner = TestRunner::new(Config {
        cases: Config::default().cases.min(64),
        failure_persistence: None,
        ..Config::default()
    });
    let last = std::cell::Cell::new(0);
    let result = runner.run(&sequences(), |sequence| {
        let mut model = Model::default();
        for (index, envelope) in sequence.steps() {
            // PostgreSQL cannot store text with NUL.
            if !format!("{envelope:?}").contains("\\0") {
                // A rejected command is part of the sequence, too.
                let _ = model.apply(envelope, index);
            }
        }
        let rows = model.rows();
        let last = {
            last.set(last.get() + 10);
            last.get()
        };
        runtime.block_on(import(&url, &rows, last)).unwrap();
        let (read, index, totals) = runtime.block_on(export(&url));
        assert_eq!((read.len(), digest_of(&read)), (rows.len(), digest_of(&rows)));
        assert_eq!((index, totals), (AppliedIndex::new(last + 1), *model.totals()));
        assert_stored_usage("exchange", &rows);
        let empty_nodes = "SELECT node_id FROM node_usage WHERE copies = 0";
        assert_eq!(sql("exchange", empty_nodes), "");
        let everything = "TRUNCATE policies, tokens, nodes, node_disks, heartbeats, files, chunks, chunk_replicas, chunk_sharers, releases, requests, tasks";
        sql("exchange", everything);
        Ok(())
    });
    if let Err(failure) = result {
        panic!("{failure}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn export_during_writes_is_a_snapshot() {
    let url = database("export_of_one_state");
    let engine = filled(&url).await;
    let export = Export::begin(&access(&url)).await.unwrap();
    engine.execute(file("later", 30), MAX_WAIT).await.unwrap();
    let mut files = 0;
    let mut chunks = 0;
    let mut take = |row| {
        files += u64::from(matches!(row, Row::File(..)));
        chunks += u64::from(matches!(row, Row::Chunk(..)));
        true
    };
    export.dump(&mut take).await.unwrap();
    assert_eq!((files, chunks), (20, 600));
    engine.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn import_is_rejected_with_running_instances_or_existing_rows() {
    let url = database("import_refused");
    let rows = rows();
    let engine = start(&url, "a").await;
    leader(&[&engine]).await;
    let refused = import(&url, &rows, 1).await.unwrap_err().to_string();
    assert!(
        refused
            .starts_with("the instance a is running on this database: stop every instance, and import again"),
        "{refused}"
    );
    // An instance that does not lead is running, too.
    engine.transfer_leadership().await;
    let refused = import(&url, &rows, 1).await.unwrap_err();
    assert!(
        matches!(&refused, ExchangeError::InUse(name) if name == "a"),
        "{refused}"
    );
    engine.execute(node("n"), MAX_WAIT).await.unwrap();
    engine.stop().await;
    let refused = import(&url, &rows, 1).await.unwrap_err();
    assert!(matches!(refused, ExchangeError::NotEmpty("nodes")), "{refused}");

    let url = database("import_of_two");
    start(&url, "a").await.stop().await;
    let epoch = "SELECT leader_epoch FROM coordinator";
    let before: u64 = sql("import_of_two", epoch).parse().unwrap();
    let first = Import::begin(&access(&url)).await.unwrap();
    let refused = import(&url, &rows, 1).await.unwrap_err();
    assert!(matches!(refused, ExchangeError::Locked), "{refused}");
    // An instance that led before cannot renew its lease.
    assert_eq!(sql("import_of_two", epoch), (before + 1).to_string());
    drop(first);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn interrupted_import_is_not_served_and_the_next_starts_over() {
    let url = database("import_cut_short");
    let rows = rows();
    let mut first = Import::begin(&access(&url)).await.unwrap();
    for row in &rows {
        first.add(row.clone()).await.unwrap();
    }
    // A row that the dump does not contain simulates an import that got further.
    drop(first);
    sql(
        "import_cut_short",
        "INSERT INTO chunk_sharers VALUES ('c', 'f', 1)",
    );
    let reason = startup_error(&url).await;
    assert!(reason.contains("an import into this database"), "{reason}");
    assert!(Export::begin(&access(&url)).await.is_err());

    import(&url, &rows, 41).await.unwrap();
    let engine = start(&url, "a").await;
    let files = engine.totals().value.files;
    assert_eq!(files, 1);
    leader(&[&engine]).await;
    let written = engine.execute(file("more", 3), MAX_WAIT).await.unwrap();
    assert!(written.index >= AppliedIndex::new(42));
    // Watchers of the other service cannot continue here, because the changes in between are unknown.
    let watched = engine.events(AppliedIndex::new(41), 10, MAX_WAIT).await;
    assert!(matches!(watched, Err(EventsError::TooOld { .. })), "{watched:?}");
    engine.stop().await;
    assert_eq!(export(&url).await.0.len(), rows.len() + 1 + 3);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn inconsistent_rows_are_rejected() {
    let url = database("import_unfit");
    let mut rows = rows();
    let is_chunk = |row: &Row| matches!(row, Row::Chunk(..));
    let chunk = rows.iter().position(is_chunk).unwrap();
    let twice = rows[chunk].clone();
    rows.insert(chunk, twice);
    let refused = import(&url, &rows, 1).await.unwrap_err();
    assert!(matches!(refused, ExchangeError::Inconsistent(_)), "{refused}");
    rows.remove(chunk);
    // Rows that are added in the meantime are detected at the end.
    let mut begun = Import::begin(&access(&url)).await.unwrap();
    for row in &rows {
        begun.add(row.clone()).await.unwrap();
    }
    sql("import_unfit", "INSERT INTO chunk_sharers VALUES ('c', 'f', 1)");
    let refused = begun.finish(AppliedIndex::new(1)).await.unwrap_err().to_string();
    assert!(refused.contains("that were read back differ"), "{refused}");
    import(&url, &rows, 1).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn writes_acknowledged_during_an_import_are_kept() {
    let url = database("import_written");
    let rows = rows();
    let (proxy_url, faults) = faulty_proxy(&url).await;
    let engine = start(&proxy_url, "a").await;
    leader(&[&engine]).await;
    engine.transfer_leadership().await;
    // The import overlooks the instance, which is in the middle of a commit.
    faults.commits_to_hold.store(1, Ordering::SeqCst);
    let writing = {
        let engine = Arc::clone(&engine);
        tokio::spawn(async move { engine.execute(node("n9"), MAX_WAIT).await })
    };
    wait_until("the instance commits", || {
        faults.held_commits.load(Ordering::SeqCst) == 1
    })
    .await;
    let asleep = async || {
        sql("import_written", "DELETE FROM instances");
        Import::begin(&access(&url)).await
    };
    let began = Instant::now();
    let mut begun = loop {
        match asleep().await {
            Ok(begun) => break begun,
            Err(ExchangeError::InUse(_)) => assert!(began.elapsed() < MAX_WAIT),
            Err(error) => panic!("{error}"),
        }
    };
    let kept = "SELECT count(*) FROM nodes WHERE node_id = 'n9'";
    faults.held_action.send_replace(HeldCommits::Delivered);
    wait_until("the node is stored", || sql("import_written", kept) == "1").await;
    for row in &rows {
        begun.add(row.clone()).await.unwrap();
    }
    let refused = begun.finish(AppliedIndex::new(1)).await.unwrap_err();
    assert!(matches!(refused, ExchangeError::Inconsistent(_)), "{refused}");
    engine.stop().await;
    writing.abort();
    sql("import_written", "DELETE FROM instances");
    let again = import(&url, &rows, 1).await.unwrap_err();
    assert!(matches!(again, ExchangeError::ModifiedDuringImport), "{again}");
    assert_eq!(sql("import_written", kept), "1");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn import_without_its_lock_fails() {
    let url = database("import_unlocked");
    let rows = rows();
    let mut begun = Import::begin(&access(&url)).await.unwrap();
    for row in &rows {
        begun.add(row.clone()).await.unwrap();
    }
    let holder = "SELECT count(pg_terminate_backend(pid)) FROM pg_stat_activity \
        WHERE datname = 'import_unlocked' AND state = 'idle in transaction'";
    assert_eq!(sql("postgres", holder), "1");
    begun.finish(AppliedIndex::new(1)).await.unwrap_err();
    assert_eq!(sql("import_unlocked", "SELECT count(*) FROM imports"), "1");
    import(&url, &rows, 1).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn new_database_reports_its_rows() {
    let engine = start(&database("new_rows"), "a").await;
    register_nodes(&engine).await;
    engine.execute(file("f", 2), MAX_WAIT).await.unwrap();
    let rows: BTreeMap<_, _> = engine.storage().await.unwrap().rows.into_iter().collect();
    assert_eq!((rows["files"], rows["chunks"]), (1, 2));
    engine.stop().await;
}

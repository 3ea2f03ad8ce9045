//! Batches in which one command fails.

use std::time::Duration;

use zephyrfs_core::engine::{Engine as _, EngineError};

use super::support::{
    MAX_WAIT, database, file, options_with_counts, register_nodes, sql, start_with, wait_until,
};

/// A trigger that delays the file `first` until the table `let_go` exists, and the file `slow` for 10 minutes.
const DELAY: &str = "CREATE FUNCTION delay() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN \
    WHILE NEW.file_id = ''first'' AND NOT EXISTS (SELECT FROM pg_tables WHERE tablename = ''let_go'') LOOP \
    PERFORM pg_sleep(0.01); END LOOP; \
    IF NEW.file_id = ''slow'' THEN PERFORM pg_sleep(600); END IF; RETURN NEW; END'";

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn command_succeeds_alone_after_another_one_failed_the_batch() {
    let url = database("company");
    let (mut config, counts) = options_with_counts(&url, "one");
    // There is one worker, so the other commands are batched while it is busy.
    config.max_connections = 4;
    config.statement_timeout = Duration::from_secs(5);
    let engine = start_with(config).await;
    register_nodes(&engine).await;
    sql("company", DELAY);
    sql(
        "company",
        "CREATE TRIGGER delay BEFORE INSERT ON files FOR EACH ROW EXECUTE FUNCTION delay()",
    );
    let working = std::sync::Arc::clone(&engine);
    let first = tokio::spawn(async move { working.execute(file("first", 1), MAX_WAIT).await });
    let busy = "SELECT count(*) FROM pg_stat_activity WHERE datname = 'company' AND wait_event = 'PgSleep'";
    wait_until("the worker is busy", || sql("company", busy) == "1").await;
    let mut slow = engine.execute(file("slow", 1), MAX_WAIT);
    let mut good = engine.execute(file("good", 1), MAX_WAIT);
    // Polling them once puts both commands into the queue.
    tokio::select! {
        biased;
        early = &mut slow => panic!("{early:?}"),
        early = &mut good => panic!("{early:?}"),
        () = std::future::ready(()) => {}
    }
    sql("company", "CREATE TABLE let_go ()");
    first.await.unwrap().unwrap();
    let (slow, good) = tokio::join!(slow, good);
    good.unwrap();
    assert!(
        matches!(&slow, Err(EngineError::Unavailable { reason }) if reason.contains("database.statement_timeout")),
        "{slow:?}"
    );
    assert_eq!(counts.failed_batches(), 2, "both commands are retried alone");
    engine.stop().await;
}

//! A server that stops responding without closing its connections.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use futures::future::BoxFuture;
use zephyrfs_core::engine::{Engine as _, EngineError, EventsError, Freshness};
use zephyrfs_core::id::{FileId, NodeId};
use zephyrfs_core::units::{AppliedIndex, Timestamp};
use zephyrfs_core::{Command, Proposal, ReadSet};

use super::proxy::{Faults, faulty_proxy, proxy_with};
use super::support::{
    MAX_WAIT, database, file, node, options, register_nodes, start, start_with, wait_until,
};
use crate::PostgresEngine;

type Outcome = Result<(), EngineError>;

/// Returns an unused id.
fn unused_id() -> String {
    static NEXT: AtomicU64 = AtomicU64::new(0);
    format!("next-{}", NEXT.fetch_add(1, Ordering::Relaxed))
}

/// Executes a write with a deadline that it should never reach.
async fn write(engine: &PostgresEngine, proposal: Proposal) -> Outcome {
    engine.execute(proposal, 2 * MAX_WAIT).await.map(drop)
}

/// All reads, and the different kinds of writes, with their names.
pub(super) fn all_operations(engine: &PostgresEngine) -> Vec<(&'static str, BoxFuture<'_, Outcome>)> {
    let fresh = Freshness::default;
    let some = |usage| ReadSet {
        nodes: vec![NodeId::from("n1")],
        usage,
        ..ReadSet::default()
    };
    let now = Timestamp::from_millis(1);
    let (first, second, alone) = (unused_id(), unused_id(), unused_id());
    vec![
        (
            "file",
            Box::pin(async move { write(engine, file(&first, 1)).await }),
        ),
        (
            "another file",
            Box::pin(async move { write(engine, file(&second, 1)).await }),
        ),
        ("node", Box::pin(async move { write(engine, node(&alone)).await })),
        (
            "view of rows",
            Box::pin(async move { engine.view(some(Vec::new()), fresh()).await.map(drop) }),
        ),
        (
            "view of a snapshot",
            Box::pin(async move {
                engine
                    .view(some(vec![NodeId::from("n1")]), fresh())
                    .await
                    .map(drop)
            }),
        ),
        (
            "nodes",
            Box::pin(async move { engine.nodes(fresh()).await.map(drop) }),
        ),
        (
            "beating",
            Box::pin(async move { engine.known_nodes(&[NodeId::from("n1")]).await.map(drop) }),
        ),
        (
            "due_nodes",
            Box::pin(async move { engine.due_nodes(now, now).await.map(drop) }),
        ),
        (
            "files",
            Box::pin(async move { engine.files("", None, 10, fresh()).await.map(drop) }),
        ),
        (
            "unreferenced_chunks",
            Box::pin(async move { engine.unreferenced_chunks(None, 10).await.map(drop) }),
        ),
        (
            "scan_chunks",
            Box::pin(async move { engine.scan_chunks(None, 10).await.map(drop) }),
        ),
        (
            "tasks",
            Box::pin(async move { engine.tasks(None, None, 10, fresh()).await.map(drop) }),
        ),
        (
            "requests",
            Box::pin(async move { engine.request_expiries(None, 10).await.map(drop) }),
        ),
        (
            "releases",
            Box::pin(async move { engine.releases(None, 10).await.map(drop) }),
        ),
        (
            "dump",
            Box::pin(async move { engine.dump(&mut |_| true).await.map(drop) }),
        ),
        (
            "storage",
            Box::pin(async move { engine.storage().await.map(drop) }),
        ),
    ]
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn operations_fail_when_server_stops_responding() {
    let url = database("silent");
    let (proxy_url, faults) = faulty_proxy(&url).await;
    let mut config = options(&proxy_url, "one");
    config.max_connections = 16;
    let engine = start_with(config).await;
    register_nodes(&engine).await;
    wait_until("there are events", || engine.totals().index.get() > 1).await;
    // Afterwards there is a working connection for each operation, and one more, because a dump closes its connection.
    tokio::join!(assert_all_work(&engine), assert_all_work(&engine));
    faults.is_frozen.send_replace(true);
    let watching = async {
        let after = AppliedIndex::new(1);
        let events = engine.events(after, 10, Duration::ZERO).await;
        assert!(matches!(events, Err(EventsError::Engine(_))), "{events:?}");
    };
    let (watched, read) = tokio::join!(tokio::time::timeout(MAX_WAIT, watching), run_all(&engine));
    assert!(watched.is_ok(), "events");
    for (name, outcome) in read {
        assert!(matches!(outcome, Ok(Err(_))), "{name}: {outcome:?}");
    }
    faults.is_frozen.send_replace(false);
    wait_until("the instance is ready again", || {
        engine.status().not_ready.is_none() && !engine.refuses_writes()
    })
    .await;
    assert_all_work(&engine).await;
    engine.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn requests_in_progress_end_when_the_poller_gives_up() {
    let (proxy_url, faults) = faulty_proxy(&database("given_up")).await;
    let mut config = options(&proxy_url, "one");
    config.statement_timeout = Duration::from_secs(3_600);
    let engine = start_with(config).await;
    register_nodes(&engine).await;
    faults.is_frozen.send_replace(true);
    let read = tokio::time::timeout(MAX_WAIT, engine.storage()).await;
    assert!(
        matches!(read, Ok(Err(EngineError::Unavailable { .. }))),
        "{read:?}"
    );
    faults.is_frozen.send_replace(false);
    engine.stop().await;
}

/// Runs all operations at once. None should reach the time limit.
async fn run_all(
    engine: &PostgresEngine,
) -> Vec<(&'static str, Result<Outcome, tokio::time::error::Elapsed>)> {
    let each = all_operations(engine)
        .into_iter()
        .map(|(name, operation)| async move {
            let outcome = tokio::time::timeout(MAX_WAIT, operation).await;
            (name, outcome)
        });
    futures::future::join_all(each).await
}

/// Checks that all operations succeed.
async fn assert_all_work(engine: &PostgresEngine) {
    let mut failed = run_all(engine).await;
    failed.retain(|(_, outcome)| !matches!(outcome, Ok(Ok(()))));
    assert!(failed.is_empty(), "{failed:?}");
}

/// Deadline of a command. It is longer than the timeout of each step.
const DEADLINE: Duration = Duration::from_secs(30);

/// Executes a command while the server stops responding after this number of messages.
async fn execute_until_frozen(url: &str, after: usize, command: Proposal) -> Result<(), EngineError> {
    let faults = Faults {
        freeze_after: Some(after),
        ..Faults::default()
    };
    let (proxy_url, faults) = proxy_with(url, faults).await;
    let mut config = options(&proxy_url, &format!("after-{after}"));
    config.statement_timeout = Duration::from_millis(500);
    let engine = start_with(config).await;
    let began = Instant::now();
    let outcome = engine.execute(command, DEADLINE).await.map(drop);
    // If the last message was a commit, the instance retries for a while to find out the outcome.
    if matches!(outcome, Err(EngineError::Unavailable { .. })) {
        assert!(
            began.elapsed() < DEADLINE,
            "the instance waited too long after {after} messages: {outcome:?}"
        );
    }
    faults.is_frozen.send_replace(false);
    engine.stop().await;
    outcome
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn command_fails_at_any_step_when_server_stops_responding() {
    let url = database("silenced");
    let engine = start(&url, "one").await;
    register_nodes(&engine).await;
    engine.execute(file("f", 2), MAX_WAIT).await.unwrap();
    let attempts = (0..8).flat_map(|after| {
        // A file with existing chunks, and a command that is not batched.
        let mut shares = file("f", 2);
        if let Command::RegisterFile(register) = &mut shares.command {
            register.file = FileId::from(format!("shares-{after}"));
        }
        [shares, node(&format!("node-{after}"))].map(|command| execute_until_frozen(&url, after, command))
    });
    let outcomes = futures::future::join_all(attempts).await;
    let (mut done, mut unknown, mut refused) = (0, 0, 0);
    for outcome in outcomes {
        match outcome {
            Ok(()) => done += 1,
            Err(EngineError::UnknownOutcome { .. }) => unknown += 1,
            Err(EngineError::Unavailable { .. }) => refused += 1,
            Err(error) => panic!("{error:?}"),
        }
    }
    assert!(
        done + unknown + refused == 16 && refused > 4,
        "{done} {unknown} {refused}"
    );
    engine.stop().await;
}

//! Connections that break after a commit was sent and before the response arrives.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use zephyrfs_core::command::{DeleteFile, UnregisterNode};
use zephyrfs_core::engine::{At, Engine as _, EngineError};
use zephyrfs_core::id::{FileId, NodeId};
use zephyrfs_core::{Command, Proposal, Rejection, Response};

use super::proxy::{Faults, HeldCommits, faulty_proxy};
use super::support::{
    MAX_WAIT, database, file, leader, node, options_with_counts, proposal, register_nodes, sql, start,
    start_with, wait_until,
};
use crate::PostgresEngine;

/// Drops either the response of the next commit or the commit itself. The poller commits too, so it may affect the
/// poller instead of the command.
fn drop_next_commit(faults: &Faults, number: usize) {
    let commits = if number.is_multiple_of(2) {
        &faults.responses_to_drop
    } else {
        &faults.commits_to_drop
    };
    commits.store(1, Ordering::SeqCst);
}

/// Executes a command through the proxy. While the instance has no connection it rejects writes. Nothing was applied in
/// that case, so the command is sent again.
async fn execute(engine: &PostgresEngine, command: impl Fn() -> Proposal) -> Response {
    let began = Instant::now();
    loop {
        match engine.execute(command(), MAX_WAIT).await {
            Ok(response) => return response.value,
            Err(EngineError::Unavailable { .. }) => {
                assert!(began.elapsed() < MAX_WAIT);
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
            Err(error) => panic!("{error}"),
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn batched_command_is_applied_once_after_a_lost_response() {
    let (url, faults) = faulty_proxy(&database("lost")).await;
    let (config, counts) = options_with_counts(&url, "one");
    let engine = start_with(config).await;
    register_nodes(&engine).await;
    for number in 0..20 {
        let id = format!("f{number}");
        drop_next_commit(&faults, number);
        execute(&engine, || file(&id, 2)).await;
        // If the instance had deleted the file and then decided the retry again, there would be no such file.
        drop_next_commit(&faults, number);
        let delete = || {
            let file = FileId::from(id.as_str());
            proposal(Command::DeleteFile(DeleteFile {
                file,
                keep_for: zephyrfs_core::units::Millis::new(0),
            }))
        };
        assert_eq!(execute(&engine, delete).await, Response::FileDeleted);
    }
    // Otherwise the test proves nothing.
    assert!(
        counts.lost_connections() > 0,
        "no commit of a file was interrupted"
    );
    assert_eq!(sql("lost", "SELECT count(*) FROM files"), "0");
    let events = sql("lost", "SELECT count(*) FROM events WHERE NOT about_nodes");
    assert_eq!(events, "40", "every command was written once");
    engine.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn single_command_is_applied_once_after_a_lost_response() {
    let (url, faults) = faulty_proxy(&database("lost_alone")).await;
    let (config, counts) = options_with_counts(&url, "one");
    let engine = start_with(config).await;
    for number in 0..20 {
        drop_next_commit(&faults, number);
        let id = format!("n{number}");
        let registered = execute(&engine, || node(&id)).await;
        // If the instance had registered the node and then decided the retry again, the node would be known.
        assert!(
            matches!(registered, Response::NodeRegistered { known: false, .. }),
            "{registered:?}"
        );
    }
    assert!(
        counts.lost_connections() > 0,
        "no commit of a node was interrupted"
    );
    let events = sql("lost_alone", "SELECT count(*) FROM events WHERE about_nodes");
    assert_eq!(events, "20", "every command was written once");
    engine.stop().await;
}

/// Registers a file while its commit is held back. Meanwhile the nodes for the file are unregistered. Then the commit
/// is delivered or dropped, depending on `held`. Returns the response to the client.
async fn register_while_nodes_unregister(name: &str, held: HeldCommits) -> Result<At<Response>, EngineError> {
    let url = database(name);
    // Only the leader commits on its own. The instance behind the proxy must not lead.
    let other = start(&url, "other").await;
    leader(&[&other]).await;
    register_nodes(&other).await;
    // A file that is too large for a batch has a transaction, which keeps its rows locked until the server knows its outcome.
    let mut first = file("f", 1);
    if let Command::RegisterFile(register) = &mut first.command {
        register.file = FileId::from("first");
    }
    other.execute(first, MAX_WAIT).await.unwrap();
    let (proxy_url, faults) = faulty_proxy(&url).await;
    let (config, counts) = options_with_counts(&proxy_url, "one");
    let retries = || counts.conflicts() + counts.lost_connections();
    let engine = start_with(config).await;

    faults.commits_to_hold.store(1, Ordering::SeqCst);
    let registering = tokio::spawn({
        let engine = Arc::clone(&engine);
        async move { engine.execute(file("f", 513), MAX_WAIT).await }
    });
    wait_until("the commit is held back", || {
        faults.held_commits.load(Ordering::SeqCst) == 1
    })
    .await;
    for node in ["n1", "n2", "n3"] {
        let gone = proposal(Command::UnregisterNode(UnregisterNode {
            node: NodeId::from(node),
            reason: "gone".to_owned(),
        }));
        other.execute(gone, MAX_WAIT).await.unwrap();
    }
    // From now on the rules reject the file, but an earlier attempt may still finish.
    let before = retries();
    wait_until("the command was retried", || {
        registering.is_finished() || retries() >= before + 2
    })
    .await;
    assert!(
        !registering.is_finished(),
        "there must be no response while the first commit may still succeed: {:?}",
        registering.await
    );
    faults.held_action.send_replace(held);
    let response = registering.await.unwrap();
    engine.stop().await;
    other.stop().await;
    response
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn command_is_not_rejected_while_an_earlier_commit_may_succeed() {
    let response = register_while_nodes_unregister("late", HeldCommits::Delivered).await;
    assert!(
        matches!(
            &response,
            Ok(At {
                value: Response::FileRegistered { .. },
                ..
            })
        ),
        "{response:?}"
    );
    assert_eq!(sql("late", "SELECT count(*) FROM files"), "2");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn command_is_rejected_once_the_earlier_commit_cannot_succeed() {
    let response = register_while_nodes_unregister("never", HeldCommits::Dropped).await;
    assert!(
        matches!(
            &response,
            Err(EngineError::Rejected {
                rejection: Rejection::PlacementStale { .. },
                ..
            })
        ),
        "{response:?}"
    );
    assert_eq!(sql("never", "SELECT count(*) FROM files"), "1");
    let ruled_out = "SELECT count(*) FROM events WHERE totals_delta = '{}'";
    assert_eq!(sql("never", ruled_out), "1");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test postgres"]
async fn tombstones_are_permanent_and_committed_proposals_get_none() {
    let engine = start(&database("ruled_out"), "one").await;
    register_nodes(&engine).await;
    let never = file("never", 1);
    // The second call finds the tombstone of the first, as after a lost response.
    assert!(engine.blocks_proposal(never.id).await);
    assert!(engine.blocks_proposal(never.id).await);
    let written = file("written", 1);
    let id = written.id;
    engine.execute(written, MAX_WAIT).await.unwrap();
    assert!(!engine.blocks_proposal(id).await);
    engine.stop().await;
}

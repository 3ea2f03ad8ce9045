//! Verification of wrong and incomplete chunk locations.

use crate::runner::tests::{complete, start};
use crate::testing::fake_coordinator::FakeCoordinator;

#[tokio::test]
async fn verification_fails_if_a_listed_node_does_not_store_the_chunk() {
    let coordinator = FakeCoordinator::start().await;
    coordinator.with(|state| state.wrong_locations = true);
    let verify = ["--verify", "--verify-within", "1s"];
    let options = [&verify[..], &["--files-per-second", "500", "--total-files", "1"]].concat();
    let report = complete(&coordinator, &options).await;
    assert!(!report.ok);
    let verification = report.verification.unwrap();
    assert_eq!(
        (verification.asked, verification.right, verification.wrong.len()),
        (8, 0, 8)
    );
    assert!(
        verification.wrong[0]
            .problem
            .ends_with("is listed but does not store the chunk"),
        "{verification:?}"
    );
}

#[tokio::test]
async fn verification_fails_if_the_coordinator_lost_chunks_or_locations() {
    let coordinator = FakeCoordinator::start().await;
    let verify = ["--verify", "--verify-within", "1s"];
    let (running, shutdown) = start(
        &coordinator,
        &[
            &verify[..],
            &["--files-per-second", "0.001", "--chunks-per-file", "2"],
        ]
        .concat(),
    );
    coordinator
        .until("all chunks are stored", |state| {
            state.chunks.len() == 2 && state.chunks.values().all(|chunk| chunk.stored.len() == 3)
        })
        .await;
    coordinator.with(|state| {
        state.chunks.pop_first();
        state.chunks.values_mut().for_each(|chunk| chunk.stored.clear());
    });
    shutdown.finish.cancel();
    let report = running.await.unwrap().unwrap();
    let mut problems: Vec<_> = report
        .verification
        .unwrap()
        .wrong
        .into_iter()
        .map(|wrong| wrong.problem)
        .collect();
    problems.sort();
    assert!(!report.ok);
    assert!(problems[1].starts_with("not found"), "{problems:?}");
    assert_eq!(problems[0], "no listed node stores the chunk, but other nodes do");
}

#[tokio::test]
async fn verification_accepts_selected_nodes_that_failed_before_the_upload() {
    let coordinator = FakeCoordinator::start().await;
    coordinator.with(|state| state.preregister("fleet-0002"));
    // The zone fails before the first file, but the coordinator does not know yet. It selects the failed node, which
    // receives nothing.
    let failure = ["--nodes", "3", "--fail-zone", "zone-2", "--fail-after", "1ms"];
    let files = ["--files-per-second", "0.001", "--verify", "--verify-within", "1s"];
    let (running, shutdown) = start(&coordinator, &[&failure[..], &files].concat());
    coordinator
        .until("the remaining nodes store the file", |state| {
            state.chunks.len() == 8 && state.chunks.values().all(|chunk| chunk.stored.len() == 2)
        })
        .await;
    shutdown.finish.cancel();
    let report = running.await.unwrap().unwrap();
    assert!(report.ok, "{report}");
    let verification = report.verification.unwrap();
    assert_eq!((verification.asked, verification.unfinished), (8, 8));
}

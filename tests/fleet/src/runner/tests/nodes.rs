//! Registration, heartbeats, failure and recovery of nodes.

use std::time::Duration;

use tonic::Code;

use crate::operation::Operation;
use crate::runner::tests::{complete, start};
use crate::testing::fake_coordinator::FakeCoordinator;
use crate::testing::state::State;

#[tokio::test]
async fn nodes_register_and_send_heartbeats_until_shutdown() {
    let coordinator = FakeCoordinator::start().await;
    let (running, shutdown) = start(&coordinator, &["--files-per-second", "0"]);
    coordinator
        .until("every node has sent three heartbeats", |state| {
            state.nodes.len() == 4
                && state
                    .nodes
                    .keys()
                    .all(|id| state.calls_about(Operation::NodeHeartbeat, id).len() >= 3)
        })
        .await;
    shutdown.finish.cancel();
    let report = running.await.unwrap().unwrap();
    assert!(report.ok, "{report}");
    assert_eq!(report.nodes.active, 4);
    assert!(
        report.counts.heartbeats >= 8 && report.errors.is_empty(),
        "{report}"
    );
    coordinator.with(|state| {
        let ids: Vec<_> = state.nodes.keys().map(String::as_str).collect();
        assert_eq!(ids, ["fleet-0001", "fleet-0002", "fleet-0003", "fleet-0004"]);
        assert_eq!(
            state.nodes["fleet-0002"].registration.capabilities["zone"],
            "zone-2"
        );
        let stats = state.nodes["fleet-0001"].stats.unwrap();
        assert_eq!((stats.storage_used, stats.storage_available), (0, 100 << 30));
    });
}

#[tokio::test]
async fn unknown_node_registers_again() {
    let coordinator = FakeCoordinator::start().await;
    let (running, shutdown) = start(&coordinator, &["--files-per-second", "0"]);
    coordinator
        .until("all nodes are registered", |state| state.nodes.len() == 4)
        .await;
    coordinator.with(|state| state.nodes.remove("fleet-0003"));
    coordinator
        .until("the node has registered again and sends heartbeats", |state| {
            state
                .nodes
                .get("fleet-0003")
                .is_some_and(|node| node.stats.is_some())
        })
        .await;
    shutdown.finish.cancel();
    let report = running.await.unwrap().unwrap();
    assert_eq!(report.counts.registered_again, 1);
    assert!(report.ok, "{report}");
}

#[tokio::test]
async fn failed_node_sends_nothing_and_recovers_with_its_chunks() {
    let coordinator = FakeCoordinator::start().await;
    let failure = ["--fail", "1", "--fail-after", "2s", "--fail-for", "2s"];
    // With three nodes, every node stores every chunk. Only one file is registered, at the start.
    let options = [
        &failure[..],
        &[
            "--files-per-second",
            "0.001",
            "--nodes",
            "3",
            "--chunks-per-file",
            "2",
        ],
    ]
    .concat();
    let (running, shutdown) = start(&coordinator, &options);
    let returned = |state: &State| {
        let twice = |id: &&String| state.calls_about(Operation::RegisterNode, id).len() == 2;
        state.nodes.keys().find(twice).cloned()
    };
    coordinator
        .until("a node has recovered and reports its chunks", |state| {
            let stats = returned(state).and_then(|id| state.nodes[&id].stats);
            stats.is_some_and(|stats| stats.chunks_stored == 2)
        })
        .await;
    shutdown.finish.cancel();
    let report = running.await.unwrap().unwrap();
    assert!(report.ok, "{report}");
    assert_eq!((report.nodes.active, report.counts.registered_again), (3, 1));
    coordinator.with(|state| {
        let node = returned(state).unwrap();
        let back = state.calls_about(Operation::RegisterNode, &node)[1].at;
        let beats = state.calls_about(Operation::NodeHeartbeat, &node);
        let last = beats
            .iter()
            .map(|call| call.at)
            .filter(|at| *at < back)
            .max()
            .unwrap();
        assert!(
            back - last >= Duration::from_secs(1),
            "the node was silent for only {:?}",
            back - last
        );
    });
}

#[tokio::test]
async fn nodes_of_a_failed_zone_store_no_chunks() {
    let coordinator = FakeCoordinator::start().await;
    coordinator.with(|state| state.preregister("fleet-0002"));
    let options = [
        "--fail-zone",
        "zone-2",
        "--fail-after",
        "1ms",
        "--files-per-second",
        "0.001",
        "--nodes",
        "3",
    ];
    let (running, shutdown) = start(&coordinator, &options);
    coordinator
        .until("the remaining nodes store the file", |state| {
            state.chunks.len() == 8 && state.chunks.values().all(|chunk| chunk.stored.len() >= 2)
        })
        .await;
    shutdown.finish.cancel();
    let report = running.await.unwrap().unwrap();
    assert_eq!((report.nodes.active, report.nodes.failed), (2, 1));
    coordinator.with(|state| {
        assert!(
            state
                .chunks
                .values()
                .all(|chunk| !chunk.stored.contains("fleet-0002"))
        );
    });
}

#[tokio::test]
async fn run_ends_and_fails_if_all_nodes_are_rejected() {
    let coordinator = FakeCoordinator::start().await;
    coordinator.with(|state| {
        state
            .injected_errors
            .insert(Operation::RegisterNode, (4, Code::InvalidArgument))
    });
    let report = complete(&coordinator, &[]).await;
    assert!(!report.ok);
    assert_eq!(report.nodes.rejected, 4);
}

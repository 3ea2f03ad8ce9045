//! Events of a replica: after an index, after a wait, and after a restart.

use std::time::Duration;

use futures::FutureExt;
use tempfile::TempDir;
use zephyrfs_core::engine::{Engine, EngineError, Events, EventsError};
use zephyrfs_core::event::{Change, ChangeKind, ClusterChanged, NodeChanged};
use zephyrfs_core::id::NodeId;
use zephyrfs_core::row::NodeStatus;
use zephyrfs_core::units::AppliedIndex;

use super::support::{TIMEOUT, file, node, release, start, start_with};
use crate::disk::{Files, Memory};

const START: AppliedIndex = AppliedIndex::new(0);
const PLENTY: usize = 1_000_000;
const NO_WAIT: Duration = Duration::ZERO;

fn kinds(events: &Events) -> Vec<Vec<ChangeKind>> {
    let kinds = |changes: &[Change]| changes.iter().map(Change::kind).collect();
    events.groups.iter().map(|group| kinds(&group.changes)).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn events_after_an_index_are_complete_and_ordered() {
    let engine = start(Memory::default()).await;
    let first_index = engine.totals().index;
    let mut indexes = Vec::new();
    for id in ["n1", "n2", "n3"] {
        indexes.push(engine.execute(node(id), TIMEOUT).await.unwrap().index);
    }
    // A rejected command and a repeated registration cause no events.
    engine
        .execute(
            super::support::proposal(zephyrfs_core::Command::DeleteFile(
                zephyrfs_core::command::DeleteFile {
                    file: "f".into(),
                    keep_for: Default::default(),
                },
            )),
            TIMEOUT,
        )
        .await
        .unwrap_err();
    engine.execute(node("n1"), TIMEOUT).await.unwrap();
    let registered = engine.execute(file("f", 20), TIMEOUT).await.unwrap().index;
    indexes.push(registered);

    let all = engine.events(first_index, PLENTY, NO_WAIT).await.unwrap();
    let reported: Vec<_> = all.groups.iter().map(|group| group.index).collect();
    assert_eq!(reported, indexes);
    assert_eq!(all.through, registered);
    let status = NodeStatus::Active;
    let first = Change::Node(NodeId::from("n1"), NodeChanged::Registered { status });
    assert_eq!(*all.groups[0].changes, [first]);
    let mut of_file = vec![ChangeKind::File];
    of_file.extend([ChangeKind::Chunk; 20]);
    assert_eq!(kinds(&all)[3], of_file);
    for (position, index) in indexes.iter().enumerate() {
        let rest = engine.events(*index, PLENTY, NO_WAIT).await.unwrap();
        assert_eq!(rest.groups, all.groups[position + 1..]);
    }
    let mut after = first_index;
    for group in &all.groups {
        let one = engine.events(after, 1, NO_WAIT).await.unwrap();
        assert_eq!(
            one.groups,
            std::slice::from_ref(group),
            "an index is split or joined with another"
        );
        after = one.through;
    }
    engine.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn first_term_is_reported() {
    let engine = start(Memory::default()).await;
    let events = engine.events(START, PLENTY, NO_WAIT).await.unwrap();
    let changes: Vec<_> = events
        .groups
        .iter()
        .flat_map(|group| group.changes.to_vec())
        .collect();
    let term = engine.status().term;
    assert_eq!(changes, [Change::Cluster(ClusterChanged::TermBegan { term })]);
    engine.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn events_after_a_future_index_are_awaited() {
    let engine = start(Memory::default()).await;
    let last = engine.execute(node("n1"), TIMEOUT).await.unwrap().index;
    let no_events = engine
        .events(last, PLENTY, Duration::from_millis(20))
        .await
        .unwrap();
    assert_eq!((no_events.groups.len(), no_events.through), (0, last));
    let later = AppliedIndex::new(last.get() + 2);
    let mut waiting = std::pin::pin!(engine.events(later, PLENTY, TIMEOUT));
    for id in ["n2", "n3"] {
        assert!(waiting.as_mut().now_or_never().is_none());
        engine.execute(node(id), TIMEOUT).await.unwrap();
    }
    let awaited = engine.execute(node("n4"), TIMEOUT).await.unwrap().index;
    let events = waiting.await.unwrap();
    assert_eq!(events.groups[0].index, awaited, "an earlier event was returned");
    engine.stop().await.unwrap();
    let ended = engine.events(events.through, PLENTY, TIMEOUT).await;
    assert!(
        matches!(ended, Err(EventsError::Engine(EngineError::Unavailable { .. }))),
        "{ended:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn replayed_entries_produce_the_same_events() {
    let directory = TempDir::new().unwrap();
    let disk = || Files::new(directory.path().join("coordinator.db")).unwrap();
    // Flushes the state only at start and stop.
    let rare_flushes = |timing: &mut crate::engine::Timing| timing.flush = Duration::from_secs(3_600);
    let engine = start_with(disk(), rare_flushes).await;
    let first_index = engine.totals().index;
    for id in ["n1", "n2", "n3"] {
        engine.execute(node(id), TIMEOUT).await.unwrap();
    }
    engine.execute(file("f", 20), TIMEOUT).await.unwrap();
    let before = engine.events(first_index, PLENTY, NO_WAIT).await.unwrap();
    // Simulates a crash before the state was written. The log has all entries.
    let state = std::fs::read(directory.path().join("coordinator.db")).unwrap();
    engine.stop().await.unwrap();
    release(engine, directory.path()).await;
    std::fs::write(directory.path().join("coordinator.db"), state).unwrap();

    let engine = start_with(disk(), rare_flushes).await;
    let after = engine.events(first_index, PLENTY, NO_WAIT).await.unwrap();
    assert_eq!(after.groups[..before.groups.len()], before.groups);
    engine.stop().await.unwrap();
    release(engine, directory.path()).await;

    // Flushed entries are not applied again, so their events are gone.
    let engine = start_with(disk(), rare_flushes).await;
    let too_old = engine.events(first_index, PLENTY, NO_WAIT).await;
    let Err(EventsError::TooOld { oldest }) = too_old else {
        panic!("events from before the flush are available: {too_old:?}");
    };
    assert!(oldest >= before.through);
    assert!(engine.events(oldest, PLENTY, NO_WAIT).await.is_ok());
    engine.stop().await.unwrap();
}

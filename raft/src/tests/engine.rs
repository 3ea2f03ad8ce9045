//! The engine on files and in memory.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use tempfile::TempDir;
use zephyrfs_core::changed_rows::{ChangeMark, RowKey};
use zephyrfs_core::command::{LocationChange, UnregisterNode, UpdateChunkLocations, UpdateCluster};
use zephyrfs_core::copies::Sieve;
use zephyrfs_core::engine::{Consistency, Engine, EngineError, Freshness};
use zephyrfs_core::event::Change;
use zephyrfs_core::id::FileId;
use zephyrfs_core::placement::{Candidate, Topology};
use zephyrfs_core::row::{DataSettings, Holder};
use zephyrfs_core::units::{ByteSize, Timestamp};
use zephyrfs_core::{Command, ReadSet, Rejection, Response};

use super::support::{TIMEOUT, deletion, file, node, proposal, release, start, start_with, try_start};
use crate::disk::{DatabaseKind, Files, Memory, open_database};
use crate::kv::{Base, Layer, Table};

const FRESH: Freshness = Freshness {
    consistency: Consistency::Linearizable,
    at_least: None,
    max_staleness: None,
};

#[tokio::test(flavor = "multi_thread")]
async fn other_work_and_small_reads_run_between_reads_of_a_large_file() {
    let engine = start(Memory::default()).await;
    for proposal in ["n1", "n2", "n3"]
        .map(node)
        .into_iter()
        .chain([file("large", 2_000), file("small", 3)])
    {
        engine.execute(proposal, TIMEOUT).await.unwrap();
    }
    let steps = std::cell::Cell::new(0);
    let other_work = async {
        loop {
            steps.set(steps.get() + 1);
            tokio::task::yield_now().await;
        }
    };
    let files = [("large", 2_000); 10].into_iter().chain([("small", 3)]);
    let reads = join_all(files.map(async |(id, chunks)| {
        let reads = ReadSet {
            file_chunks: vec![(id.into(), usize::MAX)],
            ..ReadSet::default()
        };
        let local = Freshness {
            consistency: Consistency::Local,
            ..FRESH
        };
        assert_eq!(
            engine.view(reads, local).await.unwrap().value.chunks.len(),
            chunks
        );
        steps.get()
    }));
    let steps_at_the_end = tokio::select! {
        steps = reads => steps,
        () = other_work => unreachable!(),
    };
    let [first, last, small] = [0, 9, 10].map(|read| steps_at_the_end[read]);
    assert!(first < last && small < last, "{steps_at_the_end:?}");
    engine.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn acknowledged_writes_survive_a_restart() {
    let directory = TempDir::new().unwrap();
    let disk = || Files::new(directory.path().join("coordinator.db")).unwrap();
    let engine = start(disk()).await;
    for id in ["n1", "n2", "n3"] {
        engine.execute(node(id), TIMEOUT).await.unwrap();
    }
    let registered = engine.execute(file("f1", 40), TIMEOUT).await.unwrap();
    assert!(
        matches!(&registered.value, Response::FileRegistered { placements, .. } if placements.len() == 40)
    );
    engine.stop().await.unwrap();
    release(engine, directory.path()).await;

    let engine = start(disk()).await;
    let reads = ReadSet {
        files: vec![FileId::from("f1")],
        ..ReadSet::default()
    };
    let view = engine.view(reads, FRESH).await.unwrap();
    assert!(view.index >= registered.index);
    assert_eq!(view.value.files[&FileId::from("f1")].chunks.len(), 40);
    assert_eq!(engine.totals().value.chunks, 40);
    engine.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn log_of_changed_rows_survives_a_restart_and_forgets_only_its_oldest_entries() {
    let directory = TempDir::new().unwrap();
    let disk = || Files::new(directory.path().join("coordinator.db")).unwrap();
    let engine = start(disk()).await;
    for proposal in ["n1", "n2", "n3"].map(node).into_iter().chain([file("old", 1)]) {
        engine.execute(proposal, TIMEOUT).await.unwrap();
    }
    assert_eq!(engine.last_change().await.unwrap(), None);
    let holder = Holder {
        node: "n1".into(),
        since: engine.now(),
        is_awaited: true,
    };
    let supervise = UpdateCluster::Supervise {
        cluster_id: engine.status().cluster_id,
        settings: DataSettings::default(),
    };
    for update in [supervise, UpdateCluster::ChooseHolders(vec![holder])] {
        engine
            .execute(proposal(Command::UpdateCluster(update)), TIMEOUT)
            .await
            .unwrap();
    }
    let first = engine.last_change().await.unwrap().unwrap();
    for proposal in [file("new", 1), deletion("old")] {
        engine.execute(proposal, TIMEOUT).await.unwrap();
    }
    engine.stop().await.unwrap();
    release(engine, directory.path()).await;

    let engine = start(disk()).await;
    engine.view(ReadSet::default(), FRESH).await.unwrap();
    let changed = engine.changed_rows(first).await.unwrap().unwrap();
    assert!(
        changed
            .rows
            .iter()
            .any(|row| RowKey::of(row) == Some(RowKey::File("new".into())))
    );
    assert!(changed.deleted.contains(&RowKey::File("old".into())));
    // After a rollback, the index belongs to another command.
    let undone = ChangeMark {
        at: Timestamp::EPOCH,
        ..first
    };
    assert_eq!(engine.changed_rows(undone).await.unwrap(), None);

    let mut recent = first;
    for number in 0..12 {
        recent = engine.last_change().await.unwrap().unwrap();
        engine
            .execute(file(&format!("large{number}"), 300), TIMEOUT)
            .await
            .unwrap();
    }
    assert_eq!(engine.changed_rows(first).await.unwrap(), None);
    assert!(engine.changed_rows(recent).await.unwrap().unwrap().rows.len() > 300);
    engine.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_writes_are_applied_once() {
    let engine = start(Memory::default()).await;
    for id in ["n1", "n2", "n3"] {
        engine.execute(node(id), TIMEOUT).await.unwrap();
    }
    let writes = (0..500).map(|number| engine.execute(file(&format!("f{number}"), 8), TIMEOUT));
    let before = engine.totals().index;
    let mut answered = BTreeMap::new();
    for (number, done) in join_all(writes).await.into_iter().enumerate() {
        answered.insert(FileId::from(format!("f{number}")), done.unwrap().index);
    }

    // Writes may share an index. Each must have one event, at the index of its response.
    let mut applied = BTreeMap::new();
    let mut after = before;
    while after < engine.totals().index {
        let events = engine.events(after, 100, TIMEOUT).await.unwrap();
        for group in &events.groups {
            for change in group.changes.iter() {
                if let Change::File(id, _) = change {
                    assert_eq!(applied.insert(id.clone(), group.index), None, "{change:?}");
                }
            }
        }
        after = events.through;
    }
    assert_eq!(applied, answered);
    assert_eq!(
        (engine.totals().value.files, engine.totals().value.chunks),
        (500, 4_000)
    );
    engine.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn rejection_contains_reason_and_index() {
    let engine = start(Memory::default()).await;
    let refused = engine.execute(file("f1", 1), TIMEOUT).await.unwrap_err();
    let EngineError::Rejected { rejection, index } = refused else {
        panic!("not a rejection: {refused}")
    };
    assert!(matches!(rejection, Rejection::PlacementStale { .. }));
    assert!(index.get() > 0);
    engine.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn log_is_purged_after_snapshots() {
    let directory = TempDir::new().unwrap();
    let disk = || Files::new(directory.path().join("coordinator.db")).unwrap();
    let engine = start_with(disk(), |timing| timing.snapshot_every = 50).await;
    for number in 0..400 {
        engine
            .execute(node(&format!("n{number}")), TIMEOUT)
            .await
            .unwrap();
    }
    engine.stop().await.unwrap();
    release(engine, directory.path()).await;
    let engine = start_with(disk(), |timing| timing.snapshot_every = 50).await;
    assert!(
        engine.log.is_purged(),
        "nothing was purged after 400 entries, with a snapshot every 50"
    );
    assert_eq!(engine.totals().value.nodes(), 400);
    engine.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn log_is_limited_in_bytes() {
    const MIB: u64 = 1 << 20;
    let disk = Memory::default();
    let engine = start_with(disk.clone(), |timing| timing.keep_entries = 1_000_000).await;
    for id in ["n1", "n2", "n3"] {
        engine.execute(node(id), TIMEOUT).await.unwrap();
    }
    for number in 0..60 {
        engine
            .execute(file(&format!("f{number}"), 700), TIMEOUT)
            .await
            .unwrap();
    }
    let written = engine.log.kept_bytes();
    assert!(written > 3 * MIB, "{written}");
    assert!(!engine.log.is_purged());
    let bounded = async {
        while engine.log.kept_bytes() > 2 * MIB {
            engine.limit_log(2 * MIB).await;
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(TIMEOUT, bounded).await.unwrap();
    let kept = engine.log.kept_bytes();
    assert!(kept >= MIB, "only {kept} bytes are left");
    engine.stop().await.unwrap();
    drop(engine);

    let engine = start_with(disk, |timing| timing.keep_entries = 1_000_000).await;
    let estimate = engine.log.kept_bytes();
    assert!(
        (kept / 2..kept * 2).contains(&estimate),
        "estimate {estimate}, actual size {kept}"
    );
    assert_eq!(engine.totals().value.files, 60);
    engine.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn database_of_a_newer_version_is_rejected() {
    let disk = Memory::default();
    let engine = start(disk.clone()).await;
    engine.execute(node("n1"), TIMEOUT).await.unwrap();
    engine.stop().await.unwrap();
    drop(engine);
    let database = open_database(&disk, DatabaseKind::State, 1 << 20).unwrap();
    let mut newer = Layer::default();
    newer.set(Table::Meta, b"format", Some([99].as_slice().into()));
    Base::last(&database).unwrap().commit(&database, &newer).unwrap();
    drop(database);

    let error = super::support::try_start(disk).await.err().unwrap().to_string();
    assert!(
        error.contains("has format 99") && error.contains("start that version or a newer one"),
        "{error}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn state_without_its_log_does_not_start() {
    let directory = TempDir::new().unwrap();
    let path = directory.path().join("coordinator.db");
    let engine = start(Files::new(path.clone()).unwrap()).await;
    engine.execute(node("n1"), TIMEOUT).await.unwrap();
    engine.stop().await.unwrap();
    release(engine, directory.path()).await;
    std::fs::remove_dir_all(directory.path().join("coordinator.journal")).unwrap();

    let error = super::support::try_start(Files::new(path).unwrap())
        .await
        .err()
        .unwrap()
        .to_string();
    assert!(error.contains("belong to different replicas"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn dump_of_many_batches_is_complete() {
    let engine = start(Memory::default()).await;
    for id in ["n1", "n2", "n3"] {
        engine.execute(node(id), TIMEOUT).await.unwrap();
    }
    for number in 0..20 {
        engine
            .execute(file(&format!("f{number}"), 100), TIMEOUT)
            .await
            .unwrap();
    }
    let mut rows = 0;
    let index = engine
        .dump(&mut |batch| {
            rows += batch.iter().count();
            true
        })
        .await
        .unwrap();
    assert_eq!(rows, 3 + 3 + 20 + 2_000, "nodes, heartbeats, files and chunks");
    assert_eq!(index, engine.totals().index);
    let mut some = 0;
    engine
        .dump(&mut |_| {
            some += 1;
            some < 3
        })
        .await
        .unwrap();
    assert_eq!(some, 3, "the dump continued after the caller stopped it");
    engine.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "scripts/test slow"]
async fn page_of_files_with_many_chunks_ends_early() {
    let engine = start(Memory::default()).await;
    for id in ["n1", "n2", "n3"] {
        engine.execute(node(id), TIMEOUT).await.unwrap();
    }
    for number in 0..4 {
        engine
            .execute(file(&format!("f{number}"), 30_000), TIMEOUT)
            .await
            .unwrap();
    }
    let mut seen = Vec::new();
    let mut after = None;
    loop {
        let page = engine.files("", after.clone(), 1_000, FRESH).await.unwrap().value;
        assert!(
            page.items.len() <= 3,
            "a page has {} files of 30,000 chunks",
            page.items.len()
        );
        seen.extend(page.items.into_iter().map(|(id, _)| id.to_string()));
        after = page.next;
        if after.is_none() {
            break;
        }
    }
    assert_eq!(seen, ["f0", "f1", "f2", "f3"]);
    let below = engine.files("f1", None, 1_000, FRESH).await.unwrap().value;
    assert_eq!(
        (below.items.len(), below.next),
        (1, None),
        "the scan ends with its prefix"
    );
    engine.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn interrupted_database_initialization_starts_over() {
    let directory = TempDir::new().unwrap();
    let path = directory.path().join("coordinator.db");
    for file in ["coordinator.db", "coordinator.log.db"] {
        std::fs::write(directory.path().join(file), vec![0; 8_192]).unwrap();
    }
    let engine = start(Files::new(path).unwrap()).await;
    engine.execute(node("n1"), TIMEOUT).await.unwrap();
    engine.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn file_that_only_starts_with_zeros_is_rejected_and_unchanged() {
    for length in [8_192, 4 << 20] {
        let directory = TempDir::new().unwrap();
        let path = directory.path().join("coordinator.db");
        let mut content = vec![0; length];
        content[length - 1] = 1;
        std::fs::write(&path, &content).unwrap();
        let error = try_start(Files::new(path.clone()).unwrap()).await.err().unwrap();
        assert!(error.to_string().contains("coordinator.db"), "{error}");
        assert!(std::fs::read(&path).unwrap() == content, "the file was changed");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn scan_page_is_limited_if_files_share_chunks() {
    let engine = start(Memory::default()).await;
    for id in ["n1", "n2", "n3"] {
        engine.execute(node(id), TIMEOUT).await.unwrap();
    }
    let mut first = file("f", 16);
    engine.execute(first.clone(), TIMEOUT).await.unwrap();
    for number in 0..100 {
        let Command::RegisterFile(shared) = &mut first.command else {
            panic!("{first:?}");
        };
        shared.file = FileId::from(format!("g{number}"));
        first.id = node("unused").id;
        engine.execute(first.clone(), TIMEOUT).await.unwrap();
    }
    let (mut parts, mut chunks, mut cursor) = (0, 0, None);
    loop {
        let part = engine.scan_chunks(cursor, 8).await.unwrap();
        parts += 1;
        chunks += part.items.len();
        cursor = part.next;
        if cursor.is_none() {
            break;
        }
    }
    assert_eq!(chunks, 16, "the scan did not return each chunk once");
    assert!(parts > 40, "pages have {} segments on average", 101 / parts);
    engine.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn log_is_purged_although_the_replica_restarts_before_each_snapshot() {
    let disk = Memory::default();
    for round in 0..20 {
        let engine = start_with(disk.clone(), |timing| {
            (timing.snapshot_every, timing.keep_entries) = (20, 5)
        })
        .await;
        for number in 0..8 {
            engine
                .execute(node(&format!("n{round}-{number}")), TIMEOUT)
                .await
                .unwrap();
        }
        let began = std::time::Instant::now();
        while engine.log.last_index() - engine.log.purged_index().unwrap_or(0) > 50 {
            assert!(began.elapsed() < TIMEOUT, "the log keeps growing");
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        engine.stop().await.unwrap();
        drop(engine);
        while !disk.is_closed() {
            assert!(began.elapsed() < TIMEOUT, "the databases stay open");
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn searches_skip_only_chunks_with_all_copies_on_working_nodes() {
    let engine = start(Memory::default()).await;
    let run = async |proposal| engine.execute(proposal, TIMEOUT).await.unwrap();
    let (nodes, mut copy) = (["n1", "n2", "n3"], file("whole", 20));
    if let Command::RegisterFile(register) = &mut copy.command {
        register.file = "copy".into();
    }
    for step in nodes
        .map(node)
        .into_iter()
        .chain([file("whole", 20), copy, file("partial", 20)])
    {
        run(step).await;
    }
    for (at, (chunk, _)) in engine
        .scan_chunks(None, 100)
        .await
        .unwrap()
        .items
        .into_iter()
        .enumerate()
    {
        let nodes = nodes[usize::from(at == 39)..]
            .iter()
            .map(|id| (*id).into())
            .collect();
        run(proposal(Command::UpdateChunkLocations(UpdateChunkLocations {
            chunk,
            nodes,
            change: LocationChange::Add,
            max_copies: 10,
            hash: None,
        })))
        .await;
    }
    let search = async |factor| {
        let reads = ReadSet {
            nodes: nodes.map(Into::into).into(),
            ..ReadSet::default()
        };
        let view = engine.view(reads, FRESH).await.unwrap().value;
        let candidates = view
            .nodes
            .iter()
            .map(|(id, row)| Candidate::new(id.clone(), row, None, ByteSize::ZERO, engine.now()));
        let sieve = Sieve::new(&view, Topology::new(candidates).into());
        let (found, skipped) = engine.unsettled_chunks(&sieve, factor, None, 100).await.unwrap();
        let mut expected = engine.scan_chunks(None, 100).await.unwrap();
        expected.items.retain(|(_, row)| !sieve.is_settled(row, factor));
        assert_eq!(found, expected);
        let files = ["whole", "copy", "partial", "unknown"].map(FileId::from);
        (
            skipped,
            engine.are_settled(&sieve, factor, files.into()).await.unwrap(),
        )
    };
    assert_eq!(search(3).await, (39, vec![true, true, false, false]));
    for factor in [2, 4] {
        assert_eq!(search(factor).await, (0, vec![false; 4]));
    }
    run(proposal(Command::UnregisterNode(UnregisterNode {
        node: "n2".into(),
        reason: String::new(),
    })))
    .await;
    assert_eq!(search(3).await, (0, vec![false; 4]));
    engine.stop().await.unwrap();
}

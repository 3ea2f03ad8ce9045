//! Recovery of a cluster from a single replica: rejected data, and inspection without changes.

use std::collections::BTreeMap;
use std::path::Path;

use tempfile::TempDir;
use zephyrfs_core::engine::Engine;

use super::support::{
    TIMEOUT, TestEngine, content, disk, node, options, release, start, start_with, timing, write_files,
};
use crate::disk::{DatabaseKind, Disk};
use crate::error::StoreError;
use crate::log::move_to_database;
use crate::{StoppedReplica, recover_files};

fn recover(directory: &Path, accept_data_loss: bool) -> Result<u64, StoreError> {
    let disk = disk(directory);
    let peer = options(crate::Memory::default(), timing()).peer;
    recover_files(&disk, &peer, accept_data_loss).map(|recovered| recovered.last_index)
}

async fn fill(engine: &TestEngine, nodes: u32) {
    for number in 0..nodes {
        engine
            .execute(node(&format!("n{number}")), TIMEOUT)
            .await
            .unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn inspection_changes_nothing() {
    let empty = TempDir::new().unwrap();
    let refused = recover(empty.path(), false).unwrap_err();
    assert!(
        matches!(refused, StoreError::NothingToRecover { .. }),
        "{refused}"
    );
    assert_eq!(content(empty.path()), BTreeMap::new());

    let directory = TempDir::new().unwrap();
    let engine = start(disk(directory.path())).await;
    fill(&engine, 10).await;
    // Wait until the state is on disk, after which nothing is written.
    tokio::time::sleep(timing().flush * 10).await;
    // As after a crash: the files were not closed.
    let crashed = TempDir::new().unwrap();
    // A late flush can overlap a read. No crash leaves such a mixture, so two reads must agree.
    let before = loop {
        let files = content(directory.path());
        if files == content(directory.path()) {
            break files;
        }
    };
    write_files(crashed.path(), &before);
    engine.stop().await.unwrap();
    drop(engine);
    assert!(recover(crashed.path(), false).unwrap() >= 10);
    assert_eq!(content(crashed.path()), before);

    let state = disk(directory.path()).name(DatabaseKind::State);
    std::fs::remove_file(&state).unwrap();
    let before = content(directory.path());
    assert!(recover(directory.path(), false).unwrap() >= 10);
    assert_eq!(
        content(directory.path()),
        before,
        "after inspecting a log without a state"
    );

    // The log contains all entries, so the replica can start.
    assert!(recover(directory.path(), true).unwrap() >= 10);
    let engine = start(disk(directory.path())).await;
    assert_eq!(engine.totals().value.nodes(), 10);
    engine.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn purged_log_without_its_state_is_rejected() {
    let directory = TempDir::new().unwrap();
    let engine = start_with(disk(directory.path()), |timing| timing.snapshot_every = 50).await;
    fill(&engine, 400).await;
    assert!(engine.log.is_purged());
    engine.stop().await.unwrap();
    release(engine, directory.path()).await;
    std::fs::remove_file(disk(directory.path()).name(DatabaseKind::State)).unwrap();
    let before = content(directory.path());
    for accept_data_loss in [false, true] {
        let refused = recover(directory.path(), accept_data_loss).unwrap_err();
        assert!(matches!(refused, StoreError::Mismatched { .. }), "{refused}");
    }
    // Opening the log for writing may change the file, but not its content.
    assert_eq!(
        content(directory.path()).len(),
        before.len(),
        "recovery created a state"
    );
    let refused = super::support::try_start(disk(directory.path())).await.err();
    assert!(
        refused
            .unwrap()
            .to_string()
            .contains("belong to different replicas"),
        "the engine starts on a purged log without a state"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn tools_read_an_old_log_in_place_and_only_a_recovery_converts_it() {
    let directory = TempDir::new().unwrap();
    let disk = disk(directory.path());
    let engine = start(disk.clone()).await;
    fill(&engine, 10).await;
    engine.stop().await.unwrap();
    release(engine, directory.path()).await;
    move_to_database(&disk);
    std::fs::remove_file(disk.name(DatabaseKind::State)).unwrap();

    let before = content(directory.path());
    assert_eq!(StoppedReplica::open(&disk).unwrap().totals().nodes(), 10);
    let last = recover(directory.path(), false).unwrap();
    assert!(content(directory.path()) == before, "a tool changed a file");

    assert_eq!(recover(directory.path(), true).unwrap(), last);
    assert!(!disk.exists(DatabaseKind::Log).unwrap());
    let engine = start(disk).await;
    assert_eq!(engine.totals().value.nodes(), 10);
    engine.stop().await.unwrap();
}

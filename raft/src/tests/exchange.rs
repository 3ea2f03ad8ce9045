//! Export of rows to another engine, and import from one.

use std::collections::BTreeMap;
use std::path::Path;

use openraft::TokioRuntime;
use proptest::test_runner::{Config, TestRunner};
use tempfile::TempDir;
use zephyrfs_core::command::DeleteFile;
use zephyrfs_core::engine::{Engine, Freshness};
use zephyrfs_core::id::{ChunkId, FileId};
use zephyrfs_core::model::Model;
use zephyrfs_core::row::Row;
use zephyrfs_core::units::{AppliedIndex, Timestamp};
use zephyrfs_core::{Command, DumpDigest, Dumper, ReadSet};
use zephyrfs_testkit::conformance::sequences;
use zephyrfs_testkit::dumps::dumped_rows;

use super::support::{
    TIMEOUT, TestEngine, content, disk, file, node, options, proposal, release, start, start_with, timing,
    try_start, write_files,
};
use crate::disk::{DatabaseKind, Disk, JournalKind, Memory};
use crate::error::StoreError;
use crate::exchange::{Imported, Importer, StoppedReplica};
use crate::recover_files;

fn import(disk: &dyn Disk, rows: &[Row], index: u64) -> Result<Imported, StoreError> {
    let mut importer = Importer::begin_on::<TokioRuntime>(disk.shared())?;
    for row in rows {
        importer.add(row.clone())?;
    }
    let peer = options(Memory::default(), timing()).peer;
    importer.finish_on::<TokioRuntime>(AppliedIndex::new(index), digest_of(rows), &peer)
}

fn rows_of(disk: &dyn Disk) -> Vec<Row> {
    let mut rows = Vec::new();
    let replica = StoppedReplica::open_on::<TokioRuntime>(disk).unwrap();
    let mut take = |row| {
        rows.push(row);
        true
    };
    replica.dump(&mut take).unwrap();
    rows
}

fn digest_of(rows: &[Row]) -> DumpDigest {
    let mut dumper = Dumper::default();
    for row in rows {
        dumper.add(row).unwrap();
    }
    dumper.digest()
}

async fn rows_in(engine: &TestEngine) -> Vec<Row> {
    dumped_rows(&**engine).await.unwrap().1
}

/// Starts a replica with files whose state on disk is far behind its log.
async fn start_with_rows(directory: &Path) -> TestEngine {
    let engine = start_with(disk(directory), |timing| timing.flush = TIMEOUT * 60).await;
    for id in ["n1", "n2", "n3"] {
        engine.execute(node(id), TIMEOUT).await.unwrap();
    }
    for number in 0..20 {
        engine
            .execute(file(&format!("f{number}"), 30), TIMEOUT)
            .await
            .unwrap();
    }
    engine
}

#[tokio::test(flavor = "multi_thread")]
async fn export_contains_the_whole_log_and_changes_nothing() {
    let directory = TempDir::new().unwrap();
    let engine = start_with_rows(directory.path()).await;
    let running = StoppedReplica::open(&disk(directory.path())).err().unwrap();
    assert!(matches!(running, StoreError::Locked { .. }), "{running}");
    // As after a crash: the log has all entries, and the state none of them.
    let crashed = TempDir::new().unwrap();
    let before = content(directory.path());
    write_files(crashed.path(), &before);
    let crashed_disk = disk(crashed.path());
    let rows = rows_of(&crashed_disk);
    assert!(content(crashed.path()) == before, "the export changed a file");
    assert_eq!(
        rows.len(),
        3 + 3 + 20 + 20 * 30,
        "nodes, heartbeats, files, chunks"
    );

    let replica = StoppedReplica::open(&crashed_disk).unwrap();
    assert_eq!((replica.name(), replica.others()), ("alone", &[][..]));
    assert_eq!(replica.index(), engine.status().applied);
    assert_eq!((replica.totals().files, replica.totals().chunks), (20, 600));
    assert_eq!(digest_of(&rows), digest_of(&rows_in(&engine).await));
    engine.stop().await.unwrap();
    release(engine, directory.path()).await;
    assert_eq!(digest_of(&rows), digest_of(&rows_of(&disk(directory.path()))));
}

#[test]
fn export_from_an_empty_directory_fails() {
    let empty = StoppedReplica::open_on::<TokioRuntime>(&Memory::default()).err();
    let empty = empty.unwrap();
    assert!(matches!(empty, StoreError::NothingToExport { .. }), "{empty}");
}

#[test]
#[ignore = "scripts/test slow"]
fn imported_rows_equal_exported_rows() {
    let mut runner = TestRunner::new(Config {
        cases: Config::default().cases.min(64),
        failure_persistence: None,
        ..Config::default()
    });
    let result = runner.run(&sequences(), |sequence| {
        let mut model = Model::default();
        for (index, envelope) in sequence.steps() {
            // Rejected commands are part of the sequence.
            let _ = model.apply(envelope, index);
        }
        let rows = model.rows();
        let disk = Memory::default();
        import(&disk, &rows, 7).unwrap();
        let replica = StoppedReplica::open_on::<TokioRuntime>(&disk).unwrap();
        // One index for the import, and one for the membership.
        assert_eq!(replica.index(), AppliedIndex::new(9));
        assert_eq!(replica.totals(), model.totals());
        let read = rows_of(&disk);
        assert_eq!((read.len(), digest_of(&read)), (rows.len(), digest_of(&rows)));
        assert!(!disk.exists(DatabaseKind::Staging).unwrap());
        Ok(())
    });
    if let Err(failure) = result {
        panic!("{failure}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn import_creates_a_cluster_with_one_member() {
    let source = TempDir::new().unwrap();
    let engine = start_with_rows(source.path()).await;
    let (rows, index) = (rows_in(&engine).await, engine.status().applied);
    let old_cluster = engine.status().cluster_id;
    engine.stop().await.unwrap();

    let directory = TempDir::new().unwrap();
    let imported = import(&disk(directory.path()), &rows, index.get()).unwrap();
    assert_ne!(imported.cluster_id, old_cluster);
    let engine = start(disk(directory.path())).await;
    assert_eq!(digest_of(&rows_in(&engine).await), digest_of(&rows));
    let status = engine.status();
    assert_eq!(
        (status.cluster_id, status.members.len()),
        (imported.cluster_id, 1)
    );
    let written = engine.execute(file("more", 2), TIMEOUT).await.unwrap();
    assert!(written.index > index, "{} after {index}", written.index);
    // Watchers of the previous service must start over, because the changes in between are unknown.
    let watched = engine.events(index, 10, TIMEOUT).await.err();
    assert!(watched.is_some());
    engine.stop().await.unwrap();
    release(engine, directory.path()).await;

    let again = import(&disk(directory.path()), &rows, 1).unwrap_err();
    assert!(matches!(again, StoreError::NotEmpty { .. }), "{again}");
    let engine = start(disk(directory.path())).await;
    assert_eq!(engine.totals().value.files, 21, "after a restart");
    engine.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn incomplete_rows_are_rejected_and_deleted() {
    let source = TempDir::new().unwrap();
    let engine = start_with_rows(source.path()).await;
    let rows = rows_in(&engine).await;
    engine.stop().await.unwrap();

    let directory = TempDir::new().unwrap();
    let disk = disk(directory.path());
    let names = || {
        let entries = std::fs::read_dir(directory.path()).unwrap();
        let mut names: Vec<_> = entries.map(|entry| entry.unwrap().file_name()).collect();
        names.sort();
        names
    };
    let refused = |rows: &[Row], reason: &str| {
        let error = import(&disk, rows, 1).unwrap_err();
        assert!(matches!(error, StoreError::Unfit { .. }), "{error}");
        assert!(error.to_string().contains(reason), "{error}");
        // The log exists because it was locked.
        assert_eq!(names(), ["coordinator.log.db"]);
    };
    let is_chunk = |row: &Row| matches!(row, Row::Chunk(..));
    let chunk = rows.iter().position(is_chunk).unwrap();
    let mut fewer = rows.clone();
    fewer.remove(chunk);
    refused(&fewer, "is missing");
    let mut twice = rows.clone();
    let Row::Node(id, mut other) = rows[0].clone() else {
        panic!("the first row is not a node");
    };
    other.registered_at = Timestamp::EPOCH;
    twice.insert(1, Row::Node(id, other));
    refused(&twice, "read back differ");
    let mut duplicate = rows.clone();
    duplicate.insert(chunk, rows[chunk].clone());
    if let Row::Chunk(_, copy) = &mut duplicate[chunk] {
        copy.home = Some(FileId::from("another"));
    }
    refused(&duplicate, "occurs twice");
    let mut misordered = rows.clone();
    misordered.push(Row::Sharer(ChunkId::from("c"), FileId::from("f"), 0));
    misordered.push(rows[chunk].clone());
    refused(&misordered, "follows rows of a later kind");
    let no_nodes: Vec<Row> = rows
        .iter()
        .filter(|row| !matches!(row, Row::Node(..)))
        .cloned()
        .collect();
    refused(&no_nodes, "no node n1");
    let error = import(&disk, &rows, u64::MAX).unwrap_err().to_string();
    assert!(error.contains("out of range"), "{error}");

    // Servers do not mistake the directory for an empty one. Another import starts over.
    let server = try_start(disk.clone()).await.err().unwrap().to_string();
    assert!(server.contains("run `coordinator import` or"), "{server}");
    let export = StoppedReplica::open(&disk).err().unwrap();
    assert!(matches!(export, StoreError::Importing { .. }), "{export}");
    let recovery = recover_files(&disk, &options(Memory::default(), timing()).peer, false)
        .err()
        .unwrap();
    assert!(matches!(recovery, StoreError::Importing { .. }), "{recovery}");
    import(&disk, &rows, 1).unwrap();
    let engine = start(disk.clone()).await;
    assert_eq!(engine.totals().value.files, 20);
    engine.stop().await.unwrap();
    assert_eq!(
        names(),
        ["coordinator.checksums", "coordinator.db", "coordinator.journal"]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn imported_chunks_are_found_by_their_ids() {
    let source = TempDir::new().unwrap();
    let engine = start_with_rows(source.path()).await;
    let rows = rows_in(&engine).await;
    engine.stop().await.unwrap();
    let chunks = rows.iter().filter_map(|row| match row {
        Row::Chunk(id, chunk) => Some((id.clone(), chunk.clone())),
        _ => None,
    });
    let chunks: BTreeMap<_, _> = chunks.collect();
    // Their index entries take many sorted runs and several commits.
    assert_eq!(chunks.len(), 600);

    let directory = TempDir::new().unwrap();
    import(&disk(directory.path()), &rows, 1).unwrap();
    let engine = start(disk(directory.path())).await;
    let reads = ReadSet {
        chunks: chunks.keys().cloned().collect(),
        ..ReadSet::default()
    };
    let found = engine.view(reads, Freshness::default()).await.unwrap();
    assert_eq!(found.value.chunks, chunks);
    engine.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn import_keeps_chunks_of_an_unfinished_release() {
    let source = TempDir::new().unwrap();
    let engine = start(disk(source.path())).await;
    for id in ["n1", "n2", "n3"] {
        engine.execute(node(id), TIMEOUT).await.unwrap();
    }
    // More chunks than one command releases.
    engine.execute(file("f", 2_500), TIMEOUT).await.unwrap();
    let delete = Command::DeleteFile(DeleteFile {
        file: FileId::from("f"),
        keep_for: Default::default(),
    });
    engine.execute(proposal(delete), TIMEOUT).await.unwrap();
    let rows = rows_in(&engine).await;
    engine.stop().await.unwrap();
    let is_left = |row: &&Row| matches!(row, Row::Chunk(_, chunk) if chunk.home.is_some());
    assert!(rows.iter().any(|row| matches!(row, Row::Release(..))));
    assert_ne!(rows.iter().filter(is_left).count(), 0);

    let directory = TempDir::new().unwrap();
    import(&disk(directory.path()), &rows, 1).unwrap();
    assert_eq!(digest_of(&rows_of(&disk(directory.path()))), digest_of(&rows));
}

#[tokio::test(flavor = "multi_thread")]
async fn import_locks_the_data_directory() {
    let source = TempDir::new().unwrap();
    let engine = start_with_rows(source.path()).await;
    let rows = rows_in(&engine).await;
    engine.stop().await.unwrap();

    let directory = TempDir::new().unwrap();
    let disk = disk(directory.path());
    let mut importer = Importer::begin(disk.clone()).unwrap();
    for row in &rows {
        importer.add(row.clone()).unwrap();
    }
    let second = Importer::begin(disk.clone()).err().unwrap();
    assert!(matches!(second, StoreError::Locked { .. }), "{second}");
    let server = try_start(disk.clone()).await.err().unwrap().to_string();
    assert!(server.contains("is locked"), "{server}");
    let peer = options(Memory::default(), timing()).peer;
    importer
        .finish(AppliedIndex::new(9), digest_of(&rows), &peer)
        .unwrap();
    assert_eq!(digest_of(&rows_of(&disk)), digest_of(&rows));
}

#[test]
fn import_into_a_directory_with_a_journal_is_rejected() {
    let directory = TempDir::new().unwrap();
    disk(directory.path()).create_journal(JournalKind::Log).unwrap();
    let before = content(directory.path());
    let refused = Importer::begin(disk(directory.path())).err().unwrap();
    assert!(matches!(refused, StoreError::NotEmpty { .. }), "{refused}");
    assert!(content(directory.path()) == before, "the import changed a file");
}

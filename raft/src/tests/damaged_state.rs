//! Damage to the state file of a single replica is found before a row is used.

use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use rand::rngs::SmallRng;
use rand::{RngExt as _, SeedableRng as _};
use tempfile::TempDir;
use zephyrfs_core::engine::Engine;

use super::support::{
    TIMEOUT, TestEngine, content, disk, file, node, release, start, try_start, write_files,
};
use crate::disk::{DatabaseKind, Memory, open_checked, open_database};
use crate::engine::StartError;
use crate::error::StoreError;
use crate::exchange::StoppedReplica;
use crate::kv::{Base, Layer, Table};
use crate::state::State;

const STATE: &str = "coordinator.db";
const CHECKSUMS: &str = "coordinator.checksums";
const PAGE: usize = 4096;

async fn filled(directory: &Path) -> TestEngine {
    let engine = start(disk(directory)).await;
    let files = (0..200).map(|number| file(&format!("file-{number}"), 4));
    for proposal in ["n1", "n2", "n3"].map(node).into_iter().chain(files) {
        engine.execute(proposal, TIMEOUT).await.unwrap();
    }
    engine.store.flush().await.unwrap();
    engine
}

async fn stopped() -> TempDir {
    let directory = TempDir::new().unwrap();
    filled(directory.path()).await.stop().await.unwrap();
    directory
}

/// Returns the applied index and the digest of the state, as a server would read them.
fn read(directory: &Path) -> Result<(u64, Vec<u8>), StoreError> {
    let opened = open_checked(&disk(directory), DatabaseKind::State, 1 << 20)?;
    let base = Arc::new(Base::last(&opened.database)?);
    base.read_all()?;
    let state = State::open(base, STATE)?;
    Ok((
        state.header().applied.unwrap().index,
        state.digest(|| true)?.unwrap(),
    ))
}

/// Flips a bit wherever the state contains the name of a certain file.
fn damage_name(directory: &Path) {
    let path = directory.join(STATE);
    let (bytes, name) = (std::fs::read(&path).unwrap(), b"file-100.bin");
    let state = std::fs::File::options().write(true).open(path).unwrap();
    let places: Vec<_> = (0..)
        .zip(bytes.windows(name.len()))
        .filter(|(_, found)| found == name)
        .collect();
    assert!(!places.is_empty());
    for (offset, _) in places {
        state.write_all_at(b"g", offset).unwrap();
    }
}

async fn failure_of(engine: &TestEngine) -> String {
    let began = Instant::now();
    loop {
        if let Some(failure) = engine.failure() {
            return failure;
        }
        assert!(began.elapsed() < TIMEOUT * 2, "the replica keeps running");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn flipped_bits_and_lost_or_misplaced_pages_never_change_the_rows() {
    let original = stopped().await;
    let expected = read(original.path()).unwrap();
    let files = content(original.path());
    let pages = files[Path::new(STATE)].chunks(PAGE).enumerate();
    let used: Vec<_> = pages
        .filter(|(_, page)| page.iter().any(|byte| *byte != 0))
        .map(|(number, _)| number * PAGE)
        .collect();
    let (mut random, mut detected) = (SmallRng::seed_from_u64(1), 0);
    for round in 0..90 {
        let (copy, mut files) = (TempDir::new().unwrap(), files.clone());
        let bytes = files.get_mut(Path::new(STATE)).unwrap();
        let [page, other] = [(); 2].map(|()| used[random.random_range(0..used.len())]);
        match round % 3 {
            0 => bytes[page + random.random_range(0..300)] ^= 1 << random.random_range(0..8),
            1 => bytes[page..page + PAGE].fill(0),
            _ => bytes.copy_within(other..other + PAGE, page),
        }
        // Without them, as after an upgrade, the full check has to find it.
        if round % 2 == 0 {
            files.remove(Path::new(CHECKSUMS));
        }
        write_files(copy.path(), &files);
        // The second attempt is the full check that follows a suspicion.
        match read(copy.path()).or_else(|_| read(copy.path())) {
            Ok(found) => assert_eq!(found, expected, "round {round}"),
            Err(error) => {
                assert!(error.is_loss() || page == 0, "round {round}: {error}");
                detected += 1;
            }
        }
    }
    assert!(detected > 20, "only {detected} rounds hit a page in use");
}

#[tokio::test(flavor = "multi_thread")]
async fn scrub_stops_a_replica_whose_state_changes_on_disk() {
    let directory = TempDir::new().unwrap();
    let engine = filled(directory.path()).await;
    damage_name(directory.path());
    let failure = failure_of(&engine).await;
    assert!(failure.contains("may be damaged"), "{failure}");
    engine.stop().await.unwrap_err();
    release(engine, directory.path()).await;
    let error = try_start(disk(directory.path())).await.err().unwrap();
    assert!(
        matches!(error, StartError::Store(StoreError::Damaged { .. })),
        "{error}"
    );
    assert!(
        StoppedReplica::open(&disk(directory.path()))
            .err()
            .unwrap()
            .is_loss()
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn wrong_checksums_and_changed_free_pages_lose_nothing() {
    let directory = stopped().await;
    let (path, expected) = (directory.path(), read(directory.path()).unwrap());
    let outdated = std::fs::read(path.join(CHECKSUMS)).unwrap();
    // Like an older program after a rollback.
    let database = open_database(&disk(path), DatabaseKind::State, 1 << 20).unwrap();
    let mut layer = Layer::default();
    layer.set(Table::Meta, b"other", Some(b"value"[..].into()));
    Base::last(&database).unwrap().commit(&database, &layer).unwrap();
    drop(database);
    for checksums in [outdated.clone(), vec![7; outdated.len()], Vec::new()] {
        std::fs::write(path.join(CHECKSUMS), checksums).unwrap();
        assert_eq!(read(path).unwrap(), expected);
    }
}

#[test]
fn pages_that_changed_before_the_start_are_only_suspects_until_they_are_read() {
    let disk = Memory::default();
    let opened = open_checked(&disk, DatabaseKind::State, 1 << 20).unwrap();
    Base::create(&opened.database).unwrap();
    for value in [b"freed value", b"later value"] {
        let mut layer = Layer::default();
        layer.set(Table::Tokens, b"key", Some(value.repeat(20_000).into()));
        Base::last(&opened.database)
            .unwrap()
            .commit(&opened.database, &layer)
            .unwrap();
    }
    drop(opened);
    let backend = crate::disk::Disk::open(&disk, DatabaseKind::State).unwrap();
    let overwrite = |value: &[u8]| {
        let mut bytes = vec![0; redb::StorageBackend::len(&backend).unwrap() as usize];
        redb::StorageBackend::read(&backend, 0, &mut bytes).unwrap();
        let offset = bytes
            .windows(value.len())
            .rposition(|found| found == value)
            .unwrap();
        redb::StorageBackend::write(&backend, offset as u64, b"x").unwrap();
    };
    for (value, is_damage) in [(b"freed value", false), (b"later value", true)] {
        overwrite(value);
        let opened = open_checked(&disk, DatabaseKind::State, 1 << 20);
        let read = opened.and_then(|opened| {
            let suspects = opened.file.scrub(0, 100_000).map(|scrubbed| scrubbed.suspects);
            Base::last(&opened.database)?.read_all()?;
            opened.file.acquit(&suspects.unwrap());
            Ok(opened.file.scrub(0, 100_000).unwrap().suspects)
        });
        assert_eq!(read.ok(), (!is_damage).then(Vec::new));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn file_of_another_program_in_place_of_the_state_is_no_damage() {
    let directory = stopped().await;
    let foreign = [vec![0; PAGE], b"an image of a disk".repeat(1_000)].concat();
    std::fs::write(directory.path().join(STATE), &foreign).unwrap();
    let error = try_start(disk(directory.path())).await.err().unwrap();
    assert!(
        matches!(error, StartError::Store(StoreError::Foreign { .. })),
        "{error}"
    );
    assert_eq!(std::fs::read(directory.path().join(STATE)).unwrap(), foreign);
}

#[tokio::test(flavor = "multi_thread")]
async fn replica_stops_if_its_directory_is_deleted_or_replaced() {
    for is_replaced in [false, true] {
        let directory = TempDir::new().unwrap();
        let [data, copy, trash] = ["data", "copy", "trash"].map(|name| directory.path().join(name));
        start(disk(&copy)).await.stop().await.unwrap();
        let engine = start(disk(&data)).await;
        std::fs::rename(&data, trash).unwrap();
        if is_replaced {
            std::fs::rename(copy, data).unwrap();
        }
        let failure = failure_of(&engine).await;
        assert!(failure.contains("was deleted, emptied or moved"), "{failure}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn log_that_was_replaced_while_running_is_refused_if_it_lacks_the_last_write() {
    let directory = TempDir::new().unwrap();
    let (journal, aside) = (
        directory.path().join("coordinator.journal"),
        TempDir::new().unwrap(),
    );
    let [older, current] = ["older", "current"].map(|name| aside.path().join(name));
    let engine = start(disk(directory.path())).await;
    engine.execute(node("old"), TIMEOUT).await.unwrap();
    engine.store.flush().await.unwrap();
    write_files(&older, &content(&journal));
    engine.execute(node("acknowledged"), TIMEOUT).await.unwrap();
    std::fs::rename(&journal, &current).unwrap();
    std::fs::rename(&older, &journal).unwrap();
    engine.execute(node("refused"), TIMEOUT).await.unwrap_err();
    failure_of(&engine).await;
    // The state cannot be written after the failure.
    drop(engine.stop().await);

    let restarted = TempDir::new().unwrap();
    write_files(restarted.path(), &content(directory.path()));
    let exported = StoppedReplica::open(&disk(restarted.path())).map(drop);
    // If the state was written in time, the export lacks nothing.
    let saved = StoppedReplica::open_without_log(&disk(restarted.path()))
        .unwrap()
        .totals()
        .nodes();
    assert!(
        saved == 2 || matches!(exported, Err(StoreError::OlderCopy { .. })),
        "{exported:?}"
    );
    let error = try_start(disk(restarted.path())).await.err().unwrap();
    assert!(
        matches!(error, StartError::Store(StoreError::OlderCopy { .. })),
        "{error}"
    );

    let repaired = TempDir::new().unwrap();
    std::fs::rename(&journal, older).unwrap();
    std::fs::rename(current, &journal).unwrap();
    write_files(repaired.path(), &content(directory.path()));
    let engine = start(disk(repaired.path())).await;
    engine.execute(node("later"), TIMEOUT).await.unwrap();
    assert_eq!(engine.totals().value.nodes(), 3);
    assert!(!repaired.path().join("coordinator.reached").exists());
    engine.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn older_copy_over_the_state_takes_no_commit_and_is_completed_from_the_log() {
    let directory = TempDir::new().unwrap();
    let state = directory.path().join(STATE);
    // A periodic commit during one of the copies would tear it.
    let engine =
        super::support::start_with(disk(directory.path()), |timing| timing.flush = TIMEOUT * 10).await;
    engine.execute(node("old"), TIMEOUT).await.unwrap();
    engine.store.flush().await.unwrap();
    let older = std::fs::read(&state).unwrap();
    engine.execute(node("new"), TIMEOUT).await.unwrap();
    engine.store.flush().await.unwrap();
    std::fs::write(&state, older).unwrap();
    // The scrub may be first.
    let nodes = 2 + u64::from(engine.execute(node("last"), TIMEOUT).await.is_ok());
    engine.store.flush_soon();
    let failure = failure_of(&engine).await;
    // The copy has other content at that page, or ends before it.
    assert!(failure.contains("may be damaged: the page at"), "{failure}");

    let crashed = TempDir::new().unwrap();
    write_files(crashed.path(), &content(directory.path()));
    let engine = start(disk(crashed.path())).await;
    engine.execute(node("later"), TIMEOUT).await.unwrap();
    assert!(engine.totals().value.nodes() > nodes);
    engine.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn replica_stops_if_its_log_is_truncated_and_its_state_can_be_saved() {
    let directory = TempDir::new().unwrap();
    let engine = start(disk(directory.path())).await;
    engine.execute(node("n"), TIMEOUT).await.unwrap();
    engine.stop().await.unwrap();
    release(engine, directory.path()).await;
    let engine = start(disk(directory.path())).await;
    let segment = directory.path().join("coordinator.journal/0000000001.segment");
    let segment = std::fs::File::options().write(true).open(segment).unwrap();
    segment
        .set_len(segment.metadata().unwrap().len() - 4_096)
        .unwrap();
    let failure = failure_of(&engine).await;
    assert!(failure.contains("0000000001.segment"), "{failure}");
    let crashed = TempDir::new().unwrap();
    write_files(crashed.path(), &content(directory.path()));
    assert!(StoppedReplica::open(&disk(crashed.path())).is_err());
    let saved = StoppedReplica::open_without_log(&disk(crashed.path())).unwrap();
    assert_eq!(saved.totals().nodes(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn log_beside_a_wrong_state_can_be_read_to_find_its_cluster() {
    let (directory, other) = (stopped().await, stopped().await);
    std::fs::copy(other.path().join(STATE), directory.path().join(STATE)).unwrap();
    let error = try_start(disk(directory.path())).await.err().unwrap();
    assert!(
        matches!(error, StartError::Store(StoreError::Mismatched { .. })),
        "{error}"
    );
    let log = crate::log::StoppedLog::open(&disk(directory.path()));
    assert!(!log.unwrap().unwrap().cluster_id().is_empty());
}

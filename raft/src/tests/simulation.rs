//! The engine in the deterministic simulator, with a disk that loses power.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use crate::tests::runtime::SimRuntime;
use openraft::type_config::AsyncRuntime;
use zephyrfs_core::engine::{Consistency, Engine, Freshness};
use zephyrfs_core::id::FileId;
use zephyrfs_core::units::Timestamp;
use zephyrfs_core::{Dumper, ReadSet};

use super::process::ProcessRuntime;
use super::simulated_disk::SimulatedDisk;
use super::support::{TIMEOUT, file, node, options, timing};
use crate::disk::Disk;
use crate::engine::{Clock, Options, RaftEngine};
use crate::workers::Tasks;

type SimEngine = Arc<RaftEngine<ProcessRuntime>>;

async fn start(disk: impl Disk) -> SimEngine {
    let mut timing = timing();
    timing.flush = Duration::from_millis(7);
    timing.snapshot_every = 40;
    let options: Options = Options {
        workers: Arc::new(Tasks::<ProcessRuntime>::default()),
        clock: Clock::new(|| Timestamp::from_millis(1)),
        ..options(disk, timing)
    };
    let engine = RaftEngine::start(options).await.unwrap();
    engine.recovered().await.unwrap();
    engine
}

async fn register_nodes(engine: &SimEngine) {
    for id in ["n1", "n2", "n3"] {
        engine.execute(node(id), TIMEOUT).await.unwrap();
    }
}

/// Runs a short history and returns a summary of its result.
fn run_history(seed: u64) -> String {
    let mut runtime = SimRuntime::with_seed(seed);
    runtime.block_on(async {
        let engine = start(SimulatedDisk::default()).await;
        register_nodes(&engine).await;
        for number in 0..60 {
            engine
                .execute(file(&format!("f{number}"), 3), TIMEOUT)
                .await
                .unwrap();
        }
        let mut dumper = Dumper::default();
        let index = engine
            .dump(&mut |rows| {
                dumper.add_all(&rows);
                true
            })
            .await
            .unwrap();
        let status = engine.status();
        engine.stop().await.unwrap();
        format!(
            "{index} {} {} {}",
            status.cluster_id,
            dumper.rows(),
            dumper.digest()
        )
    })
}

#[test]
fn same_seed_produces_same_history() {
    assert_eq!(run_history(7), run_history(7));
    assert_ne!(run_history(7), run_history(8), "the raft id depends on the seed");
}

#[test]
fn acknowledged_writes_survive_power_cuts() {
    for seed in 0..40 {
        let mut runtime = SimRuntime::with_seed(seed);
        runtime.block_on(write_with_power_cuts(seed));
    }
}

/// Runs a replica three times. Each run ends with a power cut at a time that depends on the seed.
async fn write_with_power_cuts(seed: u64) {
    let mut disk = SimulatedDisk::default();
    let mut acknowledged: Vec<String> = Vec::new();
    for run in 0..3_u64 {
        let engine = start(disk.clone()).await;
        assert_present(&engine, &acknowledged, seed).await;
        if run == 0 {
            register_nodes(&engine).await;
        }
        let done = Arc::new(Mutex::new(Vec::new()));
        for writer in 0..4 {
            drop(SimRuntime::spawn(write_until_refused(
                Arc::clone(&engine),
                Arc::clone(&done),
                run,
                writer,
            )));
        }
        // In simulated time: from a cut in the first milliseconds to one after many commits.
        SimRuntime::sleep(Duration::from_millis(seed * 7 % 50 + run)).await;
        disk = disk.cut_power(seed * 3 + run);
        // Writes acknowledged before the power cut.
        acknowledged.append(&mut done.lock().unwrap());
        // Stopping may fail, because nothing can be written.
        let _ = engine.stop().await;
    }
    let engine = start(disk).await;
    assert_present(&engine, &acknowledged, seed).await;
    assert!(!acknowledged.is_empty(), "seed {seed}: no write was acknowledged");
    engine.stop().await.unwrap();
}

async fn write_until_refused(engine: SimEngine, done: Arc<Mutex<Vec<String>>>, run: u64, writer: usize) {
    for number in 0..400 {
        let id = format!("f-{run}-{writer}-{number}");
        if engine.execute(file(&id, 2), TIMEOUT).await.is_err() {
            return;
        }
        done.lock().unwrap().push(id);
        // The simulated disk takes no time, so the writers have to wait.
        SimRuntime::sleep(Duration::from_micros(500)).await;
    }
}

async fn assert_present(engine: &SimEngine, acknowledged: &[String], seed: u64) {
    let files: Vec<FileId> = acknowledged.iter().map(|id| FileId::from(id.as_str())).collect();
    let fresh = Freshness {
        consistency: Consistency::Linearizable,
        ..Freshness::default()
    };
    let view = engine
        .view(
            ReadSet {
                files: files.clone(),
                ..ReadSet::default()
            },
            fresh,
        )
        .await
        .unwrap();
    for id in &files {
        assert!(
            view.value.files.contains_key(id),
            "seed {seed}: acknowledged write {id} is lost"
        );
    }
}

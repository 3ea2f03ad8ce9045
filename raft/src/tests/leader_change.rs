//! A power cut after a leader change, while the log on disk still has entries of the previous leader.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::StreamExt;
use openraft::entry::EntryPayload;
use openraft::storage::{IOFlushed, RaftLogStorage, RaftStateMachine};
use openraft::type_config::AsyncRuntime;
use openraft::type_config::alias::EntryOf;
use openraft::{LogId, RaftLogReader};
use openraft_rt_sim::SimRuntime;
use zephyrfs_core::encoding::Version;
use zephyrfs_core::engine::Engine;

use super::process::ProcessRuntime;
use super::simulated_disk::SimulatedDisk;
use super::support::{options, timing};
use crate::engine::RaftEngine;
use crate::log::LogStore;
use crate::machine::{Machine, SnapshotView, StateStore, open_state};
use crate::meter::Meter;
use crate::types::{LeaderTerm, RaftTypes};
use crate::workers::{Tasks, Work, Workers};

type Entry = EntryOf<RaftTypes<ProcessRuntime>>;

fn log_id(term: u64, index: u64) -> LogId<LeaderTerm> {
    LogId {
        leader_id: LeaderTerm::new(term),
        index,
    }
}

fn blanks(term: u64, indexes: std::ops::RangeInclusive<u64>) -> Vec<Entry> {
    let blank = |index| Entry {
        log_id: log_id(term, index),
        payload: EntryPayload::Blank,
    };
    indexes.map(blank).collect()
}

/// Holds back the writer of the log until it is released.
#[derive(Default)]
struct HeldLogWriter(Mutex<Option<Work>>);

impl HeldLogWriter {
    fn release(&self) {
        drop(SimRuntime::spawn(self.0.lock().unwrap().take().unwrap()));
    }
}

impl Workers for HeldLogWriter {
    fn start(&self, name: &'static str, work: Work) -> std::io::Result<()> {
        if name == "raft-log" {
            *self.0.lock().unwrap() = Some(work);
            return Ok(());
        }
        Tasks::<ProcessRuntime>::default().start(name, work)
    }
}

/// A replica without openraft.
struct Replica {
    log: LogStore<ProcessRuntime>,
    store: Arc<StateStore>,
    machine: Machine<ProcessRuntime>,
}

impl Replica {
    fn open(disk: &SimulatedDisk, log_writer: &HeldLogWriter) -> Self {
        let workers: Arc<dyn Workers> = Arc::new(Tasks::<ProcessRuntime>::default());
        let log = LogStore::open(disk, log_writer, Meter::off::<ProcessRuntime>()).unwrap();
        let store = open_state(
            disk,
            1 << 20,
            &workers,
            Arc::new(log.clone()),
            Meter::off::<ProcessRuntime>(),
        )
        .unwrap();
        let raft_id = log.identity().raft_id;
        store.write().header_mut().raft_id = raft_id;
        let machine = Machine::new(Arc::clone(&store), Arc::default(), raft_id, Version::NEWEST);
        Self { log, store, machine }
    }

    async fn append(&mut self, entries: Vec<Entry>) {
        self.log.append(entries, IOFlushed::noop()).await.unwrap();
    }

    /// Applies entries of the log.
    async fn apply(&mut self, indexes: std::ops::RangeInclusive<u64>) {
        let mut reader = self.log.get_log_reader().await;
        let entries = reader.try_get_log_entries(indexes).await.unwrap();
        let entries = futures::stream::iter(entries).map(|entry| Ok((entry, None)));
        self.machine.apply(entries).await.unwrap();
    }
}

/// Returns a replica whose disk has the entries 0 to 10 of the first leader, with 0 to 5 applied. In memory, a second
/// leader has replaced the entries from 6 on, and 6 to 8 are committed and applied. The writer of the log is held back.
async fn with_applied_entries_of_new_leader(disk: &SimulatedDisk) -> (Replica, HeldLogWriter) {
    let (mut replica, writer) = with_truncated_log(disk).await;
    replica.append(blanks(2, 6..=8)).await;
    replica.log.save_committed(Some(log_id(2, 8))).await.unwrap();
    replica.apply(6..=8).await;
    (replica, writer)
}

/// Returns the same replica before it receives entries of the second leader. The truncation is not on disk yet.
async fn with_truncated_log(disk: &SimulatedDisk) -> (Replica, HeldLogWriter) {
    let writer = HeldLogWriter::default();
    let mut replica = Replica::open(disk, &writer);
    writer.release();
    replica.append(blanks(1, 0..=10)).await;
    replica.apply(0..=5).await;
    replica.store.close().await.unwrap();
    replica.log.close().await;
    drop(replica);

    let writer = HeldLogWriter::default();
    let mut replica = Replica::open(disk, &writer);
    replica.log.truncate_after(Some(log_id(1, 5))).await.unwrap();
    (replica, writer)
}

/// Starts an engine on the disk and returns the applied index.
async fn restart(disk: SimulatedDisk) -> Result<u64, String> {
    let options = crate::engine::Options {
        workers: Arc::new(Tasks::<ProcessRuntime>::default()),
        ..options(disk, timing())
    };
    let engine = RaftEngine::<ProcessRuntime>::start(options)
        .await
        .map_err(|error| error.to_string())?;
    let applied = engine.status().applied.get();
    engine.stop().await.unwrap();
    Ok(applied)
}

#[test]
fn state_on_disk_never_contradicts_the_log() {
    for seed in 0..20 {
        SimRuntime::with_seed(seed).block_on(async {
            let disk = SimulatedDisk::default();
            let (replica, _held) = with_applied_entries_of_new_leader(&disk).await;
            replica.store.flush_soon();
            SimRuntime::sleep(Duration::from_secs(1)).await;
            let restarted = restart(disk.cut_power(seed)).await;
            assert_eq!(restarted, Ok(5), "seed {seed}");
        });
    }
}

#[test]
fn snapshot_on_disk_never_contradicts_the_log() {
    for seed in 0..10 {
        SimRuntime::with_seed(seed).block_on(async {
            let disk = SimulatedDisk::default();
            let (mut replica, _held) = with_truncated_log(&disk).await;
            let writer = HeldLogWriter::default();
            let mut sender = Replica::open(&SimulatedDisk::default(), &writer);
            writer.release();
            sender.append([blanks(1, 0..=5), blanks(2, 6..=8)].concat()).await;
            sender.apply(0..=8).await;
            sender.store.flush().await.unwrap();
            let snapshot = SnapshotView::last::<ProcessRuntime>(&sender.store).unwrap();
            assert_eq!(snapshot.meta.last_log_id, Some(log_id(2, 8)));
            drop(SimRuntime::spawn(async move {
                replica
                    .machine
                    .install_snapshot(&snapshot.meta, snapshot.snapshot)
                    .await
            }));
            SimRuntime::sleep(Duration::from_secs(1)).await;
            let restarted = restart(disk.cut_power(seed)).await;
            assert_eq!(restarted, Ok(5), "seed {seed}");
        });
    }
}

#[test]
fn state_is_written_after_the_log() {
    SimRuntime::with_seed(1).block_on(async {
        let disk = SimulatedDisk::default();
        let (replica, writer) = with_applied_entries_of_new_leader(&disk).await;
        let flush = SimRuntime::spawn({
            let store = Arc::clone(&replica.store);
            async move { store.flush().await.unwrap() }
        });
        SimRuntime::sleep(Duration::from_secs(1)).await;
        writer.release();
        flush.await.unwrap();
        assert_eq!(restart(disk.cut_power(1)).await, Ok(8));
    });
}

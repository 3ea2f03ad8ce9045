//! A power cut after a leader change, while the log on disk still has entries of the previous leader.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use crate::tests::runtime::SimRuntime;
use futures::StreamExt;
use openraft::entry::EntryPayload;
use openraft::storage::{IOFlushed, RaftLogStorage, RaftStateMachine};
use openraft::type_config::AsyncRuntime;
use openraft::type_config::alias::{EntryOf, SnapshotOf};
use openraft::{LogId, RaftLogReader};
use zephyrfs_core::encoding::Version;
use zephyrfs_core::engine::Engine;

use super::process::ProcessRuntime;
use super::simulated_disk::SimulatedDisk;
use super::support::{options, timing};
use crate::engine::RaftEngine;
use crate::log::{LogStore, recover};
use crate::machine::{Machine, SnapshotView, StateStore, open_state};
use crate::meter::Meter;
use crate::types::{LeaderTerm, Peer, RaftTypes};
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

    /// Opens a replica whose log is written at once.
    fn running(disk: &SimulatedDisk) -> Self {
        let writer = HeldLogWriter::default();
        let replica = Self::open(disk, &writer);
        writer.release();
        replica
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

/// Returns a snapshot that ends at entry 8, of term 2.
async fn snapshot_of_second_leader() -> SnapshotOf<RaftTypes<ProcessRuntime>, SnapshotView> {
    let mut sender = Replica::running(&SimulatedDisk::default());
    sender.append([blanks(1, 0..=5), blanks(2, 6..=8)].concat()).await;
    sender.apply(0..=8).await;
    sender.store.flush().await.unwrap();
    SnapshotView::last::<ProcessRuntime>(&sender.store).unwrap()
}

async fn start(disk: SimulatedDisk) -> Result<Arc<RaftEngine<ProcessRuntime>>, String> {
    let options = crate::engine::Options {
        workers: Arc::new(Tasks::<ProcessRuntime>::default()),
        ..options(disk, timing())
    };
    RaftEngine::start(options)
        .await
        .map_err(|error| error.to_string())
}

/// Starts an engine on the disk and returns the applied index.
async fn restart(disk: SimulatedDisk) -> Result<u64, String> {
    let engine = start(disk).await?;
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
            let snapshot = snapshot_of_second_leader().await;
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

/// The replica has an uncommitted entry of term 3 at index 6. The leader of term 4 sends a snapshot that is longer, but ends in
/// term 2. If the entry stayed, the log would have a gap, and would win elections with a term that it does not deserve.
#[test]
fn snapshot_replaces_a_shorter_log_of_a_later_term() {
    for is_interrupted in [false, true] {
        SimRuntime::with_seed(1).block_on(async {
            let vote = openraft::Vote::new_committed(4, 7);
            let mut disk = SimulatedDisk::default();
            let mut replica = Replica::running(&disk);
            replica
                .append([blanks(1, 0..=5), blanks(3, 6..=6)].concat())
                .await;
            replica.log.save_vote(&vote).await.unwrap();
            let snapshot = snapshot_of_second_leader().await;
            if is_interrupted {
                // The power fails before the log is purged.
                let installed = replica
                    .machine
                    .install_snapshot(&snapshot.meta, snapshot.snapshot);
                installed.await.unwrap();
                replica.log.belong_to("cluster".to_owned(), true).await.unwrap();
                let recovered = recover::<ProcessRuntime>(&disk.copy(), &Peer::default(), false).unwrap();
                assert_eq!((recovered.last_term, recovered.last_index), (2, 8));
            } else {
                disk = disk.cut_power(1);
                let engine = start(disk.clone()).await.unwrap();
                engine.install_snapshot(vote, snapshot).await.unwrap();
                assert_eq!(engine.log.last_log_id(), Some(log_id(2, 8)));
                engine.log.until_durable().await.unwrap();
            }
            let engine = start(disk.cut_power(2)).await.unwrap();
            assert_eq!(
                engine.log.last_log_id(),
                Some(log_id(2, 8)),
                "interrupted: {is_interrupted}"
            );
            assert_eq!(engine.log.purged_index(), Some(8));
        });
    }
}

/// openraft repeats votes and acknowledges entries that it finds at its start, without writing them again. After a crash, they
/// may be only in the page cache.
#[test]
fn vote_and_entries_found_at_a_start_survive_a_power_cut() {
    let mut unsynced_votes = 0;
    for (changes, seed) in itertools::iproduct!(0..6, 0..8) {
        SimRuntime::with_seed(seed).block_on(async {
            let disk = SimulatedDisk::default();
            let mut replica = Replica::running(&disk);
            disk.cut_power_after(changes);
            replica.append(blanks(1, 0..=3)).await;
            let saved = replica.log.save_vote(&openraft::Vote::new(2, 7)).await;

            let disk = disk.detach();
            let found = Replica::running(&disk).log;
            let kept = Replica::running(&disk.cut_power(seed)).log;
            assert_eq!(kept.vote(), found.vote());
            assert_eq!(kept.last_log_id(), found.last_log_id());
            unsynced_votes += u32::from(saved.is_err() && found.vote().is_some());
        });
    }
    assert!(unsynced_votes > 0, "no crash came between a write and its sync");
}

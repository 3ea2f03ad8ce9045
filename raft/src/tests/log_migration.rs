//! Moving the log to a journal, with power cuts.

use openraft::entry::EntryPayload;
use openraft::storage::{IOFlushed, RaftLogStorage};
use openraft::type_config::AsyncRuntime;
use openraft::type_config::alias::{EntryOf, VoteOf};
use openraft::{LogId, RaftLogReader};
use openraft_rt_sim::SimRuntime;

use super::process::ProcessRuntime;
use super::simulated_disk::SimulatedDisk;
use crate::disk::{DatabaseKind, Disk, JournalKind};
use crate::log::LogStore;
use crate::meter::Meter;
use crate::types::{LeaderTerm, RaftTypes};
use crate::workers::Tasks;

type Log = LogStore<ProcessRuntime>;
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

fn vote(term: u64) -> VoteOf<RaftTypes<ProcessRuntime>> {
    openraft::Vote::new(term, 1)
}

fn open(disk: &SimulatedDisk) -> Log {
    LogStore::open(
        disk,
        &Tasks::<ProcessRuntime>::default(),
        Meter::off::<ProcessRuntime>(),
    )
    .unwrap()
}

/// Everything that a replica reads from its log when it starts.
#[derive(Debug, PartialEq)]
struct Content {
    identity: String,
    positions: String,
    entries: Vec<LogId<LeaderTerm>>,
}

async fn content(log: &mut Log) -> Content {
    let vote = log.get_log_reader().await.read_vote().await.unwrap();
    let state = log.get_log_state().await.unwrap();
    let committed = log.read_committed().await.unwrap();
    let entries = log.get_log_reader().await.try_get_log_entries(..).await.unwrap();
    Content {
        identity: format!("{:?}", log.identity()),
        positions: format!("{vote:?} {state:?} {committed:?}"),
        entries: entries.iter().map(|entry| entry.log_id).collect(),
    }
}

/// Returns a disk with a log database of a replica that was in use.
async fn used_log() -> (SimulatedDisk, Content) {
    let disk = SimulatedDisk::default();
    let mut log = open(&disk);
    log.belong_to("a cluster".to_owned(), true).await.unwrap();
    log.save_vote(&vote(1)).await.unwrap();
    log.append(blanks(1, 0..=600), IOFlushed::noop()).await.unwrap();
    log.truncate_after(Some(log_id(1, 500))).await.unwrap();
    log.save_vote(&vote(2)).await.unwrap();
    log.append(blanks(2, 501..=550), IOFlushed::noop()).await.unwrap();
    log.purge(log_id(1, 20)).await.unwrap();
    log.save_committed(Some(log_id(1, 400))).await.unwrap();
    log.close().await;
    let before = content(&mut open(&disk.detach())).await;
    (disk.detach(), before)
}

#[test]
fn log_is_complete_after_power_cut_during_migration() {
    let mut is_moved = false;
    let mut changes = 0;
    while !is_moved {
        SimRuntime::with_seed(changes).block_on(async {
            let (disk, before) = used_log().await;
            let log = open(&disk);
            disk.cut_power_after(changes);
            log.move_to_journal();
            let finished = log.until_durable().await.is_ok() && log.sync().await.is_ok();
            drop(log);
            let disk = disk.cut_power(changes);
            let mut log = open(&disk);
            assert_eq!(content(&mut log).await, before, "after {changes} changes");
            is_moved = finished;
            if finished {
                assert!(disk.journal(JournalKind::Log).unwrap().is_some());
                assert!(!disk.exists(DatabaseKind::Log).unwrap());
            }
        });
        changes += 1;
    }
    assert!(changes > 20, "the migration took only {changes} changes");
}

#[test]
fn votes_after_an_interrupted_migration_are_kept() {
    let mut is_moved = false;
    let mut changes = 0;
    while !is_moved {
        SimRuntime::with_seed(changes).block_on(async {
            let (disk, before) = used_log().await;
            let log = open(&disk);
            disk.cut_power_after(changes);
            log.move_to_journal();
            // An error means that the process was killed.
            is_moved = log.until_durable().await.is_ok() && log.sync().await.is_ok();
            let disk = disk.detach();
            let mut log = open(&disk);
            log.save_vote(&vote(7)).await.unwrap();
            let mut log = open(&disk.cut_power(changes));
            assert_eq!(content(&mut log).await.entries, before.entries);
            assert_eq!(log.ballot(), Some((7, 1)), "after {changes} changes");
        });
        changes += 1;
    }
}

#[test]
fn writes_during_migration_are_kept() {
    SimRuntime::with_seed(1).block_on(async {
        let (disk, _) = used_log().await;
        let mut log = open(&disk);
        log.move_to_journal();
        log.append(blanks(2, 551..=700), IOFlushed::noop()).await.unwrap();
        log.truncate_after(Some(log_id(2, 530))).await.unwrap();
        log.save_vote(&vote(3)).await.unwrap();
        log.append(blanks(3, 531..=540), IOFlushed::noop()).await.unwrap();
        log.until_durable().await.unwrap();
        log.sync().await.unwrap();
        log.append(blanks(3, 541..=545), IOFlushed::noop()).await.unwrap();
        log.purge(log_id(1, 100)).await.unwrap();
        log.until_durable().await.unwrap();
        let before = content(&mut log).await;
        assert!(disk.journal(JournalKind::Log).unwrap().is_some());
        let restarted = content(&mut open(&disk.cut_power(1))).await;
        assert_eq!(restarted.entries, before.entries);
        assert_eq!(restarted.entries.len(), 445);
        assert_eq!(restarted.positions, before.positions);
    });
}

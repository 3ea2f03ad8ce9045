//! Creating the journal, for a new replica or from the log of an old release, with power cuts.

use crate::tests::runtime::SimRuntime;
use openraft::entry::EntryPayload;
use openraft::storage::{IOFlushed, RaftLogStorage};
use openraft::type_config::AsyncRuntime;
use openraft::type_config::alias::{EntryOf, VoteOf};
use openraft::{LogId, RaftLogReader};

use super::process::ProcessRuntime;
use super::simulated_disk::SimulatedDisk;
use crate::disk::{DatabaseKind, Disk, JournalKind};
use crate::error::StoreError;
use crate::log::{LogStore, move_to_database};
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
    try_open(disk).unwrap()
}

fn try_open(disk: &SimulatedDisk) -> Result<Log, StoreError> {
    LogStore::open(
        disk,
        &Tasks::<ProcessRuntime>::default(),
        Meter::off::<ProcessRuntime>(),
    )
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

/// Returns a disk with the log database of a replica that was in use.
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
    let disk = disk.detach();
    move_to_database(&disk);
    (disk.detach(), before)
}

#[test]
#[ignore = "scripts/test slow"]
fn old_log_is_complete_after_a_power_cut_at_each_step_of_its_conversion() {
    let mut is_converted = false;
    let mut changes = 0;
    while !is_converted {
        SimRuntime::with_seed(changes).block_on(async {
            let (disk, before) = used_log().await;
            disk.cut_power_after(changes);
            is_converted = try_open(&disk).is_ok();
            let disk = disk.cut_power(changes);
            let mut log = open(&disk);
            assert_eq!(content(&mut log).await, before, "after {changes} changes");
            assert!(disk.journal(JournalKind::Log).unwrap().is_some());
            assert!(!disk.exists(DatabaseKind::Log).unwrap());
        });
        changes += 1;
    }
    assert!(changes > 20, "the conversion took only {changes} changes");
}

#[test]
#[ignore = "scripts/test slow"]
fn votes_after_a_kill_during_the_conversion_survive_a_power_cut() {
    let mut is_converted = false;
    let mut changes = 0;
    while !is_converted {
        SimRuntime::with_seed(changes).block_on(async {
            let (disk, before) = used_log().await;
            disk.cut_power_after(changes);
            // An error means that the process was killed.
            is_converted = try_open(&disk).is_ok();
            let disk = disk.detach();
            let mut log = open(&disk);
            log.save_vote(&vote(7)).await.unwrap();
            let mut log = open(&disk.cut_power(changes));
            assert_eq!(content(&mut log).await.entries, before.entries);
            let leader = log.vote().unwrap().leader_id;
            assert_eq!((leader.term, leader.voted_for), (7, 1), "after {changes} changes");
        });
        changes += 1;
    }
}

#[test]
fn new_replica_gets_a_journal_whenever_the_power_fails() {
    let mut is_created = false;
    let mut changes = 0;
    while !is_created {
        SimRuntime::with_seed(changes).block_on(async {
            let disk = SimulatedDisk::default();
            disk.cut_power_after(changes);
            let identity = try_open(&disk).ok().map(|log| log.identity());
            is_created = identity.is_some();
            let disk = disk.cut_power(changes);
            let log = open(&disk);
            assert!(identity.is_none_or(|identity| identity == log.identity()));
            assert!(disk.journal(JournalKind::Log).unwrap().is_some());
            assert!(!disk.exists(DatabaseKind::Log).unwrap());
        });
        changes += 1;
    }
}

//! openraft's conformance suite for the log and the state machine.

use std::sync::Arc;

use openraft::testing::log::{StoreBuilder, Suite};
use openraft::{StorageError, TokioRuntime};
use tempfile::TempDir;

use crate::disk::{Disk, Files, Memory};
use crate::log::{LogStore, prepare_journal};
use crate::machine::{Machine, open_state};
use crate::meter::Meter;
use crate::types::RaftTypes;
use crate::workers::{Threads, Workers};
use zephyrfs_core::encoding::Version;

type Stores = (LogStore<TokioRuntime>, Machine<TokioRuntime>);

/// Storage of the log.
#[derive(Clone, Copy)]
enum Log {
    Database,
    Journal,
}

fn open(disk: &dyn Disk, log: Log) -> Stores {
    if let Log::Journal = log {
        prepare_journal::<TokioRuntime>(disk);
    }
    let workers: Arc<dyn Workers> = Arc::new(Threads);
    let log = LogStore::open(disk, &*workers, Meter::off::<TokioRuntime>()).unwrap();
    let store = open_state(
        disk,
        8 << 20,
        &workers,
        Arc::new(log.clone()),
        Meter::off::<TokioRuntime>(),
    )
    .unwrap();
    let raft_id = log.identity().raft_id;
    (log, Machine::new(store, Arc::default(), raft_id, Version::NEWEST))
}

struct InMemory(Log);

impl StoreBuilder<RaftTypes<TokioRuntime>, LogStore<TokioRuntime>, Machine<TokioRuntime>> for InMemory {
    async fn build(
        &self,
    ) -> Result<((), LogStore<TokioRuntime>, Machine<TokioRuntime>), StorageError<RaftTypes<TokioRuntime>>>
    {
        let (log, machine) = open(&Memory::default(), self.0);
        Ok(((), log, machine))
    }
}

struct OnDisk(Log);

impl StoreBuilder<RaftTypes<TokioRuntime>, LogStore<TokioRuntime>, Machine<TokioRuntime>, TempDir>
    for OnDisk
{
    async fn build(
        &self,
    ) -> Result<(TempDir, LogStore<TokioRuntime>, Machine<TokioRuntime>), StorageError<RaftTypes<TokioRuntime>>>
    {
        let directory = TempDir::new().unwrap();
        let (log, machine) = open(
            &Files::new(directory.path().join("coordinator.db")).unwrap(),
            self.0,
        );
        Ok((directory, log, machine))
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn stores_in_memory_conform() {
    Suite::test_all(InMemory(Log::Database)).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn stores_on_disk_conform() {
    Suite::test_all(OnDisk(Log::Database)).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn journal_in_memory_conforms() {
    Suite::test_all(InMemory(Log::Journal)).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn journal_on_disk_conforms() {
    Suite::test_all(OnDisk(Log::Journal)).await.unwrap();
}

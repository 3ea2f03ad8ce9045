//! Panics in the storage are reported, and nothing is acknowledged afterwards.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use openraft::TokioRuntime;
use redb::StorageBackend;
use zephyrfs_core::engine::Engine;
use zephyrfs_journal::Storage;

use super::support::{TIMEOUT, node, options, timing};
use crate::disk::{Backend, DatabaseKind, Disk, JournalKind, Memory};
use crate::engine::{Options, RaftEngine};
use crate::error::StoreError;
use crate::meter::Observer;

/// A disk in memory. Syncs of its databases panic once it is marked as faulty.
#[derive(Clone, Default)]
struct FaultyDisk {
    memory: Memory,
    faulty: Arc<AtomicBool>,
}

#[derive(Debug)]
struct FaultyBackend {
    memory: Backend,
    faulty: Arc<AtomicBool>,
}

impl Disk for FaultyDisk {
    fn shared(&self) -> Arc<dyn Disk> {
        Arc::new(self.clone())
    }

    fn open(&self, kind: DatabaseKind) -> Result<Backend, StoreError> {
        Ok(Backend::new(FaultyBackend {
            memory: self.memory.open(kind)?,
            faulty: Arc::clone(&self.faulty),
        }))
    }

    fn exists(&self, kind: DatabaseKind) -> Result<bool, StoreError> {
        self.memory.exists(kind)
    }

    fn rename(&self, from: DatabaseKind, to: DatabaseKind) -> Result<(), StoreError> {
        self.memory.rename(from, to)
    }

    fn remove(&self, kind: DatabaseKind) -> Result<(), StoreError> {
        self.memory.remove(kind)
    }

    fn sync_directory(&self) -> Result<(), StoreError> {
        self.memory.sync_directory()
    }

    fn name(&self, kind: DatabaseKind) -> String {
        self.memory.name(kind)
    }

    fn size(&self, kind: DatabaseKind) -> u64 {
        self.memory.size(kind)
    }

    fn journal(&self, kind: JournalKind) -> Result<Option<Box<dyn Storage>>, StoreError> {
        self.memory.journal(kind)
    }

    fn create_journal(&self, kind: JournalKind) -> Result<Box<dyn Storage>, StoreError> {
        self.memory.create_journal(kind)
    }

    fn rename_journal(&self, from: JournalKind, to: JournalKind) -> Result<(), StoreError> {
        self.memory.rename_journal(from, to)
    }

    fn remove_journal(&self, kind: JournalKind) -> Result<(), StoreError> {
        self.memory.remove_journal(kind)
    }
}

impl StorageBackend for FaultyBackend {
    fn len(&self) -> io::Result<u64> {
        self.memory.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        self.memory.read(offset, out)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.memory.set_len(len)
    }

    fn sync_data(&self) -> io::Result<()> {
        assert!(!self.faulty.load(Ordering::Relaxed), "simulated storage failure");
        self.memory.sync_data()
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.memory.write(offset, data)
    }
}

/// Panics in the writer of the log, before it confirms a commit, once it is marked as faulty.
#[derive(Default)]
struct FaultyObserver(Arc<AtomicBool>);

impl Observer for FaultyObserver {
    fn log_synced(&self, _took: Duration) {
        assert!(!self.0.load(Ordering::Relaxed), "simulated failure");
    }
    fn replicated(&self, _member: &str, _took: Duration) {}
    fn committed(&self, _took: Duration) {}
    fn applied(&self, _took: Duration) {}
    fn state_committed(&self, _took: Duration) {}
    fn election_timeout(&self, _timeout: Duration) {}
}

#[tokio::test(flavor = "multi_thread")]
async fn writer_panic_is_reported_and_ends_acknowledgements() {
    for faulty in ["log", "state"] {
        let disk = FaultyDisk::default();
        let observer = FaultyObserver::default();
        let fault = Arc::clone(if faulty == "log" {
            &observer.0
        } else {
            &disk.faulty
        });
        let options = Options {
            observer: Arc::new(observer),
            ..options(disk.clone(), timing())
        };
        let engine = RaftEngine::<TokioRuntime>::start(options).await.unwrap();
        engine.recovered().await.unwrap();
        engine.execute(node("n1"), TIMEOUT).await.unwrap();
        fault.store(true, Ordering::Relaxed);
        let write = engine.execute(node("n2"), TIMEOUT);
        let result = tokio::time::timeout(Duration::from_secs(2), write).await;
        if faulty == "log" {
            assert!(
                !matches!(result, Ok(Ok(_))),
                "acknowledged without a log: {result:?}"
            );
        }
        let reported = async {
            while engine.failure().is_none() {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        };
        let reported = tokio::time::timeout(Duration::from_secs(30), reported).await;
        assert!(
            reported.is_ok(),
            "the panic of the {faulty} writer was not reported"
        );
        assert!(
            engine.failure().unwrap().contains("panic"),
            "{:?}",
            engine.failure()
        );
    }
}

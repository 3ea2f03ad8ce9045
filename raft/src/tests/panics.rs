//! Panics in the storage are reported, and nothing is acknowledged afterwards.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Duration;

use openraft::TokioRuntime;
use redb::StorageBackend;
use zephyrfs_core::encoding::Version;
use zephyrfs_core::engine::Engine;
use zephyrfs_journal::Storage;

use super::support::{TIMEOUT, node, options, timing};
use crate::disk::{Backend, DatabaseKind, Disk, JournalKind, Memory};
use crate::engine::{Options, RaftEngine};
use crate::error::StoreError;

/// A disk in memory. Syncs of one database panic once it is marked as faulty.
#[derive(Clone, Default)]
struct FaultyDisk {
    memory: Memory,
    /// 0: none; 1: the log; 2: the state and the databases that can replace it.
    faulty: Arc<AtomicU8>,
}

#[derive(Debug)]
struct FaultyBackend {
    memory: Backend,
    faulty: Arc<AtomicU8>,
    database: u8,
}

impl Disk for FaultyDisk {
    fn shared(&self) -> Arc<dyn Disk> {
        Arc::new(self.clone())
    }

    fn open(&self, kind: DatabaseKind) -> Result<Backend, StoreError> {
        Ok(Backend::new(FaultyBackend {
            memory: self.memory.open(kind)?,
            faulty: Arc::clone(&self.faulty),
            database: match kind {
                DatabaseKind::Log => 1,
                _ => 2,
            },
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
        assert_ne!(
            self.faulty.load(Ordering::Relaxed),
            self.database,
            "simulated storage failure"
        );
        self.memory.sync_data()
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.memory.write(offset, data)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn writer_panic_is_reported_and_ends_acknowledgements() {
    for faulty in [1, 2] {
        let disk = FaultyDisk::default();
        // The log stays in its database at this version, so this disk can make it fail.
        let options = Options {
            newest_version: Version(2),
            ..options(disk.clone(), timing())
        };
        let engine = RaftEngine::<TokioRuntime>::start(options).await.unwrap();
        engine.recovered().await.unwrap();
        engine.execute(node("n1"), TIMEOUT).await.unwrap();
        disk.faulty.store(faulty, Ordering::Relaxed);
        let write = engine.execute(node("n2"), TIMEOUT);
        let result = tokio::time::timeout(Duration::from_secs(2), write).await;
        if faulty == 1 {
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
        assert!(reported.is_ok(), "the panic of writer {faulty} was not reported");
        assert!(
            engine.failure().unwrap().contains("panic"),
            "{:?}",
            engine.failure()
        );
    }
}

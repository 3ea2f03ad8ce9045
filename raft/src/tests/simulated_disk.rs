//! A simulated disk that can lose power. After a power cut, each unsynced sector may have its old or new content, and
//! unsynced renames and deletions may be undone, latest first.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::{Mutex, MutexGuard};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use redb::StorageBackend;
use zephyrfs_journal::{Access, Storage};

use super::simulated_directory::SimulatedDirectory;
use crate::disk::{Backend, DatabaseKind, Disk, JournalKind};
use crate::error::StoreError;

/// Sectors are written atomically.
const SECTOR: usize = 512;

/// Small, so that tests use several segments.
const SEGMENT_BYTES: u32 = 16 << 10;

/// Databases and journals on a simulated disk. Clones share the disk.
#[derive(Debug, Clone, Default)]
pub(super) struct SimulatedDisk {
    /// Versions of the directory since its last sync; the last one is current.
    names: Arc<Mutex<Vec<Names>>>,
    supply: Arc<PowerSupply>,
    refuses_snapshots: Arc<AtomicBool>,
}

#[derive(Debug, Clone, Default)]
struct Names {
    databases: BTreeMap<DatabaseKind, SimulatedBackend>,
    journals: BTreeMap<JournalKind, SimulatedDirectory>,
}

impl Names {
    /// Replaces each database and each journal.
    fn map(
        &self,
        mut database: impl FnMut(&SimulatedBackend) -> SimulatedBackend,
        mut journal: impl FnMut(&SimulatedDirectory) -> SimulatedDirectory,
    ) -> Self {
        let databases = self.databases.iter();
        let journals = self.journals.iter();
        Self {
            databases: databases.map(|(&kind, found)| (kind, database(found))).collect(),
            journals: journals.map(|(&kind, found)| (kind, journal(found))).collect(),
        }
    }
}

impl SimulatedDisk {
    /// Cuts the power. All later reads and writes fail. Returns the disk as it is after a restart: with everything that
    /// was synced, and a random part of the rest.
    pub(super) fn cut_power(&self, seed: u64) -> Self {
        let mut random = SmallRng::seed_from_u64(seed);
        self.supply.limit_changes(0);
        let left = Self::default();
        let names = self.names();
        let moment = random.random_range(0..names.len().max(1));
        let random = RefCell::new(&mut random);
        let names = names.get(moment).map(|names| {
            names.map(
                |database| database.cut_power(&mut random.borrow_mut(), &left.supply),
                |journal| journal.cut_power(&mut random.borrow_mut(), &left.supply),
            )
        });
        left.names().extend(names);
        left
    }

    /// Returns the disk for the next process, with everything that was written. The previous process cannot use it any
    /// more.
    pub(super) fn detach(&self) -> Self {
        self.supply.limit_changes(0);
        let left = Self::default();
        let names = self.names();
        let names = names.iter().map(|names| {
            names.map(
                |database| database.with_supply(&left.supply),
                |journal| journal.with_supply(&left.supply),
            )
        });
        left.names().extend(names);
        left
    }

    /// Returns a copy of a disk that no process uses.
    pub(super) fn copy(&self) -> Self {
        let copy = Self::default();
        let names = self.names().last().map(|names| {
            names.map(
                |database| database.copy(&copy.supply),
                |journal| journal.copy(&copy.supply),
            )
        });
        copy.names().extend(names);
        copy
    }

    /// Cuts the power after this many changes.
    pub(super) fn cut_power_after(&self, changes: u64) {
        self.supply.limit_changes(changes);
    }

    /// Returns true after a power cut.
    pub(super) fn has_no_power(&self) -> bool {
        self.supply.check().is_err()
    }

    /// Number of changes so far.
    pub(super) fn changes(&self) -> u64 {
        self.supply.changes.load(Ordering::Relaxed)
    }

    fn names(&self) -> MutexGuard<'_, Vec<Names>> {
        self.names.lock()
    }

    fn change_names(&self, change: impl FnOnce(&mut Names)) -> Result<(), StoreError> {
        let mut names = self.names();
        let mut now = names.last().cloned().unwrap_or_default();
        if names.is_empty() {
            names.push(now.clone());
        }
        change(&mut now);
        names.push(now);
        self.count_change()
    }

    fn count_change(&self) -> Result<(), StoreError> {
        self.supply.change().map_err(|source| StoreError::File {
            doing: "change",
            path: "the directory".to_owned(),
            source,
        })
    }
}

impl SimulatedDisk {
    /// Flips bits between start and end of all segments of the log except the last one. Returns the number of damaged
    /// segments.
    pub(super) fn damage_old_segments(&self) -> usize {
        let mut damaged = self.segments();
        damaged.pop();
        for segment in &damaged {
            for sector in 4..u64::from(SEGMENT_BYTES) / SECTOR as u64 / 2 {
                self.flip_bit(segment, sector * SECTOR as u64 + 100);
            }
        }
        damaged.len()
    }

    /// Names of the segments of the log, in order.
    pub(super) fn segments(&self) -> Vec<String> {
        let mut segments = self.log_directory().list().unwrap();
        segments.retain(|name| name.ends_with(".segment") && !name.starts_with("new"));
        segments.sort();
        segments
    }

    pub(super) fn flip_bit(&self, segment: &str, offset: u64) {
        let file = self.log_directory().open(segment, Access::Write).unwrap();
        let mut byte = [0];
        file.read_at(offset, &mut byte).unwrap();
        file.write_at(offset, &[byte[0] ^ 1]).unwrap();
        file.sync_data().unwrap();
    }

    /// Sets the free space that the disk reports, in percent of its reserve.
    pub(super) fn set_available(&self, bytes: u64) {
        self.supply.available.store(bytes, Ordering::Relaxed);
    }

    /// Lets the creation of the file for a snapshot fail, or ends that.
    pub(super) fn refuse_snapshots(&self, refuses: bool) {
        self.refuses_snapshots.store(refuses, Ordering::Relaxed);
    }

    fn log_directory(&self) -> SimulatedDirectory {
        self.names().last().unwrap().journals[&JournalKind::Log].clone()
    }
}

impl Disk for SimulatedDisk {
    fn shared(&self) -> Arc<dyn Disk> {
        Arc::new(self.clone())
    }

    fn open(&self, kind: DatabaseKind) -> Result<Backend, StoreError> {
        if kind == DatabaseKind::Incoming && self.refuses_snapshots.load(Ordering::Relaxed) {
            return Err(StoreError::File {
                doing: "create",
                path: "the snapshot".to_owned(),
                source: io::ErrorKind::PermissionDenied.into(),
            });
        }
        let known = self
            .names()
            .last()
            .and_then(|names| names.databases.get(&kind).cloned());
        if let Some(known) = known {
            return Ok(Backend::new(known));
        }
        let created = SimulatedBackend::new(&self.supply);
        self.change_names(|names| drop(names.databases.insert(kind, created.clone())))?;
        self.sync_directory()?;
        Ok(Backend::new(created))
    }

    fn exists(&self, kind: DatabaseKind) -> Result<bool, StoreError> {
        Ok(self
            .names()
            .last()
            .is_some_and(|names| names.databases.contains_key(&kind)))
    }

    fn rename(&self, from: DatabaseKind, to: DatabaseKind) -> Result<(), StoreError> {
        self.change_names(|names| {
            let renamed = names.databases.remove(&from).unwrap();
            names.databases.insert(to, renamed);
        })
    }

    fn remove(&self, kind: DatabaseKind) -> Result<(), StoreError> {
        self.change_names(|names| drop(names.databases.remove(&kind)))
    }

    fn sync_directory(&self) -> Result<(), StoreError> {
        self.count_change()?;
        let mut names = self.names();
        let certain = names.len().saturating_sub(1);
        names.drain(..certain);
        Ok(())
    }

    fn name(&self, kind: DatabaseKind) -> String {
        format!("{kind:?} on a simulated disk")
    }

    fn size(&self, kind: DatabaseKind) -> u64 {
        let file = self
            .names()
            .last()
            .and_then(|names| names.databases.get(&kind).cloned());
        file.and_then(|file| file.len().ok()).unwrap_or(0)
    }

    fn journal(&self, kind: JournalKind) -> Result<Option<Box<dyn Storage>>, StoreError> {
        let names = self.names();
        let found = names.last().and_then(|names| names.journals.get(&kind));
        Ok(found.map(|found| Box::new(found.clone()) as _))
    }

    fn create_journal(&self, kind: JournalKind) -> Result<Box<dyn Storage>, StoreError> {
        let created = SimulatedDirectory::new(&self.supply);
        self.change_names(|names| assert!(names.journals.insert(kind, created.clone()).is_none()))?;
        Ok(Box::new(created))
    }

    fn rename_journal(&self, from: JournalKind, to: JournalKind) -> Result<(), StoreError> {
        self.change_names(|names| {
            let renamed = names.journals.remove(&from).unwrap();
            assert!(names.journals.insert(to, renamed).is_none());
        })
    }

    fn remove_journal(&self, kind: JournalKind) -> Result<(), StoreError> {
        self.change_names(|names| drop(names.journals.remove(&kind)))
    }

    fn space(&self) -> crate::disk::DiskSpace {
        crate::disk::DiskSpace {
            available: self.supply.available.load(Ordering::Relaxed),
            reserve: 100,
        }
    }

    fn segment_bytes(&self) -> u32 {
        SEGMENT_BYTES
    }
}

/// Counts changes and fails after the last permitted one.
#[derive(Debug)]
pub(super) struct PowerSupply {
    changes: AtomicU64,
    last: AtomicU64,
    /// Free space that the disk reports.
    available: AtomicU64,
}

impl Default for PowerSupply {
    fn default() -> Self {
        Self {
            changes: AtomicU64::new(0),
            last: AtomicU64::new(u64::MAX),
            available: AtomicU64::new(u64::MAX),
        }
    }
}

impl PowerSupply {
    fn limit_changes(&self, changes: u64) {
        let now = self.changes.load(Ordering::Relaxed);
        self.last.store(now.saturating_add(changes), Ordering::Relaxed);
    }

    pub(super) fn check(&self) -> io::Result<()> {
        if self.changes.load(Ordering::Relaxed) >= self.last.load(Ordering::Relaxed) {
            return Err(io::Error::other("no power"));
        }
        Ok(())
    }

    /// Counts a change. The change that is interrupted by the power cut fails.
    pub(super) fn change(&self) -> io::Result<()> {
        self.changes.fetch_add(1, Ordering::Relaxed);
        self.check()
    }
}

#[derive(Debug, Clone)]
pub(super) struct SimulatedBackend {
    contents: Arc<Mutex<Contents>>,
    supply: Arc<PowerSupply>,
}

#[derive(Debug, Default, Clone)]
struct Contents {
    /// Content that survives a power cut.
    synced: Vec<u8>,
    /// Content that reads return.
    cached: Vec<u8>,
    /// Sectors that may differ.
    unsynced: BTreeSet<usize>,
}

impl SimulatedBackend {
    pub(super) fn new(supply: &Arc<PowerSupply>) -> Self {
        Self {
            contents: Arc::default(),
            supply: Arc::clone(supply),
        }
    }

    /// Returns the same content with another power supply.
    pub(super) fn with_supply(&self, supply: &Arc<PowerSupply>) -> Self {
        Self {
            contents: Arc::clone(&self.contents),
            supply: Arc::clone(supply),
        }
    }

    /// Returns a copy of the content.
    pub(super) fn copy(&self, supply: &Arc<PowerSupply>) -> Self {
        let contents = self.contents.lock();
        Self {
            contents: Arc::new(Mutex::new(contents.clone())),
            supply: Arc::clone(supply),
        }
    }

    fn contents(&self) -> io::Result<MutexGuard<'_, Contents>> {
        self.supply.check()?;
        Ok(self.contents.lock())
    }

    pub(super) fn cut_power(&self, random: &mut SmallRng, supply: &Arc<PowerSupply>) -> Self {
        let contents = self.contents.lock();
        let mut left = contents.synced.clone();
        if random.random_bool(0.5) {
            left.resize(contents.cached.len(), 0);
        }
        for &sector in &contents.unsynced {
            let range = sector * SECTOR..((sector + 1) * SECTOR).min(left.len()).min(contents.cached.len());
            if !range.is_empty() && random.random_bool(0.5) {
                left[range.clone()].copy_from_slice(&contents.cached[range]);
            }
        }
        let contents = Contents {
            synced: left.clone(),
            cached: left,
            ..Contents::default()
        };
        Self {
            contents: Arc::new(Mutex::new(contents)),
            supply: Arc::clone(supply),
        }
    }
}

impl StorageBackend for SimulatedBackend {
    fn len(&self) -> io::Result<u64> {
        Ok(self.contents()?.cached.len() as u64)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        let contents = self.contents()?;
        let from = usize::try_from(offset).map_err(io::Error::other)?;
        let bytes = contents
            .cached
            .get(from..from + out.len())
            .ok_or(io::ErrorKind::UnexpectedEof)?;
        out.copy_from_slice(bytes);
        Ok(())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        let len = usize::try_from(len).map_err(io::Error::other)?;
        let mut contents = self.contents()?;
        let grown = contents.cached.len().min(len)..len;
        contents.cached.resize(len, 0);
        // Sectors that are cut off and added again do not keep their content.
        contents
            .unsynced
            .extend(grown.start / SECTOR..grown.end.div_ceil(SECTOR));
        self.supply.change()
    }

    fn sync_data(&self) -> io::Result<()> {
        let mut contents = self.contents()?;
        self.supply.change()?;
        let Contents {
            synced,
            cached,
            unsynced,
        } = &mut *contents;
        synced.resize(cached.len(), 0);
        for sector in std::mem::take(unsynced) {
            let range = sector * SECTOR..((sector + 1) * SECTOR).min(cached.len());
            if !range.is_empty() {
                synced[range.clone()].copy_from_slice(&cached[range]);
            }
        }
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        let mut contents = self.contents()?;
        let from = usize::try_from(offset).map_err(io::Error::other)?;
        let to = from + data.len();
        contents
            .cached
            .get_mut(from..to)
            .ok_or(io::ErrorKind::UnexpectedEof)?
            .copy_from_slice(data);
        contents.unsynced.extend(from / SECTOR..=(to - 1) / SECTOR);
        self.supply.change()
    }
}

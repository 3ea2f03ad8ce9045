//! A directory of the simulated disk that contains a journal. After a power cut, unsynced creations, renames and deletions may
//! be undone, latest first.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use rand::RngExt;
use rand::rngs::SmallRng;
use zephyrfs_journal::{Access, Storage, StorageFile};

use super::simulated_disk::{PowerSupply, SimulatedBackend};
use crate::disk::JournalFile;

type Files = BTreeMap<String, SimulatedBackend>;

/// Clones share the directory.
#[derive(Debug, Clone)]
pub(super) struct SimulatedDirectory {
    /// Versions of the directory since its last sync; the last one is current.
    versions: Arc<Mutex<Vec<Files>>>,
    supply: Arc<PowerSupply>,
}

impl SimulatedDirectory {
    pub(super) fn new(supply: &Arc<PowerSupply>) -> Self {
        Self {
            versions: Arc::new(Mutex::new(vec![Files::new()])),
            supply: Arc::clone(supply),
        }
    }

    /// Returns the same files with another power supply.
    pub(super) fn with_supply(&self, supply: &Arc<PowerSupply>) -> Self {
        Self {
            versions: Arc::clone(&self.versions),
            supply: Arc::clone(supply),
        }
    }

    /// Returns a copy of the directory and its files.
    pub(super) fn copy(&self, supply: &Arc<PowerSupply>) -> Self {
        let versions = self.versions();
        let files = versions.last().unwrap().iter();
        let files = files.map(|(name, file)| (name.clone(), file.copy(supply)));
        Self {
            versions: Arc::new(Mutex::new(vec![files.collect()])),
            supply: Arc::clone(supply),
        }
    }

    /// Returns the directory after a power cut.
    pub(super) fn cut_power(&self, random: &mut SmallRng, supply: &Arc<PowerSupply>) -> Self {
        let versions = self.versions();
        let version = &versions[random.random_range(0..versions.len())];
        let cut = |(name, file): (&String, &SimulatedBackend)| (name.clone(), file.cut_power(random, supply));
        Self {
            versions: Arc::new(Mutex::new(vec![version.iter().map(cut).collect()])),
            supply: Arc::clone(supply),
        }
    }

    fn versions(&self) -> MutexGuard<'_, Vec<Files>> {
        self.versions.lock()
    }

    fn files(&self) -> io::Result<Files> {
        self.supply.check()?;
        Ok(self.versions().last().unwrap().clone())
    }

    fn change(&self, changed: Files) -> io::Result<()> {
        self.versions().push(changed);
        self.supply.change()
    }

    fn file(&self, found: &SimulatedBackend) -> Arc<dyn StorageFile> {
        Arc::new(JournalFile(found.with_supply(&self.supply)))
    }
}

impl Storage for SimulatedDirectory {
    fn open(&self, name: &str, _access: Access) -> io::Result<Arc<dyn StorageFile>> {
        let files = self.files()?;
        Ok(self.file(files.get(name).ok_or(io::ErrorKind::NotFound)?))
    }

    fn create(&self, name: &str) -> io::Result<Arc<dyn StorageFile>> {
        let mut files = self.files()?;
        if files.contains_key(name) {
            return Err(io::ErrorKind::AlreadyExists.into());
        }
        let created = SimulatedBackend::new(&self.supply);
        files.insert(name.to_owned(), created.clone());
        self.change(files)?;
        Ok(self.file(&created))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let mut files = self.files()?;
        let renamed = files.remove(from).ok_or(io::ErrorKind::NotFound)?;
        files.insert(to.to_owned(), renamed);
        self.change(files)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        let mut files = self.files()?;
        files.remove(name).ok_or(io::ErrorKind::NotFound)?;
        self.change(files)
    }

    fn list(&self) -> io::Result<Vec<String>> {
        Ok(self.files()?.into_keys().collect())
    }

    fn sync_directory(&self) -> io::Result<()> {
        self.supply.check()?;
        self.supply.change()?;
        let mut versions = self.versions();
        let certain = versions.len() - 1;
        versions.drain(..certain);
        Ok(())
    }

    fn path(&self, name: &str) -> String {
        format!("{name} on a simulated disk")
    }
}

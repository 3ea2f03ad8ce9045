use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use redb::StorageBackend;
use redb::backends::InMemoryBackend;
use zephyrfs_journal::{Access, Storage, StorageFile};

use super::journal_file::JournalFile;
use super::{Backend, DatabaseKind, Disk, JournalKind};
use crate::error::StoreError;

/// Small, so that tests use several segments.
const SEGMENT_BYTES: u32 = 64 << 10;

/// Databases and journals in memory, for tests. A database keeps its content when it is closed and reopened, until this value is
/// dropped.
#[derive(Debug, Clone, Default)]
pub struct Memory {
    named: Arc<Mutex<BTreeMap<DatabaseKind, SharedBackend>>>,
    journals: Arc<Mutex<BTreeMap<JournalKind, MemoryDirectory>>>,
}

impl Memory {
    /// Returns true if no database is open. Unlike files, these have no locks, and a database writes when it is closed.
    #[cfg(test)]
    pub(crate) fn is_closed(&self) -> bool {
        self.named()
            .values()
            .all(|backend| Arc::strong_count(&backend.0) == 1)
    }

    fn named(&self) -> MutexGuard<'_, BTreeMap<DatabaseKind, SharedBackend>> {
        self.named.lock()
    }

    fn journals(&self) -> MutexGuard<'_, BTreeMap<JournalKind, MemoryDirectory>> {
        self.journals.lock()
    }
}

impl Disk for Memory {
    fn shared(&self) -> Arc<dyn Disk> {
        Arc::new(self.clone())
    }

    fn open(&self, kind: DatabaseKind) -> Result<Backend, StoreError> {
        Ok(Backend::new(self.named().entry(kind).or_default().clone()))
    }

    fn exists(&self, kind: DatabaseKind) -> Result<bool, StoreError> {
        Ok(self.named().contains_key(&kind))
    }

    fn rename(&self, from: DatabaseKind, to: DatabaseKind) -> Result<(), StoreError> {
        let mut named = self.named();
        let renamed = named.remove(&from).ok_or_else(|| StoreError::File {
            doing: "rename",
            path: self.name(from),
            source: io::ErrorKind::NotFound.into(),
        })?;
        named.insert(to, renamed);
        Ok(())
    }

    fn remove(&self, kind: DatabaseKind) -> Result<(), StoreError> {
        self.named().remove(&kind);
        Ok(())
    }

    fn sync_directory(&self) -> Result<(), StoreError> {
        Ok(())
    }

    fn name(&self, kind: DatabaseKind) -> String {
        format!("{kind:?} in memory")
    }

    fn size(&self, kind: DatabaseKind) -> u64 {
        let backend = self.named().get(&kind).cloned();
        backend.map_or(0, |backend| backend.len().unwrap_or(0))
    }

    fn journal(&self, kind: JournalKind) -> Result<Option<Box<dyn Storage>>, StoreError> {
        Ok(self
            .journals()
            .get(&kind)
            .map(|found| Box::new(found.clone()) as _))
    }

    fn create_journal(&self, kind: JournalKind) -> Result<Box<dyn Storage>, StoreError> {
        let directory = MemoryDirectory::default();
        self.journals().insert(kind, directory.clone());
        Ok(Box::new(directory))
    }

    fn rename_journal(&self, from: JournalKind, to: JournalKind) -> Result<(), StoreError> {
        let mut journals = self.journals();
        let renamed = journals.remove(&from);
        journals.extend(renamed.map(|renamed| (to, renamed)));
        Ok(())
    }

    fn remove_journal(&self, kind: JournalKind) -> Result<(), StoreError> {
        self.journals().remove(&kind);
        Ok(())
    }

    fn segment_bytes(&self) -> u32 {
        SEGMENT_BYTES
    }
}

/// Storage in memory that outlives the database that uses it.
#[derive(Debug, Clone)]
struct SharedBackend(Arc<InMemoryBackend>);

impl Default for SharedBackend {
    fn default() -> Self {
        Self(Arc::new(InMemoryBackend::new()))
    }
}

impl StorageBackend for SharedBackend {
    fn len(&self) -> io::Result<u64> {
        self.0.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        self.0.read(offset, out)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.0.set_len(len)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.0.sync_data()
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.0.write(offset, data)
    }
}

/// Directory of a journal in memory. Clones share it.
#[derive(Debug, Clone, Default)]
struct MemoryDirectory {
    files: Arc<Mutex<BTreeMap<String, SharedBackend>>>,
}

impl MemoryDirectory {
    fn files(&self) -> MutexGuard<'_, BTreeMap<String, SharedBackend>> {
        self.files.lock()
    }
}

impl Storage for MemoryDirectory {
    fn open(&self, name: &str, _access: Access) -> io::Result<Arc<dyn StorageFile>> {
        let file = self.files().get(name).cloned().ok_or(io::ErrorKind::NotFound)?;
        Ok(Arc::new(JournalFile(file)))
    }

    fn create(&self, name: &str) -> io::Result<Arc<dyn StorageFile>> {
        let mut files = self.files();
        if files.contains_key(name) {
            return Err(io::ErrorKind::AlreadyExists.into());
        }
        let file = SharedBackend::default();
        files.insert(name.to_owned(), file.clone());
        Ok(Arc::new(JournalFile(file)))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let mut files = self.files();
        let file = files.remove(from).ok_or(io::ErrorKind::NotFound)?;
        files.insert(to.to_owned(), file);
        Ok(())
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        let removed = self.files().remove(name);
        removed.map(drop).ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    fn list(&self) -> io::Result<Vec<String>> {
        Ok(self.files().keys().cloned().collect())
    }

    fn sync_directory(&self) -> io::Result<()> {
        Ok(())
    }

    fn path(&self, name: &str) -> String {
        format!("{name} in memory")
    }
}

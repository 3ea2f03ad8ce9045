//! Databases as files in one directory.

use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use zephyrfs_journal::{Directory, Storage};

use super::ballast::{Ballast, WithBallast};
use super::{Backend, DatabaseFile, DatabaseKind, Disk, DiskSpace, JournalKind};
use crate::error::{Doing, StoreError};

/// Time for which a measurement of free space is used again. Every write asks, and the reserve lasts much longer.
const SPACE_VALIDITY: Duration = Duration::from_millis(5);

/// Databases as files in one directory: `coordinator.db` contains the state, the directory `coordinator.journal` the log, and
/// `coordinator.incoming.db` a snapshot while it is received. An import also uses `coordinator.staging.db`.
/// The checksums of the state and of a snapshot are in `coordinator.checksums` and `coordinator.incoming.checksums`.
///
/// `coordinator.journal.new` and `coordinator.journal.next` are journals that are not in use yet. `coordinator.log.db` exists only
/// while there is no journal.
///
/// `coordinator.new.db` is a database that is being created. `coordinator.damaged.db`, `coordinator.damaged.log.db` and `coordinator.damaged.journal` are replaced data.
/// `coordinator.ballast` only holds space.
#[derive(Debug, Clone)]
pub struct Files {
    state: PathBuf,
    log: PathBuf,
    incoming: PathBuf,
    staging: PathBuf,
    journal: PathBuf,
    unfinished_journal: PathBuf,
    replacement_journal: PathBuf,
    new: PathBuf,
    damaged_state: PathBuf,
    damaged_log: PathBuf,
    damaged_journal: PathBuf,
    outvoted: PathBuf,
    yielded: PathBuf,
    ahead: PathBuf,
    reached: PathBuf,
    checksums: PathBuf,
    incoming_checksums: PathBuf,
    ballast: Ballast,
    space: Arc<Mutex<Option<(Instant, DiskSpace)>>>,
    /// Device and inode of the state that was opened or installed last.
    state_inode: Arc<Mutex<Option<(u64, u64)>>>,
}

impl Files {
    /// Uses the given file for the state and its directory for the other files. Creates the directory if it is missing.
    ///
    /// # Errors
    /// [`StoreError::File`] if the directory cannot be created.
    pub fn new(state: PathBuf) -> Result<Self, StoreError> {
        if let Some(directory) = state.parent().filter(|parent| !parent.as_os_str().is_empty()) {
            let missing: Vec<&Path> = directory.ancestors().take_while(|path| !path.exists()).collect();
            std::fs::create_dir_all(directory)
                .map_err(|source| file_error("create the data directory", directory, source))?;
            for created in missing.into_iter().filter(|path| !path.as_os_str().is_empty()) {
                sync_directory(created)?;
            }
        }
        Ok(Self {
            log: state.with_extension("log.db"),
            incoming: state.with_extension("incoming.db"),
            staging: state.with_extension("staging.db"),
            journal: state.with_extension("journal"),
            unfinished_journal: state.with_extension("journal.new"),
            replacement_journal: state.with_extension("journal.next"),
            new: state.with_extension("new.db"),
            damaged_state: state.with_extension("damaged.db"),
            damaged_log: state.with_extension("damaged.log.db"),
            damaged_journal: state.with_extension("damaged.journal"),
            outvoted: state.with_extension("outvoted"),
            yielded: state.with_extension("yielded"),
            ahead: state.with_extension("ahead"),
            reached: state.with_extension("reached"),
            checksums: state.with_extension("checksums"),
            incoming_checksums: state.with_extension("incoming.checksums"),
            ballast: Ballast::at(state.with_extension("ballast")),
            space: Arc::default(),
            state_inode: Arc::default(),
            state,
        })
    }

    /// Sets space aside for the case that another program fills the disk, as far as there is room.
    ///
    /// # Errors
    /// If the file system cannot allocate the space.
    pub fn refill_ballast(&self) -> io::Result<()> {
        let space = DiskSpace::of(&self.state)?;
        self.ballast.refill(space, self.size(DatabaseKind::State))
    }

    fn journal_at(&self, path: &Path) -> Box<dyn Storage> {
        Box::new(WithBallast {
            inner: Directory::new(path),
            ballast: self.ballast.clone(),
        })
    }

    fn path(&self, kind: DatabaseKind) -> &Path {
        match kind {
            DatabaseKind::Log => &self.log,
            DatabaseKind::State => &self.state,
            DatabaseKind::Incoming => &self.incoming,
            DatabaseKind::Staging => &self.staging,
            DatabaseKind::New => &self.new,
            DatabaseKind::DamagedLog => &self.damaged_log,
            DatabaseKind::DamagedState => &self.damaged_state,
            DatabaseKind::Outvoted => &self.outvoted,
            DatabaseKind::Yielded => &self.yielded,
            DatabaseKind::Ahead => &self.ahead,
            DatabaseKind::Reached => &self.reached,
            DatabaseKind::Checksums => &self.checksums,
            DatabaseKind::IncomingChecksums => &self.incoming_checksums,
        }
    }

    fn journal_path(&self, kind: JournalKind) -> &Path {
        match kind {
            JournalKind::Log => &self.journal,
            JournalKind::Unfinished => &self.unfinished_journal,
            JournalKind::Replacement => &self.replacement_journal,
            JournalKind::Damaged => &self.damaged_journal,
        }
    }
}

impl Disk for Files {
    fn shared(&self) -> Arc<dyn Disk> {
        Arc::new(self.clone())
    }

    fn space(&self) -> DiskSpace {
        let last = *self.space.lock();
        if let Some((_, space)) = last.filter(|(at, _)| at.elapsed() < SPACE_VALIDITY) {
            return space;
        }
        // If it is unknown, a write shows if there is space.
        let space = DiskSpace::of(&self.state).unwrap_or(DiskSpace::UNLIMITED);
        *self.space.lock() = Some((Instant::now(), space));
        space
    }

    fn is_state_gone(&self) -> bool {
        let known = self.state_inode.lock();
        known.is_some_and(|known| match inode(&self.state) {
            Ok(found) => found != known,
            Err(error) => error.kind() == io::ErrorKind::NotFound,
        })
    }

    fn open(&self, kind: DatabaseKind) -> Result<Backend, StoreError> {
        let path = self.path(kind);
        let mut options = File::options();
        options.read(true).write(true).create(true).truncate(false);
        let file = self
            .ballast
            .write(|| options.open(path))
            .map_err(|source| file_error("open", path, source))?;
        // A power cut can remove a new file until its directory is synced. The process that created the file may not
        // have done that.
        sync_directory(path)?;
        if kind == DatabaseKind::State {
            *self.state_inode.lock() = inode(path).ok();
        }
        DatabaseFile::new(file, self.ballast.clone())
            .map(Backend::new)
            .doing("open a database file")
    }

    fn exists(&self, kind: DatabaseKind) -> Result<bool, StoreError> {
        let path = self.path(kind);
        path.try_exists()
            .map_err(|source| file_error("look for", path, source))
    }

    fn rename(&self, from: DatabaseKind, to: DatabaseKind) -> Result<(), StoreError> {
        let path = self.path(from);
        let mut known = self.state_inode.lock();
        std::fs::rename(path, self.path(to)).map_err(|source| file_error("rename", path, source))?;
        if to == DatabaseKind::State {
            *known = inode(&self.state).ok();
        }
        Ok(())
    }

    fn remove(&self, kind: DatabaseKind) -> Result<(), StoreError> {
        let path = self.path(kind);
        match std::fs::remove_file(path) {
            Ok(()) => Ok(()),
            Err(missing) if missing.kind() == io::ErrorKind::NotFound => Ok(()),
            Err(source) => Err(file_error("delete", path, source)),
        }
    }

    fn sync_directory(&self) -> Result<(), StoreError> {
        sync_directory(&self.state)
    }

    fn name(&self, kind: DatabaseKind) -> String {
        self.path(kind).display().to_string()
    }

    fn size(&self, kind: DatabaseKind) -> u64 {
        let database = std::fs::metadata(self.path(kind)).map_or(0, |metadata| metadata.len());
        match kind {
            DatabaseKind::Log => database + directory_size(&self.journal),
            _ => database,
        }
    }

    fn journal(&self, kind: JournalKind) -> Result<Option<Box<dyn Storage>>, StoreError> {
        let path = self.journal_path(kind);
        let exists = path
            .try_exists()
            .map_err(|source| file_error("look for", path, source))?;
        Ok(exists.then(|| self.journal_at(path)))
    }

    fn create_journal(&self, kind: JournalKind) -> Result<Box<dyn Storage>, StoreError> {
        let path = self.journal_path(kind);
        std::fs::create_dir(path).map_err(|source| file_error("create", path, source))?;
        Ok(self.journal_at(path))
    }

    fn rename_journal(&self, from: JournalKind, to: JournalKind) -> Result<(), StoreError> {
        let path = self.journal_path(from);
        std::fs::rename(path, self.journal_path(to)).map_err(|source| file_error("rename", path, source))
    }

    fn remove_journal(&self, kind: JournalKind) -> Result<(), StoreError> {
        let path = self.journal_path(kind);
        match std::fs::remove_dir_all(path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(file_error("delete", path, error)),
            _ => Ok(()),
        }
    }
}

fn inode(path: &Path) -> io::Result<(u64, u64)> {
    std::fs::metadata(path).map(|found| (found.dev(), found.ino()))
}

/// Total size of the files in a directory; zero if unknown.
fn directory_size(path: &Path) -> u64 {
    let entries = std::fs::read_dir(path).into_iter().flatten().flatten();
    let sizes = entries.filter_map(|entry| entry.metadata().ok());
    sizes.map(|metadata| metadata.len()).sum()
}

fn sync_directory(file: &Path) -> Result<(), StoreError> {
    let directory = match file.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent,
        _ => Path::new("."),
    };
    File::open(directory)
        .and_then(|directory| directory.sync_all())
        .map_err(|source| file_error("sync the data directory", directory, source))
}

fn file_error(doing: &'static str, path: &Path, source: io::Error) -> StoreError {
    StoreError::File {
        doing,
        path: path.display().to_string(),
        source,
    }
}

//! Opens databases, with specific errors for unusable files.

use std::io;
use std::ops::Bound;
use std::sync::Arc;

use redb::backends::InMemoryBackend;
use redb::{Builder, Database, DatabaseError, ReadableDatabase, StorageBackend, StorageError, TableHandle};

use super::checked::{CheckedBackend, CheckedFile, is_remnant};
use super::copy_on_write::CopyOnWrite;
use super::{DatabaseKind, Disk};
use crate::error::{Doing, StoreError};

/// A state up to this size is checked completely at each start, so that damage shows before the replica takes part. In tests,
/// small states use the checksums from their last run too.
const CHECKED_AT_START: u64 = if cfg!(test) { 0 } else { 64 << 20 };

/// Beginning of every file of redb.
const REDB_MAGIC: &[u8] = b"redb\x1a\x0a\xa9\x0d\x0a";

/// A state whose reads are verified.
pub(crate) struct CheckedDatabase {
    pub(crate) database: Database,
    pub(crate) file: Arc<CheckedFile>,
}

/// Opens a database; creates it if it does not exist.
///
/// # Errors
/// The reason, with advice for the operator.
pub(crate) fn open_database(
    disk: &dyn Disk,
    kind: DatabaseKind,
    cache_size: usize,
) -> Result<Database, StoreError> {
    create_if_missing(disk, kind, cache_size)?;
    let (backend, path) = (disk.open(kind)?, disk.name(kind));
    reset_if_uninitialized(&backend, &path)?;
    open_backend(backend, path, kind, cache_size, Check::None)
}

/// Opens the state or an incoming snapshot like [`open_database`], and verifies every read from it.
///
/// # Errors
/// The reason, with advice for the operator.
pub(crate) fn open_checked(
    disk: &dyn Disk,
    kind: DatabaseKind,
    cache_size: usize,
) -> Result<CheckedDatabase, StoreError> {
    create_if_missing(disk, kind, cache_size)?;
    let path = disk.name(kind);
    reset_if_uninitialized(&disk.open(kind)?, &path)?;
    check_magic(disk, kind)?;
    let open = |kind| {
        disk.open(kind)
            .map(|file| Box::new(file) as Box<dyn StorageBackend>)
    };
    let (file, cache) = (open(kind)?, open(kind.checksums())?);
    if file.len().map_err(file_error("read", &path))? > CHECKED_AT_START
        && let Some(file) = CheckedFile::cached(file, cache).map_err(file_error("read", &path))?
    {
        let file = Arc::new(file);
        let backend = CheckedBackend(Arc::clone(&file));
        match open_backend(backend, path.clone(), kind, cache_size, Check::None) {
            // The checksums may be the damaged part.
            Err(error) if error.is_loss() || file.damage().is_some() => {}
            opened => return opened.map(|database| CheckedDatabase { database, file }),
        }
    }
    open_with_full_check(open(kind)?, open(kind.checksums())?, path, kind, cache_size)
}

/// Opens an existing database without changing anything on disk: a repair after a crash stays in memory. A state is checked
/// completely.
///
/// # Errors
/// The reason, with advice for the operator.
pub(crate) fn open_database_read_only(
    disk: &dyn Disk,
    kind: DatabaseKind,
    cache_size: usize,
) -> Result<Option<Database>, StoreError> {
    if !disk.exists(kind)? {
        return Ok(None);
    }
    let path = disk.name(kind);
    let backend = CopyOnWrite::new(disk.open(kind)?).map_err(file_error("read", &path))?;
    reset_if_uninitialized(&backend, &path)?;
    if kind != DatabaseKind::State {
        return open_backend(backend, path, kind, cache_size, Check::None).map(Some);
    }
    check_magic(disk, kind)?;
    let cache = Box::new(InMemoryBackend::new());
    let opened = open_with_full_check(Box::new(backend), cache, path, kind, cache_size)?;
    Ok(Some(opened.database))
}

fn create_if_missing(disk: &dyn Disk, kind: DatabaseKind, cache_size: usize) -> Result<(), StoreError> {
    if disk.exists(kind)? {
        return Ok(());
    }
    // A power cut during the initialization leaves a file that looks like one of another program.
    let new = DatabaseKind::New;
    disk.remove(new)?;
    drop(open_backend(
        disk.open(new)?,
        disk.name(new),
        new,
        cache_size,
        Check::None,
    )?);
    disk.rename(new, kind)?;
    disk.sync_directory()
}

/// Tells a state that has lost its beginning from the file of another program, which must never be replaced.
fn check_magic(disk: &dyn Disk, kind: DatabaseKind) -> Result<(), StoreError> {
    let (file, path) = (disk.open(kind)?, disk.name(kind));
    let head = read_start(&file, HEAD_BYTES, &path)?;
    if head.is_empty() || head.starts_with(REDB_MAGIC) {
        return Ok(());
    }
    let cache: Box<dyn StorageBackend> = if disk.exists(kind.checksums())? {
        Box::new(disk.open(kind.checksums())?)
    } else {
        Box::new(InMemoryBackend::new())
    };
    if REDB_MAGIC.starts_with(&head) || is_remnant(&file, &*cache).map_err(file_error("read", &path))? {
        let reason = "its beginning is destroyed".to_owned();
        return Err(StoreError::Damaged { path, reason });
    }
    let hint = foreign_hint(&head);
    Err(StoreError::Foreign { path, hint })
}

fn open_with_full_check(
    file: Box<dyn StorageBackend>,
    cache: Box<dyn StorageBackend>,
    path: String,
    kind: DatabaseKind,
    cache_size: usize,
) -> Result<CheckedDatabase, StoreError> {
    if file.len().is_ok_and(|bytes| bytes > CHECKED_AT_START) {
        tracing::info!(path, "Checking all pages of the database");
    }
    let file = Arc::new(CheckedFile::learning(file, cache).map_err(file_error("read", &path))?);
    let backend = CheckedBackend(Arc::clone(&file));
    let opened = open_backend(backend, path.clone(), kind, cache_size, Check::AllPages);
    if let Some(reason) = file.damage() {
        let reason = reason.to_owned();
        return Err(StoreError::Damaged { path, reason });
    }
    let database = opened?;
    file.trust()
        .map_err(file_error("write the checksums of", &path))?;
    Ok(CheckedDatabase { database, file })
}

fn file_error(doing: &'static str, path: &str) -> impl FnOnce(io::Error) -> StoreError {
    move |source| StoreError::File {
        doing,
        path: path.to_owned(),
        source,
    }
}

/// What redb verifies when it opens a file, besides its header.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Check {
    None,
    AllPages,
}

/// Bytes that tell whether a file is a database of this or another format.
const HEAD_BYTES: u64 = 64;

fn open_backend(
    backend: impl StorageBackend,
    path: String,
    kind: DatabaseKind,
    cache_size: usize,
    check: Check,
) -> Result<Database, StoreError> {
    let head = read_start(&backend, HEAD_BYTES, &path)?;
    let opened = Builder::new()
        .set_cache_size(cache_size)
        .set_check_integrity_on_open(check == Check::AllPages)
        .set_repair_callback({
            let path = path.clone();
            move |session| {
                if check == Check::None {
                    tracing::info!(
                        path,
                        progress = session.progress(),
                        "Checking the database after an unclean stop"
                    );
                }
            }
        })
        .create_with_backend(backend);
    let damaged = |reason| StoreError::Damaged {
        path: path.clone(),
        reason,
    };
    let database = opened.map_err(|error| match error {
        DatabaseError::DatabaseAlreadyOpen | DatabaseError::LockProtocolMismatch => {
            StoreError::Locked { path: path.clone() }
        }
        DatabaseError::Storage(StorageError::Io(source))
            if source.kind() == io::ErrorKind::InvalidData && head.starts_with(REDB_MAGIC) =>
        {
            damaged(source.to_string())
        }
        DatabaseError::Storage(StorageError::Io(source)) if source.kind() == io::ErrorKind::InvalidData => {
            StoreError::Foreign {
                path: path.clone(),
                hint: foreign_hint(&head),
            }
        }
        DatabaseError::Storage(StorageError::Io(source)) => StoreError::File {
            doing: "open",
            path: path.clone(),
            source,
        },
        DatabaseError::Storage(StorageError::Corrupted(reason)) => damaged(reason),
        other => StoreError::Database {
            doing: "open a database",
            source: Box::new(other.into()),
        },
    })?;
    reject_foreign_database(&database, kind, path)?;
    Ok(database)
}

/// Rejects a database of another program before anything is written to it.
fn reject_foreign_database(database: &Database, kind: DatabaseKind, path: String) -> Result<(), StoreError> {
    let transaction = database.begin_read().doing("begin a read transaction")?;
    let mut tables = transaction.list_tables().doing("list the tables")?.peekable();
    let is_empty = tables.peek().is_none();
    if is_empty || tables.any(|table| table.name() == kind.marker_table()) {
        return Ok(());
    }
    Err(StoreError::Foreign {
        path,
        hint: " (another program created it; it also uses redb)",
    })
}

/// Maximum size of a file whose initialization was interrupted. redb starts with about 100 KiB.
const MAX_UNINITIALIZED_BYTES: u64 = 1 << 20;

/// Truncates a file whose initialization was interrupted: it contains only zeros. Any other content stays, because it may
/// belong to another program or to a damaged database.
fn reset_if_uninitialized(backend: &impl StorageBackend, path: &str) -> Result<(), StoreError> {
    let head = &read_start(backend, HEAD_BYTES, path)?;
    let is_empty = |bytes: &[u8]| bytes.iter().all(|&byte| byte == 0);
    if head.is_empty() || !is_empty(head) {
        return Ok(());
    }
    let content = read_start(backend, MAX_UNINITIALIZED_BYTES + 1, path)?;
    if content.len() as u64 > MAX_UNINITIALIZED_BYTES || !is_empty(&content) {
        return Ok(());
    }
    let whole = || (Bound::Unbounded, Bound::Unbounded);
    // Another process may be initializing the file.
    if let Ok(false) = backend.try_lock_range(whole().0, whole().1) {
        return Err(StoreError::Locked {
            path: path.to_owned(),
        });
    }
    backend.set_len(0).map_err(file_error("truncate", path))?;
    tracing::info!(path, "Database initialization was interrupted; starting over");
    Ok(())
}

/// Reads at most `max_bytes` from the start of a file.
fn read_start(backend: &impl StorageBackend, max_bytes: u64, path: &str) -> Result<Vec<u8>, StoreError> {
    let read = || -> io::Result<Vec<u8>> {
        let length = backend.len()?.min(max_bytes);
        let mut bytes = vec![0; usize::try_from(length).map_err(io::Error::other)?];
        backend.read(0, &mut bytes)?;
        Ok(bytes)
    };
    read().map_err(file_error("read", path))
}

/// Magic number at offset 16 of a bbolt file. The previous server used this format.
const BBOLT_MAGIC: [u8; 4] = 0xED0C_DAEDu32.to_le_bytes();

/// Fails if the previous server's file is in the place of the state.
pub(crate) fn refuse_bbolt(disk: &dyn Disk) -> Result<(), StoreError> {
    if !disk.exists(DatabaseKind::State)? {
        return Ok(());
    }
    let path = disk.name(DatabaseKind::State);
    match foreign_hint(&read_start(&disk.open(DatabaseKind::State)?, HEAD_BYTES, &path)?) {
        "" => Ok(()),
        hint => Err(StoreError::Foreign { path, hint }),
    }
}

fn foreign_hint(head: &[u8]) -> &'static str {
    if head.get(16..20) == Some(&BBOLT_MAGIC) {
        " (it looks like a bbolt file of the previous server, which has to be imported; see docs/operations/install.md#replace-the-previous-server)"
    } else {
        ""
    }
}

//! Interface of the storage below the journal, so that tests can simulate a disk.

use std::io;
use std::sync::Arc;

/// How a file is opened.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Access {
    /// Reads only.
    Read,
    /// Reads and writes.
    Write,
}

/// A directory that contains one journal.
pub trait Storage: Send + Sync {
    /// Opens a file.
    ///
    /// # Errors
    /// [`io::ErrorKind::NotFound`] if it does not exist.
    fn open(&self, name: &str, access: Access) -> io::Result<Arc<dyn StorageFile>>;

    /// Creates an empty file for reading and writing.
    ///
    /// # Errors
    /// [`io::ErrorKind::AlreadyExists`] if it exists.
    fn create(&self, name: &str) -> io::Result<Arc<dyn StorageFile>>;

    /// Renames a file atomically. Open files stay usable.
    ///
    /// # Errors
    /// Error of the operating system.
    fn rename(&self, from: &str, to: &str) -> io::Result<()>;

    /// Deletes a file. Open files stay usable.
    ///
    /// # Errors
    /// Error of the operating system.
    fn remove(&self, name: &str) -> io::Result<()>;

    /// Returns the names of all files.
    ///
    /// # Errors
    /// Error of the operating system.
    fn list(&self) -> io::Result<Vec<String>>;

    /// Makes creations, renames and deletions durable.
    ///
    /// # Errors
    /// Error of the operating system.
    fn sync_directory(&self) -> io::Result<()>;

    /// Name of a file for messages. An empty name stands for the directory.
    fn path(&self, name: &str) -> String;
}

impl Storage for Box<dyn Storage> {
    fn open(&self, name: &str, access: Access) -> io::Result<Arc<dyn StorageFile>> {
        (**self).open(name, access)
    }

    fn create(&self, name: &str) -> io::Result<Arc<dyn StorageFile>> {
        (**self).create(name)
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        (**self).rename(from, to)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        (**self).remove(name)
    }

    fn list(&self) -> io::Result<Vec<String>> {
        (**self).list()
    }

    fn sync_directory(&self) -> io::Result<()> {
        (**self).sync_directory()
    }

    fn path(&self, name: &str) -> String {
        (**self).path(name)
    }
}

/// An open file.
pub trait StorageFile: Send + Sync {
    /// Size in bytes.
    ///
    /// # Errors
    /// Error of the operating system.
    fn size(&self) -> io::Result<u64>;

    /// Changes the size. Added bytes are zero.
    ///
    /// # Errors
    /// Error of the operating system.
    fn set_size(&self, bytes: u64) -> io::Result<()>;

    /// Fills the buffer from an offset.
    ///
    /// # Errors
    /// [`io::ErrorKind::UnexpectedEof`] if the file is too short.
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<()>;

    /// Writes all bytes at an offset.
    ///
    /// # Errors
    /// Error of the operating system. An unknown part is written then.
    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()>;

    /// Makes content and size durable.
    ///
    /// # Errors
    /// Error of the operating system. The content of the disk is unknown then.
    fn sync_data(&self) -> io::Result<()>;

    /// Locks the file until it is closed: for this process alone with [`Access::Write`], else for all readers. Returns
    /// false if another process has a conflicting lock.
    ///
    /// # Errors
    /// Error of the operating system.
    fn lock(&self, access: Access) -> io::Result<bool>;
}

//! The files that TLS reads. They are in memory, so a node needs no disk to renew its certificate or to reconnect.

use std::fs::File;
use std::io::{self, Write as _};
use std::mem::ManuallyDrop;
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::path::PathBuf;

use rustix::fs::{MemfdFlags, memfd_create};
use rustix::io::{DupFlags, dup3};

/// A file with a path, but without a disk.
pub(super) struct MemoryFile {
    /// Never closed, because other tasks know the path, which would then lead to another file.
    descriptor: ManuallyDrop<OwnedFd>,
    content: String,
}

impl MemoryFile {
    pub(super) fn new() -> io::Result<Self> {
        Ok(Self {
            descriptor: ManuallyDrop::new(create("")?.into()),
            content: String::new(),
        })
    }

    pub(super) fn path(&self) -> PathBuf {
        format!("/proc/self/fd/{}", self.descriptor.as_raw_fd()).into()
    }

    /// Replaces the content atomically. Returns true if it has changed.
    pub(super) fn set(&mut self, content: &str) -> io::Result<bool> {
        if self.content == content {
            return Ok(false);
        }
        dup3(create(content)?, &mut self.descriptor, DupFlags::CLOEXEC)?;
        content.clone_into(&mut self.content);
        Ok(true)
    }
}

fn create(content: &str) -> io::Result<File> {
    let mut file = File::from(memfd_create("credentials", MemfdFlags::CLOEXEC)?);
    file.write_all(content.as_bytes())?;
    Ok(file)
}

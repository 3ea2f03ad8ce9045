//! Small file systems, for tests with a full disk.

use std::fs::File;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::{Server, set_owner};

/// A file system of a few megabytes in memory. It is unmounted when this value is dropped, even if the test fails.
pub struct SmallDisk {
    at: PathBuf,
}

impl SmallDisk {
    /// Mounts a file system of this size.
    ///
    /// # Panics
    /// If the directory cannot be created, or if mounting fails.
    pub fn mount(megabytes: u32) -> Self {
        let at = std::env::temp_dir().join(format!("coordinator-disk-{:x}", rand::random::<u64>()));
        std::fs::create_dir(&at).expect("cannot create the mount point");
        let disk = Self { at };
        let size = format!("size={megabytes}m");
        assert!(
            disk.run("mount", &["-t", "tmpfs", "-o", &size, "tmpfs"]),
            "mounting needs root"
        );
        set_owner(&disk.at);
        disk
    }

    /// A directory in the file system that does not exist yet.
    pub fn path(&self) -> PathBuf {
        self.at.join("data")
    }

    /// Fills the file system.
    ///
    /// # Panics
    /// If writing fails for another reason than a full disk.
    pub fn fill(&self) {
        let mut ballast = File::create(self.ballast()).expect("cannot create the ballast file");
        let nothing = [0; 4_096];
        let full = loop {
            if let Err(error) = ballast.write_all(&nothing) {
                break error;
            }
        };
        assert_eq!(full.kind(), std::io::ErrorKind::StorageFull, "{full}");
    }

    /// Deletes the file that [`SmallDisk::fill`] wrote.
    ///
    /// # Panics
    /// If there is no such file.
    pub fn free(&self) {
        std::fs::remove_file(self.ballast()).expect("cannot delete the ballast file");
    }

    fn ballast(&self) -> PathBuf {
        self.at.join("ballast")
    }

    fn run(&self, program: &str, arguments: &[&str]) -> bool {
        let status = Command::new(program).args(arguments).arg(&self.at).status();
        status.is_ok_and(|status| status.success())
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        // A lazy unmount works even if a process still has a file open.
        let _unmounted = self.run("umount", &["--lazy"]);
        let _removed = std::fs::remove_dir(&self.at);
    }
}

impl Server {
    /// URL of a new database whose tables are stored in a directory.
    ///
    /// # Panics
    /// If the database cannot be created.
    pub fn url_at(&self, database: &str, directory: &Path) -> String {
        std::fs::create_dir(directory).expect("cannot create the directory of the tablespace");
        set_owner(directory);
        for statement in [
            format!("CREATE TABLESPACE {database} LOCATION '{}'", directory.display()),
            format!("CREATE DATABASE {database} TABLESPACE {database}"),
        ] {
            self.sql("postgres", &statement)
                .expect("cannot create the database");
        }
        self.url(database)
    }
}

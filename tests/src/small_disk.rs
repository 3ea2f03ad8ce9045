//! File systems of a few megabytes, to fill them.

use std::fs::File;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::Command;

/// A file system in memory. Mounting it needs root.
pub struct SmallDisk(PathBuf);

impl SmallDisk {
    /// Mounts a file system of this size at an existing directory.
    ///
    /// # Panics
    /// If this fails.
    pub fn mount(path: &Path, megabytes: u32) -> Self {
        let is_mounted = run(
            "mount",
            &["-t", "tmpfs", "-o", &format!("size={megabytes}m"), "tmpfs"],
            path,
        );
        assert!(is_mounted, "mounting needs root");
        Self(path.to_owned())
    }

    /// Returns the directory.
    pub fn path(&self) -> &Path {
        &self.0
    }

    /// Fills the file system with another file, except for the given number of megabytes.
    ///
    /// # Panics
    /// If the file cannot be created.
    #[allow(clippy::panic, reason = "a disk that cannot be filled fails the test")]
    pub fn fill(&self, left: u64) -> PathBuf {
        let path = self.0.join("other");
        let filled = File::create(&path).and_then(|mut file| {
            let megabyte = vec![1; 1 << 20];
            let mut size = 0_u64;
            while file.write_all(&megabyte).is_ok() {
                size += 1 << 20;
            }
            file.set_len(size.saturating_sub(left << 20))
        });
        filled.unwrap_or_else(|error| panic!("cannot fill {}: {error}", self.0.display()));
        path
    }

    /// Creates empty files until no inode is left.
    ///
    /// # Panics
    /// If their number cannot be limited.
    pub fn use_all_inodes(&self) {
        assert!(
            run("mount", &["-o", "remount,nr_inodes=100"], &self.0),
            "cannot limit the inodes"
        );
        let mut names = (0..).map(|number| self.0.join(format!("empty-{number}")));
        names.find(|path| std::fs::write(path, "").is_err());
    }

    /// Changes the size.
    ///
    /// # Panics
    /// If this fails.
    pub fn resize(&self, megabytes: u32) {
        let options = format!("remount,size={megabytes}m");
        assert!(
            run("mount", &["-o", &options], &self.0),
            "cannot change the size of {}",
            self.0.display()
        );
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        // Removing the directory needs the file system unmounted. If this fails, so does that.
        let _is_unmounted = run("umount", &["--lazy"], &self.0);
    }
}

fn run(program: &str, arguments: &[&str], path: &Path) -> bool {
    let status = Command::new(program).args(arguments).arg(path).status();
    status.is_ok_and(|status| status.success())
}

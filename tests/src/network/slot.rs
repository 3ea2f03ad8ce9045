//! Exclusive use of machine-wide resources by one cluster: ports, addresses, namespace names and a directory.
//!
//! A slot is locked by listening at a port. The lock ends with its process, however that exits, so the next holder may remove all
//! leftovers of the previous one.

use std::fs;
use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, TcpListener};
use std::path::{Path, PathBuf};

use crate::binary::send_signal;

/// Maximum number of clusters that run at the same time on one machine.
const SLOTS: u16 = 64;

/// First port of the first slot, below the ephemeral port range.
const FIRST_PORT: u16 = 20_000;

/// Number of ports of each slot.
const PORTS: u16 = 64;

/// Environment variable that marks the processes of a slot.
const MARKER: &str = "ZEPHYRFS_TEST_SLOT";

/// A locked slot.
pub(super) struct Slot {
    number: u16,
    directory: PathBuf,
    _lock: TcpListener,
}

impl Slot {
    /// Locks a free slot and cleans it up. `remove_leftovers` removes what this module does not know.
    #[allow(clippy::panic, reason = "a test without a slot fails")]
    pub(super) fn acquire(remove_leftovers: impl Fn(u16)) -> Self {
        let user = rustix::process::geteuid().as_raw();
        for number in 0..SLOTS {
            let Ok(lock) = TcpListener::bind((Ipv4Addr::LOCALHOST, FIRST_PORT - SLOTS + number)) else {
                continue;
            };
            let slot = Self {
                number,
                directory: std::env::temp_dir().join(format!("zephyrfs-tests-{user}-{number}")),
                _lock: lock,
            };
            kill_processes(number);
            remove_leftovers(number);
            slot.remove_files();
            // A file system that is still mounted there stops the removal, and replicas would start with another test's data.
            if !slot.directory.exists() && slot.ports().all(is_free) {
                return slot;
            }
        }
        panic!("all {SLOTS} cluster slots are in use")
    }

    /// Returns the number of the slot.
    pub(super) const fn number(&self) -> u16 {
        self.number
    }

    /// Returns the ports of the slot.
    pub(super) fn ports(&self) -> impl Iterator<Item = u16> + use<> {
        let first = FIRST_PORT + self.number * PORTS;
        first..first + PORTS
    }

    /// Returns the directory of the slot.
    pub(super) fn directory(&self) -> &Path {
        &self.directory
    }

    /// Returns the environment variable that marks the processes of the slot.
    pub(super) fn environment_marker(&self) -> (String, String) {
        (MARKER.to_owned(), self.number.to_string())
    }

    /// Moves the files to a directory that is not cleaned up, and returns its path.
    pub(super) fn keep_files(&self) -> io::Result<PathBuf> {
        let kept = self.directory.with_file_name(format!(
            "zephyrfs-tests-failed-{}-{:08x}",
            std::process::id(),
            rand::random::<u32>()
        ));
        fs::rename(&self.directory, &kept)?;
        Ok(kept)
    }

    fn remove_files(&self) {
        // The directory may not exist. If removing it fails, the slot is not used.
        let _ = fs::remove_dir_all(&self.directory);
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.remove_files();
    }
}

/// The machine may have no IPv6.
fn is_free(port: u16) -> bool {
    let is_taken = TcpListener::bind((Ipv6Addr::UNSPECIFIED, port))
        .is_err_and(|error| error.kind() == io::ErrorKind::AddrInUse);
    !is_taken && TcpListener::bind((Ipv4Addr::UNSPECIFIED, port)).is_ok()
}

/// Kills the processes of a slot, on Linux. A process with an unreadable environment belongs to another user.
fn kill_processes(slot: u16) {
    let environment_marker = format!("{MARKER}={slot}");
    for entry in fs::read_dir("/proc").into_iter().flatten().flatten() {
        let environment = fs::read(entry.path().join("environ")).unwrap_or_default();
        if environment
            .split(|byte| *byte == 0)
            .any(|variable| variable == environment_marker.as_bytes())
        {
            // The process may have exited in the meantime.
            send_signal("KILL", entry.file_name().display());
        }
    }
}

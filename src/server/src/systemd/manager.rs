//! The unit files and the commands of one instance of systemd.

use std::path::PathBuf;
use std::process::Command;
use std::{env, fs, io};

use super::SystemdError;
use super::system::{run, write_if_changed};

/// An instance of systemd.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Manager {
    /// That of the machine. Changes need root.
    System,
    /// That of the user who runs this process.
    User,
}

impl Manager {
    /// Returns the directory for the units that are not part of a package.
    ///
    /// # Errors
    /// If the user has no home directory.
    pub fn directory(self) -> Result<PathBuf, SystemdError> {
        if self == Self::System {
            return Ok(PathBuf::from("/etc/systemd/system"));
        }
        let absolute = |name| {
            env::var_os(name)
                .map(PathBuf::from)
                .filter(|path| path.is_absolute())
        };
        let configuration = absolute("XDG_CONFIG_HOME")
            .or_else(|| Some(absolute("HOME")?.join(".config")))
            .ok_or(SystemdError::NoHome)?;
        Ok(configuration.join("systemd/user"))
    }

    /// Writes a file such as `a.service`, `a.timer` or `a.service.d/b.conf` atomically. Returns true if it has changed.
    ///
    /// systemd reads it at the next `daemon-reload`.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub fn write(self, name: &str, content: &str) -> Result<bool, SystemdError> {
        write_if_changed(&self.directory()?.join(name), content, 0o644)
    }

    /// Removes a file that [`Self::write`] has written. Returns true if it existed.
    ///
    /// # Errors
    /// If the file cannot be removed.
    pub fn remove(self, name: &str) -> Result<bool, SystemdError> {
        let path = self.directory()?.join(name);
        match fs::remove_file(&path) {
            Ok(()) => Ok(true),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
            Err(source) => Err(SystemdError::File { path, source }),
        }
    }

    /// Runs `systemctl`, and returns its output. `start` and `restart` wait until the service is ready, unless they get `--no-block`.
    ///
    /// # Errors
    /// If it cannot run, or fails.
    pub fn systemctl(self, arguments: &[&str]) -> Result<String, SystemdError> {
        let mut command = Command::new("systemctl");
        if self == Self::User {
            command.arg("--user");
        }
        run(command.arg("--no-ask-password").args(arguments))
    }

    /// Returns a property of a unit, such as `ActiveState`.
    ///
    /// # Errors
    /// If `systemctl` fails. An unknown unit is no failure: its `LoadState` is `not-found`.
    pub fn property(self, unit: &str, name: &str) -> Result<String, SystemdError> {
        self.systemctl(&["show", "--value", "--property", name, unit])
    }

    /// Returns the last lines of a unit's log.
    ///
    /// # Errors
    /// If `journalctl` fails.
    pub fn journal(self, unit: &str, lines: usize) -> Result<String, SystemdError> {
        let selector = match self {
            Self::System => "--unit",
            Self::User => "--user-unit",
        };
        let mut command = Command::new("journalctl");
        command.args([selector, unit, "--quiet", "--no-pager", "--output=cat"]);
        run(command.arg(format!("--lines={lines}")))
    }
}

//! Installs and controls units of systemd. All functions block.

mod manager;
pub mod quote;
mod service;
mod system;

use std::io;
use std::path::PathBuf;

pub use manager::Manager;
pub use service::Service;
pub use system::{
    Account, Program, create_user, install_program, is_root, is_running, mount_unit, write_if_changed,
};

/// Reason why a unit cannot be installed or controlled.
#[derive(Debug, thiserror::Error)]
pub enum SystemdError {
    /// A unit file cannot hold this argument or path.
    #[error("systemd cannot use {text:?}, because it {reason}; choose another name")]
    Unusable {
        /// The argument or path.
        text: String,
        /// The end of a sentence about it.
        reason: &'static str,
    },
    /// A file cannot be read, written or removed.
    #[error("cannot write {}: {source}", path.display())]
    File {
        /// The file.
        path: PathBuf,
        /// The error of the operating system.
        source: io::Error,
    },
    /// A tool such as `systemctl` cannot be started.
    #[error("cannot run {program}: {source}")]
    Spawn {
        /// The name of the tool.
        program: String,
        /// The error of the operating system.
        source: io::Error,
    },
    /// A tool has reported a failure.
    #[error("`{command}` failed: {message}")]
    Failed {
        /// The tool and its arguments.
        command: String,
        /// Its error output, or else its exit status.
        message: String,
    },
    /// The directory for the user's units is unknown.
    #[error("cannot find the directory for your units; set HOME")]
    NoHome,
}

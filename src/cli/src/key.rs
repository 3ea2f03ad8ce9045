//! `coordinator key`, and the options that name encryption keys.

use std::fs::File;
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use zephyrfs_client::{EncryptionKey, read_key};

use crate::exit::CliError;
use crate::output::Output;

/// Create keys that encrypt files before they leave this machine
#[derive(Args)]
pub(crate) struct KeyCommand {
    #[command(subcommand)]
    action: KeyAction,
}

#[derive(Subcommand)]
enum KeyAction {
    /// Write a new key for --encryption-key, or for gateways. Without it, its files cannot be read
    Create {
        /// The new file
        file: PathBuf,
    },
}

#[derive(Debug, Args)]
pub(crate) struct KeyArgs {
    /// File from `key create`; can be repeated. The first key encrypts, and all of them decrypt
    #[arg(
        long,
        env = "COORDINATOR_ENCRYPTION_KEY_FILE",
        value_name = "FILE",
        value_delimiter = ','
    )]
    encryption_key: Vec<PathBuf>,
}

impl KeyArgs {
    /// Refuses to write over a key in use, which may be its only copy.
    pub(crate) fn protect(&self, target: &Path) -> Result<(), CliError> {
        if target.canonicalize().is_ok_and(|target| {
            self.encryption_key
                .iter()
                .any(|key| key.canonicalize().is_ok_and(|key| key == target))
        }) {
            return Err(CliError::Local(format!(
                "{} is the encryption key; choose another --to",
                target.display()
            )));
        }
        Ok(())
    }

    pub(crate) fn read(&self) -> Result<Vec<EncryptionKey>, CliError> {
        let read = |path: &PathBuf| read_key(path).map_err(|error| CliError::Local(error.to_string()));
        self.encryption_key.iter().map(read).collect()
    }
}

fn create(path: &Path) -> io::Result<()> {
    let key = EncryptionKey::generate().map_err(io::Error::other)?;
    let mut file = File::options()
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(path)?;
    writeln!(file, "{key}")?;
    file.sync_all()?;
    File::open(std::path::absolute(path)?.with_file_name(""))?.sync_all()
}

pub(crate) fn run(
    KeyCommand {
        action: KeyAction::Create { file },
    }: KeyCommand,
    output: &mut Output<'_>,
) -> Result<(), CliError> {
    create(&file).map_err(|error| CliError::Local(format!("cannot create {}: {error}", file.display())))?;
    output.text(&format!(
        "Created {}. Keep a copy in a safe place: without the key, its files are lost.\n",
        file.display()
    ))
}

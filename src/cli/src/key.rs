//! `coordinator key`, and the options that name encryption keys.

use std::fs::File;
use std::io::{self, Read as _, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use zephyrfs_client::EncryptionKey;
use zephyrfs_runtime::text;

use crate::exit::CliError;
use crate::output::Output;

const MAX_FILE_BYTES: u64 = 4 << 10;

/// Create keys that encrypt files before they leave this machine
#[derive(Args)]
pub(crate) struct KeyCommand {
    #[command(subcommand)]
    action: Action,
}

#[derive(Subcommand)]
enum Action {
    /// Write a new key for --encryption-key. Without it, its files cannot be read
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
    pub(crate) fn read(&self) -> Result<Vec<EncryptionKey>, CliError> {
        let read = |path: &PathBuf| {
            read_key(path).map_err(|error| {
                CliError::Local(if path.to_string_lossy().contains("zfk1_") {
                    "--encryption-key takes the name of a file, not the key".to_owned()
                } else {
                    format!("cannot read the key in {}: {error}", path.display())
                })
            })
        };
        self.encryption_key.iter().map(read).collect()
    }
}

fn read_key(path: &Path) -> io::Result<EncryptionKey> {
    let mut bytes = Vec::new();
    File::open(path)?.take(MAX_FILE_BYTES).read_to_end(&mut bytes)?;
    text::decode(&bytes)
        .unwrap_or_default()
        .parse()
        .map_err(io::Error::other)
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
        action: Action::Create { file },
    }: KeyCommand,
    output: &mut Output<'_>,
) -> Result<(), CliError> {
    create(&file).map_err(|error| CliError::Local(format!("cannot create {}: {error}", file.display())))?;
    output.text(&format!(
        "Created {}. Keep a copy in a safe place: without the key, its files are lost.\n",
        file.display()
    ))
}

//! `coordinator key`, and the options that name encryption keys.

mod files;
mod of_cluster;

use std::fs::File;
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use zephyrfs_client::{EncryptionKey, read_key};

use crate::arguments::ClientArgs;
use crate::exit::CliError;
use crate::file::rotate;
use crate::output::{Output, Streams};
use crate::session::Session;
use crate::values;

/// Create and replace the keys that encrypt files before they leave this machine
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
    /// Make a secure cluster encrypt new content now, even if it has public folders; for operators
    ///
    /// Those clients can then neither store files nor read the new ones. It cannot be undone.
    Begin(ClientArgs),
    /// Give a top-level folder a new key of the cluster, for the files that are stored from now on
    ///
    /// Stored files keep their key until `key rotate` encrypts them again.
    Replace(of_cluster::ReplaceArgs),
    /// Print the cluster's key of a file, to decrypt it without ZephyrFS
    Export(of_cluster::ExportArgs),
    /// Show which files and kept versions need which key, and until when
    Files(files::FilesArgs),
    /// Encrypt stored files with the cluster's current keys, or with a new own key; repeat the command to complete an interrupted one
    ///
    /// Without --encryption-key, an operator encrypts the files and versions that are plain, or whose folder's key was replaced. They keep their times, history and links.
    ///
    /// With --encryption-key, each current file is read with its old own key and stored again with the first one. Kept versions still need the old key.
    Rotate(rotate::RotateArgs),
}

/// The files that a command looks at.
#[derive(Debug, Args)]
pub(crate) struct StoredPath {
    /// Id of a file or folder; / for all files [default: all files]
    #[arg(value_parser = values::id)]
    path: Option<String>,
}

impl StoredPath {
    /// Returns the id, or an empty text for all files.
    pub(crate) async fn resolve(&self, session: &mut Session<'_>) -> Result<String, CliError> {
        let mut path = self.path.clone().unwrap_or_default();
        if path == "/" {
            path.clear();
        }
        session.resolve(&mut path).await?;
        Ok(path)
    }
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
    pub(crate) fn paths(&self) -> &[PathBuf] {
        &self.encryption_key
    }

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

impl KeyCommand {
    /// Returns true if the command transfers content.
    pub(crate) const fn is_transfer(&self) -> bool {
        matches!(self.action, KeyAction::Rotate(_))
    }

    pub(crate) async fn run(self, streams: Streams<'_>) -> Result<(), CliError> {
        match self.action {
            KeyAction::Create { file } => {
                let path = file.display();
                create(&file).map_err(|error| CliError::Local(format!("cannot create {path}: {error}")))?;
                Output::new(streams, None).text(&format!(
                    "Created {path}. Keep a copy in a safe place: without the key, its files are lost.\n"
                ))
            }
            KeyAction::Begin(client) => of_cluster::begin(&mut Session::new(&client, streams)?).await,
            KeyAction::Replace(args) => {
                let mut session = Session::new(&args.client, streams)?;
                of_cluster::replace(args, &mut session).await
            }
            KeyAction::Export(args) => {
                let mut session = Session::new(&args.client, streams)?;
                of_cluster::export(args, &mut session).await
            }
            KeyAction::Files(args) => {
                let mut session = Session::new(&args.client, streams)?;
                files::run(args, &mut session).await
            }
            KeyAction::Rotate(args) => {
                let mut session = Session::new(&args.client, streams)?;
                rotate::run(args, &mut session).await
            }
        }
    }
}

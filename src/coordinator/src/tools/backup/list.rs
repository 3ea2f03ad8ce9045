//! `coordinator backup list`.

use std::io::ErrorKind;

use clap::Args;
use serde::Serialize;
use zephyrfs_cli::display::{self, EMPTY};
use zephyrfs_cli::exit::CliError;
use zephyrfs_cli::output::{Format, Output};
use zephyrfs_cli::table::{self, Align};
use zephyrfs_service::backups::{BackupError, BackupStore, Location, StoredBackup};

use crate::config::{Config, ConfigArgs};
use crate::tools::settings;

/// List the backups in the configured `backup.location`, the newest one first. Needs no running coordinator
#[derive(Args)]
pub(crate) struct ListCommand {
    /// Output format [default: table on a terminal, json otherwise]
    #[arg(short, long, value_name = "FORMAT")]
    pub(crate) output: Option<Format>,
    #[command(flatten)]
    config: ConfigArgs,
}

#[derive(Serialize)]
struct ListedBackup {
    name: String,
    created_at: String,
    size_bytes: u64,
    is_verified: bool,
    is_scheduled: bool,
    is_stale: bool,
    is_before_upgrade: bool,
    /// Null if the backup was never verified, like the others.
    files: Option<u64>,
    index: Option<u64>,
    digest: Option<String>,
    cluster_id: Option<String>,
    origins: Option<Vec<String>>,
}

impl ListCommand {
    /// Prints the backups.
    ///
    /// # Errors
    /// `Config`; `Local` if the location cannot be read; `Output`.
    pub(crate) async fn run(&self, output: &mut Output<'_>) -> Result<(), CliError> {
        let loaded = settings::load(&self.config)?;
        let (_, backups) = stored(&loaded.config, output).await?;
        let backups: Vec<ListedBackup> = backups.into_iter().map(ListedBackup::from).collect();
        output.result(&backups, |backups| render(backups))
    }
}

impl From<StoredBackup> for ListedBackup {
    fn from(backup: StoredBackup) -> Self {
        let created_at = display::timestamp(backup.created_at());
        let description = backup.description.as_ref();
        Self {
            name: backup.name,
            created_at,
            size_bytes: backup.bytes,
            is_verified: description.is_some(),
            is_scheduled: description.is_some_and(|description| description.is_scheduled),
            is_stale: description.is_some_and(|description| description.is_stale),
            is_before_upgrade: description.is_some_and(|description| description.is_before_upgrade),
            files: description.map(|description| description.files),
            index: description.map(|description| description.index),
            digest: description.map(|description| description.digest.clone()),
            cluster_id: description.map(|description| description.cluster_id.clone()),
            origins: description.map(|description| description.origins.clone()),
        }
    }
}

fn render(backups: &[ListedBackup]) -> String {
    let header = [
        ("NAME", Align::Left),
        ("CREATED", Align::Left),
        ("SIZE", Align::Right),
        ("FILES", Align::Right),
        ("STATE", Align::Left),
    ];
    let row = |backup: &ListedBackup| {
        let state = match (backup.is_verified, backup.is_scheduled) {
            (false, _) => "not verified",
            _ if backup.is_stale => "verified, may be stale",
            _ if backup.is_before_upgrade => "verified, before upgrade",
            (true, true) => "verified, scheduled",
            (true, false) => "verified",
        };
        vec![
            display::text(&backup.name),
            backup.created_at.clone(),
            display::size(i64::try_from(backup.size_bytes).unwrap_or(i64::MAX)),
            backup.files.map_or(EMPTY.to_owned(), |files| files.to_string()),
            state.to_owned(),
        ]
    };
    table::rows(&header, backups.iter().map(row))
}

/// Returns the backups, the newest one first.
///
/// # Errors
/// `Local` if the location cannot be read.
pub(super) async fn stored(
    config: &Config,
    output: &mut Output<'_>,
) -> Result<(BackupStore, Vec<StoredBackup>), CliError> {
    let location = config.backup_location();
    let found = list(&location).await.map_err(|error| match error {
        BackupError::Directory { ref path, ref source } if source.kind() == ErrorKind::NotFound && path.starts_with(&config.data_path) => {
            CliError::Local(format!(
                "{error}; if you moved the data directory, the backups moved with it: set BACKUP_LOCATION to their absolute path"
            ))
        }
        error => CliError::Local(error.to_string()),
    })?;
    // A policy may allow only the configured folder.
    if let Some(old) = location.escaped()
        && let Ok(older) = list(&old).await
        && !older.1.is_empty()
    {
        output.note(&format!(
            "releases before 0.10 wrote their backups to {old}; set BACKUP_LOCATION to use them"
        ));
        if found.1.is_empty() {
            return Ok(older);
        }
    }
    Ok(found)
}

pub(super) async fn list(location: &Location) -> Result<(BackupStore, Vec<StoredBackup>), BackupError> {
    let store = BackupStore::open(location)?;
    let backups = store.list().await?;
    Ok((store, backups))
}

//! Mirrors on disk. Each has a folder with its settings, its own login, and the result of its last run.

use std::fs::{self, File, TryLockError};
use std::io;
use std::path::{Path, PathBuf};

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use zephyrfs_client::IdempotencyKey;
use zephyrfs_runtime::text;
use zephyrfs_tls::write_whole;

use super::Period;
use crate::cert::cannot_write;
use crate::exit::CliError;
use crate::login::{SavedLogin, config_directory, required_config_directory};

const MIRRORS: &str = "mirrors";
pub(super) const SETTINGS: &str = "mirror.json";
const HISTORY: &str = "history.json";
const LOCK: &str = "lock";

/// A scheduled mirror.
pub(crate) struct Mirror {
    pub(super) directory: PathBuf,
    pub(super) settings: Settings,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Settings {
    /// The local folder.
    pub(crate) path: PathBuf,
    /// The stored folder, with its final slash.
    pub(crate) folder: String,
    pub(crate) every: Period,
    /// Further options of `file put`.
    pub(crate) options: Vec<String>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct History {
    /// Start of the last successful run, in Unix seconds.
    pub(super) last_success: Option<i64>,
    /// Error of the last run, if it has failed.
    pub(super) error: Option<String>,
}

/// Returns the mirrors of the user who runs the program.
pub(crate) fn all() -> Result<Vec<Mirror>, CliError> {
    let parent = config_directory().map(|directory| directory.join(MIRRORS));
    let Some(parent) = parent.filter(|parent| parent.exists()) else {
        return Ok(Vec::new());
    };
    let mut mirrors = Vec::new();
    for entry in fs::read_dir(&parent).map_err(|error| unreadable(&parent, &error))? {
        let directory = entry.map_err(|error| unreadable(&parent, &error))?.path();
        if directory.join(SETTINGS).exists() {
            mirrors.push(Mirror::in_directory(directory)?);
        }
    }
    mirrors.sort_by(|one, other| one.settings.folder.cmp(&other.settings.folder));
    Ok(mirrors)
}

impl Mirror {
    /// Chooses the folder of a new mirror. Nothing is written yet.
    pub(super) fn new(settings: Settings) -> Result<Self, CliError> {
        let name = settings.folder.trim_end_matches('/').rsplit('/').next();
        let letters = name
            .unwrap_or_default()
            .chars()
            .filter(char::is_ascii_alphanumeric);
        let name: String = letters.take(32).collect();
        let id = format!("{:.8}-{name}", IdempotencyKey::random().to_string());
        Ok(Self {
            directory: required_config_directory()?
                .join(MIRRORS)
                .join(id.trim_end_matches('-')),
            settings,
        })
    }

    pub(super) fn in_directory(directory: PathBuf) -> Result<Self, CliError> {
        Ok(Self {
            settings: read(&directory.join(SETTINGS))?,
            directory,
        })
    }

    /// Returns a name that no other mirror of this user has. It consists of letters, digits and hyphens.
    pub(super) fn id(&self) -> String {
        let name = self.directory.file_name().unwrap_or_default();
        name.to_string_lossy().into_owned()
    }

    pub(super) fn login(&self) -> Result<SavedLogin, CliError> {
        SavedLogin::in_directory(&self.directory)?.ok_or_else(|| {
            CliError::Local(
                "the mirror has no credential; repeat its `coordinator file put --every`".to_owned(),
            )
        })
    }

    pub(super) fn save(&self) -> Result<(), CliError> {
        write(&self.directory.join(SETTINGS), &self.settings)
    }

    /// Without a readable history, the mirror is simply due.
    pub(super) fn history(&self) -> History {
        read(&self.directory.join(HISTORY)).unwrap_or_default()
    }

    pub(super) fn record(&self, history: &History) -> Result<(), CliError> {
        write(&self.directory.join(HISTORY), history)
    }

    /// Keeps other runs away while the file is open. Returns `None` if the mirror is running.
    pub(super) fn lock(&self) -> Result<Option<File>, CliError> {
        let path = self.directory.join(LOCK);
        let file = File::create(&path).map_err(|error| cannot_write(&path, &error))?;
        match file.try_lock() {
            Ok(()) => Ok(Some(file)),
            Err(TryLockError::WouldBlock) => Ok(None),
            Err(TryLockError::Error(error)) => Err(cannot_write(&path, &error)),
        }
    }

    pub(super) fn delete(&self) -> Result<(), CliError> {
        fs::remove_dir_all(&self.directory).map_err(|error| cannot_write(&self.directory, &error))
    }
}

fn read<T: DeserializeOwned>(path: &Path) -> Result<T, CliError> {
    let parse = || Ok(serde_json::from_str(&text::read_file(path)?)?);
    parse().map_err(|error| unreadable(path, &error))
}

fn write(path: &Path, value: &impl Serialize) -> Result<(), CliError> {
    let save = || write_whole(path, &(serde_json::to_string_pretty(value)? + "\n"), 0o600);
    save().map_err(|error| cannot_write(path, &error))
}

fn unreadable(path: &Path, error: &io::Error) -> CliError {
    CliError::Local(format!("cannot read {}: {error}", path.display()))
}

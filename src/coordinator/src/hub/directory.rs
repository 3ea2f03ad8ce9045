//! The directory of a hub: the folder of a cluster, and the choices of its operator.
//!
//! The service owns only the replica's folder. So an attacker who takes over the service gets neither the kit nor the key of the CA.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::{env, io};

use serde::{Deserialize, Serialize};
use zephyrfs_cli::cluster::{ClusterFolder, Host};
use zephyrfs_cli::exit::CliError;
use zephyrfs_hub::{CertificateFolder, CertificateSource};
use zephyrfs_runtime::UtcTime;
use zephyrfs_runtime::text;
use zephyrfs_server::systemd::{is_root, write_if_changed};

use super::local;
use crate::config::{Config, ConfigArgs};
use crate::tools::load_settings;

pub(super) const SYSTEM_DIRECTORY: &str = "/var/lib/zephyrfs-hub";
const SETTINGS: &str = "hub.json";
/// Exists until the operator has seen the kit.
const UNSEEN_KIT: &str = "ca/kit-not-shown";
/// Exists in the replica's folder until the first start of a new hub. Without it, missing data means a loss.
const NEW: &str = "may-start-empty";

/// The choices that outlast the command.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Settings {
    pub(super) host: Host,
    pub(super) certificate: CertificateSource,
}

pub(super) struct HubDirectory {
    pub(super) path: PathBuf,
    pub(super) cluster: ClusterFolder,
}

fn cannot_use(path: &Path, error: &io::Error) -> CliError {
    let advice = if error.kind() == io::ErrorKind::PermissionDenied {
        "; use sudo, or choose another --dir"
    } else {
        ""
    };
    local(format_args!("cannot use {}: {error}{advice}", path.display()))
}

impl HubDirectory {
    pub(super) fn at(chosen: Option<&Path>) -> Result<Self, CliError> {
        let path = match (chosen, env::home_dir()) {
            (Some(chosen), _) => std::path::absolute(chosen).map_err(local)?,
            (None, Some(home)) if !is_root() => home.join(".local/share/zephyrfs-hub"),
            (None, _) => SYSTEM_DIRECTORY.into(),
        };
        Ok(Self {
            cluster: ClusterFolder::at(path.clone()),
            path,
        })
    }

    /// Returns `None` if there is no hub yet.
    pub(super) fn settings(&self) -> Result<Option<Settings>, CliError> {
        let path = self.path.join(SETTINGS);
        let read = || -> io::Result<Settings> { Ok(serde_json::from_str(&text::read_file(&path)?)?) };
        match read() {
            Ok(settings) => Ok(Some(settings)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(cannot_use(&path, &error)),
        }
    }

    pub(super) fn existing_settings(&self) -> Result<Settings, CliError> {
        self.settings()?.ok_or_else(|| {
            local(format_args!(
                "there is no hub in {}; use sudo or --dir if it is elsewhere",
                self.path.display()
            ))
        })
    }

    /// Returns true if they differ from the earlier ones.
    pub(super) fn save(&self, settings: &Settings) -> Result<bool, CliError> {
        let content = serde_json::to_string_pretty(settings).map_err(local)? + "\n";
        let has_changed = write_if_changed(&self.path.join(SETTINGS), content, 0o644).map_err(local)?;
        // The service must reach its folder. All folders here are private.
        fs::set_permissions(&self.path, Permissions::from_mode(0o755))
            .map_err(|error| cannot_use(&self.path, &error))?;
        Ok(has_changed)
    }

    /// Returns what is in it, except for the folders of the file system and of earlier hubs.
    fn entries(&self) -> Result<Vec<fs::DirEntry>, CliError> {
        let listed = match fs::read_dir(&self.path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            listed => listed.and_then(Iterator::collect::<io::Result<Vec<_>>>),
        };
        let mut entries = listed.map_err(|error| cannot_use(&self.path, &error))?;
        entries.retain(|entry| {
            let name = entry.file_name();
            name != "lost+found" && !name.to_string_lossy().starts_with("before-")
        });
        Ok(entries)
    }

    pub(super) fn require_empty(&self) -> Result<(), CliError> {
        if self.entries()?.is_empty() {
            return Ok(());
        }
        Err(CliError::Rejected(format!(
            "{} is not empty, and has no {SETTINGS}; choose another --dir",
            self.path.display()
        )))
    }

    /// Moves everything into a subfolder, and returns that. The directory itself may be a mount point.
    pub(super) fn move_aside(&self) -> Result<PathBuf, CliError> {
        let now = UtcTime::now().rfc3339_millis();
        let aside = self.path.join(format!("before-{now}"));
        let mut entries = self.entries()?;
        // While the settings are here, the command can be repeated.
        entries.sort_by_key(|entry| entry.file_name() == SETTINGS);
        fs::create_dir(&aside).map_err(|error| cannot_use(&aside, &error))?;
        for entry in entries {
            fs::rename(entry.path(), aside.join(entry.file_name()))
                .map_err(|error| cannot_use(&entry.path(), &error))?;
        }
        Ok(aside)
    }

    pub(super) fn replica(&self, hub: &Host) -> PathBuf {
        self.path.join(&hub.name)
    }

    pub(super) fn certificate(&self, hub: &Host) -> CertificateFolder {
        CertificateFolder(self.replica(hub))
    }

    pub(super) fn config_args(&self, hub: &Host) -> ConfigArgs {
        ConfigArgs {
            file: Some(self.replica(hub).join("config.yaml")),
            ..ConfigArgs::default()
        }
    }

    /// Makes the replica's folder the working directory, because the paths in its configuration are relative.
    pub(super) fn enter(&self, hub: &Host) -> Result<(), CliError> {
        let replica = self.replica(hub);
        env::set_current_dir(&replica).map_err(|error| cannot_use(&replica, &error))
    }

    pub(super) fn data(&self, hub: &Host) -> Result<Data, CliError> {
        let config: Config = load_settings(&self.config_args(hub))?.config;
        let replica = self.replica(hub);
        Ok(if replica.join(config.database_path()).exists() {
            Data::Present
        } else if self.new_marker(hub).exists() {
            Data::NotNeeded
        } else if config.cluster.is_single_replica() {
            Data::Lost
        } else {
            Data::WithOtherReplicas
        })
    }

    /// Lets a hub with new keys start without data, and has its kit shown.
    pub(super) fn mark_as_new(&self, hub: &Host) -> Result<(), CliError> {
        self.cluster.write(UNSEEN_KIT, "")?;
        self.cluster.write(&format!("{}/{NEW}", hub.name), "")
    }

    pub(super) fn new_marker(&self, hub: &Host) -> PathBuf {
        self.replica(hub).join(NEW)
    }

    pub(super) fn is_kit_unseen(&self) -> bool {
        self.path.join(UNSEEN_KIT).exists()
    }

    pub(super) fn mark_kit_as_seen(&self) -> Result<(), CliError> {
        let path = self.path.join(UNSEEN_KIT);
        match fs::remove_file(&path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(cannot_use(&path, &error)),
            Ok(()) | Err(_) => Ok(()),
        }
    }

    pub(super) fn data_is_lost(&self, hub: &Host) -> CliError {
        CliError::Rejected(format!(
            "{} has the hub's keys, but not its data, so the hub does not start. If a disk is missing, mount it. \
             Otherwise bring the data back from the nodes: coordinator hub --dir {} --recover {}",
            self.replica(hub).display(),
            self.path.display(),
            self.cluster.kit_file().display()
        ))
    }
}

/// Where the state of the cluster is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Data {
    Present,
    /// The hub is new.
    NotNeeded,
    WithOtherReplicas,
    Lost,
}

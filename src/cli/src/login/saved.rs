//! Logins on disk.
//!
//! `login.json` names the endpoints and a subfolder with the credentials. Each login gets a new subfolder, so neither an
//! interrupted save nor a command that is still running can pair credentials with the endpoints of another login.

use std::fs::{self, DirBuilder, File};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::{env, io};

use serde::{Deserialize, Serialize};
use zephyrfs_client::{CredentialArgs, Endpoints, IdempotencyKey};
use zephyrfs_runtime::text;
use zephyrfs_tls::write_whole;

use super::{replicas, trust};
use crate::arguments::Target;
use crate::cert::cannot_write;
use crate::exit::CliError;

const RECORD: &str = "login.json";
/// Start of the name of a subfolder with credentials.
const CREDENTIALS: &str = "credentials-";
const CA: &str = "ca.crt";
const TOKEN: &str = "token";
const CERTIFICATE: &str = "client.crt";
const KEY: &str = "client.key";
const REPLICAS: &str = "replicas.json";

/// A cluster, and the credential with which this machine calls it.
pub struct Login {
    /// REST endpoints of the cluster.
    pub endpoints: Endpoints,
    /// Trusted CA certificates in PEM format; `None` for those of the system.
    pub ca: Option<String>,
    /// Proof of who the caller is.
    pub credential: Credential,
    /// The caller's own folder, such as `ana/`, in which relative paths begin. An operator has none.
    pub folder: Option<String>,
}

/// Proof of who the caller is. It is a secret.
pub enum Credential {
    /// A token.
    Token(String),
    /// A client certificate.
    Certificate {
        /// The certificate and its intermediate ones, in PEM format.
        certificate: String,
        /// Its private key, in PEM format.
        key: String,
    },
}

/// Content of `login.json`.
#[derive(Debug, Clone, Serialize, Deserialize)]
struct Record {
    endpoints: Vec<String>,
    /// Name of the subfolder with the credentials.
    credentials: String,
    has_ca: bool,
    has_token: bool,
    folder: Option<String>,
}

/// Returns the folder for this user's settings, or `None` if the user has no home directory.
pub(crate) fn config_directory() -> Option<PathBuf> {
    let directory = |name| {
        env::var_os(name)
            .map(PathBuf::from)
            .filter(|path| path.is_absolute())
    };
    let base = directory("XDG_CONFIG_HOME").or_else(|| Some(directory("HOME")?.join(".config")))?;
    Some(base.join("zephyrfs"))
}

/// Like [`config_directory`], for commands that write to it.
pub(crate) fn required_config_directory() -> Result<PathBuf, CliError> {
    config_directory()
        .ok_or_else(|| CliError::local("there is no place for the login; set HOME or XDG_CONFIG_HOME"))
}

impl Login {
    /// Makes this the login of the user who runs the program, in place of an earlier one. Returns its folder,
    /// `$XDG_CONFIG_HOME/zephyrfs` or `~/.config/zephyrfs`. Only that user can read it.
    ///
    /// # Errors
    /// `Local` if the user has no home directory, or a file cannot be written.
    pub fn save(&self) -> Result<PathBuf, CliError> {
        let directory = required_config_directory()?;
        self.save_in(&directory)?;
        Ok(directory)
    }

    /// Like [`Self::save`], in another folder.
    ///
    /// # Errors
    /// `Local` if a file cannot be written.
    pub fn save_in(&self, directory: &Path) -> Result<(), CliError> {
        self.write(directory)
            .map_err(|error| cannot_write(directory, &error))
    }

    fn write(&self, directory: &Path) -> io::Result<()> {
        let record = Record {
            endpoints: self.endpoints.urls().collect(),
            credentials: format!("{CREDENTIALS}{}", IdempotencyKey::random()),
            has_ca: self.ca.is_some(),
            has_token: matches!(self.credential, Credential::Token(_)),
            folder: self.folder.clone(),
        };
        let mut files = match &self.credential {
            Credential::Token(token) => vec![(TOKEN, token)],
            Credential::Certificate { certificate, key } => vec![(CERTIFICATE, certificate), (KEY, key)],
        };
        files.extend(self.ca.iter().map(|ca| (CA, ca)));

        DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
        let lock = File::open(directory)?;
        lock.lock()?;
        let credentials = directory.join(&record.credentials);
        DirBuilder::new().mode(0o700).create(&credentials)?;
        for (name, content) in files {
            write_whole(&credentials.join(name), content, 0o600)?;
        }
        let content = serde_json::to_string_pretty(&record)? + "\n";
        write_whole(&directory.join(RECORD), &content, 0o600)?;
        remove_credentials(directory, Some(&credentials))
    }
}

fn remove_credentials(directory: &Path, except: Option<&Path>) -> io::Result<()> {
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        let path = entry.path();
        if entry.file_name().to_string_lossy().starts_with(CREDENTIALS) && Some(path.as_path()) != except {
            fs::remove_dir_all(path)?;
        }
    }
    Ok(())
}

/// A [`Login`] that was saved.
#[derive(Debug, Clone)]
pub(crate) struct SavedLogin {
    directory: PathBuf,
    record: Record,
}

impl SavedLogin {
    /// Returns the login of the user who runs the program.
    pub(crate) fn of_user() -> Result<Option<Self>, CliError> {
        config_directory().map_or(Ok(None), |directory| Self::in_directory(&directory))
    }

    pub(crate) fn in_directory(directory: &Path) -> Result<Option<Self>, CliError> {
        // After `su` or in a service, HOME may be another user's folder, which this one cannot enter.
        if !directory.join(RECORD).exists() {
            return Ok(None);
        }
        let content =
            text::read_file(&directory.join(RECORD)).map_err(|error| unusable(directory, &error))?;
        Ok(Some(Self {
            directory: directory.to_owned(),
            record: serde_json::from_str(&content).map_err(|error| unusable(directory, &error))?,
        }))
    }

    /// Returns the path of a file in the subfolder with the credentials.
    fn file(&self, name: &str) -> PathBuf {
        self.directory.join(&self.record.credentials).join(name)
    }

    fn ca_file(&self) -> Option<PathBuf> {
        self.record.has_ca.then(|| self.file(CA))
    }

    /// Returns the endpoints of the sign-in, without the replicas that were learned since.
    pub(crate) fn given_endpoints(&self) -> Result<Endpoints, CliError> {
        let parsed = self.record.endpoints.join(",").parse::<Endpoints>();
        parsed.map_err(|error| unusable(&self.directory, &error))
    }

    fn endpoints(&self) -> Result<Endpoints, CliError> {
        replicas::with_learned(&self.given_endpoints()?, &self.file(REPLICAS))
            .map_err(|error| unusable(&self.directory, &error))
    }

    pub(crate) fn target(&self) -> Result<Target, CliError> {
        let has_token = self.record.has_token;
        Ok(Target {
            endpoint: self.endpoints()?,
            credentials: CredentialArgs {
                ca_file: self.ca_file(),
                cert_file: (!has_token).then(|| self.file(CERTIFICATE)),
                key_file: (!has_token).then(|| self.file(KEY)),
                token_file: has_token.then(|| self.file(TOKEN)),
            },
            folder: self.record.folder.clone(),
            login: Some(self.clone()),
        })
    }

    /// Learns of new and of retired CAs, and of the current replicas.
    ///
    /// # Errors
    /// `Unavailable` if no replica answers; `Local` if a file cannot be used.
    pub(crate) async fn follow_cluster(&self) -> Result<(), CliError> {
        if let Some(file) = self.ca_file() {
            trust::follow(&self.endpoints()?, &file).await?;
        }
        self.learn_replicas().await
    }

    pub(super) async fn learn_replicas(&self) -> Result<(), CliError> {
        let given = self.given_endpoints()?;
        replicas::learn(&given, self.ca_file().as_deref(), &self.file(REPLICAS)).await
    }

    pub(crate) const fn has_certificate(&self) -> bool {
        !self.record.has_token
    }

    pub(crate) fn token(&self) -> Result<String, CliError> {
        text::read_file(&self.file(TOKEN)).map_err(|error| unusable(&self.directory, &error))
    }

    pub(crate) fn delete(&self) -> Result<(), CliError> {
        fs::remove_file(self.directory.join(RECORD))
            .and_then(|()| remove_credentials(&self.directory, None))
            .map_err(|error| cannot_write(&self.directory, &error))
    }
}

fn unusable(directory: &Path, reason: &dyn std::fmt::Display) -> CliError {
    CliError::Local(format!(
        "cannot use the saved login {}: {reason}; sign in again, or delete the file",
        directory.join(RECORD).display()
    ))
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::PermissionsExt as _;

    use super::{Credential, Login, SavedLogin};

    #[test]
    fn new_login_is_private_and_never_reuses_the_files_of_the_old_one() {
        let directory = tempfile::tempdir().unwrap();
        let save = |endpoint: &str, token: &str| {
            let login = Login {
                endpoints: endpoint.parse().unwrap(),
                ca: None,
                credential: Credential::Token(token.to_owned()),
                folder: None,
            };
            login.save_in(directory.path()).unwrap();
            let saved = SavedLogin::in_directory(directory.path()).unwrap();
            saved.unwrap().target().unwrap()
        };
        let old = save("https://old.example", "first");
        let new = save("https://new.example", "second");

        assert!(!old.credentials.token_file.unwrap().exists());
        assert_eq!(new.endpoint, "https://new.example".parse().unwrap());
        let token = new.credentials.token_file.unwrap();
        assert_eq!(fs::read_to_string(&token).unwrap(), "second");
        assert_eq!(token.metadata().unwrap().permissions().mode() & 0o077, 0);
    }
}

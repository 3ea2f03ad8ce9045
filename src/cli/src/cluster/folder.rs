//! The folder of `coordinator cluster init`. Its subfolder `ca` has everything from which the others can be written again.

use std::fs::DirBuilder;
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, lchown};
use std::path::{Path, PathBuf};

use clap::Args;
use zephyrfs_client::{CredentialArgs, EncryptionKey, read_key};
use zephyrfs_runtime::text;
use zephyrfs_server::systemd::is_root;
use zephyrfs_tls::joined::NodeAuthority;
use zephyrfs_tls::{GATEWAY_CREDENTIAL, Issued, REPLICA, Request, Role, write_whole};

use super::layout::{Host, Layout};
use crate::cert::{Issuer, cannot_write};
use crate::exit::CliError;
use crate::output::Output;

pub(super) const LAYOUT: &str = "ca/cluster.json";
pub(super) const RECOVERY_KEY: &str = "ca/recovery.key";
pub(super) const OPERATOR: &str = "operator";
/// Name of the certificate with which gateways get the keys of public files. They look for it beside their `ca.crt`.
pub(super) const GATEWAY: &str = "gateway-credential";
const ENVIRONMENT: &str = "operator/env";
/// Files of `ca` that every replica needs.
const SHARED: [&str; 4] = ["ca.crt", "node-ca.crt", "node-ca.key", "recovery.key"];

/// The folder of a secure cluster.
#[derive(Debug, Args)]
pub struct ClusterFolder {
    /// Folder of `coordinator cluster init`, which contains `ca`
    #[arg(long, value_name = "DIRECTORY", default_value = "cluster")]
    pub(super) dir: PathBuf,
}

pub(super) fn local(error: impl std::fmt::Display) -> CliError {
    CliError::Local(error.to_string())
}

pub(super) fn read_text(path: &Path) -> Result<String, CliError> {
    text::read_file(path).map_err(|error| local(format_args!("cannot read {}: {error}", path.display())))
}

/// Root writes into the folder of a hub, whose service must be able to read the new file.
fn give_to_owner_of_folder(path: &Path) -> io::Result<()> {
    if !is_root() {
        return Ok(());
    }
    let folder = std::path::absolute(path)?.with_file_name("").metadata()?;
    if folder.uid() == path.symlink_metadata()?.uid() {
        return Ok(());
    }
    lchown(path, Some(folder.uid()), Some(folder.gid()))
}

impl ClusterFolder {
    /// Returns the path of a file or folder in it.
    pub fn path(&self, name: &str) -> PathBuf {
        self.dir.join(name)
    }

    /// Returns that path for a message.
    pub fn shown(&self, name: &str) -> String {
        self.path(name).display().to_string()
    }

    pub(super) fn has(&self, name: &str) -> bool {
        self.path(name).exists()
    }

    pub(super) fn read(&self, name: &str) -> Result<String, CliError> {
        read_text(&self.path(name))
    }

    /// Replaces a file, and creates its folder. Keys get a private mode.
    ///
    /// # Errors
    /// `Local` if it cannot be written.
    pub fn write(&self, name: &str, content: &str) -> Result<(), CliError> {
        let path = self.path(name);
        let mode = if path
            .extension()
            .is_some_and(|extension| extension == "key" || extension == "pem")
        {
            0o600
        } else {
            0o644
        };
        DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(path.with_file_name(""))
            .and_then(|()| write_whole(&path, content, mode))
            .and_then(|()| give_to_owner_of_folder(&path))
            .map_err(|error| cannot_write(&path, &error))
    }

    pub(super) fn write_pair(&self, name: &str, issued: &Issued) -> Result<(), CliError> {
        self.write(&format!("{name}.key"), &issued.key)?;
        self.write(&format!("{name}.crt"), &issued.certificate)
    }

    pub(super) fn copy(&self, file: &str, to: &str) -> Result<(), CliError> {
        self.write(&format!("{to}/{file}"), &self.read(&format!("ca/{file}"))?)
    }

    pub(super) fn create_recovery_key(&self) -> Result<(), CliError> {
        self.write(RECOVERY_KEY, &(EncryptionKey::generate().map_err(local)? + "\n"))
    }

    pub(super) fn require_ca(&self) -> Result<(), CliError> {
        if self.has("ca/ca.key") {
            return Ok(());
        }
        Err(CliError::Rejected(format!(
            "there is no {}; point --dir to the folder that contains the folder `ca` of `coordinator cluster init`",
            self.shown("ca/ca.key")
        )))
    }

    /// Checks that `ca` is complete, and returns the replicas that it lists.
    ///
    /// # Errors
    /// `Rejected` if a file is missing; `Local` if one cannot be used.
    pub fn layout(&self) -> Result<Layout, CliError> {
        self.require_ca()?;
        if let Some(missing) = ["ca/node-ca.key", RECOVERY_KEY, LAYOUT]
            .into_iter()
            .find(|name| !self.has(name))
        {
            return Err(CliError::Rejected(format!(
                "there is no {}; for a cluster from before 0.19, run `coordinator cluster complete` first",
                self.shown(missing)
            )));
        }
        NodeAuthority::load(&self.path("ca/node-ca.crt"), &self.path("ca/node-ca.key"), &[])
            .map_err(local)?;
        read_key(&self.path(RECOVERY_KEY)).map_err(local)?;
        serde_json::from_str(&self.read(LAYOUT)?)
            .map_err(|error| local(format_args!("cannot read {}: {error}", self.shown(LAYOUT))))
    }

    /// Copies what a recovery needs of `ca` into another directory, and returns that as a folder.
    ///
    /// # Errors
    /// `Local` if a file cannot be used.
    pub fn copy_to(&self, directory: &Path) -> Result<Self, CliError> {
        let copy = Self {
            dir: std::path::absolute(directory).map_err(local)?,
        };
        if let Some(kit) = self.kit()? {
            // After a disaster, the operator of a hub has nothing else.
            return copy.derive_keys(&kit).map(|()| copy);
        }
        for file in SHARED.into_iter().chain(["ca.key"]) {
            let name = format!("ca/{file}");
            copy.write(&name, &self.read(&name)?)?;
        }
        Ok(copy)
    }

    /// Issues a certificate for the operator, and returns the options that use it.
    ///
    /// # Errors
    /// `Local` if a file cannot be used.
    pub fn operator_credentials(&self) -> Result<CredentialArgs, CliError> {
        self.write_operator_keys()?;
        let file = |name: &str| Some(self.path(OPERATOR).join(name));
        Ok(CredentialArgs {
            ca_file: file("ca.crt"),
            cert_file: file("operator.crt"),
            key_file: file("operator.key"),
            token_file: None,
        })
    }

    pub(super) fn write_layout(&self, layout: &Layout) -> Result<(), CliError> {
        self.write(
            LAYOUT,
            &(serde_json::to_string_pretty(layout).map_err(local)? + "\n"),
        )
    }

    /// Writes the folder of a replica, with a new certificate. An existing configuration stays.
    ///
    /// # Errors
    /// `Local` or `Rejected` if the hosts clash, or a file cannot be used.
    pub fn prepare_replica(&self, replica: &Host, layout: &Layout) -> Result<(), CliError> {
        layout.check()?;
        self.write_keys_of(replica)?;
        let config = format!("{}/config.yaml", replica.name);
        if self.has(&config) {
            Ok(())
        } else {
            self.write(&config, &layout.config(replica))
        }
    }

    pub(super) fn write_keys_of(&self, Host { name, host, .. }: &Host) -> Result<(), CliError> {
        self.issue(name, REPLICA, &[host, name, "localhost", "127.0.0.1", "::1"])?;
        self.copy_gateway_credential(name)?;
        SHARED.iter().try_for_each(|file| self.copy(file, name))
    }

    pub(super) fn create_gateway_credential(&self) -> Result<(), CliError> {
        let request = Request::new(GATEWAY, GATEWAY_CREDENTIAL, Vec::new());
        let issued = Issuer::in_directory(&self.path("ca"))?
            .issue(&request)
            .map_err(local)?;
        self.write_pair(&format!("ca/{GATEWAY}"), &issued)
    }

    /// Creates the credential first if `ca` has none.
    pub(super) fn copy_gateway_credential(&self, to: &str) -> Result<(), CliError> {
        let files = [format!("{GATEWAY}.key"), format!("{GATEWAY}.crt")];
        if !files.iter().all(|file| self.has(&format!("ca/{file}"))) {
            self.create_gateway_credential()?;
        }
        files.iter().try_for_each(|file| self.copy(file, to))
    }

    pub(super) fn write_operator_keys(&self) -> Result<(), CliError> {
        self.issue(OPERATOR, Role::Operator.as_str(), &[])?;
        self.copy_gateway_credential(OPERATOR)?;
        self.copy("ca.crt", OPERATOR)
    }

    /// A further certificate with the same name keeps the hosts that an operator has added.
    fn issue(&self, name: &str, role: &str, hosts: &[&str]) -> Result<(), CliError> {
        let beside_ca = format!("ca/{name}.crt");
        let hosts = hosts.iter().map(|host| host.trim_matches(['[', ']']).to_owned());
        let mut request = Request::new(name, role, hosts.collect());
        if self.has(&beside_ca) {
            let earlier = Request::renewing(&self.path(&beside_ca)).map_err(local)?;
            if earlier.role != role {
                return Err(CliError::Rejected(format!(
                    "{} has another role; move it away",
                    self.shown(&beside_ca)
                )));
            }
            request.hosts.extend(earlier.hosts);
        }
        request.hosts.sort();
        request.hosts.dedup();
        let issued = Issuer::in_directory(&self.path("ca"))?
            .issue(&request)
            .map_err(local)?;
        self.write_pair(&format!("{name}/{name}"), &issued)?;
        // `cert --replace` takes the role and the hosts from this copy, and leaves a key there that must keep matching it.
        if self.has(&format!("ca/{name}.key")) {
            self.write_pair(&format!("ca/{name}"), &issued)
        } else {
            self.write(&beside_ca, &issued.certificate)
        }
    }

    /// Records a change of the replicas, also in their configurations and for the operator, whose folder is created if it is missing.
    ///
    /// # Errors
    /// `Local` if a file cannot be used.
    pub fn change_layout(
        &self,
        earlier: &Layout,
        layout: &Layout,
        output: &mut Output<'_>,
    ) -> Result<(), CliError> {
        layout.check()?;
        for replica in &layout.hosts {
            let name = format!("{}/config.yaml", replica.name);
            let config = if self.has(&name) {
                layout.updated_config(&self.read(&name)?, earlier)
            } else {
                layout.config(replica)
            };
            if !layout.is_named_in(&config) {
                output.note(&format!(
                    "{} was edited; check its cluster.replicas and cluster.peers yourself",
                    self.shown(&name)
                ));
            }
            self.write(&name, &config)?;
        }
        if self.has(ENVIRONMENT) {
            self.write(
                ENVIRONMENT,
                &layout.updated_environment(&self.read(ENVIRONMENT)?, earlier),
            )?;
        } else {
            self.write_operator_keys()?;
            let folder = std::path::absolute(self.path(OPERATOR)).map_err(local)?;
            self.write(ENVIRONMENT, &layout.environment(&folder))?;
        }
        self.write_layout(layout)
    }

    /// Returns the instructions to start these replicas.
    pub fn start_steps(&self, replicas: &[Host]) -> String {
        let step = |Host { name, host, .. }: &Host| {
            format!(
                "Copy {} to {host}, and run `coordinator` in it.\n",
                self.shown(name)
            )
        };
        let steps: String = replicas.iter().map(step).collect();
        format!(
            "{steps}Then: . {} && coordinator status\n",
            self.shown(ENVIRONMENT)
        )
    }
}

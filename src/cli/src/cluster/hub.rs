//! The folder of a hub. It is that of `cluster init`, with keys that come from a kit.

use std::path::PathBuf;

use zephyrfs_client::Endpoints;

use super::folder::{ClusterFolder, LAYOUT, OPERATOR, RECOVERY_KEY, local};
use super::kit::Kit;
use super::layout::{Host, Layout};
use crate::exit::CliError;
use crate::login::{Credential, Login};
use crate::output::Output;

const KIT: &str = "ca/kit.key";

/// Name of the key for links and S3 keys, in the hub's own folder.
pub const GATEWAY_KEY: &str = "shared.key";

impl ClusterFolder {
    /// Returns the folder at a path, which need not exist yet.
    pub const fn at(dir: PathBuf) -> Self {
        Self { dir }
    }

    /// Returns true if [`Self::create_hub`] has finished.
    pub fn is_complete(&self) -> bool {
        self.has(LAYOUT)
    }

    /// Returns the kit; `None` if this is not the folder of a hub.
    ///
    /// # Errors
    /// `Local` if its file cannot be used.
    pub fn kit(&self) -> Result<Option<Kit>, CliError> {
        if !self.has(KIT) {
            return Ok(None);
        }
        let kit = self.read(KIT)?.parse::<Kit>();
        let kit = kit.map_err(|error| local(format_args!("cannot read {}: {error}", self.shown(KIT))))?;
        if self.has("ca/ca.key") && self.read("ca/ca.key")? != kit.main_ca().map_err(local)?.key {
            return Err(local(format_args!(
                "{} is not from the kit in {}, so a recovery would fail; if `cluster replace-ca` was interrupted, move the files in {} back",
                self.shown("ca/ca.key"),
                self.shown(KIT),
                self.shown("ca/previous")
            )));
        }
        Ok(Some(kit))
    }

    /// Returns the file in which a hub keeps its kit.
    pub fn kit_file(&self) -> PathBuf {
        self.path(KIT)
    }

    pub(super) fn write_kit(&self, kit: &Kit) -> Result<(), CliError> {
        self.write(KIT, &(kit.reveal() + "\n"))
    }

    /// Writes the keys, the hub's own folder and that of the operator. `others` are further replicas that run already.
    ///
    /// # Errors
    /// `Local` if a file cannot be written.
    pub fn create_hub(
        &self,
        hub: &Host,
        others: &[Host],
        kit: &Kit,
        output: &mut Output<'_>,
    ) -> Result<(), CliError> {
        let layout = Layout {
            hosts: std::iter::once(hub).chain(others).cloned().collect(),
            postgres: false,
        };
        self.write_kit(kit)?;
        self.write_pair("ca/ca", &kit.main_ca().map_err(local)?)?;
        self.write_pair("ca/node-ca", &kit.node_ca().map_err(local)?)?;
        self.write(RECOVERY_KEY, &(kit.recovery_key().expose_text() + "\n"))?;
        self.create_gateway_credential()?;
        let gateway_key = kit.gateway_key().expose_text() + "\n";
        self.write(&format!("{}/{GATEWAY_KEY}", hub.name), &gateway_key)?;
        self.prepare_replica(hub, &layout)?;
        self.change_layout(&layout, &layout, output)
    }

    /// Returns the operator's credentials for a hub on this machine.
    ///
    /// # Errors
    /// `Local` if a file cannot be read.
    pub fn operator_login(&self, hub: &Host) -> Result<Login, CliError> {
        let read = |name: &str| self.read(&format!("{OPERATOR}/{name}"));
        // The public name may lead elsewhere from here, or nowhere while DNS is down.
        let endpoints = format!("https://localhost:{}", hub.grpc_port()).parse::<Endpoints>();
        Ok(Login {
            endpoints: endpoints.map_err(local)?,
            ca: Some(read("ca.crt")?),
            folder: None,
            credential: Credential::Certificate {
                certificate: read("operator.crt")?,
                key: read("operator.key")?,
            },
        })
    }
}

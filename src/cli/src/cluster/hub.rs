//! The folder of a hub. It is that of `cluster init`, with keys that come from a kit.

use std::path::PathBuf;

use zephyrfs_client::Endpoints;

use super::folder::{ClusterFolder, LAYOUT, OPERATOR, RECOVERY_KEY, local};
use super::kit::Kit;
use super::layout::{Host, Layout};
use crate::exit::CliError;
use crate::login::{Credential, Login, SavedLogin};
use crate::output::Output;

const KIT: &str = "ca/kit.key";

/// Name of the key for links and S3 keys, in the hub's own folder.
pub const GATEWAY_KEY: &str = "shared.key";

/// The public name may lead elsewhere from here, or nowhere while DNS is down.
fn local_url(hub: &Host) -> String {
    format!("https://localhost:{}", hub.grpc_port())
}

/// Returns true if this is the login of an operator for the port of a hub on this machine.
fn is_login_for(login: &SavedLogin, hub: &Host) -> bool {
    let endpoints = local_url(hub).parse::<Endpoints>();
    let is_same = |given: Endpoints| endpoints.is_ok_and(|endpoints| endpoints == given);
    login.has_certificate() && login.given_endpoints().is_ok_and(is_same)
}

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

    /// Signs this account in as the hub's operator, unless it has another login. `earlier` is a hub that this one replaces.
    ///
    /// # Errors
    /// `Local` if a file cannot be read or written.
    pub fn sign_operator_in(
        &self,
        hub: &Host,
        earlier: Option<&Host>,
        output: &mut Output<'_>,
    ) -> Result<(), CliError> {
        let is_own = |login: SavedLogin| {
            is_login_for(&login, hub) || earlier.is_some_and(|earlier| is_login_for(&login, earlier))
        };
        // A login that cannot be read may still hold the only copy of a credential.
        if SavedLogin::of_user().is_ok_and(|saved| saved.is_none_or(is_own)) {
            return self.operator_login(hub)?.save().map(drop);
        }
        output.note(&format!(
            "this account has another login, which stays, so commands do not act as this hub's operator. \
             To change that, run `coordinator logout`, and start the hub again. Or add these options to each command: \
             --endpoint {0} --ca-file {1}/ca.crt --cert-file {1}/operator.crt --key-file {1}/operator.key",
            local_url(hub),
            self.dir.join(OPERATOR).display()
        ));
        Ok(())
    }

    /// Returns the operator's credentials for a hub on this machine.
    ///
    /// # Errors
    /// `Local` if a file cannot be read.
    pub fn operator_login(&self, hub: &Host) -> Result<Login, CliError> {
        let read = |name: &str| self.read(&format!("{OPERATOR}/{name}"));
        Ok(Login {
            endpoints: local_url(hub).parse::<Endpoints>().map_err(local)?,
            ca: Some(read("ca.crt")?),
            folder: None,
            credential: Credential::Certificate {
                certificate: read("operator.crt")?,
                key: read("operator.key")?,
            },
        })
    }
}

//! The folder of a hub. It is that of `cluster init`, with keys that come from a kit.

use std::path::PathBuf;

use zephyrfs_client::{Endpoints, read_key};
use zephyrfs_tls::succession::{is_signed_by, key_id};
use zephyrfs_tls::{from_pem, to_pem};

use super::folder::{ClusterFolder, LAYOUT, OPERATOR, RECOVERY_KEY, local};
use super::kit::Kit;
use super::layout::{Host, Layout};
use crate::cert::ENDORSEMENTS;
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

    /// Writes the keys of `ca` from a kit.
    ///
    /// # Errors
    /// `Local` if a file cannot be written.
    pub fn derive_keys(&self, kit: &Kit) -> Result<(), CliError> {
        self.write_kit(kit)?;
        self.write_pair("ca/ca", &kit.main_ca().map_err(local)?)?;
        self.write_pair("ca/node-ca", &kit.node_ca().map_err(local)?)?;
        self.write(RECOVERY_KEY, &(kit.recovery_key().expose_text() + "\n"))
    }

    /// Returns the files of a hub with another recovery key than that of its kit.
    pub fn foreign_recovery_keys(&self, hub: &Host, kit: &Kit) -> Vec<String> {
        let is_foreign =
            |name: &String| read_key(&self.path(name)).is_ok_and(|key| key.id() != kit.recovery_key().id());
        let files = [RECOVERY_KEY.to_owned(), format!("{}/recovery.key", hub.name)];
        files.into_iter().filter(is_foreign).collect()
    }

    /// Puts the kit's recovery key back, if it was replaced. Returns true if so.
    ///
    /// # Errors
    /// `Local` if a file cannot be used.
    pub fn restore_recovery_key(&self, hub: &Host, output: &mut Output<'_>) -> Result<bool, CliError> {
        // `--show-kit` reports a kit that cannot be read. The hub runs without it.
        let Ok(Some(kit)) = self.kit() else {
            return Ok(false);
        };
        let files = self.foreign_recovery_keys(hub, &kit);
        for name in &files {
            let foreign = read_key(&self.path(name)).map_err(local)?;
            let aside = format!("ca/recovery-{}.key", foreign.id());
            self.write(&aside, &(foreign.expose_text() + "\n"))?;
            self.write(name, &(kit.recovery_key().expose_text() + "\n"))?;
            output.note(&format!(
                "{} was not the key of the recovery kit, so the kit would have recovered nothing. It is that key again; \
                 the other one is in {}",
                self.shown(name),
                self.shown(&aside)
            ));
        }
        Ok(!files.is_empty())
    }

    /// Makes a recovered hub show how its earlier CAs vouch for the current one, for the logins that know only those.
    /// `served` has the certificates that the lost hub has sent.
    ///
    /// # Errors
    /// `Local` if a file cannot be used.
    pub fn restore_endorsements(&self, hub: &Host, mut served: Vec<Vec<u8>>) -> Result<(), CliError> {
        served.retain(|certificate| !is_signed_by(certificate, certificate));
        let current = key_id(
            &from_pem(&self.read("ca/ca.crt")?)
                .into_iter()
                .next()
                .unwrap_or_default(),
        );
        let mut next = served.iter().position(|other| key_id(other) == current);
        let mut chain = String::new();
        while let Some(endorsement) = next.map(|position| served.remove(position)) {
            chain += &to_pem(&endorsement);
            next = served.iter().position(|other| is_signed_by(&endorsement, other));
        }
        if chain.is_empty() {
            return Ok(());
        }
        self.write(&format!("ca/{ENDORSEMENTS}.crt"), &chain)?;
        self.write_keys_of(hub)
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
        self.derive_keys(kit)?;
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
            match self.operator_login(hub)?.save() {
                // A hub must start on a full disk.
                Err(error) if SavedLogin::of_user().is_ok_and(|saved| saved.is_some()) => {
                    output.note(&format!("the operator's earlier login stays: {error}"));
                }
                saved => drop(saved?),
            }
            return Ok(());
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

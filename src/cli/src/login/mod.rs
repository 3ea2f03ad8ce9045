//! `coordinator login` and `logout`. Commands use the login if neither their options nor the environment name an endpoint or
//! credentials.

mod link;
mod replicas;
mod saved;
mod trust;

use std::io::{self, IsTerminal as _, Write as _};
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use zephyrfs_client::{Access, Api, Client, ClientError, ClientFiles, StatusCode};
use zephyrfs_proto::rest::{CreateCredentialRequest, CredentialKind};

use crate::arguments::USER_AGENT;
use crate::display;
use crate::exit::CliError;
use crate::mirror;
use crate::output::Output;

use link::Link;
pub use saved::{Credential, Login};
pub(crate) use saved::{SavedLogin, config_directory, required_config_directory};

const TIMEOUT: Duration = Duration::from_secs(10);
const PROTOCOL: &str = "http/1.1";

/// Sign in with a link, so that later commands need no endpoint and no credentials
///
/// This machine gets a credential of its own, which can be revoked alone. It is saved in ~/.config/zephyrfs.
#[derive(Args)]
pub(crate) struct LoginCommand {
    /// Your sign-in link, in quotes [default: a line from standard input, which other users of this machine cannot see]
    link: Option<String>,
}

impl LoginCommand {
    pub(crate) async fn run(self, output: &mut Output<'_>) -> Result<(), CliError> {
        let link: Link = self.link.map_or_else(ask_for_link, Ok)?.parse()?;
        required_config_directory()?;
        // Signing in again is the remedy for a login that cannot be read.
        let earlier = SavedLogin::of_user().ok().flatten();
        if earlier.as_ref().is_some_and(SavedLogin::has_certificate) {
            return Err(CliError::Rejected(
                "this account is signed in as an operator, and stays so; sign in from another account, such as without sudo"
                    .to_owned(),
            ));
        }
        let earlier = earlier.and_then(|login| api_of(&login).ok());

        let is_cut = link.ca_key_id.is_none();
        let (login, greeting) = exchange(link).await.inspect_err(|error| {
            if is_cut && !matches!(error, CliError::Rejected(_)) {
                output.note("the link names no CA; put it in quotes, because the shell cuts it at `&`");
            }
        })?;
        login.save()?;
        if let Some(saved) = SavedLogin::of_user()?
            && let Err(error) = saved.learn_replicas().await
        {
            output.note(&format!("cannot save the other replicas of the cluster: {error}"));
        }
        if let Some(api) = earlier {
            revoke_or_warn(&api, output).await;
        }
        output.text(&(display::escaped(&greeting) + "\n"))
    }
}

fn ask_for_link() -> Result<String, CliError> {
    if io::stdin().is_terminal() {
        write!(io::stderr(), "Paste your sign-in link: ")?;
    }
    let mut line = String::new();
    io::stdin()
        .read_line(&mut line)
        .map_err(|error| CliError::Local(format!("cannot read the link: {error}")))?;
    Ok(line)
}

/// Returns a login with a new credential for this machine, and the message for the user.
async fn exchange(link: Link) -> Result<(Login, String), CliError> {
    let ca = match &link.ca_key_id {
        Some(key_id) => Some(trust::find(&link.endpoints, key_id).await?),
        None => None,
    };
    let ca_file = tempfile::NamedTempFile::new().map_err(CliError::local)?;
    std::fs::write(&ca_file, ca.as_deref().unwrap_or_default()).map_err(CliError::local)?;
    let files = ClientFiles {
        ca: ca.is_some().then(|| ca_file.path().to_owned()),
        identity: None,
    };
    let token = link.token.parse().map_err(CliError::local)?;
    let access = Access::new(&files, Some(token)).map_err(CliError::local)?;
    let client = Client::with_access(link.endpoints.clone(), USER_AGENT, access);
    let api = Api::new(Arc::new(client), TIMEOUT);

    let caller = match api.caller().await {
        Err(error) if is_revoked(&error) => {
            return Err(CliError::Rejected(
                "the link is incomplete, or no longer valid; ask the operator for a new one".to_owned(),
            ));
        }
        caller => caller?,
    };
    let mut login = Login {
        endpoints: link.endpoints,
        ca,
        credential: Credential::Token(link.token),
        folder: None,
    };
    let Some(user) = caller.user else {
        let greeting = format!(
            "Signed in as {}. The link belongs to no user, so this machine uses the link's own token.",
            caller.name
        );
        return Ok((login, greeting));
    };
    let request = CreateCredentialRequest {
        name: machine_name(),
        kind: CredentialKind::Device,
        folder: None,
    };
    login.credential = Credential::Token(api.create_credential(&request).await?.token);
    let greeting = format!(
        "Signed in as {} on {}. `coordinator file put FOLDER` stores a folder in {}",
        user.name, request.name, user.folder
    );
    login.folder = Some(user.folder);
    Ok((login, greeting))
}

/// Runs `coordinator logout`.
pub(crate) async fn logout(output: &mut Output<'_>) -> Result<(), CliError> {
    let Some(login) = SavedLogin::of_user()? else {
        return output.text("You are not signed in.\n");
    };
    end(&login, output).await?;
    if login.has_certificate() {
        output.note("on a hub, `coordinator hub` signs its operator in again");
    }
    if !mirror::all()?.is_empty() {
        output.note("your mirrors have their own credentials, and continue; see `coordinator mirror list`");
    }
    output.text("Signed out.\n")
}

/// Revokes the credential of a login, and deletes its files.
pub(crate) async fn end(login: &SavedLogin, output: &mut Output<'_>) -> Result<(), CliError> {
    match api_of(login) {
        Ok(_) if login.has_certificate() => {}
        Ok(api) => revoke_or_warn(&api, output).await,
        Err(error) => warn_of_valid_credential(&error, output),
    }
    login.delete()
}

pub(crate) fn api_of(login: &SavedLogin) -> Result<Api, CliError> {
    Ok(Api::new(Arc::new(login.target()?.connect()?), TIMEOUT))
}

/// Revokes the credential with which `api` calls, if it is that of a user. Others may share any other token.
async fn revoke_or_warn(api: &Api, output: &mut Output<'_>) {
    let revoke = async || {
        let credentials = api.credentials().await?.items;
        if let Some(own) = credentials.iter().find(|credential| credential.is_current) {
            api.revoke_credential(&own.id).await?;
        }
        Ok::<_, ClientError>(())
    };
    match revoke().await {
        Err(error) if !is_revoked(&error) => warn_of_valid_credential(&error.into(), output),
        Ok(()) | Err(_) => {}
    }
}

fn warn_of_valid_credential(error: &CliError, output: &mut Output<'_>) {
    output.note(&format!(
        "the old credential is deleted from this machine, but could not be revoked; the operator can do that: {error}"
    ));
}

fn is_revoked(error: &ClientError) -> bool {
    error.status() == Some(StatusCode::UNAUTHORIZED)
}

pub(crate) fn machine_name() -> String {
    gethostname::gethostname().to_string_lossy().into_owned()
}

//! `coordinator file put --every`: gives a mirror its credential and its timer, and runs it for the first time.

use zephyrfs_client::Endpoints;
use zephyrfs_proto::rest::{CreateCredentialRequest, CredentialKind, CredentialRecord};
use zephyrfs_runtime::text;
use zephyrfs_tls::token_id;

use super::saved::{self, Mirror, Settings};
use super::{remove, run, timer};
use crate::display::escaped;
use crate::exit::CliError;
use crate::file::transfer::{PutArgs, quoted};
use crate::login::{Credential, Login, machine_name};
use crate::session::Session;

/// Start of the name of a mirror's credential. The name of its machine follows.
const CREDENTIAL_NAME: &str = "Mirror on ";

/// Sets a mirror up, or changes the one with the same folders. `first_run` also has the confirmations that apply only once.
pub(crate) async fn set_up(
    settings: Settings,
    first_run: PutArgs,
    session: &mut Session<'_>,
) -> Result<(), CliError> {
    check_caller(&settings, session).await?;
    let earlier = find_earlier(&settings, session)?;
    let is_new = earlier.is_none();
    let mirror = match earlier {
        Some(Mirror { directory, .. }) => Mirror { directory, settings },
        None => Mirror::new(settings)?,
    };
    provide_credential(&mirror, session).await?;
    mirror.save()?;
    let lock = mirror.lock()?;
    // The first run may take days. If it is interrupted, the timer continues it.
    let schedule = timer::install(&mirror)?;

    session.switch_to(mirror.login()?.target()?)?;
    let result = run::now(&mirror, lock, first_run, session).await;
    if is_new && matches!(result, Err(CliError::Rejected(_) | CliError::Local(_))) {
        remove(&mirror, &mut session.output).await?;
        session
            .output
            .note("the first run was refused, so the mirror is not scheduled after all");
    } else {
        session.output.note(&schedule);
    }
    result
}

async fn check_caller(settings: &Settings, session: &mut Session<'_>) -> Result<(), CliError> {
    let caller = session.send(session.api().caller()).await?.read()?;
    let Some(user) = caller.user else {
        return Err(CliError::Rejected(
            "--every needs a user's login, from which the mirror gets a credential of its own; run `coordinator login` with \
             the link from `coordinator user add`"
                .to_owned(),
        ));
    };
    if settings.folder == user.folder {
        return Err(CliError::Rejected(escaped(&format!(
            "a mirror into {} would take over all your files; name a subfolder with --to",
            user.folder
        ))));
    }
    Ok(())
}

/// Returns this machine's mirror into the same folder of the same cluster.
fn find_earlier(settings: &Settings, session: &Session<'_>) -> Result<Option<Mirror>, CliError> {
    for mirror in saved::all()? {
        if mirror.settings.folder != settings.folder {
            continue;
        }
        let target = mirror.login().and_then(|login| login.target());
        if target.is_ok_and(|target| !have_a_common_replica(&target.endpoint, &session.args.endpoint)) {
            continue;
        }
        if !mirror.has_path(&settings.path) {
            let rival = format!("the mirror of {}", mirror.settings.path.display());
            return Err(taken(&rival, &settings.folder));
        }
        return Ok(Some(mirror));
    }
    Ok(None)
}

/// Logins for one cluster may know different replicas, because each learns them by itself.
fn have_a_common_replica(one: &Endpoints, other: &Endpoints) -> bool {
    one.urls().any(|url| other.urls().any(|known| known == url))
}

/// Saves a login for only the mirror's folder, unless the mirror has a valid one.
async fn provide_credential(mirror: &Mirror, session: &mut Session<'_>) -> Result<(), CliError> {
    let folder = &mirror.settings.folder;
    // A login that cannot be read is replaced.
    let token = mirror.login().and_then(|login| login.token()).unwrap_or_default();
    let mut has_credential = false;
    for credential in of_mirrors(session).await? {
        if credential.id == token_id(&token) {
            has_credential = true;
        } else if credential.folder.starts_with(folder) || folder.starts_with(&credential.folder) {
            return Err(taken(&format!("\"{}\"", credential.name), &credential.folder));
        }
    }
    if has_credential {
        return Ok(());
    }
    let ca = session.args.credentials.ca_file.as_deref().map(text::read_file);
    let ca = ca.transpose().map_err(CliError::local)?;
    let request = CreateCredentialRequest {
        name: format!("{CREDENTIAL_NAME}{}", machine_name()),
        kind: CredentialKind::Device,
        folder: Some(folder.clone()),
    };
    let created = session
        .send(session.api().create_credential(&request))
        .await?
        .read()?;
    let login = Login {
        endpoints: session.args.endpoint.clone(),
        ca,
        credential: Credential::Token(created.token),
        folder: None,
    };
    login.save_in(&mirror.directory)
}

/// Returns the credentials of the user's mirrors on all machines.
pub(super) async fn of_mirrors(session: &mut Session<'_>) -> Result<Vec<CredentialRecord>, CliError> {
    let mut credentials = session.send(session.api().credentials()).await?.read()?.items;
    credentials.retain(|credential| credential.name.starts_with(CREDENTIAL_NAME));
    Ok(credentials)
}

fn taken(rival: &str, folder: &str) -> CliError {
    CliError::Rejected(escaped(&format!(
        "{rival} writes to {folder} already, and two mirrors could delete each other's files. Choose another folder with --to, \
         or end that mirror: coordinator mirror stop {}",
        quoted(folder)
    )))
}

//! `coordinator mirror`: the mirrors that `file put --every` has scheduled.
//!
//! A timer starts each mirror every hour, and the mirror runs only if it has not succeeded in its current period. So a run that
//! was missed or has failed is repeated, also after a reboot, and cron works like systemd.

mod period;
mod run;
mod saved;
mod setup;
mod timer;
mod watch;

use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use serde::Serialize;

use crate::arguments::ClientArgs;
use crate::display;
use crate::exit::CliError;
use crate::file::transfer::PutArgs;
use crate::login::{self, SavedLogin};
use crate::output::{Format, Output, Streams};
use crate::session::Session;
use crate::table::{self, Align};

pub(crate) use period::Period;
use saved::{History, Mirror};
pub(crate) use saved::{Settings, all};
pub(crate) use setup::set_up;

/// List, run and stop the mirrors that `file put --every` has scheduled
#[derive(Args)]
pub(crate) struct MirrorCommand {
    /// Output format [default: table on a terminal, json otherwise]
    #[arg(short, long, value_name = "FORMAT", global = true)]
    output: Option<Format>,
    #[command(subcommand)]
    action: MirrorAction,
}

#[derive(Subcommand)]
enum MirrorAction {
    /// List your mirrors on this machine, and the result of their last run
    List,
    /// Run a mirror now
    Run {
        /// Its local or its stored folder
        folder: PathBuf,
        /// Do nothing if it has succeeded in its current period; otherwise wait for the network. Timers use this
        #[arg(long)]
        if_due: bool,
    },
    /// End a mirror, and revoke its credential. The stored files stay
    Stop {
        /// Its local or its stored folder. The latter also ends a mirror on another of your machines
        folder: PathBuf,
    },
}

impl MirrorCommand {
    pub(crate) const fn is_transfer(&self) -> bool {
        matches!(self.action, MirrorAction::Run { .. })
    }

    pub(crate) async fn run(self, streams: Streams<'_>) -> Result<(), CliError> {
        // The environment may be meant for another cluster, so only saved logins apply.
        let args = ClientArgs::with_output(self.output);
        match self.action {
            MirrorAction::List => list(&mut Output::new(streams, self.output)),
            MirrorAction::Run { folder, if_due } => {
                let mirror = find(&folder)?.ok_or_else(|| not_found(&folder))?;
                let mut session = Session::with_target(mirror.login()?.target()?, &args, streams)?;
                if if_due {
                    return run::if_due(&mirror, &mut session).await;
                }
                let options = PutArgs::of_mirror(&mirror.settings)?;
                run::now(&mirror, mirror.lock()?, options, &mut session).await
            }
            MirrorAction::Stop { folder } => {
                if let Some(mirror) = find(&folder)? {
                    return stop(&mirror, &mut Output::new(streams, self.output)).await;
                }
                let login = SavedLogin::of_user()?.ok_or_else(|| not_found(&folder))?;
                stop_elsewhere(
                    &folder,
                    &mut Session::with_target(login.target()?, &args, streams)?,
                )
                .await
            }
        }
    }
}

impl Mirror {
    fn has_path(&self, path: &Path) -> bool {
        let own = &self.settings.path;
        // The folder may be gone, or be reached through a link.
        std::path::absolute(path).is_ok_and(|path| path == *own)
            || path
                .canonicalize()
                .is_ok_and(|path| own.canonicalize().is_ok_and(|own| own == path))
    }
}

/// Returns true if a user means a stored folder, with or without their top-level folder.
fn is_named(stored: &str, name: &Path) -> bool {
    let (_, inside) = stored.split_once('/').unwrap_or_default();
    name == Path::new(stored) || name == Path::new(inside)
}

fn find(name: &Path) -> Result<Option<Mirror>, CliError> {
    // Timers name the folder of the settings, because they may have another environment.
    if name.is_absolute()
        && name.join(saved::SETTINGS).exists()
        && name
            .parent()
            .is_some_and(|parent| parent.ends_with("zephyrfs/mirrors"))
    {
        return Mirror::in_directory(name.to_owned()).map(Some);
    }
    let mut found = all()?;
    found.retain(|mirror| mirror.has_path(name) || is_named(&mirror.settings.folder, name));
    if found.len() > 1 {
        let choices: Vec<_> = found
            .iter()
            .map(|mirror| format!("{} (into {})", mirror.directory.display(), mirror.settings.folder))
            .collect();
        return Err(CliError::Local(display::escaped(&format!(
            "several mirrors match; name one of these: {}",
            choices.join(", ")
        ))));
    }
    Ok(found.pop())
}

fn not_found(name: &Path) -> CliError {
    CliError::NotFound(display::escaped(&format!(
        "there is no mirror of {}; see `coordinator mirror list`",
        name.display()
    )))
}

#[derive(Serialize)]
struct Listed {
    #[serde(flatten)]
    settings: Settings,
    #[serde(flatten)]
    history: History,
}

#[derive(Serialize)]
struct Listing {
    items: Vec<Listed>,
}

fn list(output: &mut Output<'_>) -> Result<(), CliError> {
    let listed = |mirror: Mirror| Listed {
        history: mirror.history(),
        settings: mirror.settings,
    };
    let items = all()?.into_iter().map(listed).collect();
    let header = ["LOCAL", "STORED", "EVERY", "LAST SUCCESS", "ERROR"].map(|title| (title, Align::Left));
    let row = |Listed { settings, history }: &Listed| {
        vec![
            display::text(&settings.path.to_string_lossy()),
            display::text(&settings.folder),
            settings.every.name().to_owned(),
            display::time(history.last_success.unwrap_or_default()),
            display::optional(history.error.as_deref()),
        ]
    };
    output.result(&Listing { items }, |listing| {
        table::rows(&header, listing.items.iter().map(row))
    })
}

async fn stop(mirror: &Mirror, output: &mut Output<'_>) -> Result<(), CliError> {
    remove(mirror, output).await?;
    print_stopped(&mirror.settings.folder, output)
}

async fn remove(mirror: &Mirror, output: &mut Output<'_>) -> Result<(), CliError> {
    if let Some(advice) = timer::remove(mirror)? {
        output.note(&advice);
    }
    if let Some(login) = SavedLogin::in_directory(&mirror.directory)? {
        // If the login is unusable, ending it says so.
        if let Ok(api) = login::api_of(&login) {
            watch::end(&mirror.settings.folder, &api, output).await;
        }
        login::end(&login, output).await?;
    }
    mirror.delete()
}

/// Revokes the credential of a mirror whose machine may be lost.
async fn stop_elsewhere(name: &Path, session: &mut Session<'_>) -> Result<(), CliError> {
    let credentials = setup::of_mirrors(session).await?;
    let found = credentials
        .iter()
        .find(|credential| is_named(&credential.folder, name));
    let credential = found.ok_or_else(|| not_found(name))?;
    session
        .send(session.api().revoke_credential(&credential.id))
        .await?;
    watch::end(&credential.folder, &session.api(), &mut session.output).await;
    session.output.note(&display::escaped(&format!(
        "\"{}\" is revoked; if that machine still exists, run this command there too",
        credential.name
    )));
    print_stopped(&credential.folder, &mut session.output)
}

fn print_stopped(folder: &str, output: &mut Output<'_>) -> Result<(), CliError> {
    output.result(&serde_json::json!({"stopped": folder}), |_| {
        format!(
            "Stopped the mirror into {}. Its files stay.\n",
            display::text(folder)
        )
    })
}

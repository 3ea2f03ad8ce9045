//! One run of a mirror.

use std::fs::File;
use std::time::{Duration, Instant};

use jiff::{Timestamp, ZonedDateTime};
use zephyrfs_client::ClientError;

use super::saved::Mirror;
use super::watch;
use crate::display;
use crate::exit::CliError;
use crate::file::transfer::{self, PutArgs};
use crate::session::Session;

/// A laptop that wakes starts its timers before it has a network. After this wait, the next attempt is in an hour.
const MAX_NETWORK_WAIT: Duration = Duration::from_mins(30);
const NETWORK_PAUSE: Duration = Duration::from_secs(5);

/// Runs a mirror if it is due and not running.
pub(super) async fn if_due(mirror: &Mirror, session: &mut Session<'_>) -> Result<(), CliError> {
    let Some(_lock) = mirror.lock()? else {
        return Ok(());
    };
    let is_due = mirror
        .settings
        .every
        .is_due(mirror.history().last_success, &ZonedDateTime::now());
    if !is_due.map_err(CliError::local)? {
        return Ok(());
    }
    wait_for_network(session).await;
    recorded(mirror, PutArgs::of_mirror(&mirror.settings)?, session).await
}

/// Runs a mirror with these options, if it has got its lock.
pub(super) async fn now(
    mirror: &Mirror,
    lock: Option<File>,
    args: PutArgs,
    session: &mut Session<'_>,
) -> Result<(), CliError> {
    let Some(_lock) = lock else {
        return Err(CliError::Rejected(format!(
            "the mirror of {} is running already; `coordinator mirror list` shows its result",
            display::escaped(&mirror.settings.folder)
        )));
    };
    recorded(mirror, args, session).await
}

async fn wait_for_network(session: &mut Session<'_>) {
    let began = Instant::now();
    let mut has_explained = false;
    while began.elapsed() < MAX_NETWORK_WAIT
        && let Err(ClientError::Unavailable { attempts, .. }) = session.api().caller().await
    {
        if !has_explained {
            session
                .output
                .note(&display::escaped(&format!("waiting for the cluster: {attempts}")));
            has_explained = true;
        }
        tokio::time::sleep(NETWORK_PAUSE).await;
    }
}

async fn recorded(mirror: &Mirror, args: PutArgs, session: &mut Session<'_>) -> Result<(), CliError> {
    let began = Timestamp::now().as_second();
    watch::announce(&mirror.settings, false, session).await;
    let result = session
        .following_cluster(async |session| Box::pin(transfer::put(args, session)).await)
        .await;
    let mut history = mirror.history();
    history.error = result.as_ref().err().map(ToString::to_string);
    if result.is_ok() {
        history.last_success = Some(began);
        watch::announce(&mirror.settings, true, session).await;
    }
    result.and(mirror.record(&history))
}

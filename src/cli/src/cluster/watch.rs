//! `cluster status --watch`: on a terminal it redraws one screen, otherwise it prints one status after the other.
//!
//! Meant for observing failures, so it continues while no replica responds.

use std::time::{Duration, SystemTime};

use tokio::time::{Instant, sleep_until};
use zephyrfs_client::ApiResponse;
use zephyrfs_proto::rest::ClusterStatus;

use super::status::render;
use crate::display;
use crate::exit::CliError;
use crate::output::Format;
use crate::session::Session;

/// Maximum time to wait for one status, even if `--timeout` is longer.
pub(super) const MAX_TIMEOUT: Duration = Duration::from_secs(3);

/// Last status that was received.
struct LastStatus {
    url: String,
    received_at: SystemTime,
    table: String,
}

/// Prints the status every `interval`, until the reader of the output closes it.
///
/// # Errors
/// Any [`CliError`] except `Unavailable`.
pub(super) async fn run(session: &mut Session<'_>, interval: Duration) -> Result<(), CliError> {
    let mut last: Option<LastStatus> = None;
    loop {
        let next = Instant::now() + interval;
        let polled = session.api().cluster_status().json_quietly().await;
        match polled.map_err(CliError::from) {
            Ok(status) => last = Some(show(session, &status.into_response())?),
            Err(CliError::Unavailable { attempts, .. }) => {
                show_unavailable(session, &attempts, last.as_ref())?
            }
            Err(error) => return Err(error),
        }
        sleep_until(next).await;
    }
}

fn show(session: &mut Session<'_>, response: &ApiResponse) -> Result<LastStatus, CliError> {
    let status: ClusterStatus = response.read()?;
    let last = LastStatus {
        url: response.url().to_owned(),
        received_at: SystemTime::now(),
        table: render(&status),
    };
    match session.output.format() {
        Format::Json => session.output.json_line(&response.body)?,
        Format::Table => session.output.screen(&last.to_string())?,
    }
    Ok(last)
}

/// Reports that no replica responds: above the last status if the screen is redrawn, otherwise as a message.
fn show_unavailable(
    session: &mut Session<'_>,
    attempts: &str,
    last: Option<&LastStatus>,
) -> Result<(), CliError> {
    let problem = format!("no replica is available: {attempts}");
    if !session.output.is_redrawn() {
        session.output.note(&problem);
        return Ok(());
    }
    let now = display::utc(SystemTime::now());
    let last = last.map_or_else(String::new, |last| format!("\n Last status:\n\n{last}"));
    session.output.screen(&format!(" {now}  {problem}\n{last}"))
}

impl std::fmt::Display for LastStatus {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self {
            url,
            received_at,
            table,
        } = self;
        write!(f, " {}  reported by {url}\n\n{table}", display::utc(*received_at))
    }
}

//! Progress of a node's drain: shown once, or followed until the drain is complete.

use std::io;
use std::time::Duration;

use clap::Args;
use indicatif::{ProgressBar, ProgressStyle};
use tokio::time::sleep;
use zephyrfs_client::Cause;
use zephyrfs_proto::rest::DrainRecord;
use zephyrfs_server::{CommandSignals, StopSignal};

use crate::display::{self, EMPTY};
use crate::exit::CliError;
use crate::output::Format;
use crate::session::Session;
use crate::table::{self, Align};
use crate::values;

/// Number of polls without progress after which the reasons are requested, and requested again.
const POLLS_PER_REASON: u32 = 10;

/// Maximum number of remaining chunks whose reason is requested.
const MAX_REASONS: u32 = 3;

/// API value for a node that is unregistered after its drain.
const REMOVE: &str = "remove";

/// Length of the progress bar, in permille.
const BAR_LENGTH: u64 = 1_000;

/// Options of commands that start a drain.
#[derive(Debug, Args)]
pub(crate) struct DrainArgs {
    /// Start even if the other nodes are too few or lack space
    #[arg(long)]
    pub(crate) force: bool,
    /// Wait until the node can be switched off, at most for --timeout
    #[arg(long)]
    pub(crate) wait: bool,
    /// Polling interval
    #[arg(long, value_name = "DURATION", default_value = "1s", value_parser = values::interval, requires = "wait")]
    pub(crate) interval: Duration,
}

/// Returns true if the node can be switched off and, for a decommission, is unregistered.
fn is_complete(drain: &DrainRecord) -> bool {
    // A node that was already drained when it was decommissioned stays registered for a moment.
    drain.drained && (drain.then != REMOVE || drain.status != "draining")
}

/// Formats the progress as one line.
fn progress_line(drain: &DrainRecord) -> String {
    // "100 % done" would read like permission to switch the node off.
    if drain.obstacle.is_some() && drain.copies_left == 0 {
        return "no stored copies are left, but the node is still needed".to_owned();
    }
    let remaining_time = drain.eta_seconds.map_or("unknown".to_owned(), display::duration);
    format!(
        "{:.1} % done, {} of {} copies left ({}), remaining time: {remaining_time}",
        drain.progress_percent,
        drain.copies_left,
        // Copies that were assigned before the drain may have arrived since.
        drain.copies_at_start.max(drain.copies_left),
        display::size(drain.bytes_left)
    )
}

/// Prints the progress of a drain.
///
/// # Errors
/// Any [`CliError`].
pub(crate) async fn show(session: &mut Session<'_>, id: &str, chunks: u32) -> Result<(), CliError> {
    let call = session.api().drain_status(id, Some(chunks));
    session.show(call, |status| render(&status)).await
}

/// Waits until a node can be switched off. Shows a progress bar on a terminal, otherwise prints a message after each
/// progress.
///
/// # Errors `Rejected` if the drain was cancelled; `NotFound` if the node was unregistered before the drain was
/// complete; `Local` if the command was interrupted; any other [`CliError`] except `Unavailable`.
pub(crate) async fn wait(session: &mut Session<'_>, id: &str, interval: Duration) -> Result<(), CliError> {
    let interrupted = async {
        match CommandSignals::defer()?.requested().await {
            StopSignal::Interrupt => Ok(()),
            other => other.end_process(),
        }
    };
    wait_until_interrupted(session, id, interval, interrupted).await
}

/// Like [`wait`], but stops when `interrupted` completes.
pub(crate) async fn wait_until_interrupted(
    session: &mut Session<'_>,
    id: &str,
    interval: Duration,
    interrupted: impl Future<Output = io::Result<()>>,
) -> Result<(), CliError> {
    let bar = bar(session.output.is_redrawn());
    let limit = session.take_time_limit();
    let expired = async {
        match limit {
            Some(limit) => sleep(limit).await,
            None => std::future::pending().await,
        }
    };
    let result = tokio::select! {
        result = poll(session, id, interval, &bar) => result,
        () = expired => Err(CliError::Local(format!(
            "{id} cannot be switched off yet, and --timeout has expired; its drain continues. `coordinator node \
             drain-status {id}` shows its progress"
        ))),
        interrupted = interrupted => Err(CliError::Local(match interrupted {
            Ok(()) => format!(
                "interrupted; the drain of {id} continues. `coordinator node drain-status {id}` shows its progress, \
                 `coordinator node cancel-drain {id}` cancels it"
            ),
            Err(error) => format!("cannot listen for signals: {error}; the drain of {id} continues"),
        })),
    };
    bar.finish_and_clear();
    result?;
    let text = format!("{id} can be switched off");
    match session.output.format() {
        Format::Table => session.output.text(&(display::escaped(&text) + "\n")),
        Format::Json => {
            session.output.note(&display::escaped(&text));
            Ok(())
        }
    }
}

async fn poll(
    session: &mut Session<'_>,
    id: &str,
    interval: Duration,
    bar: &ProgressBar,
) -> Result<(), CliError> {
    let mut previous = None;
    let mut unchanged = 0;
    let mut reported = Vec::new();
    let mut obstacle = None;
    loop {
        // Without progress, request the reasons from time to time.
        let wants_reasons = unchanged > 0 && unchanged % POLLS_PER_REASON == 0;
        let chunks = if wants_reasons { Some(MAX_REASONS) } else { None };
        let polled = session.api().drain_status(id, chunks).await;
        let is_mistyped =
            previous.is_none() && matches!(&polled, Err(error) if error.cause() == Some(Cause::NodeNotFound));
        match polled.map_err(CliError::from) {
            Ok(status) => {
                if is_complete(&status) {
                    return Ok(());
                }
                let line = progress_line(&status);
                if previous.as_ref() == Some(&status.copies_left) {
                    unchanged += 1;
                } else {
                    unchanged = 0;
                    report_progress(session, bar, &line);
                }
                previous = Some(status.copies_left);
                bar.set_position((status.progress_percent * 10.0) as u64);
                bar.set_message(line);
                if status.obstacle != obstacle
                    && let Some(new) = &status.obstacle
                {
                    let text = format!("the drain cannot finish yet: {}", display::escaped(new));
                    bar.suspend(|| session.output.note(&text));
                }
                obstacle = status.obstacle;
                if wants_reasons {
                    let left = status.chunks.iter();
                    let reasons: Vec<String> = left
                        .map(|chunk| format!("chunk {} remains: {}", chunk.chunk_id, chunk.reason))
                        .collect();
                    // Report each reason only when it is new.
                    for text in reasons.iter().filter(|text| !reported.contains(*text)) {
                        bar.suspend(|| session.output.note(&display::escaped(text)));
                    }
                    reported = reasons;
                }
            }
            Err(CliError::NotFound(text)) if !is_mistyped => {
                let id = display::escaped(id);
                return Err(CliError::NotFound(format!(
                    "{id} was unregistered before its drain was complete: do not switch it off, its remaining chunks may \
                     have no other copy; `coordinator why node {id}` shows when and why it was unregistered: {text}"
                )));
            }
            Err(CliError::Unavailable { attempts, .. }) => {
                // Count this poll too. Otherwise the next one would request the reasons again, which is expensive for a
                // busy coordinator and could prevent any further progress report.
                unchanged += 1;
                let text = format!("no replica is available: {attempts}; the drain continues");
                bar.suspend(|| session.output.note(&text));
            }
            Err(error) => return Err(error),
        }
        sleep(interval).await;
    }
}

/// Prints the progress as a message if the progress bar is hidden.
fn report_progress(session: &mut Session<'_>, bar: &ProgressBar, line: &str) {
    if bar.is_hidden() {
        session.output.note(line);
    }
}

/// Creates a progress bar. It stays hidden if `is_visible` is false or stderr is not a terminal.
fn bar(is_visible: bool) -> ProgressBar {
    if !is_visible {
        return ProgressBar::hidden();
    }
    let bar = ProgressBar::new(BAR_LENGTH);
    if let Ok(style) = ProgressStyle::with_template("{bar:40} {msg}") {
        bar.set_style(style);
    }
    bar
}

fn render(status: &DrainRecord) -> String {
    let done = if status.drained {
        format!(
            "yes, since {}; it can be switched off",
            display::optional(status.drained_at.as_deref())
        )
    } else if let Some(obstacle) = &status.obstacle {
        format!("no: {}", display::escaped(obstacle))
    } else if status.chunks.is_empty() && status.copies_left > 0 {
        "no; --chunks 10 shows why copies remain".to_owned()
    } else {
        "no".to_owned()
    };
    let mut text = table::fields([
        ("Node", display::text(&status.node_id)),
        ("Status", display::text(&status.status)),
        ("Progress", format!("{:.1} %", status.progress_percent)),
        (
            "Remaining",
            format!(
                "{} copies, {}",
                status.copies_left,
                display::size(status.bytes_left)
            ),
        ),
        (
            "At start",
            format!(
                "{} copies, {}",
                status.copies_at_start,
                display::size(status.bytes_at_start)
            ),
        ),
        ("Started", display::text(&status.since)),
        (
            "Remaining time",
            status.eta_seconds.map_or(EMPTY.to_owned(), display::duration),
        ),
        (
            "When complete",
            if status.then == REMOVE {
                "unregister the node"
            } else {
                "keep the node registered"
            }
            .to_owned(),
        ),
        ("Drained", done),
    ]);
    if !status.chunks.is_empty() {
        let header = [("REMAINING CHUNK", Align::Left), ("REASON", Align::Left)];
        let rows = status
            .chunks
            .iter()
            .map(|chunk| vec![display::text(&chunk.chunk_id), display::text(&chunk.reason)]);
        text.push('\n');
        text.push_str(&table::rows(&header, rows));
    }
    text
}

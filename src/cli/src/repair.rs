//! `coordinator repair`: shows the state of repair, and controls it.

use clap::{Args, Subcommand};
use zephyrfs_client::api::ApiCall;
use zephyrfs_proto::rest::{DataSummary, ReleaseRepairResponse, RepairRecord, RunningPassRecord, Success};

use crate::arguments::ClientArgs;
use crate::display::{self, EMPTY};
use crate::exit::CliError;
use crate::session::Session;
use crate::status::render_problems;
use crate::table::{self, Align};
use crate::values;

/// Show the state of repair; pause, throttle or resume it
#[derive(Debug, Args)]
pub(crate) struct RepairCommand {
    #[command(flatten)]
    pub(crate) client: ClientArgs,
    #[command(subcommand)]
    pub(crate) action: RepairAction,
}

#[derive(Debug, Subcommand)]
pub(crate) enum RepairAction {
    /// Show whether repair is stopped, and the pending work
    Status,
    /// Resume stopped repair without waiting for the failed nodes
    Release,
    /// Stop assigning tasks to nodes until `repair resume`
    Pause,
    /// Resume paused repair
    Resume,
    /// Limit the total bandwidth for copying chunks
    Throttle {
        /// Bytes per second, such as 50MiB; `off` restores the configured limit
        #[arg(value_parser = rate)]
        rate: u64,
    },
}

impl RepairAction {
    /// Runs the subcommand.
    ///
    /// # Errors
    /// Any [`CliError`].
    pub(crate) async fn run(self, session: &mut Session<'_>) -> Result<(), CliError> {
        let api = session.api();
        match self {
            Self::Status => session.show(api.repair_status(), |status| render(&status)).await,
            Self::Pause => control(session, api.pause_repair()).await,
            Self::Resume => control(session, api.resume_repair()).await,
            Self::Throttle { rate } => control(session, api.throttle_repair(rate)).await,
            Self::Release => {
                let render = |ReleaseRepairResponse { message, nodes, .. }| {
                    display::outcome(message, || format!("repair no longer waits for {nodes} nodes"))
                };
                session
                    .show(api.release_repair(), render)
                    .await
                    .map_err(add_status_command)
            }
        }
    }
}

fn rate(text: &str) -> Result<u64, String> {
    match text {
        "off" => Ok(0),
        _ => values::size(text.strip_suffix("/s").unwrap_or(text)).map(|size| size.as_u64()),
    }
}

async fn control(session: &mut Session<'_>, call: ApiCall<'_, Success>) -> Result<(), CliError> {
    let render = |response: Success| display::outcome(response.message, || "repair is changed".to_owned());
    session.show(call, render).await.map_err(add_status_command)
}

fn add_status_command(error: CliError) -> CliError {
    match error {
        CliError::UnknownOutcome { attempts, advice } => CliError::UnknownOutcome {
            attempts,
            advice: format!("check it with `coordinator repair status`; {advice}"),
        },
        error => error,
    }
}

/// Returns the parts of the summary that say something: nothing while all files are healthy.
fn summary_fields(summary: &DataSummary) -> Vec<(&'static str, String)> {
    let [files, versions] = [&summary.files_by_health, &summary.versions_by_health].map(|by_health| {
        let counts: Vec<String> = ["lost", "unavailable", "degraded"]
            .into_iter()
            .filter_map(|state| Some(format!("{} {state}", by_health.get(state)?)))
            .collect();
        (!counts.is_empty()).then(|| format!("at least {}", counts.join(", ")))
    });
    let later = |seconds: u64| {
        format!(
            "in {}",
            display::duration(i64::try_from(seconds).unwrap_or(i64::MAX))
        )
    };
    let fields = [
        ("Affected files", files),
        ("Affected versions", versions),
        ("Repair starts", summary.repair_starts_in_seconds.map(later)),
        ("Repair ends", summary.repair_ends_in_seconds.map(later)),
    ];
    fields
        .into_iter()
        .filter_map(|(name, value)| Some((name, value?)))
        .collect()
}

fn render(status: &RepairRecord) -> String {
    let progress = render_progress(status);
    match status.problems.as_deref() {
        None | Some([]) => progress,
        problems => progress + "\n" + &render_problems(problems),
    }
}

fn render_progress(status: &RepairRecord) -> String {
    let mut fields = match &status.brake {
        None => vec![("Stopped", "no".to_owned())],
        Some(brake) => vec![
            ("Stopped", format!("since {}", display::text(&brake.since))),
            (
                "Failed nodes",
                format!(
                    "{} of the {} that were active: {}",
                    brake.silent.len(),
                    brake.of,
                    display::escaped(&brake.silent.join(", "))
                ),
            ),
            ("Lost domains", display::text(&brake.domains.join(", "))),
            (
                "To resume",
                "bring these nodes back with their chunks, or run `coordinator repair release`".to_owned(),
            ),
        ],
    };
    fields.extend(status.summary.iter().flat_map(summary_fields));
    if status.paused {
        fields.push(("Paused", "yes, until `coordinator repair resume`".to_owned()));
    }
    if status.throttle_bytes_per_second > 0 {
        fields.push((
            "Throttle",
            format!("{}/s", display::size(status.throttle_bytes_per_second)),
        ));
    }
    let Some(report) = &status.report else {
        fields.push((
            "Statistics",
            "not received from the leader, see `coordinator cluster status`".to_owned(),
        ));
        return table::fields(fields);
    };
    if let Some(RunningPassRecord { seconds, chunks }) = &report.running_pass {
        fields.push(("Running pass", format!("{chunks} chunks in {seconds:.1} s")));
    }
    let rebalancing = if report.rebalancing { "yes" } else { "no" };
    fields.push(("Rebalancing", rebalancing.to_owned()));
    let Some(pass) = &report.last_pass else {
        fields.push(("Last pass", EMPTY.to_owned()));
        return table::fields(fields);
    };
    let by_copies: Vec<String> = pass
        .by_copies
        .iter()
        .map(|(copies, chunks)| format!("{copies}: {chunks}"))
        .collect();
    fields.extend([
        (
            "Last pass",
            format!(
                "{} chunks in {:.1} s, ended {}",
                pass.chunks,
                pass.took_seconds,
                display::text(&pass.ended),
            ),
        ),
        ("Chunks by copies", display::text(&by_copies.join(", "))),
        ("Waiting for nodes", pass.awaiting_nodes.to_string()),
        ("Without a source", pass.without_source.to_string()),
        ("Unconfirmed", pass.unconfirmed.to_string()),
    ]);
    let mut text = table::fields(fields);
    if !pass.waiting.is_empty() {
        let header = [
            ("CLASS", Align::Left),
            ("CHUNKS", Align::Right),
            ("BYTES", Align::Right),
            ("OLDEST", Align::Right),
        ];
        let rows = pass.waiting.iter().map(|(class, waiting)| {
            vec![
                display::text(class),
                waiting.chunks.to_string(),
                display::size(waiting.bytes),
                waiting.oldest_seconds.map_or(EMPTY.to_owned(), display::duration),
            ]
        });
        text.push('\n');
        text.push_str(&table::rows(&header, rows));
    }
    text
}

//! `coordinator notify`: chooses who is told about problems, and lists the mirrors that are watched.

use std::io;
use std::time::Duration;

use clap::{Args, Subcommand, ValueEnum};
use zephyrfs_proto::rest::{AddReceiverRequest, List, MirrorRecord, ReceiverKind, ReceiverRecord, Success};

use crate::arguments::ClientArgs;
use crate::display;
use crate::exit::CliError;
use crate::output::Format;
use crate::session::Session;
use crate::table::{self, Align};
use crate::values;

/// Longer than the coordinator waits for a receiver.
const TEST_TIMEOUT: Duration = Duration::from_secs(60);

/// Send messages about problems by mail, ntfy, Slack or a webhook, and call an outside monitor
#[derive(Debug, Args)]
pub(crate) struct NotifyCommand {
    #[command(flatten)]
    pub(crate) client: ClientArgs,
    #[command(subcommand)]
    pub(crate) action: NotifyAction,
}

#[derive(Debug, Subcommand)]
pub(crate) enum NotifyAction {
    /// Add a receiver, or change the one with this URL
    Add {
        /// Such as `https://ntfy.sh/TOPIC` or `smtps://USER:PASSWORD@HOST?to=ADDRESS`; - reads it from standard input
        url: String,
        /// Kind of the receiver [default: follows from the URL, or else webhook]
        #[arg(long, value_enum)]
        kind: Option<Kind>,
        /// Time for which a problem must last before it is sent [default: 10m]
        #[arg(long, value_name = "DURATION", value_parser = values::with_unit)]
        delay: Option<Duration>,
        /// Time between the calls of a monitor; implies --kind monitor [default: 5m]
        #[arg(long, value_name = "DURATION", value_parser = values::with_unit, conflicts_with = "delay")]
        every: Option<Duration>,
    },
    /// List the receivers, without their URLs
    List,
    /// Send a test message
    Test {
        /// Id of the receiver [default: all]
        #[arg(value_parser = receiver_id)]
        id: Option<String>,
    },
    /// Remove a receiver
    Remove {
        /// Id of the receiver, from `notify list`
        #[arg(value_parser = receiver_id)]
        id: String,
    },
    /// List the scheduled mirrors, and when each has last succeeded
    Mirrors,
    /// Stop watching a mirror that was given up
    Forget {
        /// Id of its folder, from `notify mirrors`
        #[arg(value_parser = values::id)]
        folder: String,
    },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Kind {
    /// Gets a POST with JSON
    Webhook,
    /// A topic of ntfy
    Ntfy,
    /// An incoming webhook of Slack
    Slack,
    /// An SMTP server
    Mail,
    /// Gets no messages, but regular calls, and raises an alarm when they stop
    Monitor,
}

impl From<Kind> for ReceiverKind {
    fn from(kind: Kind) -> Self {
        match kind {
            Kind::Webhook => Self::Webhook,
            Kind::Ntfy => Self::Ntfy,
            Kind::Slack => Self::Slack,
            Kind::Mail => Self::Mail,
            Kind::Monitor => Self::Monitor,
        }
    }
}

/// A URL in place of the id would reach the audit log.
fn receiver_id(text: &str) -> Result<String, String> {
    if text.is_empty() || !text.chars().all(|character| character.is_ascii_alphanumeric()) {
        return Err("give the id from `coordinator notify list`".to_owned());
    }
    Ok(text.to_owned())
}

impl NotifyAction {
    /// Runs the subcommand.
    ///
    /// # Errors
    /// Any [`CliError`].
    pub(crate) async fn run(self, session: &mut Session<'_>) -> Result<(), CliError> {
        let api = session.api();
        let outcome = |done: Success| display::text(&done.message) + "\n";
        match self {
            Self::Add {
                url,
                kind,
                delay,
                every,
            } => {
                let kind = kind.or(every.map(|_| Kind::Monitor));
                if every.is_some() && kind != Some(Kind::Monitor) {
                    return Err(CliError::Local("--every is only for --kind monitor".to_owned()));
                }
                let request = AddReceiverRequest {
                    url: if url == "-" { read_url()? } else { url },
                    kind: kind.map(Into::into),
                    interval: delay.or(every).map(|span| format!("{}ms", span.as_millis())),
                };
                let render = |added: ReceiverRecord| {
                    let ReceiverRecord { id, kind, host, .. } = added;
                    let line = format!("added {kind} at {host}; try it with `coordinator notify test {id}`");
                    display::text(&line) + "\n"
                };
                session.show(api.add_receiver(&request), render).await
            }
            Self::List => session.show(api.receivers(), render_receivers).await,
            Self::Test { id } => test(id, session).await,
            Self::Remove { id } => session.show(api.remove_receiver(&id), outcome).await,
            Self::Mirrors => session.show(api.mirrors(), render_mirrors).await,
            Self::Forget { folder } => session.show(api.forget_mirror(&folder), outcome).await,
        }
    }
}

fn read_url() -> Result<String, CliError> {
    let mut line = String::new();
    io::stdin()
        .read_line(&mut line)
        .map_err(|error| CliError::Local(format!("cannot read the URL from standard input: {error}")))?;
    Ok(line.trim_start_matches('\u{feff}').trim().to_owned())
}

/// Tries all receivers, even if one fails.
async fn test(id: Option<String>, session: &mut Session<'_>) -> Result<(), CliError> {
    let ids = match id {
        Some(id) => vec![id],
        None => {
            let receivers = session.send(session.api().receivers()).await?.read()?;
            receivers.items.into_iter().map(|receiver| receiver.id).collect()
        }
    };
    if ids.is_empty() {
        let advice = "the cluster has no receivers; add one with `coordinator notify add URL`";
        return Err(CliError::NotFound(advice.to_owned()));
    }
    session.set_default_timeout(TEST_TIMEOUT);
    let mut failures = Vec::new();
    for id in &ids {
        match session.send(session.api().test_receiver(id)).await {
            Ok(_) if session.output.format() == Format::Table => {
                let line = format!("receiver {} has taken the test message\n", display::text(id));
                session.output.text(&line)?;
            }
            Ok(_) => {}
            Err(CliError::Rejected(reason)) => failures.push(reason),
            Err(error) => return Err(error),
        }
    }
    if !failures.is_empty() {
        return Err(CliError::Rejected(failures.join("; ")));
    }
    let result = serde_json::json!({"tested": ids});
    session.output.result(&result, |_| String::new())
}

fn seconds(count: u64) -> String {
    display::duration(count.try_into().unwrap_or(i64::MAX))
}

fn render_receivers(receivers: List<ReceiverRecord>) -> String {
    let header = [
        ("ID", Align::Left),
        ("KIND", Align::Left),
        ("HOST", Align::Left),
        ("INTERVAL", Align::Right),
        ("WAITING", Align::Right),
        ("FAILURE", Align::Left),
    ];
    let row = |receiver: ReceiverRecord| {
        vec![
            display::text(&receiver.id),
            display::text(&receiver.kind),
            display::text(&receiver.host),
            seconds(receiver.interval_seconds),
            receiver.waiting.to_string(),
            display::optional(receiver.failure.as_deref()),
        ]
    };
    table::rows(&header, receivers.items.into_iter().map(row))
}

fn render_mirrors(mirrors: List<MirrorRecord>) -> String {
    let header = [
        ("FOLDER", Align::Left),
        ("PERIOD", Align::Right),
        ("LAST SUCCESS", Align::Left),
        ("STATE", Align::Left),
    ];
    let row = |mirror: MirrorRecord| {
        let state = if mirror.is_missed { "missed" } else { "on time" };
        vec![
            display::text(&mirror.folder),
            seconds(mirror.period_seconds),
            display::optional(mirror.succeeded_at.map(display::time).as_deref()),
            state.to_owned(),
        ]
    };
    table::rows(&header, mirrors.items.into_iter().map(row))
}

//! `coordinator watch`: prints changes as they happen, one per line.
//!
//! If the replica fails, the watch resumes at another one.

mod backoff;
mod position;
mod sse;

use clap::Args;
use serde::Deserialize;
use serde_json::Value;
use tokio::time::sleep;
use zephyrfs_client::Cause;
use zephyrfs_client::api::WatchQuery;
use zephyrfs_proto::rest::ErrorBody;

use crate::arguments::ClientArgs;
use crate::display::escaped;
use crate::exit::CliError;
use crate::output::Format;
use crate::session::Session;
use crate::values;
use backoff::Backoff;
use position::Position;
use sse::{Event, EventParser};

/// Print changes as they happen, until interrupted
#[derive(Debug, Args)]
pub(crate) struct WatchCommand {
    #[command(flatten)]
    pub(crate) client: ClientArgs,
    /// Print only these kinds of changes
    #[arg(long, value_name = "KIND", value_delimiter = ',', value_parser = ["node", "file", "chunk", "task", "cluster"])]
    kinds: Vec<String>,
    /// Print only changes of this node, file, chunk or task; repeatable
    #[arg(long = "id", value_name = "ID", value_parser = values::id)]
    ids: Vec<String>,
    /// Print changes after this index [default: from now on]
    #[arg(long, value_name = "INDEX", value_parser = clap::value_parser!(u64).range(..=i64::MAX as u64))]
    after: Option<u64>,
}

/// Reason why one connection ended.
enum StreamEnd {
    /// The watch can resume.
    Interrupted(String),
    /// The replica no longer has the next changes.
    TooOld(String),
    /// The watch cannot resume.
    Failed(CliError),
}

impl From<CliError> for StreamEnd {
    fn from(error: CliError) -> Self {
        Self::Failed(error)
    }
}

impl WatchCommand {
    /// Prints changes until the reader of the output closes it.
    ///
    /// # Errors
    /// Any [`CliError`] except `Unavailable`.
    pub(crate) async fn run(&self, session: &mut Session<'_>) -> Result<(), CliError> {
        let mut position = Position::new(self.after);
        let mut backoff = Backoff::default();
        let mut too_old = None;
        loop {
            let earlier = position.clone();
            let end = self.watch_once(session, &mut position).await;
            if position.has_advanced_since(&earlier) {
                backoff = Backoff::default();
            }
            let problem = match end {
                StreamEnd::Failed(CliError::Unavailable { attempts, .. }) => {
                    format!("no replica is available: {attempts}")
                }
                StreamEnd::Failed(error) => return Err(error),
                StreamEnd::Interrupted(reason) => {
                    session.prefer_next_endpoint();
                    format!("{reason}; resuming")
                }
                // Another replica may still have the changes. If this happens twice at the same position, none has.
                StreamEnd::TooOld(reason) => {
                    if too_old.replace(position.after) == Some(position.after) {
                        return Err(CliError::Rejected(reason));
                    }
                    session.prefer_next_endpoint();
                    format!("{reason}; trying the other replicas")
                }
            };
            let (pause, is_new_problem) = backoff.record_failure(&problem);
            if is_new_problem {
                session.output.note(&problem);
            }
            position.resume();
            sleep(pause).await;
        }
    }

    async fn watch_once(&self, session: &mut Session<'_>, position: &mut Position) -> StreamEnd {
        let query = WatchQuery {
            after: position.after,
            kinds: &self.kinds,
            ids: &self.ids,
        };
        let mut stream = match session.api().watch(&query).await {
            Ok(stream) => stream,
            Err(error) => return StreamEnd::Failed(error.into()),
        };
        let mut parser = EventParser::default();
        loop {
            let part = match stream.next().await {
                Ok(Some(part)) => part,
                Ok(None) => return StreamEnd::Interrupted(format!("{} ended the stream", stream.url)),
                Err(reason) => return StreamEnd::Interrupted(format!("{}: {reason}", stream.url)),
            };
            let events = parser.push(&part).map_err(|problem| CliError::InvalidResponse {
                url: stream.url.clone(),
                problem,
            });
            let events = match events {
                Ok(events) => events,
                Err(error) => return StreamEnd::Failed(error),
            };
            for event in events {
                if let Err(end) = show(session, &stream.url, event, position) {
                    return end;
                }
            }
        }
    }
}

/// Prints an event unless it was printed before, and updates the position.
fn show(
    session: &mut Session<'_>,
    url: &str,
    event: Event,
    position: &mut Position,
) -> Result<(), StreamEnd> {
    let Event { id, name, data } = event;
    let invalid = |problem: String| CliError::InvalidResponse {
        url: url.to_owned(),
        problem,
    };
    if let Some(data) = data {
        let mut value: Value = serde_json::from_str(&data).map_err(|error| invalid(error.to_string()))?;
        if name == "error" {
            return Err(parse_error_event(value).unwrap_or_else(|error| StreamEnd::Failed(invalid(error))));
        }
        let index = value["index"].as_u64();
        let index = index.ok_or_else(|| invalid("event without index".to_owned()))?;
        if position.record_event(index) {
            match session.output.format() {
                Format::Json => {
                    value["resume_after"] = id
                        .as_deref()
                        .and_then(|id| id.parse().ok())
                        .unwrap_or(index.saturating_sub(1))
                        .into();
                    session.output.json_line(&value)?;
                }
                Format::Table => session.output.text(&format_change(&value))?,
            }
        }
    }
    if let Some(id) = id {
        let after = id
            .parse()
            .map_err(|_| invalid(format!("event id {id:?} is not an index")))?;
        position.complete_through(after);
    }
    Ok(())
}

/// Interprets the event that ends a stream. The watch can resume at any replica unless the position is too old.
fn parse_error_event(value: Value) -> Result<StreamEnd, String> {
    let event = ErrorBody::deserialize(value).map_err(|error| error.to_string())?;
    let text = escaped(&format!("{}: {}", event.error, event.details));
    Ok(if Cause::of_error_event(&event) == Some(Cause::WatchTooOld) {
        StreamEnd::TooOld(text)
    } else {
        StreamEnd::Interrupted(text)
    })
}

/// Formats a change as a line: time, index, kind, change, id, and all other fields as `name=value`.
pub(crate) fn format_change(change: &Value) -> String {
    let text = |name: &str| change[name].as_str().unwrap_or_default();
    let kind = text("kind");
    let id_field = match kind {
        "node" => "node_id",
        "file" => "file_id",
        "chunk" => "chunk_id",
        "task" => "task_id",
        _ => "",
    };
    let mut line = format!("{}  {}  {kind} {}", text("at"), change["index"], text("change"));
    if let Some(id) = change[id_field].as_str() {
        line.push(' ');
        line.push_str(&escaped(id));
    }
    let others = change.as_object().into_iter().flatten();
    let others =
        others.filter(|(name, _)| !["at", "index", "kind", "change", id_field].contains(&name.as_str()));
    for (name, value) in others {
        let value = match (name.as_str(), value) {
            ("replicas", Value::Array(replicas)) => {
                let replicas = replicas.iter().map(|replica| {
                    let field = |name: &str| replica[name].as_str().unwrap_or_default();
                    format!("{}:{}", field("node_id"), field("state"))
                });
                replicas.collect::<Vec<_>>().join(",")
            }
            (_, Value::String(text)) => text.clone(),
            (_, Value::Array(names)) => {
                let names = names.iter().filter_map(Value::as_str);
                names.collect::<Vec<_>>().join(",")
            }
            (_, value) => value.to_string(),
        };
        line.push_str(&format!("  {name}={}", escaped(&value)));
    }
    line.push('\n');
    line
}

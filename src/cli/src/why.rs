//! `coordinator why`: explains the state of a file, chunk, node or task.

use clap::{Args, Subcommand};
use serde::Deserialize;
use serde_json::Value;
use zephyrfs_client::api::WhyKind;
use zephyrfs_proto::rest::{TaskRecord, WhyAnswer, WhyChunk, WhyNode, WhyReplicaRecord};

use crate::arguments::ClientArgs;
use crate::display;
use crate::exit::CliError;
use crate::session::Session;
use crate::table::{self, Align};
use crate::values;
use crate::watch::format_change;

/// Explain the state of a file, chunk, node or task
#[derive(Debug, Args)]
pub(crate) struct WhyCommand {
    #[command(flatten)]
    pub(crate) client: ClientArgs,
    #[command(subcommand)]
    pub(crate) subject: Subject,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Subject {
    /// Explain the health of a file
    File {
        /// File id
        #[arg(value_parser = values::id)]
        id: String,
    },
    /// Explain why a chunk lacks copies or has too many
    Chunk {
        /// Chunk id
        #[arg(value_parser = values::id)]
        id: String,
    },
    /// Explain the status of a node
    Node {
        /// Node id
        #[arg(value_parser = values::id)]
        id: String,
    },
    /// Explain why a task is pending
    Task {
        /// Task id, 32 hex digits
        #[arg(value_parser = values::id)]
        id: String,
    },
}

#[derive(Deserialize)]
struct Explanation {
    /// Untyped, so that fields of newer servers are printed too.
    #[serde(default)]
    events: Vec<Value>,
    #[serde(flatten)]
    answer: WhyAnswer,
}

impl Subject {
    /// Runs the subcommand.
    ///
    /// # Errors
    /// Any [`CliError`].
    pub(crate) async fn run(mut self, session: &mut Session<'_>) -> Result<(), CliError> {
        if let Self::File { id } = &mut self {
            session.resolve(id).await?;
        }
        let (kind, id) = match &self {
            Self::File { id } => (WhyKind::File, id),
            Self::Chunk { id } => (WhyKind::Chunk, id),
            Self::Node { id } => (WhyKind::Node, id),
            Self::Task { id } => (WhyKind::Task, id),
        };
        let answer = session.send(session.api().why(kind, id)).await?;
        session.output.response(&answer.into_response(), render)
    }
}

fn render(Explanation { events, answer }: Explanation) -> String {
    let mut text = display::escaped(&answer.summary) + "\n";
    if answer.obstacles.len() > 1 {
        text.push('\n');
        for obstacle in &answer.obstacles {
            text.push_str(&format!("- {}\n", display::escaped(obstacle)));
        }
    }
    if let Some(node) = &answer.node {
        text.push('\n');
        text.push_str(&render_node(node));
    }
    if let Some(chunk) = answer.chunk {
        text.push('\n');
        text.push_str(&render_chunk(chunk));
    }
    if !answer.tasks.is_empty() {
        text.push('\n');
        text.push_str(&render_tasks(answer.tasks));
    }
    text.push_str(&format!("\nEvents after index {}:\n", answer.events_after));
    if events.is_empty() {
        text.push_str("none\n");
    }
    for event in &events {
        text.push_str(&format_change(event));
    }
    text
}

fn render_node(node: &WhyNode) -> String {
    table::fields([
        ("Status", display::text(&node.status)),
        ("Desired", display::text(&node.wanted)),
        ("Observed", display::text(&node.observed)),
        ("Last heartbeat", display::optional(node.last_heard.as_deref())),
        ("Space used", format!("{:.1} %", node.used_percent)),
        (
            "Stores",
            format!("{} copies, {}", node.copies, display::size(node.bytes)),
        ),
    ])
}

fn render_chunk(chunk: WhyChunk) -> String {
    let mut text = table::fields([
        (
            "Copies",
            match chunk.copies_missing {
                0 => format!("{} of {} available", chunk.copies_sure, chunk.copies_wanted),
                missing => format!(
                    "{} of {} available, {missing} not yet scheduled",
                    chunk.copies_sure, chunk.copies_wanted
                ),
            },
        ),
        ("Class", display::optional(chunk.class.as_deref())),
        ("Missing since", display::optional(chunk.lacking_since.as_deref())),
        ("Delayed until", display::optional(chunk.waits_until.as_deref())),
    ]);
    if !chunk.replicas.is_empty() {
        let header = [
            ("NODE", Align::Left),
            ("COPY", Align::Left),
            ("NODE STATUS", Align::Left),
            ("COUNTS AS", Align::Left),
        ];
        let row = |replica: WhyReplicaRecord| {
            vec![
                display::text(&replica.node_id),
                display::text(&replica.state),
                display::text(replica.node_status.as_deref().unwrap_or("unknown")),
                display::text(&replica.counts),
            ]
        };
        text.push('\n');
        text.push_str(&table::rows(&header, chunk.replicas.into_iter().map(row)));
    }
    text
}

fn render_tasks(tasks: Vec<TaskRecord>) -> String {
    let header = [
        ("TASK", Align::Left),
        ("TYPE", Align::Left),
        ("CHUNK", Align::Left),
        ("NODE", Align::Left),
        ("STATE", Align::Left),
        ("CLASS", Align::Left),
        ("ATTEMPT", Align::Right),
        ("DEADLINE", Align::Left),
        ("REASON", Align::Left),
    ];
    let row = |task: TaskRecord| {
        vec![
            display::text(&task.id),
            display::text(&task.kind),
            display::text(&task.chunk_id),
            display::text(&task.node_id),
            display::text(&task.state),
            display::text(&task.class),
            task.attempt.to_string(),
            display::time(task.deadline),
            display::text(&task.reason),
        ]
    };
    table::rows(&header, tasks.into_iter().map(row))
}

//! `coordinator why`: explains the state of a chunk, node or task.

use clap::{Args, Subcommand};
use serde::Deserialize;
use serde_json::Value;

use crate::arguments::ClientArgs;
use crate::display::{self, Time};
use crate::exit::CliError;
use crate::session::Session;
use crate::table::{self, Align};
use crate::values;
use crate::watch::format_change;

/// Explain the state of a chunk, node or task
#[derive(Debug, Args)]
pub(crate) struct WhyCommand {
    #[command(flatten)]
    pub(crate) client: ClientArgs,
    #[command(subcommand)]
    pub(crate) subject: Subject,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Subject {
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
    #[serde(default)]
    summary: String,
    #[serde(default)]
    obstacles: Vec<String>,
    chunk: Option<ChunkDetails>,
    node: Option<NodeDetails>,
    #[serde(default)]
    tasks: Vec<Task>,
    #[serde(default)]
    events: Vec<Value>,
    #[serde(default)]
    events_after: u64,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct ChunkDetails {
    copies_wanted: i64,
    copies_sure: i64,
    copies_missing: i64,
    class: Option<String>,
    lacking_since: Option<Time>,
    waits_until: Option<Time>,
    replicas: Vec<ReplicaDetails>,
}

#[derive(Deserialize)]
struct ReplicaDetails {
    node_id: String,
    #[serde(default)]
    state: String,
    node_status: Option<String>,
    #[serde(default)]
    counts: String,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct NodeDetails {
    status: String,
    wanted: String,
    observed: String,
    last_heard: Option<Time>,
    used_percent: f64,
    copies: i64,
    bytes: i64,
}

#[derive(Deserialize)]
struct Task {
    id: String,
    #[serde(rename = "type", default)]
    kind: String,
    #[serde(default)]
    chunk_id: String,
    #[serde(default)]
    node_id: String,
    #[serde(default)]
    state: String,
    #[serde(default)]
    class: String,
    #[serde(default)]
    reason: String,
    #[serde(default)]
    attempt: i64,
    deadline: Option<Time>,
}

impl Subject {
    /// Runs the subcommand.
    ///
    /// # Errors
    /// Any [`CliError`].
    pub(crate) async fn run(self, session: &mut Session<'_>) -> Result<(), CliError> {
        let (kind, id) = match &self {
            Self::Chunk { id } => ("chunk", id),
            Self::Node { id } => ("node", id),
            Self::Task { id } => ("task", id),
        };
        session.show(&["why", kind, id], render).await
    }
}

fn render(explanation: Explanation) -> String {
    let mut text = display::escaped(&explanation.summary) + "\n";
    if explanation.obstacles.len() > 1 {
        text.push('\n');
        for obstacle in &explanation.obstacles {
            text.push_str(&format!("- {}\n", display::escaped(obstacle)));
        }
    }
    if let Some(node) = &explanation.node {
        text.push('\n');
        text.push_str(&render_node(node));
    }
    if let Some(chunk) = explanation.chunk {
        text.push('\n');
        text.push_str(&render_chunk(chunk));
    }
    if !explanation.tasks.is_empty() {
        text.push('\n');
        text.push_str(&render_tasks(explanation.tasks));
    }
    text.push_str(&format!("\nEvents after index {}:\n", explanation.events_after));
    if explanation.events.is_empty() {
        text.push_str("none\n");
    }
    for event in &explanation.events {
        text.push_str(&format_change(event));
    }
    text
}

fn render_node(node: &NodeDetails) -> String {
    table::fields([
        ("Status", display::text(&node.status)),
        ("Desired", display::text(&node.wanted)),
        ("Observed", display::text(&node.observed)),
        ("Last heartbeat", display::time(node.last_heard.as_ref())),
        ("Space used", format!("{:.1} %", node.used_percent)),
        (
            "Stores",
            format!("{} copies, {}", node.copies, display::size(node.bytes)),
        ),
    ])
}

fn render_chunk(chunk: ChunkDetails) -> String {
    let mut text = table::fields([
        (
            "Copies",
            format!(
                "{} of {} available, {} not yet scheduled",
                chunk.copies_sure, chunk.copies_wanted, chunk.copies_missing
            ),
        ),
        ("Class", display::text(chunk.class.as_deref().unwrap_or_default())),
        ("Missing since", display::time(chunk.lacking_since.as_ref())),
        ("Delayed until", display::time(chunk.waits_until.as_ref())),
    ]);
    if !chunk.replicas.is_empty() {
        let header = [
            ("NODE", Align::Left),
            ("COPY", Align::Left),
            ("NODE STATUS", Align::Left),
            ("COUNTS AS", Align::Left),
        ];
        let row = |replica: ReplicaDetails| {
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

fn render_tasks(tasks: Vec<Task>) -> String {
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
    let row = |task: Task| {
        vec![
            display::text(&task.id),
            display::text(&task.kind),
            display::text(&task.chunk_id),
            display::text(&task.node_id),
            display::text(&task.state),
            display::text(&task.class),
            task.attempt.to_string(),
            display::time(task.deadline.as_ref()),
            display::text(&task.reason),
        ]
    };
    table::rows(&header, tasks.into_iter().map(row))
}

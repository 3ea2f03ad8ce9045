//! `coordinator chunk`: shows chunks and explains their placement.

use std::collections::BTreeSet;

use clap::{Args, Subcommand};
use zephyrfs_proto::rest::{CandidateDetails, ChunkDetails, ChunkExplanation, ReplicaDetails};

use crate::arguments::ClientArgs;
use crate::display;
use crate::exit::CliError;
use crate::session::Session;
use crate::table::{self, Align};
use crate::values;

/// Show chunks and explain their placement
#[derive(Debug, Args)]
pub(crate) struct ChunkCommand {
    #[command(flatten)]
    pub(crate) client: ClientArgs,
    #[command(subcommand)]
    pub(crate) action: ChunkAction,
}

#[derive(Debug, Subcommand)]
pub(crate) enum ChunkAction {
    /// Show a chunk and its nodes
    Show {
        /// Chunk id
        #[arg(value_parser = values::id)]
        id: String,
    },
    /// Show which nodes hold a chunk, and why other nodes can or cannot take it
    Explain {
        /// Chunk id
        #[arg(value_parser = values::id)]
        id: String,
    },
}

impl ChunkAction {
    /// Runs the subcommand.
    ///
    /// # Errors
    /// Any [`CliError`].
    pub(crate) async fn run(self, session: &mut Session<'_>) -> Result<(), CliError> {
        let api = session.api();
        match self {
            Self::Show { id } => session.show(api.chunk(&id), |chunk| render_chunk(&chunk)).await,
            Self::Explain { id } => session.show(api.explain_chunk(&id), render_explanation).await,
        }
    }
}

fn render_chunk(chunk: &ChunkDetails) -> String {
    table::fields([
        ("Chunk", display::text(&chunk.chunk_id)),
        ("Hash", display::text(&chunk.hash)),
        ("Size", display::size(chunk.size)),
        ("Index", chunk.index.to_string()),
        ("File", display::text(&chunk.file_id)),
        ("Created", display::time(chunk.created_at)),
        ("Nodes", display::holders(&chunk.stored_at_nodes, &chunk.shards)),
    ])
}

fn render_explanation(explanation: ChunkExplanation) -> String {
    let in_state = |state: &str| {
        let replicas = explanation.replicas.iter();
        replicas.filter(|replica| replica.state == state).count()
    };
    let holders: BTreeSet<_> = explanation
        .replicas
        .iter()
        .map(|replica| replica.node_id.clone())
        .collect();
    let mut text = table::fields([
        ("Chunk", display::text(&explanation.chunk_id)),
        (
            "Copies",
            format!(
                "{} stored, {} assigned, {} desired",
                in_state("stored"),
                in_state("assigned"),
                explanation.wanted_replicas
            ),
        ),
    ]);
    if !explanation.replicas.is_empty() {
        let header = [
            ("NODE", Align::Left),
            ("COPY", Align::Left),
            ("NODE STATUS", Align::Left),
        ];
        let row = |replica: ReplicaDetails| {
            vec![
                display::text(&replica.node_id),
                display::text(&replica.state),
                display::text(replica.node_status.as_deref().unwrap_or("unknown")),
            ]
        };
        text.push('\n');
        text.push_str(&table::rows(&header, explanation.replicas.into_iter().map(row)));
    }
    // The first table already contains the holders.
    let is_other = |candidate: &CandidateDetails| !holders.contains(&candidate.node_id);
    if explanation.candidates.iter().any(is_other) {
        let header = [
            ("OTHER NODE", Align::Left),
            ("ELIGIBLE", Align::Left),
            ("REASON", Align::Left),
        ];
        let row = |candidate: CandidateDetails| {
            vec![
                display::text(&candidate.node_id),
                if candidate.eligible { "yes" } else { "no" }.to_owned(),
                display::optional(candidate.reason.as_deref()),
            ]
        };
        text.push('\n');
        let others = explanation.candidates.into_iter().filter(is_other);
        text.push_str(&table::rows(&header, others.map(row)));
    }
    text
}

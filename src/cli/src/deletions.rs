//! `coordinator deletions`: shows deletions that wait for an operator, and decides about them.

use clap::{Args, Subcommand};
use serde_json::json;
use zephyrfs_client::RetrySafety;
use zephyrfs_proto::rest::{DeletionRecord, Success, UnknownChunksRecord};

use crate::arguments::ClientArgs;
use crate::display;
use crate::exit::CliError;
use crate::session::Session;
use crate::table;

/// Show unknown chunks on storage nodes, and delete or keep them
#[derive(Debug, Args)]
pub(crate) struct DeletionsCommand {
    #[command(flatten)]
    pub(crate) client: ClientArgs,
    #[command(subcommand)]
    pub(crate) action: DeletionsAction,
}

#[derive(Debug, Subcommand)]
pub(crate) enum DeletionsAction {
    /// Show the unknown chunks that wait for a decision
    Status,
    /// Delete the unknown chunks, and trust the restored state of the coordinator
    Approve,
    /// Keep the unknown chunks
    Keep,
}

impl DeletionsAction {
    /// Runs the subcommand.
    ///
    /// # Errors
    /// Any [`CliError`].
    pub(crate) async fn run(self, session: &mut Session<'_>) -> Result<(), CliError> {
        let (decision, default) = match self {
            Self::Status => return session.show(&["deletions"], |status| render(&status)).await,
            Self::Approve => ("approve", "the unknown chunks will be deleted"),
            Self::Keep => ("keep", "the unknown chunks are kept"),
        };
        let render = |response: Success| display::outcome(response.message, || default.to_owned());
        // The second of two equal decisions has no effect.
        let retry_safety = RetrySafety::Idempotent;
        session
            .post(&["deletions", decision], &json!({}), retry_safety, render)
            .await
    }
}

fn render(status: &DeletionRecord) -> String {
    let unknown = |found: &UnknownChunksRecord| match found.chunks {
        0 => "none".to_owned(),
        chunks => format!("{chunks}, {}", display::size(found.bytes)),
    };
    let unconfirmed = match status.unconfirmed_nodes.as_slice() {
        [] => "none".to_owned(),
        nodes => format!("{}: {}", nodes.len(), display::escaped(&nodes.join(", "))),
    };
    table::fields(vec![
        (
            "Unknown chunks that wait for a decision",
            unknown(&status.waiting),
        ),
        ("Unknown chunks that are kept", unknown(&status.kept)),
        (
            "Nodes without an inventory since the state was restored",
            unconfirmed,
        ),
    ])
}

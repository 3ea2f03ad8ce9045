//! `coordinator deletions`: shows deletions that wait for an operator, and decides about them.

use clap::{Args, Subcommand};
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
    /// Show the unknown chunks awaiting a decision
    Status,
    /// Delete the unknown chunks, including kept ones; trust a restored state and nodes from another cluster
    Approve {
        /// Approve only what `deletions status` showed with this value [default: everything so far]
        #[arg(long, value_name = "VALUE")]
        as_of: Option<u64>,
    },
    /// Keep the unknown chunks
    Keep,
}

impl DeletionsAction {
    /// Runs the subcommand.
    ///
    /// # Errors
    /// Any [`CliError`].
    pub(crate) async fn run(self, session: &mut Session<'_>) -> Result<(), CliError> {
        let api = session.api();
        let (decision, default) = match self {
            Self::Status => {
                return session
                    .show(api.deletion_status(), |status| render(&status))
                    .await;
            }
            Self::Approve { as_of } => (api.approve_deletions(as_of), "the unknown chunks will be deleted"),
            Self::Keep => (api.keep_unknown_chunks(), "the unknown chunks are kept"),
        };
        let render = |response: Success| display::outcome(response.message, || default.to_owned());
        session.show(decision, render).await
    }
}

fn render(status: &DeletionRecord) -> String {
    let unknown = |found: &UnknownChunksRecord| match found.chunks {
        0 => "none".to_owned(),
        chunks => format!("{chunks}, {}", display::size(found.bytes)),
    };
    let nodes = |nodes: &[String]| match nodes {
        [] => "none".to_owned(),
        nodes => format!("{}: {}", nodes.len(), display::escaped(&nodes.join(", "))),
    };
    let mut fields = vec![
        (
            "Unknown chunks that wait for a decision",
            unknown(&status.waiting),
        ),
        ("Unknown chunks that are kept", unknown(&status.kept)),
        (
            "Nodes without an inventory since the state was restored",
            nodes(&status.unconfirmed_nodes),
        ),
        ("Nodes from another cluster", nodes(&status.foreign_nodes)),
    ];
    if status.is_on_hold {
        let text = "trimming, expiry and garbage collection, until you approve or keep";
        fields.push(("On hold since the recovery", text.to_owned()));
    }
    match status.as_of {
        Some(_) if fields.iter().all(|(_, value)| value == "none") => {}
        Some(as_of) => fields.push((
            "To approve only these",
            format!("coordinator deletions approve --as-of {as_of}"),
        )),
        None => fields.push(("Count", "may be incomplete; use a longer --timeout".to_owned())),
    }
    table::fields(fields)
}

//! `coordinator deletions`: shows deletions that wait for an operator, and decides about them.

use clap::{Args, Subcommand};
use zephyrfs_proto::rest::{DeletionRecord, Success, UnknownChunksRecord};

use crate::arguments::ClientArgs;
use crate::display;
use crate::exit::CliError;
use crate::question;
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
    /// Delete the unknown chunks that wait; trust a restored state and nodes from another cluster. Asks first
    Approve(Approval),
    /// Keep the unknown chunks
    Keep,
}

#[derive(Debug, Args)]
pub(crate) struct Approval {
    /// Approve only what `deletions status` showed with this value [default: everything so far]
    #[arg(long, value_name = "VALUE")]
    as_of: Option<u64>,
    /// Also delete the chunks that `deletions keep` has kept
    #[arg(long)]
    include_kept: bool,
    /// Do not ask; needed without a terminal
    #[arg(long)]
    yes: bool,
}

impl Approval {
    /// Asks the operator. Returns the `as_of` that limits the approval to what the question named.
    async fn confirm(&self, session: &mut Session<'_>) -> Result<Option<u64>, CliError> {
        if self.yes {
            return Ok(self.as_of);
        }
        let call = session.api().deletion_status();
        let status: DeletionRecord = session.send(call).await?.into_response().read()?;
        let Some(shown) = status.as_of.map(i64::unsigned_abs) else {
            let reason =
                "cannot count the unknown chunks in time; nothing was approved, use a longer --timeout";
            return Err(CliError::Rejected(reason.to_owned()));
        };
        let effects = self.effects(&status).join(", and ");
        if !effects.is_empty() && !question::confirm(&format!("This would {effects}. Approve?")) {
            return Err(CliError::Rejected(format!(
                "nothing was approved. It would {effects}; add --yes to confirm that"
            )));
        }
        Ok(Some(self.as_of.map_or(shown, |as_of| as_of.min(shown))))
    }

    fn effects(&self, status: &DeletionRecord) -> Vec<String> {
        let bound = if self.as_of.is_some() { "up to " } else { "" };
        let deletion = |kind: &str, found: &UnknownChunksRecord| {
            let size = display::size(found.bytes);
            format!("delete {bound}{} {kind} chunks ({size}) for good", found.chunks)
        };
        let mut effects = Vec::new();
        if status.waiting.chunks > 0 {
            effects.push(deletion("unknown", &status.waiting));
        }
        if status.kept.chunks > 0 && self.include_kept {
            effects.push(deletion("kept", &status.kept));
        }
        if !status.unconfirmed_nodes.is_empty() {
            let nodes = status.unconfirmed_nodes.len();
            effects.push(format!(
                "trust the restored state for {nodes} nodes without an inventory"
            ));
        }
        if !status.foreign_nodes.is_empty() {
            effects.push(format!(
                "adopt {} nodes of another cluster",
                status.foreign_nodes.len()
            ));
        }
        if status.is_on_hold {
            effects.push("end the hold on deletions".to_owned());
        }
        effects
    }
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
            Self::Approve(approval) => {
                let as_of = approval.confirm(session).await?;
                let call = api.approve_deletions(as_of, approval.include_kept);
                (call, "the unknown chunks will be deleted")
            }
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
        let text = "trimming, conversions, drains, expiry and garbage collection, until you approve or keep";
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

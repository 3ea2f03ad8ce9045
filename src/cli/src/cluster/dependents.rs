//! Warns before a change that would cut storage nodes off. Their operator usually cannot log in to them.

use zephyrfs_core::health::first_names;
use zephyrfs_proto::coordinator::NodeBehind;
use zephyrfs_proto::rest::ClusterStatus;

use crate::display;
use crate::exit::CliError;
use crate::output::Output;
use crate::session::Session;

/// Replicas that are about to be removed.
#[derive(Clone, Copy)]
pub(super) enum Removal<'n> {
    Named(&'n str),
    /// The leader chooses this number of voters to stay.
    AllBut(u16),
}

/// Refuses to remove the last replicas that a node is known to reach.
pub(super) async fn check(
    removal: Removal<'_>,
    force: bool,
    session: &mut Session<'_>,
) -> Result<(), CliError> {
    // Nodes learn replicas only over TLS.
    if !session.args.endpoint.urls().any(|url| url.starts_with("https:")) {
        return Ok(());
    }
    let status = session.send(session.api().cluster_status()).await?.read()?;
    let nodes: Vec<_> = status
        .nodes_behind
        .iter()
        .filter(|node| removal.may_cut_off(node, &status))
        .collect();
    if nodes.is_empty() {
        return Ok(());
    }
    let warning = format!(
        "these storage nodes may know no other replica: {}; start or upgrade them, or have their owners add --coordinator",
        describe(&nodes)
    );
    // A replica that is down helps no node, and its removal may be urgent.
    let is_down = matches!(removal, Removal::Named(name) if status.members.iter().any(|member| member.name == name && !member.healthy));
    refuse_unless_forced(&[warning], force || is_down, &mut session.output)
}

impl Removal<'_> {
    fn may_cut_off(self, node: &NodeBehind, status: &ClusterStatus) -> bool {
        let mut members = status.members.iter();
        match self {
            Self::Named(name) => {
                members.any(|member| member.name == name) && node.replicas.iter().all(|known| known == name)
            }
            Self::AllBut(staying) => {
                let leaving = members
                    .filter(|member| member.role == "voter")
                    .count()
                    .saturating_sub(staying.into());
                leaving > 0 && node.replicas.len() <= leaving
            }
        }
    }
}

pub(super) fn describe(nodes: &[&NodeBehind]) -> String {
    let name = |node: &&NodeBehind| {
        let remark = if node.can_learn { "" } else { " (older than 0.19)" };
        format!("{}{remark}", node.node_id)
    };
    first_names(&nodes.iter().map(name).collect::<Vec<_>>())
}

pub(super) fn refuse_unless_forced(
    warnings: &[String],
    force: bool,
    output: &mut Output<'_>,
) -> Result<(), CliError> {
    for warning in warnings {
        output.note(&display::escaped(&format!("warning: {warning}")));
    }
    if warnings.is_empty() || force {
        return Ok(());
    }
    Err(CliError::Rejected(
        "nothing was changed; repeat the command later, or add --force".to_owned(),
    ))
}

//! `coordinator node invite`.

use std::time::Duration;

use clap::Args;
use zephyrfs_client::Url;
use zephyrfs_proto::coordinator::CreateInvitationRequest;
use zephyrfs_tls::{Invitation, read_certificates};

use crate::exit::{CliError, SECURE_CLUSTER};
use crate::session::Session;
use crate::{display, values};

/// The line contains them, and must fit in an argument.
const MAX_AUTHORITIES: usize = 8;

#[derive(Debug, Args)]
pub(crate) struct InviteArgs {
    /// Name of the node, such as that of its owner. Another machine cannot take the name of a working node with it
    #[arg(value_parser = values::id, conflicts_with_all = ["uses", "node"])]
    name: Option<String>,
    /// Time in which the invitation can be used. Nodes that have joined stay
    #[arg(long, value_name = "DURATION", default_value = "7d", value_parser = values::token_validity)]
    valid_for: Duration,
    /// Number of nodes that may join
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..))]
    uses: u32,
    /// Zone of these nodes, whatever they claim; give all nodes of one home the same [default: NAME]
    #[arg(long, value_parser = values::id)]
    zone: Option<String>,
    /// Time for which these nodes may sleep before their chunks are copied, unless their owners declare another; at most coordinator.max_away
    #[arg(long, value_name = "DURATION", value_parser = values::maintenance_duration)]
    away_for: Option<Duration>,
    /// Instead of NAME, for a node that has lost its credentials: the machine that uses the invitation becomes that node, and its earlier token ends
    #[arg(long, value_name = "ID", value_parser = values::id, conflicts_with = "uses")]
    node: Option<String>,
    /// gRPC address at which the nodes reach a replica; can be repeated [default: those of the current replicas; without grpc.public_addresses, the hosts of --endpoint]
    #[arg(long, value_name = "HOST:PORT", value_delimiter = ',', value_parser = address)]
    coordinator: Vec<String>,
}

async fn node_exists(name: &str, session: &mut Session<'_>) -> Result<bool, CliError> {
    match session.send(session.api().node(name)).await {
        Ok(_) => Ok(true),
        Err(CliError::NotFound(_)) => Ok(false),
        Err(error) => Err(error),
    }
}

fn address(text: &str) -> Result<String, String> {
    let address = text.trim().trim_start_matches("https://").trim_end_matches('/');
    let has_port = address
        .rsplit_once(':')
        .is_some_and(|(_, port)| port.parse::<u16>().is_ok());
    if has_port && Url::parse(&format!("https://{address}")).is_ok_and(|url| url.path() == "/") {
        Ok(address.to_owned())
    } else {
        Err("write it as coordinator.example:8080".to_owned())
    }
}

pub(crate) async fn run(args: InviteArgs, session: &mut Session<'_>) -> Result<(), CliError> {
    let authorities = session
        .args
        .credentials
        .ca_file
        .as_deref()
        .map(read_certificates)
        .transpose()
        .map_err(|error| CliError::Local(error.to_string()))?;
    let Some(authorities) = authorities.filter(|found| found.len() <= MAX_AUTHORITIES) else {
        let problem = "an invitation needs a secure cluster, and a --ca-file with only its CAs";
        return Err(CliError::Local(format!("{problem}; {SECURE_CLUSTER}")));
    };
    let is_known = match &args.name {
        Some(name) => node_exists(name, session).await?,
        None => false,
    };
    let body = CreateInvitationRequest {
        valid_for: format!("{}s", args.valid_for.as_secs()),
        uses: args.uses,
        zone: args.zone.unwrap_or_default(),
        node_id: args.node.clone().unwrap_or_default(),
        away_for: args
            .away_for
            .map_or_else(String::new, |span| format!("{}s", span.as_secs())),
    };
    let created = session
        .send(session.api().create_invitation(&body, args.name.as_deref()))
        .await?
        .read()?;
    let guessed = session
        .args
        .endpoint
        .hosts()
        .map(|host| format!("{host}:{}", created.grpc_port))
        .collect();
    let addresses = [args.coordinator, created.addresses]
        .into_iter()
        .find(|list| !list.is_empty())
        .unwrap_or(guessed);
    let node = args.name.or(args.node).unwrap_or_default();
    let invitation = Invitation {
        coordinators: addresses
            .iter()
            .map(|address| format!("https://{address}"))
            .collect(),
        token: created.token,
        node: node.clone(),
        authorities,
    };
    session.output.text(&(invitation.reveal() + "\n"))?;
    session.output.note(&display::escaped(&format!(
        "run `sudo store join THIS_LINE /mnt/disk` on a machine that reaches {}; \
         `coordinator token revoke {}` withdraws the invitation",
        addresses.join(", "),
        created.id
    )));
    if is_known {
        session.output.note(&display::escaped(&format!(
            "the node {node} exists, so this works only with its credentials, unless its access was revoked. \
             Choose another name for another machine. If {node} has lost its credentials, use `coordinator node invite --node {node}`"
        )));
    }
    Ok(())
}

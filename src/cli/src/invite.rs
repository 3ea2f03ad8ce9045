//! `coordinator node invite`.

use std::time::Duration;

use clap::Args;
use zephyrfs_client::Url;
use zephyrfs_proto::coordinator::CreateInvitationRequest;
use zephyrfs_tls::{Invitation, read_certificates};

use crate::exit::CliError;
use crate::session::Session;
use crate::{display, values};

/// The line contains them, and must fit in an argument.
const MAX_AUTHORITIES: usize = 8;

#[derive(Debug, Args)]
pub(crate) struct InviteArgs {
    /// Time in which the invitation can be used. Nodes that have joined stay
    #[arg(long, value_name = "DURATION", default_value = "7d", value_parser = values::token_validity)]
    valid_for: Duration,
    /// Number of nodes that may join
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..))]
    uses: u32,
    /// Zone of these nodes, whatever they claim
    #[arg(long, value_parser = values::id)]
    zone: Option<String>,
    /// Time for which these nodes may sleep before their chunks are copied, unless their owners declare another; at most coordinator.max_away
    #[arg(long, value_name = "DURATION", value_parser = values::maintenance_duration)]
    away_for: Option<Duration>,
    /// Id of the node. With that of an existing one, it joins again with its chunks, and its earlier token ends
    #[arg(long, value_name = "ID", value_parser = values::id, conflicts_with = "uses")]
    node: Option<String>,
    /// gRPC address at which the nodes reach a replica; can be repeated [default: those of the current replicas; without grpc.public_addresses, the hosts of --endpoint]
    #[arg(long, value_name = "HOST:PORT", value_delimiter = ',', value_parser = address)]
    coordinator: Vec<String>,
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
        return Err(CliError::Local(format!(
            "{problem}; see `coordinator cluster init`"
        )));
    };
    let node = args.node.unwrap_or_default();
    let body = CreateInvitationRequest {
        valid_for: format!("{}s", args.valid_for.as_secs()),
        uses: args.uses,
        zone: args.zone.unwrap_or_default(),
        node_id: node.clone(),
        away_for: args
            .away_for
            .map_or_else(String::new, |span| format!("{}s", span.as_secs())),
    };
    let created = session
        .send(session.api().create_invitation(&body))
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
    let invitation = Invitation {
        coordinators: addresses
            .iter()
            .map(|address| format!("https://{address}"))
            .collect(),
        token: created.token,
        node,
        authorities,
    };
    session.output.text(&(invitation.reveal() + "\n"))?;
    session.output.note(&display::escaped(&format!(
        "run `store --join THIS_LINE --data DIR` on a machine that reaches {}; \
         `coordinator token revoke {}` withdraws the invitation",
        addresses.join(", "),
        created.id
    )));
    session.output.note(
        "only clients and storage nodes of version 0.18 or later can use a joined node; upgrade them first",
    );
    Ok(())
}

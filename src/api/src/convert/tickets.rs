//! Converts messages about access to storage nodes.

use zephyrfs_proto::coordinator as wire;
use zephyrfs_service::{Permit, Tickets, Verdict};

use crate::convert::Convert;

impl Convert<Verdict> for wire::CheckTicketResponse {
    fn convert(verdict: Verdict) -> Self {
        let refusal = |message, is_forbidden| Self {
            message,
            is_forbidden,
            checks_chunks: true,
            ..Self::default()
        };
        match verdict {
            Verdict::Invalid => refusal(
                "the ticket is invalid or has expired; create another one".to_owned(),
                false,
            ),
            Verdict::Forbidden(reason) => refusal(reason, true),
            Verdict::Permitted(Permit {
                may_write,
                public_key,
                receipt,
            }) => Self {
                success: true,
                message: "ticket accepted".to_owned(),
                may_write,
                checks_chunks: true,
                public_key,
                receipt,
                ..Self::default()
            },
        }
    }
}

fields!(issued: Tickets => { server_names, node_ca, joined_nodes, shard_holders, tickets, expires_at } for wire::IssueTicketsResponse);

fields!(created: wire::CreateInvitationResponse => { id, token, addresses, grpc_port, line } for wire::CreateInvitationResponse);

//! Converts messages about access to storage nodes.

use zephyrfs_proto::coordinator as wire;
use zephyrfs_service::{Permit, TicketCheck, TicketPlace, TicketRequest, Tickets, Verdict};

use crate::convert::Convert;
use crate::response_message::ResponseMessage;

copy_fields!(ChunkOnNode => TicketPlace { chunk_id, node_id, file_id, upload_id });

impl Convert<wire::IssueTicketsRequest> for TicketRequest {
    fn convert(
        wire::IssueTicketsRequest {
            operation,
            file_id,
            upload_id,
            chunks,
        }: wire::IssueTicketsRequest,
    ) -> Self {
        Self {
            operation,
            file_id,
            upload_id,
            chunks: chunks.into_iter().map(TicketPlace::convert).collect(),
        }
    }
}

impl ResponseMessage<Tickets> for wire::IssueTicketsResponse {
    fn success(Tickets { tickets, expires_at }: Tickets) -> Self {
        Self {
            tickets,
            expires_at: i64::try_from(expires_at).unwrap_or(i64::MAX),
        }
    }
}

impl Convert<wire::CheckTicketRequest> for TicketCheck {
    fn convert(request: wire::CheckTicketRequest) -> Self {
        let wire::CheckTicketRequest {
            ticket,
            node_id,
            chunk_id,
            operation,
            certificate,
            wants_receipt,
        } = request;
        let certificate =
            certificate.map(|wire::ClientCertificate { name, roles, serial }| (name, roles, serial));
        Self {
            ticket,
            certificate,
            node_id,
            chunk_id,
            operation,
            wants_receipt,
        }
    }
}

impl ResponseMessage<Verdict> for wire::CheckTicketResponse {
    fn success(verdict: Verdict) -> Self {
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
                name,
                may_write,
                is_for_all_chunks,
                public_key,
                receipt,
            }) => Self {
                success: true,
                message: "ticket accepted".to_owned(),
                name,
                may_write,
                checks_chunks: true,
                is_forbidden: false,
                is_for_all_chunks,
                public_key,
                receipt,
            },
        }
    }
}

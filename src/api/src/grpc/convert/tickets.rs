//! Converts messages about tickets.

use zephyrfs_proto::coordinator as wire;
use zephyrfs_service::TokenHolder;

use crate::auth::Role;
use crate::response_message::ResponseMessage;

impl ResponseMessage<Option<TokenHolder>> for wire::CheckTicketResponse {
    fn success(holder: Option<TokenHolder>) -> Self {
        let Some(holder) = holder else {
            return Self {
                message: "the ticket is invalid or has expired; create another one".to_owned(),
                ..Self::default()
            };
        };
        Self {
            success: true,
            message: "ticket accepted".to_owned(),
            may_write: Role::named(&holder.role).is_some_and(Role::may_store_chunks),
            name: holder.name,
        }
    }
}

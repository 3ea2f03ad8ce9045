//! Credentials, and what they permit.

mod authors;
mod tickets;
mod tokens;

use std::sync::Arc;

use zephyrfs_tls::TicketKey;

use crate::base::Base;

pub use tickets::{Permit, Tickets, Verdict};
pub use tokens::{CreatedToken, NewToken, TokenDetails, TokenText, id_in_token, is_own_token};

/// Tokens, tickets, and the checks of callers with limited access.
pub struct Access {
    base: Arc<Base>,
    /// Signs the tickets of this process. It is never stored.
    ticket_key: Option<TicketKey>,
}

impl Access {
    pub(crate) fn new(base: &Arc<Base>) -> Arc<Self> {
        Arc::new(Self {
            base: Arc::clone(base),
            ticket_key: TicketKey::new(&rand::random())
                .inspect_err(|error| tracing::error!(%error, "Cannot create a key for tickets"))
                .ok(),
        })
    }
}

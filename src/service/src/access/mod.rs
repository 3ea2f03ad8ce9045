//! Credentials, and what they permit.

mod assembly;
mod authors;
mod expiring;
mod forwarding;
mod joining;
mod links;
mod of_users;
mod reaching;
mod ticket_checks;
mod tickets;
mod tokens;

use std::sync::Arc;

use parking_lot::RwLock;
use tokio::sync::Semaphore;
use zephyrfs_tls::TicketKey;

use crate::base::Base;

pub(crate) use joining::Admission;
pub use joining::Joining;
pub(crate) use of_users::user_token;
pub use ticket_checks::{Permit, Verdict};
pub use tickets::Tickets;
pub(crate) use tokens::Secret;
pub use tokens::{CreatedToken, NewToken, TokenDetails, TokenText, id_in_token, is_own_token};

/// Tokens, tickets, and the checks of callers with limited access.
pub struct Access {
    base: Arc<Base>,
    /// Signs the tickets of this process. It is never stored.
    ticket_key: Option<TicketKey>,
    joining: RwLock<Option<Arc<Joining>>>,
    admission: RwLock<Admission>,
    /// Limits the connections that nodes ask for.
    probes: [Semaphore; reaching::PROBE_GROUPS],
    /// What the replicas have reported, as this one last read it.
    expiring: RwLock<Vec<String>>,
}

impl Access {
    pub(crate) fn new(base: &Arc<Base>) -> Arc<Self> {
        Arc::new(Self {
            base: Arc::clone(base),
            joining: RwLock::default(),
            admission: RwLock::default(),
            probes: std::array::from_fn(|_| Semaphore::new(reaching::PROBES_PER_GROUP)),
            expiring: RwLock::default(),
            ticket_key: TicketKey::new(&base.ids.key())
                .inspect_err(|error| tracing::error!(%error, "Cannot create a key for tickets"))
                .ok(),
        })
    }
}

//! Decides who may use the chunks.
//!
//! Clients have a certificate, or a ticket that a coordinator checks. Their tokens never reach storage nodes.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use axum::http::HeaderMap;
use axum::http::header::AUTHORIZATION;
use parking_lot::Mutex;
use tokio::time::Instant;
use zephyrfs_client::agent::Storage as _;
use zephyrfs_proto::coordinator as wire;
use zephyrfs_tls::{ClientInfo, Failures, REPLICA};

use crate::args::Access;
use crate::node::Node;

/// Time for which a checked ticket is accepted. Afterwards, the coordinator may have revoked its token.
const MAX_AGE: Duration = Duration::from_secs(10);

/// Maximum number of remembered tickets.
const MAX_TICKETS: usize = 10_000;

/// Number of invalid tickets after which an address gets no answer for a moment.
const MAX_FAILURES: u32 = 20;

/// What a request needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Permission {
    Read,
    Store,
    Delete,
}

/// Reason for a denial.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(super) enum Denied {
    #[error("use a certificate of this network, or a token of its coordinator")]
    Unknown,
    #[error("the ticket is invalid or has expired")]
    Invalid,
    #[error("this client has no permission for it")]
    Forbidden,
    #[error("too many invalid tickets from this address; try again in ten seconds")]
    TooManyFailures,
    #[error("no coordinator could check the ticket; try again")]
    Unavailable,
}

/// Checks requests.
pub(crate) struct Gate {
    access: Access,
    node: Arc<Node>,
    /// Permission to store, by digest of the ticket.
    tickets: Mutex<HashMap<[u8; 32], (Instant, bool)>>,
    failures: Failures,
}

impl Gate {
    pub(crate) fn new(access: Access, node: Arc<Node>) -> Self {
        Self {
            access,
            node,
            tickets: Mutex::default(),
            failures: Failures::at_most(MAX_FAILURES),
        }
    }

    /// Checks the client of a request.
    pub(super) async fn check(
        &self,
        client: Option<&ClientInfo>,
        headers: &HeaderMap,
        needed: Permission,
    ) -> Result<(), Denied> {
        if self.access == Access::Everybody {
            return Ok(());
        }
        let highest = match headers.get(AUTHORIZATION) {
            Some(header) => {
                let ticket = header.to_str().ok().and_then(|text| text.strip_prefix("Bearer "));
                self.check_ticket(ticket.unwrap_or_default(), client).await?
            }
            None => of_certificate(client)?,
        };
        let is_enough = match needed {
            Permission::Read => true,
            Permission::Store => highest != Permission::Read,
            Permission::Delete => highest == Permission::Delete,
        };
        if is_enough { Ok(()) } else { Err(Denied::Forbidden) }
    }

    async fn check_ticket(&self, ticket: &str, client: Option<&ClientInfo>) -> Result<Permission, Denied> {
        let digest = *blake3::hash(ticket.as_bytes()).as_bytes();
        let permission = |may_write| {
            if may_write {
                Permission::Store
            } else {
                Permission::Read
            }
        };
        if let Some((checked, may_write)) = self.tickets().get(&digest)
            && checked.elapsed() < MAX_AGE
        {
            return Ok(permission(*may_write));
        }
        let address = client
            .and_then(|client| client.address)
            .map(|address| address.ip());
        if address.is_some_and(|address| self.failures.are_too_many(address)) {
            return Err(Denied::TooManyFailures);
        }
        let question = wire::CheckTicketRequest {
            ticket: ticket.to_owned(),
        };
        let links = self.node.links();
        let checked = links.coordinators.call(question, async |mut client, request| {
            client.check_ticket(request).await
        });
        let response = checked.await.map_err(|error| {
            tracing::warn!(error = error.message(), "Cannot check a ticket");
            Denied::Unavailable
        })?;
        if !response.success {
            if let Some(address) = address {
                self.failures.note(address);
            }
            return Err(Denied::Invalid);
        }
        let mut tickets = self.tickets();
        if tickets.len() >= MAX_TICKETS {
            tickets.clear();
        }
        tickets.insert(digest, (Instant::now(), response.may_write));
        Ok(permission(response.may_write))
    }

    fn tickets(&self) -> parking_lot::MutexGuard<'_, HashMap<[u8; 32], (Instant, bool)>> {
        self.tickets.lock()
    }
}

/// Returns the highest permission of a client with a certificate of this network.
fn of_certificate(client: Option<&ClientInfo>) -> Result<Permission, Denied> {
    let subject = client.and_then(ClientInfo::certificate).ok_or(Denied::Unknown)?;
    let has = |role: &&str| subject.has_role(role);
    if ["operator", REPLICA].iter().any(has) {
        Ok(Permission::Delete)
    } else if ["client", "node"].iter().any(has) {
        Ok(Permission::Store)
    } else if subject.has_role("viewer") {
        Ok(Permission::Read)
    } else {
        Err(Denied::Forbidden)
    }
}

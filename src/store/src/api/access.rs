//! Decides who may use the chunks.
//!
//! Clients show a ticket. A coordinator checks it, because only it knows what was revoked. The tokens of clients never reach
//! storage nodes.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use axum::http::HeaderMap;
use axum::http::header::{AUTHORIZATION, CONTENT_LENGTH, TRANSFER_ENCODING};
use parking_lot::Mutex;
use tokio::time::Instant;
use zephyrfs_agent::Storage as _;
use zephyrfs_proto::coordinator as wire;
use zephyrfs_tls::{
    ChunkOperation, ChunkTicket, ClientInfo, Failures, Grant, NEEDS_TICKET, Permission, Subject,
    TicketChecker,
};

use crate::args::Access;
use crate::node::Node;

/// Time for which an answer is used. Afterwards, the coordinator may have revoked the credentials.
const MAX_AGE: Duration = Duration::from_secs(5);

/// Maximum number of remembered answers.
const MAX_ANSWERS: usize = 10_000;

/// Number of invalid tickets after which an address gets no answer for a moment.
const MAX_FAILURES: u32 = 20;

/// Reason for a denial.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(super) enum Denied {
    #[error("{NEEDS_TICKET}")]
    Unknown,
    #[error(
        "metrics need a certificate of this network; never send a token to a storage node, which could abuse it"
    )]
    NoCertificate,
    #[error("the ticket is invalid or has expired, or the credentials were revoked")]
    Invalid,
    #[error("{0}")]
    Forbidden(String),
    #[error("too many invalid tickets from this address; try again in ten seconds")]
    TooManyFailures,
    #[error("no coordinator could check the ticket; try again")]
    Unavailable,
}

/// Time of an answer, and the key that must have signed each ticket that it applies to.
type Permit = (Instant, Vec<u8>);

/// Checks requests.
pub(crate) struct Gate {
    access: Access,
    node: Arc<Node>,
    /// Recent permissions by a digest of what they apply to.
    permitted: Mutex<HashMap<[u8; 32], Permit>>,
    tickets: TicketChecker,
    failures: Failures,
}

impl Gate {
    pub(crate) fn new(access: Access, node: Arc<Node>) -> Self {
        Self {
            access,
            node,
            permitted: Mutex::default(),
            tickets: TicketChecker::default(),
            failures: Failures::at_most(MAX_FAILURES),
        }
    }

    /// Checks a client that reads the metrics. They must be readable while no coordinator is.
    pub(super) fn check_metrics(&self, client: Option<&ClientInfo>) -> Result<(), Denied> {
        if self.access == Access::Everybody {
            return Ok(());
        }
        let subject = client.and_then(ClientInfo::certificate);
        require(subject.ok_or(Denied::NoCertificate)?, Permission::ReadHealth)
    }

    /// Checks a client that uses a chunk. `None` is a look at it, which readers and writers may take.
    pub(super) async fn check(
        &self,
        client: Option<&ClientInfo>,
        headers: &HeaderMap,
        operation: Option<ChunkOperation>,
        chunk: &str,
    ) -> Result<(), Denied> {
        if self.access == Access::Everybody {
            return Ok(());
        }
        let Some(text) = ticket_in(headers) else {
            return Err(match client.and_then(ClientInfo::certificate) {
                Some(_) => Denied::Forbidden(NEEDS_TICKET.to_owned()),
                None => Denied::Unknown,
            });
        };
        let ticket = ChunkTicket::parse(text).ok_or(Denied::Unknown)?;
        let operation = operation.unwrap_or(ticket.head.operation);
        let length = || {
            headers
                .get(CONTENT_LENGTH)
                .map_or(Some(0), |length| length.to_str().ok()?.parse().ok())
        };
        if let Some(size) = ticket.size
            && (headers.contains_key(TRANSFER_ENCODING) || length().is_none_or(|length: u64| length > size))
        {
            return Err(Denied::Forbidden(format!(
                "the ticket is for a Content-Length of {size} bytes"
            )));
        }
        let digest = *blake3::hash(format!("{} {}", operation.as_str(), ticket.shared).as_bytes()).as_bytes();
        let known = self
            .permitted
            .lock()
            .get(&digest)
            .filter(|(at, _)| at.elapsed() < MAX_AGE)
            .cloned();
        if let Some((_, key)) = known {
            let is_valid = self.tickets.is_for(&ticket, &key, &self.node.id(), chunk);
            return if is_valid { Ok(()) } else { Err(Denied::Invalid) };
        }
        // Clients that were known before are not affected by a guesser at their address.
        let is_new = !self.permitted.lock().contains_key(&digest);
        let address = client
            .and_then(|client| client.address)
            .map(|address| address.ip())
            .filter(|_| is_new);
        if address.is_some_and(|address| self.failures.are_too_many(address)) {
            return Err(Denied::TooManyFailures);
        }
        let answer = self.ask(text, operation, chunk, false).await;
        if let (Err(Denied::Invalid), Some(address)) = (&answer, address) {
            self.failures.note(address);
        }
        let key = answer?.public_key;
        let mut permitted = self.permitted.lock();
        if permitted.len() >= MAX_ANSWERS {
            permitted.clear();
        }
        permitted.insert(digest, (Instant::now(), key));
        Ok(())
    }

    /// Returns a receipt for a client that has sent the whole content of a chunk.
    pub(super) async fn receipt(&self, headers: &HeaderMap, chunk: &str) -> Result<String, Denied> {
        let ticket = ticket_in(headers).ok_or(Denied::Unknown)?;
        Ok(self
            .ask(ticket, ChunkOperation::Write, chunk, true)
            .await?
            .receipt)
    }

    /// Returns the answer of a coordinator, if that permits the request.
    async fn ask(
        &self,
        ticket: &str,
        operation: ChunkOperation,
        chunk: &str,
        wants_receipt: bool,
    ) -> Result<wire::CheckTicketResponse, Denied> {
        let question = wire::CheckTicketRequest {
            ticket: ticket.to_owned(),
            node_id: self.node.id(),
            chunk_id: chunk.to_owned(),
            operation: operation.as_str().to_owned(),
            certificate: None,
            wants_receipt,
        };
        let links = self.node.links();
        let checked = links.coordinators.call(question, async |mut client, request| {
            client.check_ticket(request).await
        });
        let answer = checked.await.map_err(|error| {
            tracing::warn!(error = error.message(), "Cannot check a ticket");
            Denied::Unavailable
        })?;
        if answer.is_forbidden {
            return Err(Denied::Forbidden(answer.message));
        }
        if answer.success {
            Ok(answer)
        } else {
            Err(Denied::Invalid)
        }
    }
}

/// Returns the ticket of a request; an empty text if the header has another form.
pub(super) fn ticket_in(headers: &HeaderMap) -> Option<&str> {
    let text = headers.get(AUTHORIZATION)?.to_str().ok();
    Some(
        text.and_then(|text| text.strip_prefix("Bearer "))
            .unwrap_or_default(),
    )
}

/// Checks that a certificate has a permission without prefixes.
fn require(subject: &Subject, permission: Permission) -> Result<(), Denied> {
    let mut grants = subject
        .roles
        .iter()
        .filter_map(|role| Grant::in_certificate(role));
    let is_permitted = grants.any(|grant| grant.prefixes.is_empty() && grant.extent(permission).is_some());
    if !is_permitted {
        return Err(Denied::Forbidden(
            "this client has no permission for it".to_owned(),
        ));
    }
    Ok(())
}

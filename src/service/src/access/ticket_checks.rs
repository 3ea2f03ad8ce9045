//! Checks what clients have shown to a storage node.

use zephyrfs_core::ReadSet;
use zephyrfs_core::engine::Freshness;
use zephyrfs_proto::coordinator as wire;
use zephyrfs_tls::{ChunkOperation, ChunkTicket, NEEDS_TICKET, TicketKey};

use super::Access;
use super::tickets::{is_hex, key_row, public_key};
use super::tokens::{revocation_row, valid_token};
use crate::base::{RequestContext, ServiceError, local};

/// Clients before 0.13 show a node their certificate, or a ticket of their own with this prefix.
const SELF_MADE_PREFIX: &str = "zft_";

/// Nodes before 0.13 name neither themselves nor the chunk.
const NODE_IS_TOO_OLD: &str = "this storage node is too old to check tickets; upgrade it";

/// Answer to a storage node that asks about a client.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict {
    /// The request is permitted.
    Permitted(Permit),
    /// The credentials are invalid, expired or revoked.
    Invalid,
    /// They are valid, but not for this, for this reason.
    Forbidden(String),
}

/// Details of a permission.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Permit {
    /// The client may store chunks.
    pub may_write: bool,
    /// Key that signed the ticket.
    pub public_key: Vec<u8>,
    /// Receipt for the client, if the node has asked for one.
    pub receipt: String,
}

impl Access {
    /// Tells a storage node whether a client may do what it asks for.
    ///
    /// # Errors
    /// [`ServiceError`].
    pub async fn check_ticket(
        &self,
        check: wire::CheckTicketRequest,
        context: RequestContext,
    ) -> Result<Verdict, ServiceError> {
        context.scope.check(&check.node_id)?;
        if check.chunk_id.is_empty() {
            return Ok(Verdict::Forbidden(NODE_IS_TOO_OLD.to_owned()));
        }
        let Some(ticket) = ChunkTicket::parse(&check.ticket) else {
            let is_old_client = check.ticket.is_empty() || check.ticket.starts_with(SELF_MADE_PREFIX);
            return Ok(if is_old_client {
                Verdict::Forbidden(NEEDS_TICKET.to_owned())
            } else {
                Verdict::Invalid
            });
        };
        // This replica may not have the newest key or token yet.
        match self
            .check_chunk_ticket(&ticket, &check, local(), &context)
            .await?
        {
            Verdict::Invalid => {
                self.check_chunk_ticket(&ticket, &check, Freshness::default(), &context)
                    .await
            }
            verdict => Ok(verdict),
        }
    }

    async fn check_chunk_ticket(
        &self,
        ticket: &ChunkTicket<'_>,
        check: &wire::CheckTicketRequest,
        freshness: Freshness,
        context: &RequestContext,
    ) -> Result<Verdict, ServiceError> {
        let head = ticket.head;
        let token = head.holder.strip_prefix('t').filter(|id| is_hex(id));
        let revocation = head
            .holder
            .strip_prefix('c')
            .filter(|serial| is_hex(serial))
            .map(revocation_row);
        let rows = [key_row(head.key), token.map(str::to_owned), revocation.clone()];
        let reads = ReadSet {
            named: rows.into_iter().flatten().collect(),
            ..ReadSet::default()
        };
        let view = self
            .base
            .view("the ticket", reads, freshness, context.deadline)
            .await?
            .value;
        let now = self.base.now();
        let is_current = now.as_millis() / 1_000 < head.expires_at
            && token.is_none_or(|id| valid_token(&view, id, now).is_some())
            && revocation.is_none_or(|id| !view.named.contains_key(&id));
        // With a full disk, this replica cannot store its key.
        let own = self
            .ticket_key
            .as_ref()
            .filter(|own| own.id() == head.key)
            .map(TicketKey::public);
        let Some(key) = public_key(&view, head.key)
            .or_else(|| own.as_ref().map(|key| &key[..]))
            .filter(|key| is_current && ticket.is_for(key, &check.node_id, &check.chunk_id))
        else {
            return Ok(Verdict::Invalid);
        };
        if head.operation.as_str() != check.operation {
            return Ok(Verdict::Forbidden(format!(
                "the ticket only permits you to {} the chunk",
                head.operation.as_str()
            )));
        }
        let may_write = head.operation == ChunkOperation::Write;
        let mut permit = Permit {
            may_write,
            public_key: key.to_vec(),
            ..Permit::default()
        };
        if check.wants_receipt && may_write {
            let own = self.published_key(context).await?;
            permit.receipt = own.receipt(head.holder, &check.chunk_id);
        }
        Ok(Verdict::Permitted(permit))
    }
}

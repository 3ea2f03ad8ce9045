//! Checks what clients have shown to a storage node.

use zephyrfs_core::ReadSet;
use zephyrfs_core::engine::Freshness;
use zephyrfs_core::id::ChunkId;
use zephyrfs_proto::coordinator as wire;
use zephyrfs_tls::{ChunkOperation, ChunkTicket, serial_number};

use super::Access;
use super::tickets::{is_hex, key_row, public_key};
use super::tokens::{revocation_row, valid_token};
use crate::base::{Identity, Reach, RequestContext, ServiceError, local, validate};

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
    /// Name of the client, for legacy access.
    pub name: String,
    /// The client may store chunks.
    pub may_write: bool,
    /// The answer is the same for every chunk.
    pub is_for_all_chunks: bool,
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
        if let Some(ticket) = ChunkTicket::parse(&check.ticket) {
            // This replica may not have the newest key or token yet.
            return match self
                .check_chunk_ticket(&ticket, &check, local(), &context)
                .await?
            {
                Verdict::Invalid => {
                    self.check_chunk_ticket(&ticket, &check, Freshness::default(), &context)
                        .await
                }
                verdict => Ok(verdict),
            };
        }
        let identity = match &check.certificate {
            None => self.holder_of_ticket(&check.ticket).await?,
            Some(wire::ClientCertificate { name, roles, serial }) => match serial_number(serial) {
                Some(serial) if !self.is_revoked(&serial, context.deadline).await? => {
                    Some(Identity::of_certificate(name, roles, &serial, None))
                }
                Some(_) | None => None,
            },
        };
        match identity {
            Some(identity) => self.check_legacy(identity, check, &context).await,
            None => Ok(Verdict::Invalid),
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
            tokens: rows.into_iter().flatten().collect(),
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
            && revocation.is_none_or(|id| !view.tokens.contains_key(&id));
        let Some(key) = public_key(&view, head.key)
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

    /// Checks a client that has shown its certificate, or a ticket for all chunks.
    async fn check_legacy(
        &self,
        identity: Identity,
        check: wire::CheckTicketRequest,
        context: &RequestContext,
    ) -> Result<Verdict, ServiceError> {
        // Older nodes name neither the operation nor the chunk.
        let operation = ChunkOperation::named(&check.operation).unwrap_or(ChunkOperation::Read);
        let chunk: Option<ChunkId> = validate::optional_id(&self.base.limits, "chunk_id", check.chunk_id)?;
        let (name, verb) = (&identity.name, operation.as_str());
        let reach = identity.reach_for(operation);
        let is_for_tasks = (&reach, operation) == (&Some(Reach::OwnNode), ChunkOperation::Read);
        let (obstacle, is_final) = match (&reach, &chunk) {
            (None, _) => (Some(format!("{name} may not {verb} chunks")), true),
            (Some(Reach::Files(_)), _) => (
                Some(format!(
                    "{name} has prefixes, and needs a ticket from the coordinator"
                )),
                true,
            ),
            _ if !self.allows_legacy_access() => (
                Some(format!(
                    "{name} needs a ticket from the coordinator, because auth.legacy_node_access is off; upgrade the client"
                )),
                true,
            ),
            (_, Some(chunk)) if is_for_tasks => (
                self.obstacle(&identity, operation, None, std::slice::from_ref(chunk), context)
                    .await?,
                false,
            ),
            _ => (None, false),
        };
        if let Some(reason) = obstacle {
            let is_denied = context.scope.forbid(reason.clone()).is_err();
            if is_denied || is_final {
                return Ok(Verdict::Forbidden(reason));
            }
        }
        Ok(Verdict::Permitted(Permit {
            may_write: identity.reach_for(ChunkOperation::Write).is_some(),
            is_for_all_chunks: !is_for_tasks,
            name: identity.name,
            ..Permit::default()
        }))
    }
}

//! Tokens that identify clients: creation, list, revocation, and their check.
//!
//! A token is `zfs_ID_SECRET`. The coordinator stores the id and a digest of the secret. A secret of 128 random bits cannot be
//! guessed, so a fast digest is enough.

use std::fmt;
use std::time::SystemTime;

use zephyrfs_core::command::{ChangeToken, TokenChange};
use zephyrfs_core::engine::At;
use zephyrfs_core::id::NodeId;
use zephyrfs_core::row::{Fingerprint, TokenRow};
use zephyrfs_core::units::{AppliedIndex, Millis};
use zephyrfs_core::{Command, ReadSet, Response};
use zephyrfs_tls::{TOKEN_PREFIX, Ticket, secret_digest};

use crate::engine::local;
use crate::engine_error::unexpected_response;
use crate::error::ServiceError;
use crate::fingerprint::Fingerprinter;
use crate::page::{ListPage, decode_token, encode_token};
use crate::request::{NewToken, PageQuery, RequestContext};
use crate::state::Service;
use crate::validate;

/// Number of hex digits of the id and of the secret.
const ID_DIGITS: usize = 16;
const SECRET_DIGITS: usize = 32;

/// A token in plain text. It is shown once, in the response of its creation.
#[derive(Clone, PartialEq, Eq)]
pub struct TokenText(String);

/// A new token.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CreatedToken {
    /// Id of the token, which is not secret.
    pub id: String,
    /// The token.
    pub text: TokenText,
}

/// What is known about a token.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TokenDetails {
    /// Id of the token, which is not secret.
    pub id: String,
    /// The row, except its digest.
    pub row: TokenRow,
}

/// The holder of a valid token.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TokenHolder {
    /// Id of the token.
    pub id: String,
    /// Name of the client.
    pub name: String,
    /// Role of the client.
    pub role: String,
    /// Storage node that the token belongs to.
    pub node: Option<NodeId>,
}

impl TokenText {
    /// Returns the token, to be sent to its future holder.
    pub fn reveal(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for TokenText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("TokenText(***)")
    }
}

impl Service {
    /// Creates a token.
    ///
    /// # Errors
    /// [`ServiceError`].
    pub async fn create_token(
        &self,
        new: NewToken,
        context: RequestContext,
    ) -> Result<At<CreatedToken>, ServiceError> {
        let NewToken {
            name,
            role,
            node_id,
            valid_for,
        } = new;
        let name: String = validate::id(&self.limits, "name", name)?;
        let node = node_id
            .map(|node| validate::id(&self.limits, "node_id", node))
            .transpose()?;
        let id = format!("{:016x}", rand::random::<u64>());
        let secret = format!("{:032x}", rand::random::<u128>());
        let command = Command::ChangeToken(ChangeToken {
            token: id.clone(),
            change: TokenChange::Create {
                name,
                role,
                digest: digest(&secret),
                valid_for: valid_for.map(Millis::from),
                node,
            },
        });
        let index = self.change_token(command, None, &context).await?;
        let text = TokenText(format!("{TOKEN_PREFIX}{id}_{secret}"));
        Ok(At {
            index,
            value: CreatedToken { id, text },
        })
    }

    /// Returns a page of tokens.
    ///
    /// # Errors
    /// [`ServiceError`].
    pub async fn list_tokens(
        &self,
        page: PageQuery,
        context: RequestContext,
    ) -> Result<At<ListPage<TokenDetails>>, ServiceError> {
        let limit = validate::page_size(&self.limits, page.limit)?;
        let after: Option<String> = decode_token(&self.limits, &page.token)?;
        let reading = async {
            let At { index, .. } = self.engine.view(ReadSet::default(), context.freshness).await?;
            let value = self.engine.tokens(after, limit).await?;
            Ok(At { index, value })
        };
        let At { index, value: page } = self.read("the list of tokens", context.deadline, reading).await?;
        let value = ListPage {
            items: page
                .items
                .into_iter()
                .map(|(id, row)| TokenDetails { id, row })
                .collect(),
            next_page_token: page.next.as_deref().map(encode_token),
        };
        Ok(At { index, value })
    }

    /// Revokes a token. Other replicas accept it for another second.
    ///
    /// # Errors
    /// [`ServiceError`]; `Rejected` if it does not exist.
    pub async fn revoke_token(&self, id: String, context: RequestContext) -> Result<At<()>, ServiceError> {
        let token: String = validate::id(&self.limits, "token", id)?;
        let fingerprint = Fingerprinter::of("revoke_token").text(&token).finish();
        let command = Command::ChangeToken(ChangeToken {
            token,
            change: TokenChange::Revoke,
        });
        let index = self.change_token(command, Some(fingerprint), &context).await?;
        Ok(At { index, value: () })
    }

    /// Assigns a token for new storage nodes to the first one.
    pub(crate) async fn assign_token(
        &self,
        token: &str,
        node: &NodeId,
        context: &RequestContext,
    ) -> Result<(), ServiceError> {
        let command = Command::ChangeToken(ChangeToken {
            token: token.to_owned(),
            change: TokenChange::Assign { node: node.clone() },
        });
        self.change_token(command, None, context).await.map(drop)
    }

    async fn change_token(
        &self,
        command: Command,
        fingerprint: Option<Fingerprint>,
        context: &RequestContext,
    ) -> Result<AppliedIndex, ServiceError> {
        let idempotency = match fingerprint {
            Some(fingerprint) => self.idempotency(context, || fingerprint)?,
            None => None,
        };
        let At { index, value } = self.propose(command, idempotency, context.deadline).await?;
        let Response::TokenChanged = value else {
            return Err(unexpected_response("change_token"));
        };
        Ok(index)
    }

    /// Returns the holder of a token, as far as this replica knows; `None` if the token is invalid or expired.
    ///
    /// # Errors
    /// [`ServiceError`] if the state cannot be read.
    pub async fn holder_of(&self, token: &str) -> Result<Option<TokenHolder>, ServiceError> {
        let Some((id, secret)) = parse(token) else {
            return Ok(None);
        };
        self.holder_if(id, |row| is_same(&row.digest, &digest(secret)))
            .await
    }

    /// Returns the holder of the token that a ticket belongs to; `None` if the ticket is invalid.
    ///
    /// # Errors
    /// [`ServiceError`] if the state cannot be read.
    pub async fn holder_of_ticket(&self, ticket: &str) -> Result<Option<TokenHolder>, ServiceError> {
        let Some(ticket) = Ticket::parse(ticket) else {
            return Ok(None);
        };
        // Clients of storage nodes have no other clock to compare with.
        let now = SystemTime::now();
        self.holder_if(ticket.token, |row| ticket.is_valid(row.digest.as_bytes(), now))
            .await
    }

    async fn holder_if(
        &self,
        id: &str,
        is_proven: impl Fn(&TokenRow) -> bool,
    ) -> Result<Option<TokenHolder>, ServiceError> {
        let reads = ReadSet {
            tokens: vec![id.to_owned()],
            ..ReadSet::default()
        };
        let view = self
            .read("the token", None, self.engine.view(reads, local()))
            .await?;
        let row = view.value.tokens.get(id);
        let is_valid = |row: &&TokenRow| is_proven(row) && !row.is_expired(self.engine.now());
        Ok(row.filter(is_valid).map(|row| TokenHolder {
            id: id.to_owned(),
            name: row.name.clone(),
            role: row.role.clone(),
            node: row.node.clone(),
        }))
    }
}

/// Returns true if the coordinator created a token, or if it looks so.
pub fn is_own_token(token: &str) -> bool {
    token.starts_with(TOKEN_PREFIX)
}

/// Returns the id and the secret of a token.
fn parse(token: &str) -> Option<(&str, &str)> {
    let (id, secret) = token.strip_prefix(TOKEN_PREFIX)?.split_once('_')?;
    let is_hex =
        |text: &str, digits| text.len() == digits && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    (is_hex(id, ID_DIGITS) && is_hex(secret, SECRET_DIGITS)).then_some((id, secret))
}

fn digest(secret: &str) -> Fingerprint {
    Fingerprint::from_bytes(secret_digest(secret))
}

/// Compares digests in constant time.
fn is_same(one: &Fingerprint, other: &Fingerprint) -> bool {
    blake3::Hash::from_bytes(*one.as_bytes()) == blake3::Hash::from_bytes(*other.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::{TokenText, parse};

    #[test]
    fn only_complete_tokens_are_parsed() {
        let token = format!("zfs_{}_{}", "0".repeat(16), "f".repeat(32));
        assert_eq!(
            parse(&token).map(|(id, secret)| (id.len(), secret.len())),
            Some((16, 32))
        );
        for text in [
            "",
            "zfs_",
            "zfs_0_f",
            &token[1..],
            &token[..40],
            &format!("{token}0"),
            &token.replace('f', "g"),
        ] {
            assert_eq!(parse(text), None, "{text}");
        }
        assert!(!format!("{:?}", TokenText(token.clone())).contains(&token));
    }
}

//! Tokens that identify clients: creation, list, revocation, and their check. Revoked certificates are stored among them.
//!
//! A token is `zfs_ID_SECRET`. The coordinator stores the id and a digest of the secret. A secret of 128 random bits cannot be
//! guessed, so a fast digest is enough.

use std::collections::BTreeSet;
use std::fmt;
use std::time::{Duration, Instant};

use zephyrfs_core::command::{ChangeNamedRow, NamedChange};
use zephyrfs_core::engine::{At, Freshness};
use zephyrfs_core::id::NodeId;
use zephyrfs_core::row::{Fingerprint, NewRow, TokenDraft, TokenKind, TokenRow};
use zephyrfs_core::units::{AppliedIndex, Millis, Timestamp};
use zephyrfs_core::{ReadSet, Rejection, View};
use zephyrfs_proto::rest::{CallerRecord, CallerUser};
use zephyrfs_runtime::prefix;
use zephyrfs_tls::{Permission, TOKEN_PREFIX, secret_digest, serial_number, token_id};

use super::Access;
use crate::base::{
    Credential, Fingerprinter, Identity, InvalidField, ListPage, PageQuery, RequestContext, Scope,
    ServiceError, decode_token, encode_token, local, of_kind, validate,
};

/// Number of hex digits of the id and of the secret.
const ID_DIGITS: usize = 16;
const SECRET_DIGITS: usize = 32;

/// Maximum number of prefixes of a token.
const MAX_PREFIXES: usize = 100;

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

/// The secret part of a new token.
pub(crate) struct Secret(String);

impl Secret {
    pub(crate) fn random() -> Self {
        Self(format!("{:032x}", rand::random::<u128>()))
    }

    pub(crate) fn digest(&self) -> Fingerprint {
        digest(&self.0)
    }

    /// Returns the whole token.
    pub(crate) fn token(&self, id: &str) -> String {
        format!("{TOKEN_PREFIX}{id}_{}", self.0)
    }
}

/// A token to create.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NewToken {
    /// Name of the client.
    pub name: String,
    /// Role of the client.
    pub role: String,
    /// Storage node that the token belongs to.
    pub node_id: Option<String>,
    /// Time until it expires; `None` if it never does.
    pub valid_for: Option<Duration>,
    /// The folders or files that the role applies to, as an operator writes them; empty for all files.
    pub prefixes: Vec<String>,
}

impl Access {
    /// Creates a token.
    ///
    /// # Errors
    /// [`ServiceError`].
    pub async fn create_token(
        &self,
        new: NewToken,
        context: RequestContext,
    ) -> Result<At<CreatedToken>, ServiceError> {
        self.create(new, TokenKind::Token, context).await
    }

    pub(super) async fn create(
        &self,
        new: NewToken,
        kind: TokenKind,
        context: RequestContext,
    ) -> Result<At<CreatedToken>, ServiceError> {
        let NewToken {
            name,
            role,
            node_id,
            valid_for,
            prefixes,
        } = new;
        validate::at_most("prefixes", "prefixes", prefixes.len(), MAX_PREFIXES)?;
        let limits = self.base.limits.for_files();
        let prefixes: Vec<String> = prefixes
            .into_iter()
            .map(|prefix| validate::id(&limits, "prefixes", prefix))
            .collect::<Result<_, _>>()?;
        for written in &prefixes {
            Box::pin(self.base.check_prefix(written, context.deadline)).await?;
        }
        let prefixes =
            prefix::to_starts(&prefixes).map_err(|problem| InvalidField::new("prefixes", problem))?;
        let name: String = validate::id(&self.base.limits, "name", name)?;
        let node = node_id
            .map(|node| validate::id(&self.base.limits, "node_id", node))
            .transpose()?;
        let id = format!("{:016x}", rand::random::<u64>());
        let secret = Secret::random();
        context.scope.describe(format_args!("id {id}"));
        let change = NamedChange::Create(NewRow::from(TokenDraft {
            name,
            role,
            digest: secret.digest(),
            valid_for: valid_for.map(Millis::from),
            node,
            prefixes,
            kind,
        }));
        let index = self.change_named_row(id.clone(), change, None, &context).await?;
        let text = TokenText(secret.token(&id));
        Ok(At {
            index,
            value: CreatedToken { id, text },
        })
    }

    /// Returns a page of tokens, followed by revoked certificates.
    ///
    /// # Errors
    /// [`ServiceError`].
    pub async fn list_tokens(
        &self,
        page: PageQuery,
        context: RequestContext,
    ) -> Result<At<ListPage<TokenDetails>>, ServiceError> {
        let limit = validate::page_size(&self.base.limits, page.limit)?;
        let after: Option<String> = decode_token(&self.base.limits, &page.token)?;
        let reading = async {
            let At { index, .. } = self
                .base
                .engine
                .view(ReadSet::default(), context.freshness)
                .await?;
            let value = self.base.engine.named_rows(after, limit).await?;
            Ok(At { index, value })
        };
        let At { index, value: page } = self
            .base
            .read("the list of tokens", context.deadline, reading)
            .await?;
        let value = ListPage {
            items: of_kind::<TokenRow>(page.items)
                .filter(|(_, row)| !matches!(row.kind, TokenKind::TicketKey | TokenKind::OfUser(_)))
                .map(|(id, row)| TokenDetails { id, row })
                .collect(),
            next_page_token: page.next.as_deref().map(encode_token),
        };
        Ok(At { index, value })
    }

    /// Describes the sender of a request, so that a page can offer only what it may do.
    pub fn describe_caller(&self, scope: &Scope) -> CallerRecord {
        let identity = scope.identity();
        let mut readable = scope.prefixes_with(Permission::Read);
        let mut writable = scope.prefixes_with(Permission::DeleteFiles);
        let names = readable
            .iter()
            .filter_map(|start| start.strip_suffix(prefix::END));
        let named_files = names.map(str::to_owned).collect();
        for starts in [&mut readable, &mut writable] {
            starts.retain(|start| !start.ends_with(prefix::END));
        }
        CallerRecord {
            name: identity.map(|identity| identity.name.clone()).unwrap_or_default(),
            expires_at: identity.and_then(|identity| identity.expires_at),
            readable,
            writable,
            named_files,
            is_operator: scope.is_operator(),
            keep_deleted_seconds: self.base.settings().retention().get() / 1_000,
            user: scope.ownership().map(|ownership| CallerUser {
                name: ownership.user.name.clone(),
                folder: ownership.user.folder.clone(),
                manages_credentials: ownership.is_principal(),
            }),
            ..CallerRecord::default()
        }
    }

    /// Revokes a token. Other replicas accept it for another second.
    ///
    /// # Errors
    /// [`ServiceError`]; `Rejected` if it does not exist.
    pub async fn revoke_token(&self, id: String, context: RequestContext) -> Result<At<()>, ServiceError> {
        // People paste whole tokens.
        let token: String = validate::id(&self.base.limits, "token", token_id(&id).to_owned())?;
        // Deleting the row of a revoked certificate would make it valid again.
        if token.starts_with(&revocation_row("")) {
            let (rejection, index) = (
                Rejection::TokenNotFound { token },
                self.base.engine.totals().index,
            );
            return Err(ServiceError::Rejected { rejection, index });
        }
        let fingerprint = Fingerprinter::of("revoke_token").text(&token).finish();
        let index = self
            .change_named_row(token, NamedChange::Revoke, Some(fingerprint), &context)
            .await?;
        Ok(At { index, value: () })
    }

    /// Revokes the certificate with a serial number for ever. `name` is only shown in the list.
    ///
    /// # Errors
    /// [`ServiceError`].
    pub async fn revoke_certificate(
        &self,
        serial: &str,
        name: String,
        context: RequestContext,
    ) -> Result<At<()>, ServiceError> {
        let serial = serial_number(serial)
            .ok_or_else(|| InvalidField::new("serial", "must be 1 to 128 hex digits"))?;
        let change = NamedChange::Create(NewRow::from(TokenDraft {
            name: validate::plain_text("name", name, self.base.limits.max_id_length)?,
            role: "revoked certificate".to_owned(),
            digest: Fingerprint::from_bytes([0; 32]),
            valid_for: None,
            node: None,
            prefixes: Vec::new(),
            kind: TokenKind::RevokedCertificate,
        }));
        let index = self
            .change_named_row(revocation_row(&serial), change, None, &context)
            .await?;
        Ok(At { index, value: () })
    }

    /// Returns the serial numbers of all revoked certificates, as far as this replica knows.
    ///
    /// # Errors
    /// [`ServiceError`] if the state cannot be read.
    pub async fn revoked_certificates(&self) -> Result<BTreeSet<String>, ServiceError> {
        let start = revocation_row("");
        let mut serials = BTreeSet::new();
        let mut scan = self.base.scan_named_rows().after(start.clone());
        while let Some(page) = scan.next_page().await? {
            serials.extend(
                page.iter()
                    .filter_map(|(id, _)| id.strip_prefix(&start))
                    .map(str::to_owned),
            );
        }
        Ok(serials)
    }

    /// Waits until this replica knows all revocations that were acknowledged before the call.
    ///
    /// # Errors
    /// [`ServiceError`] without a quorum.
    pub async fn learn_revocations(&self, deadline: Instant) -> Result<(), ServiceError> {
        let view = self.base.view(
            "the revocations",
            ReadSet::default(),
            Freshness::default(),
            Some(deadline),
        );
        view.await.map(drop)
    }

    /// Returns true if a credential that was accepted is no longer valid, as far as this replica knows.
    ///
    /// # Errors
    /// [`ServiceError`] if the state cannot be read.
    pub async fn has_lapsed(&self, credential: &Credential, deadline: Instant) -> Result<bool, ServiceError> {
        match credential {
            Credential::Certificate(serial) => self.is_revoked(serial, Some(deadline)).await,
            Credential::Token(id) => {
                let view = self.view_of_named_row(id.clone(), Some(deadline)).await?;
                Ok(valid_token(&view, id, self.base.now()).is_none())
            }
            Credential::Provider(_) => Ok(false),
        }
    }

    async fn is_revoked(&self, serial: &str, deadline: Option<Instant>) -> Result<bool, ServiceError> {
        let view = self.view_of_named_row(revocation_row(serial), deadline).await?;
        Ok(!view.named.is_empty())
    }

    /// Removes the tokens, links and other named rows that have expired.
    pub(crate) async fn remove_expired_tokens(&self) -> Result<(), ServiceError> {
        let mut scan = self.base.scan_named_rows();
        while let Some(page) = scan.next_page().await? {
            let now = self.base.now();
            for (token, row) in page.into_iter().filter(|(_, row)| row.is_expired(now)) {
                let command = ChangeNamedRow {
                    id: token.clone(),
                    change: NamedChange::Revoke,
                };
                match self.base.propose_internal(command).await {
                    Ok(_) => tracing::info!(id = token, name = row.label(), "Expired token removed"),
                    // An operator or another round was faster.
                    Err(ServiceError::Rejected { .. }) => {}
                    Err(error) => return Err(error),
                }
            }
        }
        Ok(())
    }

    /// Assigns a token for new storage nodes to the first one.
    pub(crate) async fn assign_token(
        &self,
        token: &str,
        node: &NodeId,
        context: &RequestContext,
    ) -> Result<(), ServiceError> {
        let change = NamedChange::Assign { node: node.clone() };
        match self
            .change_named_row(token.to_owned(), change, None, context)
            .await
        {
            Err(error @ ServiceError::Rejected { .. }) => context.scope.refuse(error),
            assigned => assigned.map(drop),
        }
    }

    pub(super) async fn change_named_row(
        &self,
        id: String,
        change: NamedChange,
        fingerprint: Option<Fingerprint>,
        context: &RequestContext,
    ) -> Result<AppliedIndex, ServiceError> {
        let command = ChangeNamedRow { id, change };
        let idempotency = match fingerprint {
            Some(fingerprint) => self.base.idempotency(context, || fingerprint)?,
            None => None,
        };
        Ok(self
            .base
            .propose(command, idempotency, context.deadline)
            .await?
            .index)
    }

    /// Returns the holder of a token, as far as this replica knows; `None` if the token is invalid or expired.
    ///
    /// # Errors
    /// [`ServiceError`] if the state cannot be read.
    pub async fn holder_of(&self, token: &str) -> Result<Option<Identity>, ServiceError> {
        let Some((id, secret)) = parse(token) else {
            return Ok(None);
        };
        let view = self.view_of_named_row(id.to_owned(), None).await?;
        let row = valid_token(&view, id, self.base.now()).filter(|row| is_same(&row.digest, &digest(secret)));
        let Some(row) = row else {
            return Ok(None);
        };
        let has_ended = match row.kind.ownership() {
            Some(ownership) => self.has_link_ended(ownership).await?,
            None => false,
        };
        Ok((!has_ended).then(|| Identity::of_token(id, row)))
    }

    pub(super) async fn view_of_named_row(
        &self,
        id: String,
        deadline: Option<Instant>,
    ) -> Result<View, ServiceError> {
        let reads = ReadSet {
            named: vec![id],
            ..ReadSet::default()
        };
        Ok(self.base.view("the token", reads, local(), deadline).await?.value)
    }
}

/// Returns the token of a client, unless it has expired.
pub(crate) fn valid_token<'v>(view: &'v View, id: &str, now: Timestamp) -> Option<&'v TokenRow> {
    view.token(id).filter(|row| {
        matches!(
            row.kind,
            TokenKind::Token
                | TokenKind::OfUser(_)
                | TokenKind::Invitation { .. }
                | TokenKind::JoinedNode { .. }
        ) && !row.is_expired(now)
    })
}

/// Returns the id of the row for a revoked certificate. These sort after all others.
pub(crate) fn revocation_row(serial: &str) -> String {
    format!("revoked-{serial}")
}

/// Returns true if the coordinator created a token, or if it looks so.
pub fn is_own_token(token: &str) -> bool {
    token.starts_with(TOKEN_PREFIX)
}

/// Returns the id of a token that looks like one of the coordinator. It is not secret.
pub fn id_in_token(token: &str) -> Option<&str> {
    parse(token).map(|(id, _)| id)
}

/// Returns the id and the secret of a token.
pub(super) fn parse(token: &str) -> Option<(&str, &str)> {
    let (id, secret) = token.strip_prefix(TOKEN_PREFIX)?.split_once('_')?;
    let is_hex =
        |text: &str, digits| text.len() == digits && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    (is_hex(id, ID_DIGITS) && is_hex(secret, SECRET_DIGITS)).then_some((id, secret))
}

pub(super) fn digest(secret: &str) -> Fingerprint {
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

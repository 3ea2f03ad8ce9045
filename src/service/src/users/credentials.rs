//! Creates, lists and revokes the credentials of users.

use zephyrfs_core::Rejection;
use zephyrfs_core::command::UserStep;
use zephyrfs_core::engine::At;
use zephyrfs_core::row::{NewRow, Ownership, Purpose, TokenRow, User};
use zephyrfs_core::units::Timestamp;
use zephyrfs_proto::rest::{CreateCredentialRequest, CreatedCredential, CredentialKind, CredentialRecord};

use super::{Users, refusal};
use crate::access::{Secret, user_token};
use crate::base::{Identity, RequestContext, Scope, ServiceError, validate};

/// Maximum number of credentials of one user.
const MAX_CREDENTIALS: usize = 100;

/// A credential that is not stored yet.
pub(super) struct NewCredential {
    pub(super) row: (String, NewRow),
    response: CreatedCredential,
}

impl NewCredential {
    /// `part` is a folder inside the user's.
    pub(super) fn of(user: &User, name: String, kind: CredentialKind, part: Option<String>) -> Self {
        let ownership = Ownership {
            user: user.clone(),
            label: name.clone(),
            purpose: match kind {
                CredentialKind::Browser => Purpose::Browser,
                CredentialKind::Device => Purpose::Device,
                CredentialKind::S3Key => Purpose::S3Key,
            },
            is_narrowed: part.is_some(),
        };
        let folder = part.unwrap_or_else(|| user.folder.clone());
        let id = format!("{}{:08x}", user.start_of_tokens(), rand::random::<u32>());
        let secret = Secret::random();
        let draft = user_token(ownership, vec![folder.clone()], secret.digest());
        let response = CreatedCredential {
            user: user.name.clone(),
            token: secret.token(&id),
            credential: CredentialRecord {
                id: id.clone(),
                name,
                kind,
                folder,
                ..CredentialRecord::default()
            },
        };
        Self {
            row: (id, draft.into()),
            response,
        }
    }

    pub(super) fn into_response(mut self, now: Timestamp) -> CreatedCredential {
        self.response.credential.created_at = now.as_unix_seconds();
        self.response
    }
}

/// Returns `None` for the token of a link, which the user manages as that link.
fn record_of(id: String, token: &TokenRow, scope: &Scope) -> Option<CredentialRecord> {
    let ownership = token.kind.ownership()?;
    let kind = match ownership.purpose {
        Purpose::Browser => CredentialKind::Browser,
        Purpose::Device => CredentialKind::Device,
        Purpose::S3Key => CredentialKind::S3Key,
        Purpose::Link(_) => return None,
    };
    Some(CredentialRecord {
        is_current: scope.identity().and_then(Identity::token_id) == Some(&id),
        id,
        name: ownership.label.clone(),
        kind,
        folder: token.prefixes.first()?.clone(),
        created_at: token.created_at.as_unix_seconds(),
    })
}

impl Users {
    /// Creates a credential for the user with this name.
    ///
    /// # Errors
    /// [`ServiceError`]; `Rejected` if there is no such user.
    pub async fn create_credential(
        &self,
        name: String,
        request: CreateCredentialRequest,
        context: RequestContext,
    ) -> Result<At<CreatedCredential>, ServiceError> {
        let row = self.named(name, &context).await?.value;
        self.grant(&row.user, request, None, &context).await
    }

    /// Creates a further credential for the caller's user.
    ///
    /// # Errors
    /// [`ServiceError`]; `Forbidden` for an S3 key or a narrowed credential, in every mode of authentication.
    pub async fn create_own_credential(
        &self,
        request: CreateCredentialRequest,
        context: RequestContext,
    ) -> Result<At<CreatedCredential>, ServiceError> {
        let Some(ownership) = context.scope.ownership() else {
            return refusal(
                "these credentials belong to no user; an operator adds one with `coordinator user add`"
                    .to_owned(),
            );
        };
        if !ownership.is_principal() {
            let reason = "an S3 key, a link or a credential for one subfolder cannot create credentials; \
                          use a sign-in link"
                .to_owned();
            context.scope.forbid(reason.clone())?;
            return Err(ServiceError::Forbidden { reason });
        }
        let by = context.scope.identity().and_then(Identity::token_id);
        let creation = self.grant(&ownership.user, request, by.cloned(), &context);
        let folder = ownership.user.folder.as_str().into();
        let result = |_: &_| Some("credential created");
        context.scope.audit(&folder, creation, result).await
    }

    async fn grant(
        &self,
        user: &User,
        request: CreateCredentialRequest,
        by: Option<String>,
        context: &RequestContext,
    ) -> Result<At<CreatedCredential>, ServiceError> {
        let name = validate::id(&self.base.limits, "name", request.name.trim().to_owned())?;
        let part = match request.folder {
            Some(folder) => self.part_of(user, folder)?,
            None => None,
        };
        if self.credentials_of(user, &context.scope).await?.len() >= MAX_CREDENTIALS {
            return refusal(format!(
                "the user {} has {MAX_CREDENTIALS} credentials; revoke some first",
                user.name
            ));
        }
        let new = NewCredential::of(user, name, request.kind, part);
        context
            .scope
            .describe(format_args!("user {}, id {}", user.name, new.row.0));
        let rows = vec![new.row.clone()];
        let step = UserStep::Grant { rows, by };
        let index = self.access.change_user(user, step, context).await?;
        Ok(At {
            index,
            value: new.into_response(self.base.now()),
        })
    }

    /// Validates the folder of a new credential. Returns `None` for the user's whole folder.
    fn part_of(&self, user: &User, folder: String) -> Result<Option<String>, ServiceError> {
        let folder: String = validate::id(&self.base.limits.for_files(), "folder", folder)?;
        let folder = format!("{}/", folder.trim_end_matches('/'));
        if !folder.starts_with(&user.folder) {
            let own = &user.folder;
            return refusal(format!(
                "{folder} is not inside the user's folder; name one such as {own}Pictures/"
            ));
        }
        Ok((folder != user.folder).then_some(folder))
    }

    /// Returns the credentials that the caller manages, the oldest first.
    ///
    /// # Errors
    /// [`ServiceError`].
    pub async fn own_credentials(
        &self,
        context: &RequestContext,
    ) -> Result<At<Vec<CredentialRecord>>, ServiceError> {
        let index = self.access.catch_up(context).await?;
        let mut value = Vec::new();
        if let Some(ownership) = context.scope.ownership() {
            value = self.credentials_of(&ownership.user, &context.scope).await?;
            value.retain(|credential| credential.is_current || ownership.is_principal());
        }
        Ok(At { index, value })
    }

    /// Revokes one of them.
    ///
    /// # Errors
    /// [`ServiceError`]; `Rejected` if the caller manages no such credential.
    pub async fn revoke_own_credential(
        &self,
        id: String,
        context: RequestContext,
    ) -> Result<At<()>, ServiceError> {
        let token: String = validate::id(&self.base.limits, "id", zephyrfs_tls::token_id(&id).to_owned())?;
        let At { index, value: own } = self.own_credentials(&context).await?;
        let Some(credential) = own.into_iter().find(|credential| credential.id == token) else {
            let rejection = Rejection::TokenNotFound { token };
            return Err(ServiceError::Rejected { rejection, index });
        };
        let revocation = self.access.revoke_token(token, context.clone());
        let result = |_: &_| Some("credential revoked");
        let folder = credential.folder.into();
        context.scope.audit(&folder, revocation, result).await
    }

    /// Reads a user's tokens from this replica's state, including those of links.
    pub(super) async fn tokens_of(&self, user: &User) -> Result<Vec<(String, TokenRow)>, ServiceError> {
        let mut tokens = self.base.named_rows::<TokenRow>(&user.start_of_tokens()).await?;
        tokens.retain(|(_, token)| token.kind.ownership().is_some_and(|own| own.user.id == user.id));
        Ok(tokens)
    }

    pub(super) async fn credentials_of(
        &self,
        user: &User,
        scope: &Scope,
    ) -> Result<Vec<CredentialRecord>, ServiceError> {
        let mut tokens = self.tokens_of(user).await?;
        tokens.sort_by_key(|(_, token)| token.created_at);
        let records = tokens
            .into_iter()
            .filter_map(|(id, token)| record_of(id, &token, scope));
        Ok(records.collect())
    }
}

//! Tokens that identify clients.

use std::time::Duration;

use axum::http::StatusCode;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;
use zephyrfs_service::{self as service, NewToken, TokenDetails};

use super::bounded::{Id, Span};
use super::time::rfc3339;
use crate::auth::Role;
use crate::rest::api_error::ApiError;
use crate::rest::span::parse_span;

/// A token to create.
#[derive(Debug, Deserialize, ToSchema)]
#[schema(examples(json!({"name": "backup job", "role": "viewer", "valid_for": "90d"})))]
pub(in crate::rest) struct CreateTokenRequest {
    /// Name of the client, for the audit log.
    #[schema(value_type = Id)]
    name: String,
    /// What the client may do: `viewer`, `client`, `node` or `operator`.
    #[schema(value_type = RoleWord)]
    role: String,
    /// Id of the storage node that the token belongs to. If it is omitted, a token with the role `node` admits one new
    /// node, and then belongs to it.
    #[schema(value_type = Option<Id>)]
    node_id: Option<String>,
    /// Time until it expires, such as `90d`. Null or omitted: never.
    #[schema(value_type = Option<Span>)]
    valid_for: Option<String>,
}

/// Name of a role.
#[derive(Deserialize, ToSchema)]
#[serde(rename_all = "lowercase")]
#[schema(as = Role)]
#[allow(dead_code, reason = "describes a field")]
pub(in crate::rest) enum RoleWord {
    /// Reads everything.
    Viewer,
    /// Also registers and deletes files.
    Client,
    /// Reads everything, registers files, and acts for one storage node.
    Node,
    /// Does everything.
    Operator,
}

impl CreateTokenRequest {
    /// Converts the request.
    ///
    /// # Errors
    /// [`ApiError`] if the role or the duration is invalid.
    pub(in crate::rest) fn into_request(self) -> Result<NewToken, ApiError> {
        let Self {
            name,
            role,
            node_id,
            valid_for,
        } = self;
        if Role::named(&role).is_none() {
            return Err(ApiError::invalid(
                "role: must be viewer, client, node or operator",
            ));
        }
        if node_id.is_some() && role != Role::Node.as_str() {
            return Err(ApiError::new(
                StatusCode::CONFLICT,
                "conflict",
                format!(
                    "node_id: a token of the role {role} belongs to no storage node; omit it, or use the role node"
                ),
            ));
        }
        let span = |text: String| -> Result<Duration, ApiError> {
            parse_span(&text).ok_or_else(|| {
                ApiError::invalid("valid_for: must be a duration of up to a year, such as 90d")
            })
        };
        Ok(NewToken {
            name,
            role,
            node_id,
            valid_for: valid_for.map(span).transpose()?,
        })
    }
}

/// A new token.
#[derive(Serialize, ToSchema)]
pub(in crate::rest) struct CreatedToken {
    success: bool,
    /// Id for its revocation. It is not secret.
    id: String,
    /// The token. It is not stored and cannot be shown again.
    token: String,
}

impl From<service::CreatedToken> for CreatedToken {
    fn from(created: service::CreatedToken) -> Self {
        Self {
            success: true,
            id: created.id,
            token: created.text.reveal().to_owned(),
        }
    }
}

/// A token, without its secret part.
#[derive(Debug, Serialize, ToSchema)]
pub(in crate::rest) struct TokenRecord {
    /// Id of the token.
    id: String,
    /// Name of the client.
    name: String,
    /// Role of the client.
    role: String,
    /// Storage node that the token belongs to.
    node_id: Option<String>,
    /// Time of the creation.
    created_at: String,
    /// End of its validity. Null if it has none.
    expires_at: Option<String>,
}

impl From<TokenDetails> for TokenRecord {
    fn from(TokenDetails { id, row }: TokenDetails) -> Self {
        Self {
            id,
            name: row.name,
            role: row.role,
            node_id: row.node.map(|node| node.to_string()),
            created_at: rfc3339(row.created_at),
            expires_at: row.expires_at.map(rfc3339),
        }
    }
}

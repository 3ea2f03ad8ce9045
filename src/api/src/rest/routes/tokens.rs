//! Routes for tokens, certificates and tickets.

use std::convert::Infallible;

use axum::extract::{FromRequestParts, State};
use axum::http::request::Parts;
use axum::http::{StatusCode, header};
use utoipa::IntoParams;
use utoipa_axum::{router::OpenApiRouter, routes};
use zephyrfs_proto::coordinator::{
    CreateInvitationRequest, CreateInvitationResponse, IssueTicketsRequest, IssueTicketsResponse,
};
use zephyrfs_proto::rest::CheckRelayPassResponse;
use zephyrfs_server::http::name_in;
use zephyrfs_service::{Limits, PageQuery};
use zephyrfs_tls::joined::RelayCredentials;
use zephyrfs_tls::{Invitation, from_pem};

use super::lists::PageParams;
use crate::convert::Convert;
use crate::rest::api_error::ApiError;
use crate::rest::dto::{
    self, CallerRecord, CreateTokenRequest, CreatedToken, ErrorBody, Id, List, RevokeCertificateRequest,
    Success, TokenRecord,
};
use crate::rest::request::{
    FreshnessParams, FromQuery, IdempotencyParams, JsonBody, PathId, Query, QueryPairs, ReadContext,
    WriteContext,
};
use crate::rest::response::{ApiResult, JsonResponse, respond};
use crate::rest::state::RestState;

pub(in crate::rest) fn routes() -> OpenApiRouter<RestState> {
    OpenApiRouter::default()
        .routes(routes!(list, create))
        .routes(routes!(revoke))
        .routes(routes!(caller))
        .routes(routes!(invite))
        .routes(routes!(revoke_certificate))
        .routes(routes!(issue_tickets))
        .routes(routes!(check_relay_pass))
}

/// Create a token
///
/// Only this response contains the token. Send it in the header `Authorization: Bearer TOKEN`.
#[utoipa::path(
    post, path = "/api/v1/tokens", operation_id = "create_token", tag = "access",
    request_body = CreateTokenRequest,
    responses(
        (status = 201, description = "The token", body = CreatedToken),
        (status = 409, description = "This role does not allow a storage node or prefixes.", body = ErrorBody),
    ),
)]
pub(in crate::rest) async fn create(
    State(state): State<RestState>,
    WriteContext(context): WriteContext,
    JsonBody(body): JsonBody<CreateTokenRequest>,
) -> ApiResult<CreatedToken> {
    let new = dto::new_token(body)?;
    let created = state.service.access.create_token(new, context).await;
    let response = respond(created, CreatedToken::convert);
    response.map(|response| response.with_status(StatusCode::CREATED))
}

/// List tokens
///
/// Revoked certificates follow them, with the id `revoked-SERIAL`. The credentials of users are listed with their users.
#[utoipa::path(
    get, path = "/api/v1/tokens", operation_id = "list_tokens", tag = "access", params(PageParams, FreshnessParams),
    responses((status = 200, description = "A page of tokens, without their secret parts", body = List<TokenRecord>)),
)]
pub(in crate::rest) async fn list(
    State(state): State<RestState>,
    Query(page): Query<PageQuery>,
    ReadContext(context): ReadContext,
) -> ApiResult<List<TokenRecord>> {
    respond(
        state.service.access.list_tokens(page, context).await,
        dto::list_page,
    )
}

/// Get the name and the rights of the caller
#[utoipa::path(
    get, path = "/api/v1/caller", operation_id = "get_caller", tag = "access",
    responses((status = 200, description = "The caller", body = CallerRecord)),
)]
async fn caller(
    State(state): State<RestState>,
    WriteContext(context): WriteContext,
) -> ApiResult<CallerRecord> {
    let caller = CallerRecord {
        file_manager_url: state.file_manager_url.to_string(),
        ca_key_id: state.service.directory.ca_key_id(),
        ..state.service.access.describe_caller(&context.scope)
    };
    Ok(JsonResponse::ok(None, caller))
}

/// Revoke a token
///
/// Other replicas accept it for another second.
#[utoipa::path(
    delete, path = "/api/v1/tokens/{id}", operation_id = "revoke_token", tag = "access",
    params(("id" = Id, Path, description = "Id of the token"), IdempotencyParams),
    responses(
        (status = 200, description = "The token is revoked.", body = Success),
        (status = 404, description = "There is no such token.", body = ErrorBody),
    ),
)]
pub(in crate::rest) async fn revoke(
    State(state): State<RestState>,
    PathId(id): PathId,
    WriteContext(context): WriteContext,
) -> ApiResult<Success> {
    let revoked = state.service.access.revoke_token(id, context).await;
    state.gate.forget_tokens();
    respond(revoked, |()| Success::new("Token revoked"))
}

/// Revoke a certificate
///
/// Within seconds, all replicas close its connections, and storage nodes refuse it. This cannot be undone.
#[utoipa::path(
    post, path = "/api/v1/certificates/revoke", operation_id = "revoke_certificate", tag = "access",
    request_body = RevokeCertificateRequest,
    responses(
        (status = 200, description = "The certificate is revoked.", body = Success),
    ),
)]
async fn revoke_certificate(
    State(state): State<RestState>,
    WriteContext(context): WriteContext,
    JsonBody(RevokeCertificateRequest { serial, name }): JsonBody<RevokeCertificateRequest>,
) -> ApiResult<Success> {
    let revoked = state
        .service
        .access
        .revoke_certificate(&serial, name, context)
        .await;
    respond(revoked, |()| Success::new("Certificate revoked"))
}

/// Issue tickets for storage nodes
///
/// Each permits one operation on one chunk at one node, for about ten minutes.
#[utoipa::path(
    post, path = "/api/v1/tickets", operation_id = "issue_tickets", tag = "access", request_body = IssueTicketsRequest,
    responses(
        (status = 200, description = "The tickets", body = IssueTicketsResponse),
    ),
)]
async fn issue_tickets(
    State(state): State<RestState>,
    WriteContext(context): WriteContext,
    JsonBody(body): JsonBody<IssueTicketsRequest>,
) -> ApiResult<IssueTicketsResponse> {
    respond(
        state.service.access.issue_tickets(body, context).await,
        IssueTicketsResponse::convert,
    )
}

/// The credentials that a node has shown to a relay. In a body, they would let strangers occupy the memory for requests.
#[derive(IntoParams)]
#[into_params(parameter_in = Query)]
struct RelayPassParams {
    /// Id of the node.
    #[param(min_length = 1)]
    node_id: String,
    /// The certificates from its handshake, in PEM format.
    #[param(min_length = 1)]
    certificates: String,
    /// Proof that the owner of the certificate has the node's current token. It permits nothing else.
    #[param(min_length = 1)]
    pass: String,
}

impl FromQuery for RelayPassParams {
    fn from_query(pairs: &QueryPairs<'_>, _: &Limits) -> Result<Self, ApiError> {
        let required = |name| {
            pairs
                .not_empty(name)?
                .ok_or_else(|| ApiError::invalid(format!("{name}: is missing")))
        };
        Ok(Self {
            node_id: required("node_id")?,
            certificates: required("certificates")?,
            pass: required("pass")?,
        })
    }
}

/// Check whether a node may use relays
///
/// Relays call this without credentials, when a node connects and every few seconds afterwards.
#[utoipa::path(
    get, path = "/api/v1/relay-admission", operation_id = "check_relay_pass", tag = "access",
    params(RelayPassParams),
    responses((status = 200, description = "The decision", body = CheckRelayPassResponse)),
)]
async fn check_relay_pass(
    State(state): State<RestState>,
    ReadContext(context): ReadContext,
    Query(RelayPassParams {
        node_id,
        certificates,
        pass,
    }): Query<RelayPassParams>,
) -> ApiResult<CheckRelayPassResponse> {
    let shown = RelayCredentials {
        node_id,
        certificates,
        pass,
    };
    let checked = state.service.access.check_relay_pass(shown, context).await;
    respond(checked, |is_admitted| CheckRelayPassResponse { is_admitted })
}

/// The parameter `name` of an invitation.
struct NodeName(Option<String>);

impl FromQuery for NodeName {
    fn from_query(pairs: &QueryPairs<'_>, _: &Limits) -> Result<Self, ApiError> {
        Ok(Self(pairs.not_empty("name")?))
    }
}

/// Create an invitation for storage nodes
///
/// It is listed and revoked like a token.
#[utoipa::path(
    post, path = "/api/v1/invitations", operation_id = "create_invitation", tag = "access",
    params(
        ("name" = Option<Id>, Query, description = "Name of the node, and its default zone. Unlike with `node_id`, no machine can take the place of a working node."),
    ),
    request_body = CreateInvitationRequest,
    responses(
        (status = 200, description = "The invitation", body = CreateInvitationResponse),
        (status = 409, description = "The cluster is not configured for joining.", body = ErrorBody),
    ),
)]
async fn invite(
    State(state): State<RestState>,
    WriteContext(context): WriteContext,
    RequestedHost(host): RequestedHost,
    Query(NodeName(name)): Query<NodeName>,
    JsonBody(body): JsonBody<CreateInvitationRequest>,
) -> ApiResult<CreateInvitationResponse> {
    let node = name.as_ref().unwrap_or(&body.node_id).clone();
    let authorities = state.service.directory.current()?.authorities;
    let created = state.service.access.create_invitation(body, name, context).await;
    respond(created, |created| {
        let mut addresses = created.addresses.clone();
        if addresses.is_empty() {
            addresses.push(format!("{host}:{}", created.grpc_port));
        }
        let invitation = Invitation {
            coordinators: addresses
                .iter()
                .map(|address| format!("https://{address}"))
                .collect(),
            token: created.token.clone(),
            node,
            authorities: from_pem(&authorities.join("\n")),
        };
        CreateInvitationResponse {
            line: invitation.reveal(),
            ..created
        }
    })
}

/// The name under which the caller has reached this replica.
struct RequestedHost(String);

impl<S: Sync> FromRequestParts<S> for RequestedHost {
    type Rejection = Infallible;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Infallible> {
        let header = parts
            .headers
            .get(header::HOST)
            .and_then(|host| host.to_str().ok());
        let name = header.or(parts.uri.host()).and_then(name_in);
        Ok(Self(name.unwrap_or_else(|| "localhost".to_owned())))
    }
}

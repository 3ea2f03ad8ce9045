//! Routes for tokens, certificates and tickets.

use axum::http::header;
use zephyrfs_operations as op;
use zephyrfs_proto::coordinator::{CreateInvitationResponse, IssueTicketsResponse};
use zephyrfs_proto::rest::CheckRelayPassResponse;
use zephyrfs_server::http::name_in;
use zephyrfs_service::{Limits, PageQuery};
use zephyrfs_tls::joined::RelayCredentials;
use zephyrfs_tls::{Invitation, from_pem};

use crate::convert::Convert;
use crate::rest::api_error::ApiError;
use crate::rest::dto::{
    self, CallerRecord, CreatedToken, List, RevokeCertificateRequest, Success, TokenRecord,
};
use crate::rest::handler::Handler;
use crate::rest::request::{Call, FromQuery, QueryPairs};
use crate::rest::response::{ApiResult, JsonResponse, respond};

impl Handler for op::CreateToken {
    async fn handle(mut call: Call) -> ApiResult<CreatedToken> {
        let context = call.write_context()?;
        let body = call.body(Self)?;
        let new = dto::new_token(body)?;
        let created = call.service().access.create_token(new, context).await;
        respond(created, CreatedToken::convert)
    }
}

impl Handler for op::ListTokens {
    async fn handle(call: Call) -> ApiResult<List<TokenRecord>> {
        let page: PageQuery = call.parse_query()?;
        let context = call.read_context()?;
        let result = call.service().access.list_tokens(page, context).await;
        respond(result, dto::list_page)
    }
}

impl Handler for op::GetCaller {
    async fn handle(call: Call) -> ApiResult<CallerRecord> {
        let context = call.write_context()?;
        let caller = CallerRecord {
            file_manager_url: call.state().file_manager_url.to_string(),
            ca_key_id: call.service().directory.ca_key_id(),
            ..call.service().access.describe_caller(&context.scope)
        };
        Ok(JsonResponse::ok(None, caller))
    }
}

impl Handler for op::RevokeToken {
    async fn handle(call: Call) -> ApiResult<Success> {
        let id = call.id();
        let context = call.write_context()?;
        let revoked = call.service().access.revoke_token(id, context).await;
        call.state().gate.forget_tokens();
        respond(revoked, |()| Success::new("Token revoked"))
    }
}

impl Handler for op::RevokeCertificate {
    async fn handle(mut call: Call) -> ApiResult<Success> {
        let context = call.write_context()?;
        let RevokeCertificateRequest { serial, name } = call.body(Self)?;
        let revoked = call
            .service()
            .access
            .revoke_certificate(&serial, name, context)
            .await;
        respond(revoked, |()| Success::new("Certificate revoked"))
    }
}

impl Handler for op::IssueTickets {
    async fn handle(mut call: Call) -> ApiResult<IssueTicketsResponse> {
        let context = call.write_context()?;
        let body = call.body(Self)?;
        let result = call.service().access.issue_tickets(body, context).await;
        respond(result, IssueTicketsResponse::convert)
    }
}

// In a body, the credentials would let strangers occupy the memory for requests.
impl FromQuery for RelayCredentials {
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

impl Handler for op::CheckRelayPass {
    async fn handle(call: Call) -> ApiResult<CheckRelayPassResponse> {
        let context = call.read_context()?;
        let shown: RelayCredentials = call.parse_query()?;
        let checked = call.service().access.check_relay_pass(shown, context).await;
        respond(checked, |is_admitted| CheckRelayPassResponse { is_admitted })
    }
}

impl Handler for op::CreateInvitation {
    async fn handle(mut call: Call) -> ApiResult<CreateInvitationResponse> {
        let context = call.write_context()?;
        let host = requested_host(&call);
        let name = call.query().not_empty("name")?;
        let body = call.body(Self)?;
        let node = name.as_ref().unwrap_or(&body.node_id).clone();
        let authorities = call.service().directory.current()?.authorities;
        let created = call.service().access.create_invitation(body, name, context).await;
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
}

/// Returns the name under which the caller has reached this replica.
fn requested_host(call: &Call) -> String {
    let header = call
        .headers()
        .get(header::HOST)
        .and_then(|host| host.to_str().ok());
    let name = header.or(call.parts().uri.host()).and_then(name_in);
    name.unwrap_or_else(|| "localhost".to_owned())
}

//! Routes for users, and for the credentials that each user manages.

use zephyrfs_operations as op;
use zephyrfs_service::{Limits, PageQuery};

use crate::rest::api_error::ApiError;
use crate::rest::dto::{
    CreatedCredential, CredentialRecord, List, Success, UserFiles, UserRecord, UserRemoval, whole_list,
};
use crate::rest::handler::Handler;
use crate::rest::request::{Call, FromQuery, QueryPairs};
use crate::rest::response::{ApiResult, respond};

impl Handler for op::AddUser {
    async fn handle(mut call: Call) -> ApiResult<CreatedCredential> {
        let context = call.write_context()?;
        let body = call.body(Self)?;
        let created = call.service().users.add(body, context).await;
        respond(created, |credential| credential)
    }
}

impl Handler for op::ListUsers {
    async fn handle(call: Call) -> ApiResult<List<UserRecord>> {
        let page: PageQuery = call.parse_query()?;
        let context = call.read_context()?;
        respond(call.service().users.list(page, context).await, |page| List {
            items: page.items,
            next_page_token: page.next_page_token,
        })
    }
}

impl Handler for op::GetUser {
    async fn handle(call: Call) -> ApiResult<UserRecord> {
        let name = call.id();
        let context = call.read_context()?;
        respond(call.service().users.show(name, context).await, |user| user)
    }
}

impl FromQuery for UserFiles {
    fn from_query(pairs: &QueryPairs<'_>, _: &Limits) -> Result<Self, ApiError> {
        match pairs.one("files")?.as_deref() {
            Some("keep") => Ok(Self::Keep),
            Some("delete") => Ok(Self::Delete),
            _ => Err(ApiError::invalid("files: must be keep or delete")),
        }
    }
}

impl Handler for op::RemoveUser {
    async fn handle(call: Call) -> ApiResult<UserRemoval> {
        let name = call.id();
        let files: UserFiles = call.parse_query()?;
        let context = call.write_context()?;
        let removed = call.service().users.remove(name, files, context).await;
        call.state().gate.forget_tokens();
        respond(removed, |removal| removal)
    }
}

impl Handler for op::CreateUserCredential {
    async fn handle(mut call: Call) -> ApiResult<CreatedCredential> {
        let name = call.id();
        let context = call.write_context()?;
        let body = call.body(Self)?;
        let created = call.service().users.create_credential(name, body, context).await;
        respond(created, |credential| credential)
    }
}

impl Handler for op::CreateCredential {
    async fn handle(mut call: Call) -> ApiResult<CreatedCredential> {
        let context = call.write_context()?;
        let body = call.body(Self)?;
        let created = call.service().users.create_own_credential(body, context).await;
        respond(created, |credential| credential)
    }
}

impl Handler for op::ListCredentials {
    async fn handle(call: Call) -> ApiResult<List<CredentialRecord>> {
        let context = call.read_context()?;
        let result = call.service().users.own_credentials(&context).await;
        respond(result, whole_list)
    }
}

impl Handler for op::RevokeCredential {
    async fn handle(call: Call) -> ApiResult<Success> {
        let id = call.id();
        let context = call.write_context()?;
        let revoked = call.service().users.revoke_own_credential(id, context).await;
        call.state().gate.forget_tokens();
        respond(revoked, |()| Success::new("Credential revoked"))
    }
}

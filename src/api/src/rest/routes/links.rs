//! Routes for the links of gateways. Each caller reaches only its own.

use zephyrfs_operations as op;

use crate::rest::api_error::ApiError;
use crate::rest::dto::{LinkRecord, List, Success, whole_list};
use crate::rest::handler::Handler;
use crate::rest::request::Call;
use crate::rest::response::{ApiResult, respond};
use crate::rest::span::parse_span;

impl Handler for op::CreateLink {
    async fn handle(mut call: Call) -> ApiResult<LinkRecord> {
        let context = call.write_context()?;
        let body = call.body(Self)?;
        let valid_for = parse_span(&body.valid_for)
            .ok_or_else(|| ApiError::invalid("valid_for: must be a duration of up to a year, such as 7d"))?;
        let created = call.service().access.create_link(body, valid_for, context).await;
        respond(created, |link| link)
    }
}

impl Handler for op::ListLinks {
    async fn handle(call: Call) -> ApiResult<List<LinkRecord>> {
        let context = call.write_context()?;
        let result = call.service().access.list_links(context).await;
        respond(result, whole_list)
    }
}

impl Handler for op::GetLink {
    async fn handle(call: Call) -> ApiResult<LinkRecord> {
        let id = call.id();
        // It has no parameters for a stale read, which could show a link that was withdrawn.
        let context = call.write_context()?;
        respond(call.service().access.link(id, context).await, |link| link)
    }
}

impl Handler for op::WithdrawLink {
    async fn handle(call: Call) -> ApiResult<Success> {
        let id = call.id();
        let context = call.write_context()?;
        let withdrawn = call.service().access.withdraw_link(id, context).await;
        call.state().gate.forget_tokens();
        respond(withdrawn, |()| Success::new("Link withdrawn"))
    }
}

impl Handler for op::CountDrop {
    async fn handle(mut call: Call) -> ApiResult<Success> {
        let id = call.id();
        let context = call.write_context()?;
        let body = call.body(Self)?;
        let counted = call.service().access.count_drop(id, body, context).await;
        respond(counted, |()| Success::new("File counted"))
    }
}

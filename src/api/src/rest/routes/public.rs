//! Routes for readers without credentials.

use zephyrfs_operations as op;
use zephyrfs_proto::coordinator::GetFileInfoResponse;
use zephyrfs_proto::rest::{CorsRules, FileAccess};
use zephyrfs_service::At;
use zephyrfs_tls::ChunkOperation;

use super::transfers::{describe_nodes, issue, places_to_read, without_nodes};
use crate::convert::Convert;
use crate::rest::handler::Handler;
use crate::rest::request::Call;
use crate::rest::response::{ApiResult, JsonResponse, respond, respond_or_reject};

impl Handler for op::GetPublicFile {
    async fn handle(call: Call) -> ApiResult<FileAccess> {
        let file = call.id();
        let chunk = call.query().not_empty("chunk_id")?.unwrap_or_default();
        // It has no parameters for a stale read, which could show a folder that is no longer public.
        let context = call.write_context()?;
        let At { index, value } = match call.service().catalogue.public_file(file, chunk, &context).await {
            Ok(found) => found,
            Err(error) => return respond_or_reject(Err(error), |access| access),
        };
        let mut access = without_nodes(GetFileInfoResponse::convert(value));
        let chunks = places_to_read(&access);
        if !chunks.is_empty() {
            let context = context.following(index);
            access.nodes = describe_nodes(call.state(), &context, &chunks).await?;
            access.tickets = Some(issue(call.state(), context, ChunkOperation::Read, chunks).await?);
        }
        Ok(JsonResponse::ok(Some(index), access))
    }
}

impl Handler for op::GetCorsRules {
    async fn handle(call: Call) -> ApiResult<CorsRules> {
        let bucket = call.id();
        let context = call.write_context()?;
        let rules = call.service().catalogue.cors_rules(&bucket, &context).await;
        respond(rules, |rules| CorsRules { rules })
    }
}

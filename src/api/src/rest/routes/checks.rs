//! Routes that check if files can be read, now or after nodes stop.

use zephyrfs_operations as op;
use zephyrfs_proto::rest::CheckedFiles;
use zephyrfs_service::FileListQuery;

use crate::convert::Convert;
use crate::rest::dto::{self, CheckStopResponse, List};
use crate::rest::handler::Handler;
use crate::rest::request::Call;
use crate::rest::response::{ApiResult, respond};

impl Handler for op::CheckFiles {
    async fn handle(call: Call) -> ApiResult<CheckedFiles> {
        let query: FileListQuery = call.parse_query()?;
        let only_unhealthy = call.query().flag("unhealthy")?;
        let of_versions = call.query().flag("versions")?;
        let context = call.read_context()?;
        let health = &call.service().health;
        let checked = health.check_files(query, of_versions, context).await;
        respond(checked, |mut page| {
            let is_omitted = |file: &mut zephyrfs_service::FileHealth| {
                only_unhealthy && file.affected == 0 && file.shared_domain.is_none()
            };
            let omitted = page.items.extract_if(.., is_omitted).count() as u64;
            let List {
                items,
                next_page_token,
            } = dto::list_page(page);
            CheckedFiles {
                items,
                next_page_token,
                omitted: only_unhealthy.then_some(omitted),
            }
        })
    }
}

impl Handler for op::CheckStop {
    async fn handle(call: Call) -> ApiResult<CheckStopResponse> {
        let node_ids = call.query().all("node_ids")?;
        let zone = call.query().not_empty("zone")?.unwrap_or_default();
        let context = call.read_context()?;
        let checked = call.service().drains.check_stop(node_ids, zone, context);
        respond(checked.await, Convert::convert)
    }
}

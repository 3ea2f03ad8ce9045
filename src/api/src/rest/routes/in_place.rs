//! Routes with which operators encrypt stored content in place.

use zephyrfs_core::id::Stage;
use zephyrfs_operations as op;
use zephyrfs_proto::rest::EncryptableFile;
use zephyrfs_service::FileListQuery;

use crate::rest::dto::{List, Success};
use crate::rest::handler::Handler;
use crate::rest::request::Call;
use crate::rest::response::{ApiResult, respond, respond_or_reject};

impl Handler for op::ListEncryptableFiles {
    async fn handle(call: Call) -> ApiResult<List<EncryptableFile>> {
        let query: FileListQuery = call.parse_query()?;
        let stage = if call.query().flag("versions")? {
            Stage::Deleted
        } else {
            Stage::Current
        };
        let context = call.read_context()?;
        let page = call
            .service()
            .uploads
            .list_encryptable(stage, query, context)
            .await;
        respond(page, |page| List {
            items: page.items,
            next_page_token: page.next_page_token,
        })
    }
}

impl Handler for op::EncryptInPlace {
    async fn handle(mut call: Call) -> ApiResult<Success> {
        let context = call.write_context()?;
        let body = call.body(Self)?;
        let swapped = call.service().uploads.encrypt_in_place(body, context).await;
        respond_or_reject(swapped, |()| Success::new("Content encrypted"))
    }
}

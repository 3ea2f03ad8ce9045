//! The first request about a file. It has the coordinator apply the rules, and brings the limits.
//!
//! For small content it also begins the upload. Otherwise it comes alone, before anything is read.

use zephyrfs_api_client::ClientError;
use zephyrfs_proto::coordinator::{NewUpload, WriteRules};
use zephyrfs_proto::rest::{BeginCheckedUploadRequest, BeginCheckedUploadResponse};
use zephyrfs_tls::ChunkOperation;

use super::requests::{Answers, MAX_AVOIDED, only, plans_of};
use super::sender::Plan;
use super::writer::Writer;

impl Writer {
    /// Has the coordinator apply rules to an id, and keeps its notices for the report.
    pub(crate) async fn check(&self, id: &str, rules: WriteRules) -> Result<(), ClientError> {
        let upload = NewUpload {
            file_id: id.to_owned(),
            ..NewUpload::default()
        };
        let request = BeginCheckedUploadRequest {
            without_begin: true,
            ..request_with(upload, rules, self.current_hash.clone())
        };
        self.open(&request).await?;
        Ok(())
    }

    /// Begins one upload, and keeps the tickets for its first chunks.
    pub(super) async fn request_first_plan(
        &self,
        upload: NewUpload,
        may_defer: bool,
    ) -> Result<Plan, ClientError> {
        let mut request = if self.knows_limits() {
            request_with(upload, WriteRules::default(), None)
        } else {
            request_with(
                upload,
                self.rules.clone().unwrap_or_default(),
                self.current_hash.clone(),
            )
        };
        request.may_defer = may_defer;
        request.avoid_nodes = self.suspected_nodes();
        request.avoid_nodes.truncate(MAX_AVOIDED);
        let request = &request;
        let ask = |_: &[usize]| async move {
            let response = self.open(request).await?;
            self.transfer
                .keep_tickets(ChunkOperation::Write, response.tickets);
            Ok(Answers {
                results: response.begun.map(plans_of).unwrap_or_default(),
                url: "the coordinator".to_owned(),
                follows_unknown_outcome: false,
            })
        };
        only(self.ask_until_settled(1, ask).await)
    }

    async fn open(
        &self,
        request: &BeginCheckedUploadRequest,
    ) -> Result<BeginCheckedUploadResponse, ClientError> {
        let call = self.transfer.api.begin_checked_upload(request).into_future();
        let mut response = self.transfer.files.nodes.timing(call).await?;
        self.learn_limits(response.limits)?;
        let mut notices = self.notices.lock();
        for notice in response.notices.drain(..) {
            if !notices.contains(&notice) {
                notices.push(notice);
            }
        }
        drop(notices);
        Ok(response)
    }
}

fn request_with(
    upload: NewUpload,
    rules: WriteRules,
    current_hash: Option<String>,
) -> BeginCheckedUploadRequest {
    BeginCheckedUploadRequest {
        upload,
        rules: Some(rules),
        current_hash,
        ..BeginCheckedUploadRequest::default()
    }
}

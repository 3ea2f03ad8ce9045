//! The first request about a file. It has the coordinator apply the rules, and brings the limits.
//!
//! For small content it also begins the upload. Otherwise it comes alone, before anything is read.

use zephyrfs_api_client::{Cause, ClientError, StatusCode};
use zephyrfs_proto::coordinator::{NewUpload, WriteRules};
use zephyrfs_proto::rest::{BeginCheckedUploadRequest, BeginCheckedUploadResponse, UploadChecks};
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
        let response = self.open(&request).await?;
        // Release 0.19 begins an upload anyway.
        let begun = response.begun.map(plans_of).unwrap_or_default();
        for plan in begun.into_iter().flatten() {
            self.request_abort(id, &plan.upload_id).await;
        }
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
        if let Some(check) = response
            .failed_check
            .as_deref()
            .filter(|check| *check != "limits")
        {
            return Err(refusal_of_check(check, &request.upload.file_id));
        }
        self.learn_limits(response.limits)?;
        if response.failed_check.is_some() {
            return Err(ClientError::FileRefused {
                status: StatusCode::INSUFFICIENT_STORAGE,
                reason: format!(
                    "its quota or the limits allow only {} bytes",
                    response.limits.max_file_size
                ),
                cause: None,
            });
        }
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

/// Release 0.19 ignores rules, so the request also has the nearest checks. Later releases ignore those.
fn request_with(
    upload: NewUpload,
    rules: WriteRules,
    current_hash: Option<String>,
) -> BeginCheckedUploadRequest {
    let is_file = !upload.file_id.ends_with('/');
    let checks = UploadChecks {
        has_free_name: is_file && !rules.names.is_empty(),
        is_new: false,
        spares_encrypted: rules.spares_encrypted,
        used_prefix: Some(rules.required_folder.clone()).filter(|prefix| !prefix.is_empty()),
        known_keys: (rules.compares_keys && !rules.allows_other_key).then(|| rules.known_keys.clone()),
    };
    BeginCheckedUploadRequest {
        upload,
        checks,
        rules: Some(rules),
        current_hash,
        ..BeginCheckedUploadRequest::default()
    }
}

fn refusal_of_check(check: &str, id: &str) -> ClientError {
    let (cause, problem) = match check {
        "has_free_name" => (Cause::NameTaken, "a name would be both a file and a folder"),
        "spares_encrypted" => (
            Cause::FileEncrypted,
            "it is encrypted; add --encryption-key or --allow-unencrypted",
        ),
        "used_prefix" => (Cause::NoFolder, "its folder does not exist"),
        _ => (
            Cause::OtherKey,
            "its folder has files with another key; check --encryption-key",
        ),
    };
    ClientError::FileRefused {
        status: StatusCode::CONFLICT,
        reason: format!("{id} was not stored, because {problem}"),
        cause: Some(cause),
    }
}

//! Opens a write. The first request about a file has the coordinator apply the rules, and brings the limits.
//!
//! For small content it also begins the upload. Otherwise it comes alone, before anything is read. Only a begin turns a [`Draft`]
//! into an [`Upload`], which has the real limits and a plan, and can be sent.

use std::sync::atomic::Ordering;

use zephyrfs_api_client::{ClientError, StatusCode};
use zephyrfs_proto::coordinator::{NewUpload, UploadLimits, WriteRules};
use zephyrfs_proto::rest::{BeginCheckedUploadRequest, BeginCheckedUploadResponse};
use zephyrfs_tls::ChunkOperation;

use super::chunker::MAX_BODY_FILE;
use super::content::HashedFile;
use super::requests::{Answers, MAX_AVOIDED, only, plans_of};
use super::sender::Plan;
use super::upload::Upload;
use super::writer::Writer;

/// Hashed content whose upload has not begun.
pub(crate) struct Draft {
    pub(crate) file: HashedFile,
    /// The stored file has this content and is healthy, so the nodes need not check their copies.
    pub(crate) trusts_copies: bool,
    /// Makes this an upload of its own, which no equal one can end, and no later call can resume.
    pub(crate) nonce: Option<String>,
    /// Lets the commit carry the nodes' reports. That saves work if the commit follows the transfer at once.
    pub(crate) wants_vouchers: bool,
}

impl Draft {
    pub(crate) const fn new(file: HashedFile) -> Self {
        Self {
            file,
            trusts_copies: false,
            nonce: None,
            wants_vouchers: false,
        }
    }
}

/// A file whose upload could not begin.
pub(crate) struct NotBegun {
    pub(crate) file: HashedFile,
    pub(crate) error: ClientError,
}

impl From<Box<NotBegun>> for ClientError {
    fn from(failure: Box<NotBegun>) -> Self {
        failure.error
    }
}

impl Writer {
    /// Has the coordinator apply rules to an id, and keeps its notices for the report. Returns the limits.
    pub(crate) async fn check(&self, id: &str, rules: WriteRules) -> Result<UploadLimits, ClientError> {
        let request = BeginCheckedUploadRequest {
            upload: NewUpload {
                file_id: id.to_owned(),
                ..NewUpload::default()
            },
            rules: Some(rules),
            current_hash: self.current_hash.clone(),
            without_begin: true,
            ..BeginCheckedUploadRequest::default()
        };
        let limits = self.open(&request).await?.limits;
        self.size_refusal().map_or(Ok(limits), Err)
    }

    /// Begins an upload by itself. If it wants vouchers, the coordinator may defer that until the commit.
    pub(crate) async fn begin(&self, mut draft: Draft) -> Result<Upload<'_>, Box<NotBegun>> {
        match self.plan(&mut draft).await {
            Ok((plan, limits)) => Ok(Upload::new(self, draft, plan, limits)),
            Err(error) => {
                // The limits of small content come only with its refusal.
                let error = self.size_refusal().unwrap_or(error);
                Err(Box::new(NotBegun {
                    file: draft.file,
                    error,
                }))
            }
        }
    }

    /// Begins uploads whose rules were checked before, with a single request. Returns a result for each of them.
    pub(crate) async fn begin_all(
        &self,
        drafts: Vec<Draft>,
        limits: UploadLimits,
    ) -> Vec<Result<Upload<'_>, Box<NotBegun>>> {
        let describe = |draft: &Draft| self.describe(&draft.file, draft.nonce.as_deref());
        let descriptions: Vec<_> = drafts.iter().map(describe).collect();
        let plans = self.request_plans(&descriptions, &self.suspected_nodes()).await;
        let result = |(draft, plan): (Draft, _)| match plan {
            Ok(plan) => Ok(Upload::new(self, draft, plan, limits)),
            Err(error) => Err(Box::new(NotBegun {
                file: draft.file,
                error,
            })),
        };
        drafts.into_iter().zip(plans).map(result).collect()
    }

    /// Gets a plan. Content that was cut without the limits is cut again if its chunks are too large for them.
    async fn plan(&self, draft: &mut Draft) -> Result<(Plan, UploadLimits), ClientError> {
        let may_defer = draft.wants_vouchers && !self.forwards.load(Ordering::Relaxed);
        let knew_limits = self.limits().is_some();
        let mut plan = self.request_first_plan(draft, may_defer).await;
        if plan.is_err() && !knew_limits && draft.file.size > self.largest_chunk() {
            draft.file = draft.file.cut_again(self.largest_chunk()).await?;
            plan = self.request_first_plan(draft, may_defer).await;
        }
        // The response with the plan also had the limits.
        Ok((plan?, self.limits().ok_or(ClientError::Aborted)?))
    }

    /// Begins one upload, and keeps the tickets for its first chunks.
    async fn request_first_plan(&self, draft: &Draft, may_defer: bool) -> Result<Plan, ClientError> {
        let mut request = BeginCheckedUploadRequest {
            upload: self.describe(&draft.file, draft.nonce.as_deref()),
            avoid_nodes: self.suspected_nodes(),
            rules: Some(WriteRules::default()),
            may_defer,
            ..BeginCheckedUploadRequest::default()
        };
        request.avoid_nodes.truncate(MAX_AVOIDED);
        let is_first_request = self.limits().is_none();
        if is_first_request {
            request.rules = Some(self.rules.clone().unwrap_or_default());
            request.current_hash.clone_from(&self.current_hash);
        }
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
        response.limits = self.learn_limits(response.limits)?;
        let mut notices = self.notices.lock();
        for notice in response.notices.drain(..) {
            if !notices.contains(&notice) {
                notices.push(notice);
            }
        }
        drop(notices);
        Ok(response)
    }

    /// Returns the error for a declared size that the limits do not allow.
    fn size_refusal(&self) -> Option<ClientError> {
        check_body_size(self.declared_size?, max_body_size(&self.limits()?)).err()
    }
}

/// Returns the size that a file from a proxy may have.
pub(super) fn max_body_size(limits: &UploadLimits) -> u64 {
    limits.max_file_size.unsigned_abs().min(MAX_BODY_FILE)
}

/// Checks the size of a file from a proxy.
///
/// # Errors
/// `FileRefused` with the status 413, which the coordinator's own refusals never have.
pub fn check_body_size(size: u64, max: u64) -> Result<(), ClientError> {
    if size > max {
        return Err(ClientError::FileRefused {
            status: StatusCode::PAYLOAD_TOO_LARGE,
            reason: format!("its quota or the limits allow only {max} bytes for this file"),
            cause: None,
        });
    }
    Ok(())
}

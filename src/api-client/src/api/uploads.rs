//! Routes that create files: uploads, compositions and registrations.

use zephyrfs_operations as op;
use zephyrfs_proto::coordinator::{
    AbortUploadRequest, BeginUploadsRequest, BeginUploadsResponse, CommitUploadsRequest,
    CommitUploadsResponse, ComposeFileRequest, ComposeFileResponse, UploadLimits, UploadSummary,
};
use zephyrfs_proto::rest::{
    BeginCheckedUploadRequest, BeginCheckedUploadResponse, List, RegisterFileRequest, RegisterFileResponse,
    Success,
};

use super::{Api, ApiCall, Pages};
use crate::ClientError;

/// The response to a request for several files, each of which has its own result.
#[derive(Debug)]
#[non_exhaustive]
pub struct Batch<T> {
    /// The decoded response.
    pub response: T,
    /// The endpoint that sent it.
    pub url: String,
    /// An earlier attempt may have taken effect, whatever this response says about single files.
    pub follows_unknown_outcome: bool,
}

impl Api {
    /// Returns the limits of uploads. With an id, they include the quota and the policy of that file.
    pub fn upload_limits(&self, id: Option<&str>) -> ApiCall<'static, UploadLimits> {
        self.call(op::GetUploadLimits, []).optional_query("id", id)
    }

    /// Begins or renews uploads, and returns the nodes for their chunks.
    pub async fn begin_uploads(
        &self,
        uploads: &BeginUploadsRequest,
    ) -> Result<Batch<BeginUploadsResponse>, ClientError> {
        self.call_with(op::BeginUploads, [], uploads).batch().await
    }

    /// Begins an upload if its checks pass.
    #[doc(hidden)]
    pub fn begin_checked_upload(
        &self,
        upload: &BeginCheckedUploadRequest,
    ) -> ApiCall<'static, BeginCheckedUploadResponse> {
        self.call_with(op::BeginCheckedUpload, [], upload)
    }

    /// Makes uploads the current versions of their files.
    pub async fn commit_uploads(
        &self,
        uploads: &CommitUploadsRequest,
    ) -> Result<Batch<CommitUploadsResponse>, ClientError> {
        self.call_with(op::CommitUploads, [], uploads).batch().await
    }

    /// Ends an upload. A retry can find it ended already, and then fails with status 404.
    pub fn abort_upload(&self, upload: &AbortUploadRequest) -> ApiCall<'static, Success> {
        self.call_with(op::AbortUpload, [], upload)
    }

    /// Like [`Self::abort_upload`], with an idempotency key: a retry reports the result of the first attempt.
    pub fn abort_upload_once(&self, upload: &AbortUploadRequest) -> ApiCall<'static, Success> {
        self.abort_upload(upload).with_retry_safety(self.new_key())
    }

    /// Lists the unfinished uploads of the files whose ids start with `prefix`.
    pub fn uploads(&self, prefix: &str) -> Pages<List<UploadSummary>> {
        self.pages(op::ListUploads).with_prefix(prefix)
    }

    /// Like [`Self::uploads`], from the file `start_at` on, and with each multipart upload only once.
    pub fn multipart_uploads(&self, prefix: &str, start_at: &str) -> Pages<List<UploadSummary>> {
        let uploads = self.uploads(prefix).with_filter("start_at", start_at);
        uploads.with_filter("without_s3_parts", "true")
    }

    /// Copies, moves or joins files.
    pub fn compose(&self, composition: &ComposeFileRequest) -> ApiCall<'static, ComposeFileResponse> {
        self.call_with(op::ComposeFile, [], composition)
    }

    /// Makes a file of uploads that have the content of another file under a new key, and moves that file to it in the same step.
    /// That file must still have the hash.
    pub fn compose_moved(
        &self,
        composition: &ComposeFileRequest,
        moved_from: &str,
        moved_hash: &str,
    ) -> ApiCall<'static, ComposeFileResponse> {
        self.compose(composition)
            .query("moved_from", moved_from)
            .query("moved_hash", moved_hash)
    }

    /// Registers a file whose chunks the caller sends to the nodes afterwards.
    pub fn register_file(&self, file: &RegisterFileRequest) -> ApiCall<'static, RegisterFileResponse> {
        self.call_with(op::RegisterFile, [], file)
    }
}

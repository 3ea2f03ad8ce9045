//! Routes for the health of data, for repair, and for deletions that wait for an operator.
//!
//! The writes need no idempotency key: the second of two equal ones has no effect.

use serde_json::json;
use zephyrfs_proto::rest::{
    CheckedFiles, ChunkExplanation, DeletionRecord, ReleaseRepairResponse, RepairRecord, Success, WhyAnswer,
};

use super::{Api, ApiCall, Pages};
use crate::{Request, RetrySafety};

/// The kind of item that [`Api::why`] explains.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the names say everything")]
pub enum WhyKind {
    File,
    Chunk,
    Node,
    Task,
}

impl Api {
    /// Lists the health of the files whose ids start with `prefix`. With `only_unhealthy`, the coordinator may count healthy
    /// files instead of listing them.
    pub fn check_files(&self, prefix: &str, only_unhealthy: bool) -> Pages<CheckedFiles> {
        let request = Request::get(["fsck"])
            .query("prefix", prefix)
            .flag("unhealthy", only_unhealthy);
        Pages::new(self, request)
    }

    /// Like [`Self::check_files`], for kept versions. Healthy ones are only counted.
    pub fn check_versions(&self, prefix: &str) -> Pages<CheckedFiles> {
        let request = Request::get(["fsck"])
            .query("prefix", prefix)
            .flag("unhealthy", true)
            .flag("versions", true);
        Pages::new(self, request)
    }

    /// Explains the state of an item.
    pub fn why<'r>(&self, kind: WhyKind, id: &'r str) -> ApiCall<'r, WhyAnswer> {
        let kind = match kind {
            WhyKind::File => "file",
            WhyKind::Chunk => "chunk",
            WhyKind::Node => "node",
            WhyKind::Task => "task",
        };
        self.get(&["why", kind, id])
    }

    /// Returns the nodes that hold a chunk, and why other nodes can or cannot take it.
    pub fn explain_chunk<'r>(&self, id: &'r str) -> ApiCall<'r, ChunkExplanation> {
        self.get(&["chunks", id, "explain"])
    }

    /// Returns the state of repair.
    pub fn repair_status(&self) -> ApiCall<'static, RepairRecord> {
        self.get(&["repair"])
    }

    /// Stops assigning tasks to nodes.
    pub fn pause_repair(&self) -> ApiCall<'static, Success> {
        self.post(&["repair", "pause"], &json!({}), RetrySafety::Idempotent)
    }

    /// Ends a pause.
    pub fn resume_repair(&self) -> ApiCall<'static, Success> {
        self.post(&["repair", "resume"], &json!({}), RetrySafety::Idempotent)
    }

    /// Limits the total bandwidth for copying chunks. Zero restores the configured limit.
    pub fn throttle_repair(&self, bytes_per_second: u64) -> ApiCall<'static, Success> {
        let body = json!({"bytes_per_second": bytes_per_second});
        self.post(&["repair", "throttle"], &body, RetrySafety::Idempotent)
    }

    /// Resumes stopped repair without waiting for the failed nodes.
    pub fn release_repair(&self) -> ApiCall<'static, ReleaseRepairResponse> {
        self.post(&["repair", "release"], &json!({}), RetrySafety::Idempotent)
    }

    /// Returns the deletions that wait for an operator.
    pub fn deletion_status(&self) -> ApiCall<'static, DeletionRecord> {
        self.get(&["deletions"])
    }

    /// Approves the deletions that wait: all of them, or those of the status that had this `as_of`. Kept chunks stay unless they are
    /// included.
    pub fn approve_deletions(&self, as_of: Option<u64>, includes_kept: bool) -> ApiCall<'static, Success> {
        let as_of = as_of.map(|as_of| as_of.to_string());
        self.post(&["deletions", "approve"], &json!({}), RetrySafety::Idempotent)
            .map_request(|request| request.optional_query("as_of", as_of))
            .map_request(|request| request.optional_query("include_kept", includes_kept.then_some("true")))
    }

    /// Keeps the unknown chunks whose deletion waits.
    pub fn keep_unknown_chunks(&self) -> ApiCall<'static, Success> {
        self.post(&["deletions", "keep"], &json!({}), RetrySafety::Idempotent)
    }
}

//! Routes for the health of data, for repair, and for deletions that wait for an operator.

use zephyrfs_operations as op;
use zephyrfs_proto::rest::{
    CheckedFiles, ChunkExplanation, DeletionRecord, ReleaseRepairResponse, RepairRecord, Success,
    ThrottleRepairRequest, WholeNumber, WhyAnswer,
};

use super::{Api, ApiCall, Pages};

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
        self.pages(op::CheckFiles)
            .map_request(|request| request.query("prefix", prefix).flag("unhealthy", only_unhealthy))
    }

    /// Like [`Self::check_files`], for kept versions. Healthy ones are only counted.
    pub fn check_versions(&self, prefix: &str) -> Pages<CheckedFiles> {
        self.check_files(prefix, true).with_filter("versions", "true")
    }

    /// Explains the state of an item.
    pub fn why<'r>(&self, kind: WhyKind, id: &'r str) -> ApiCall<'r, WhyAnswer> {
        match kind {
            WhyKind::File => self.call(op::WhyFile, [id]),
            WhyKind::Chunk => self.call(op::WhyChunk, [id]),
            WhyKind::Node => self.call(op::WhyNode, [id]),
            WhyKind::Task => self.call(op::WhyTask, [id]),
        }
    }

    /// Returns the nodes that hold a chunk, and why other nodes can or cannot take it.
    pub fn explain_chunk<'r>(&self, id: &'r str) -> ApiCall<'r, ChunkExplanation> {
        self.call(op::ExplainChunk, [id])
    }

    /// Returns the state of repair.
    pub fn repair_status(&self) -> ApiCall<'static, RepairRecord> {
        self.call(op::GetRepairStatus, [])
    }

    /// Stops assigning tasks to nodes.
    pub fn pause_repair(&self) -> ApiCall<'static, Success> {
        self.call(op::PauseRepair, [])
    }

    /// Ends a pause.
    pub fn resume_repair(&self) -> ApiCall<'static, Success> {
        self.call(op::ResumeRepair, [])
    }

    /// Limits the total bandwidth for copying chunks. Zero restores the configured limit.
    pub fn throttle_repair(&self, bytes_per_second: u64) -> ApiCall<'static, Success> {
        let body = ThrottleRepairRequest {
            bytes_per_second: WholeNumber(i64::try_from(bytes_per_second).unwrap_or(i64::MAX)),
        };
        self.call_with(op::ThrottleRepair, [], &body)
    }

    /// Resumes stopped repair without waiting for the failed nodes.
    pub fn release_repair(&self) -> ApiCall<'static, ReleaseRepairResponse> {
        self.call(op::ReleaseRepair, [])
    }

    /// Returns the deletions that wait for an operator.
    pub fn deletion_status(&self) -> ApiCall<'static, DeletionRecord> {
        self.call(op::GetDeletions, [])
    }

    /// Approves the deletions that wait: all of them, or those of the status that had this `as_of`. Kept chunks stay unless they are
    /// included.
    pub fn approve_deletions(&self, as_of: Option<u64>, includes_kept: bool) -> ApiCall<'static, Success> {
        let as_of = as_of.map(|as_of| as_of.to_string());
        self.call(op::ApproveDeletions, [])
            .optional_query("as_of", as_of)
            .flag("include_kept", includes_kept)
    }

    /// Keeps the unknown chunks whose deletion waits.
    pub fn keep_unknown_chunks(&self) -> ApiCall<'static, Success> {
        self.call(op::KeepChunks, [])
    }
}

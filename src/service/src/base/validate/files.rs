//! Validation that all requests about files share.

use zephyrfs_core::id::{FileId, Stage};

use super::{at_most, id, invalid, plain_text};
use crate::base::{Limits, ServiceError};

/// Validates the ids of a file and of its upload or version.
pub(crate) fn staged_id(
    limits: &Limits,
    file_id: String,
    stage: Stage,
    token: String,
) -> Result<FileId, ServiceError> {
    let file: FileId = id(&limits.for_files(), "file_id", file_id)?;
    let field = if stage == Stage::Upload {
        "upload_id"
    } else {
        "version"
    };
    let token: String = id(limits, field, token)?;
    Ok(file.staged(stage, &token))
}

/// Validates the id of a version. An empty one stands for the current file.
pub(crate) fn id_of_version(
    limits: &Limits,
    file_id: String,
    version: String,
) -> Result<FileId, ServiceError> {
    if version.is_empty() {
        id(&limits.for_files(), "file_id", file_id)
    } else {
        staged_id(limits, file_id, Stage::Deleted, version)
    }
}

/// Validates the number of files in a request.
pub(crate) fn file_count(limits: &Limits, field: &str, count: usize) -> Result<(), ServiceError> {
    if count == 0 {
        return invalid(field, "must not be empty");
    }
    at_most(field, "files", count, limits.max_files_per_request)
}

/// Validates the idempotency key of a request with several files.
pub(crate) fn batch_key(limits: &Limits, key: String) -> Result<String, ServiceError> {
    if key.is_empty() {
        return invalid("idempotency-key", "must not be empty");
    }
    plain_text("idempotency-key", key, limits.max_batch_key_length())
}

/// Validates a number of copies. 0 stands for the default.
pub(crate) fn copies(max: u32, copies: u32) -> Result<u32, ServiceError> {
    if copies > max {
        return invalid(
            "copies",
            format!("must be at most {max} (coordinator.max_nodes_per_chunk), got {copies}"),
        );
    }
    Ok(copies)
}

//! Validation of requests: converts received values to core types.
//!
//! Each function gets the name of the field as the client wrote it, for use in errors. A malformed value is
//! [`ServiceError::Invalid`]; an exceeded limit is [`ServiceError::TooLarge`]. Only values that were validated here
//! reach the engine.

mod chunks;
mod cluster;
mod files;
mod nodes;
mod number;
mod page;
mod stats;
mod tasks;
mod text;
mod uploads;

use std::fmt;

use crate::error::{InvalidField, ServiceError};

pub(crate) use chunks::{
    ValidLocationUpdate, chunk_operation, held_chunks, location_update, removed_chunks, stored_chunks,
    verifications,
};
pub(crate) use cluster::replicas;
pub(crate) use files::{ValidFile, batch_key, file, file_count};
pub(crate) use nodes::{ValidRegistration, node_ids, node_state, registration, status};
pub(crate) use number::count_or_all;
pub(crate) use page::page_size;
pub(crate) use stats::stats;
pub(crate) use tasks::{TaskState, task_state};
pub(crate) use text::{free_text, id, optional_id, plain_text, quoted};
pub(crate) use uploads::{copies, is_hash, policy_change, upload};

/// Returns an error for a malformed value.
pub(super) fn invalid<T>(field: impl fmt::Display, problem: impl Into<String>) -> Result<T, ServiceError> {
    Err(ServiceError::Invalid(InvalidField::new(
        field.to_string(),
        problem,
    )))
}

/// Returns an error if a count exceeds its limit.
pub(crate) fn at_most(
    field: impl fmt::Display,
    what: &str,
    count: usize,
    limit: usize,
) -> Result<(), ServiceError> {
    if count <= limit {
        return Ok(());
    }
    let problem = format!("must have at most {limit} {what}, got {count}");
    Err(ServiceError::TooLarge(InvalidField::new(
        field.to_string(),
        problem,
    )))
}

//! Validation of requests: converts received values to core types.
//!
//! Each function gets the name of the field as the client wrote it, for use in errors. A malformed value is
//! [`ServiceError::Invalid`]; an exceeded limit is [`ServiceError::TooLarge`]. Only values that were validated here
//! reach the engine.

mod files;
mod number;
mod page;
mod text;

use std::fmt;

use zephyrfs_core::id::NodeId;

use super::error::{InvalidField, ServiceError};
use super::limits::Limits;

pub(crate) use files::{batch_key, copies, file_count, id_of_version, staged_id};
pub(crate) use number::{byte_size, count_or_all, not_negative, percent};
pub(crate) use page::page_size;
pub(crate) use text::{free_text, id, optional_id, plain_text, quoted};

/// Returns an error for a malformed value.
pub(crate) fn invalid<T>(field: impl fmt::Display, problem: impl Into<String>) -> Result<T, ServiceError> {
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

/// Validates a list of node ids.
pub(crate) fn node_ids(limits: &Limits, field: &str, ids: Vec<String>) -> Result<Vec<NodeId>, ServiceError> {
    at_most(field, "node ids", ids.len(), limits.max_node_ids_per_request)?;
    ids.into_iter()
        .enumerate()
        .map(|(at, text)| id(limits, format_args!("{field}[{at}]"), text))
        .collect()
}

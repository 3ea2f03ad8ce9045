//! Parameters of paged lists.

use zephyrfs_service::{At, Limits, PageQuery, ServiceError};

use crate::rest::api_error::ApiError;
use crate::rest::request::{FromQuery, QueryPairs};

/// Turns the error about an unknown id into `None`.
pub(super) fn if_found<T>(found: Result<At<T>, ServiceError>) -> Result<At<Option<T>>, ServiceError> {
    match found {
        Ok(At { index, value }) => Ok(At {
            index,
            value: Some(value),
        }),
        Err(ServiceError::Rejected { index, .. }) => Ok(At { index, value: None }),
        Err(error) => Err(error),
    }
}

impl FromQuery for PageQuery {
    fn from_query(pairs: &QueryPairs<'_>, limits: &Limits) -> Result<Self, ApiError> {
        let max = i64::try_from(limits.max_page_size).unwrap_or(i64::MAX);
        let token = pairs.one("page_token")?.unwrap_or_default();
        if token.bytes().any(|byte| byte.is_ascii_uppercase()) {
            // Tokens are lowercase hex.
            return Err(ApiError::invalid(
                "page_token: must be the unchanged next_page_token of the previous page",
            ));
        }
        Ok(Self {
            limit: pairs.number("limit", 1..=max)?.unwrap_or_default(),
            token,
        })
    }
}

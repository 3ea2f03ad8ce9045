//! Parameters of paged lists.

use utoipa::IntoParams;
use zephyrfs_service::{At, Limits, PageQuery, ServiceError};

use crate::rest::api_error::ApiError;
use crate::rest::dto::{FilePageToken, PageLimit, PageToken, StagedPageToken, TaskPageToken};
use crate::rest::request::{FromQuery, QueryPairs};

/// Declares the query parameters of paged lists. They differ only in the form of their tokens.
macro_rules! page_params {
    ($($name:ident: $token:ident,)*) => {$(
        /// Query parameters of a paged list.
        #[derive(IntoParams)]
        #[into_params(parameter_in = Query)]
        #[allow(dead_code, reason = "describes what `PageQuery` reads")]
        pub(super) struct $name {
            /// Maximum number of items on the page. Default: 100.
            #[param(value_type = Option<PageLimit>)]
            limit: Option<u32>,
            /// `next_page_token` of the previous page. Omitted or empty for the first page.
            #[param(value_type = Option<$token>)]
            page_token: Option<String>,
        }
    )*};
}

page_params! {
    PageParams: PageToken,
    TaskPageParams: TaskPageToken,
    FilePageParams: FilePageToken,
    StagedPageParams: StagedPageToken,
}

/// The id of the only item to return.
pub(in crate::rest) struct SoughtId(pub(super) Option<String>);

impl FromQuery for SoughtId {
    fn from_query(pairs: &QueryPairs<'_>, _: &Limits) -> Result<Self, ApiError> {
        pairs.not_empty("id").map(Self)
    }
}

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

//! The body of error responses.

use serde::Serialize;
use utoipa::ToSchema;

/// An error.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = Error)]
pub(in crate::rest) struct ErrorBody {
    /// Fixed short text that identifies the type of the error.
    pub(in crate::rest) error: &'static str,
    /// Description of the problem, with the name of the invalid field or parameter.
    pub(in crate::rest) details: String,
}

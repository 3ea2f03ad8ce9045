//! Bodies for lists, results and errors.

use serde::{Deserialize, Serialize};

use crate::ToSchema;

/// A page of a list.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct List<T> {
    /// Items by ascending id. Tasks are sorted by the ids of their node and chunk.
    pub items: Vec<T>,
    /// `page_token` for the request of the next page. Null on the last page.
    pub next_page_token: Option<String>,
}

/// Result of a request.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Success {
    /// The request succeeded.
    #[serde(default)]
    #[schema(required)]
    pub success: bool,
    /// Description of the result or of the error.
    #[serde(default)]
    #[schema(required)]
    pub message: String,
}

/// The result of a request that was rejected, or an error.
#[derive(Debug, Clone, PartialEq, Serialize, ToSchema)]
#[serde(untagged)]
pub enum SuccessOrError {
    /// The operation is unknown.
    Outcome(Success),
    /// The request is malformed.
    Failure(ErrorBody),
}

impl Success {
    /// Builds the result of a successful request.
    pub fn new(message: impl Into<String>) -> Self {
        Self {
            success: true,
            message: message.into(),
        }
    }
}

/// An error.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[schema(as = Error)]
pub struct ErrorBody {
    /// Fixed short text that identifies the type of the error.
    pub error: String,
    /// Description of the problem, with the name of the invalid field or parameter.
    pub details: String,
}

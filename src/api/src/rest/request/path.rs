//! Ids in paths.

use axum::extract::{FromRequestParts, Path};
use axum::http::request::Parts;

use crate::rest::api_error::ApiError;
use crate::rest::state::RestState;

/// The decoded id in a path. The service validates it.
pub(in crate::rest) struct PathId(pub(in crate::rest) String);

impl FromRequestParts<RestState> for PathId {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, state: &RestState) -> Result<Self, ApiError> {
        match Path::<String>::from_request_parts(parts, state).await {
            Ok(Path(id)) => Ok(Self(id)),
            // The routes that use this have exactly one parameter, so only its encoding can be invalid.
            Err(_) => Err(ApiError::invalid("the id in the path is not UTF-8")),
        }
    }
}

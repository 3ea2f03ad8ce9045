//! Cross-origin requests from web pages.

use std::time::Duration;

use axum::http::{HeaderName, HeaderValue, Method};
use tower_http::cors::{AllowHeaders, AllowOrigin, CorsLayer};

use super::response::{APPLIED_INDEX, LEADER};
use crate::request_trace::REQUEST_ID;

/// Time for which a browser may cache the permissions.
const MAX_AGE: Duration = Duration::from_secs(60 * 60);

/// The configured origin is no valid header value.
#[derive(Debug, thiserror::Error)]
#[error("http.cors_origins: {origin:?} is not a valid origin; use a form like https://files.example.org")]
pub struct OriginError {
    origin: String,
}

/// Returns true if pages of all origins are allowed.
pub(super) fn allows_all(origins: &[String]) -> bool {
    origins.iter().any(|origin| origin == "*")
}

/// Allows pages of these origins to call the API. `["*"]` allows all origins, an empty list none.
///
/// # Errors
/// [`OriginError`].
pub(super) fn layer(origins: &[String]) -> Result<CorsLayer, OriginError> {
    let allowed = if allows_all(origins) {
        AllowOrigin::any()
    } else {
        let values = origins.iter().map(|origin| {
            HeaderValue::from_str(origin).map_err(|_| OriginError {
                origin: origin.clone(),
            })
        });
        AllowOrigin::list(values.collect::<Result<Vec<_>, _>>()?)
    };
    Ok(CorsLayer::new()
        .allow_origin(allowed)
        .allow_methods([
            Method::GET,
            Method::HEAD,
            Method::POST,
            Method::PUT,
            Method::DELETE,
        ])
        // Allowed pages may send any header, such as a token for a proxy in front. A wildcard does not work, because it
        // does not include `Authorization`.
        .allow_headers(AllowHeaders::mirror_request())
        .expose_headers([
            APPLIED_INDEX,
            LEADER,
            REQUEST_ID,
            HeaderName::from_static("retry-after"),
        ])
        .max_age(MAX_AGE))
}

//! Compresses long listings. A nightly mirror downloads little else.

use std::io::{self, Write as _};

use axum::body::{Body, to_bytes};
use axum::http::header::{ACCEPT_ENCODING, CONTENT_ENCODING, CONTENT_LENGTH, VARY};
use axum::http::{HeaderMap, HeaderValue};
use axum::response::{IntoResponse as _, Response};
use flate2::Compression;
use flate2::write::GzEncoder;
use http_body::Body as _;
use zephyrfs_runtime::panics::blocking;
use zephyrfs_service::ServiceError;

use super::api_error::ApiError;

/// A smaller body saves no round trip.
const MIN_BYTES: u64 = 16 << 10;

/// Higher levels take longer, and gain little on hashes.
const LEVEL: Compression = Compression::new(5);

/// Compresses a response that is in memory, if the headers of its request accept that.
pub(super) async fn compress(response: Response, request_headers: &HeaderMap) -> Response {
    let size = response.body().size_hint().exact();
    if !accepts_gzip(request_headers) || size.is_none_or(|size| size < MIN_BYTES) {
        return response;
    }
    let (mut head, body) = response.into_parts();
    let compressed = match gzip(body).await {
        Ok(compressed) => compressed,
        Err(error) => {
            tracing::error!(%error, "Cannot compress a response");
            return ApiError::from(ServiceError::Internal).into_response();
        }
    };
    head.headers.remove(CONTENT_LENGTH);
    head.headers
        .insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
    head.headers
        .append(VARY, HeaderValue::from_static("accept-encoding"));
    Response::from_parts(head, Body::from(compressed))
}

/// A weight may be 0, so gzip counts only without one.
fn accepts_gzip(headers: &HeaderMap) -> bool {
    let accepted = headers.get(ACCEPT_ENCODING).and_then(|value| value.to_str().ok());
    accepted.is_some_and(|list| list.split(',').any(|name| name.trim() == "gzip"))
}

async fn gzip(body: Body) -> io::Result<Vec<u8>> {
    let content = to_bytes(body, usize::MAX).await.map_err(io::Error::other)?;
    let encode = move || {
        let mut encoder = GzEncoder::new(Vec::new(), LEVEL);
        encoder.write_all(&content)?;
        encoder.finish()
    };
    blocking(encode).await.map_err(io::Error::other)?
}

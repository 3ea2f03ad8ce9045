//! The response header with the applied index.

use axum::http::HeaderName;
use axum::response::AppendHeaders;
use zephyrfs_core::units::AppliedIndex;

/// Header with the index at which a write took effect or a read was answered.
pub(super) const APPLIED_INDEX: HeaderName = HeaderName::from_static("x-applied-index");

/// Returns the header for an index, if it is known.
pub(super) fn index_header(index: Option<AppliedIndex>) -> AppendHeaders<Option<(HeaderName, String)>> {
    AppendHeaders(index.map(|index| (APPLIED_INDEX, index.to_string())))
}

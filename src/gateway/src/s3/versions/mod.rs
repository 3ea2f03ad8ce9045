//! Versions of objects. The coordinator keeps them, and enforces their locks; the gateway only translates.

mod bucket;
mod listing;
pub(super) mod locks;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use axum::http::HeaderMap;
use axum::response::Response;
use zephyrfs_client::Cause;
use zephyrfs_proto::rest::{ListedVersion, NULL_VERSION};

use super::call::{Call, id_of};
use crate::failure::{Code, Failure, Result};
use crate::files::{Object, OpenedVersion, set};
pub(super) use bucket::{LOCK_ENABLED, Versioning};

pub(super) const VERSION_ID: &str = "x-amz-version-id";
pub(super) const DELETE_MARKER: &str = "x-amz-delete-marker";

/// More than any id of the coordinator has.
const MAX_ID_BYTES: usize = 64;

/// Checks the id of a version that a client has named.
pub(super) fn checked_id(text: &str) -> Result<&str> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    if text.is_empty() || text.len() > MAX_ID_BYTES || !text.bytes().all(is_allowed) {
        return Code::InvalidArgument.fail("this is not the id of a version; a list of versions shows them");
    }
    Ok(text)
}

/// Names the version that a write has made. As in S3, `null` is left out.
pub(super) fn with_new_version(mut response: Response, version_id: Option<&str>) -> Result<Response> {
    if let Some(id) = version_id.filter(|id| *id != NULL_VERSION) {
        set(response.headers_mut(), VERSION_ID, id)?;
    }
    Ok(response)
}

/// Returns the id of an object that was written with versioning or has a lock.
pub(super) fn stored_id(object: &Object) -> Option<&str> {
    let version = object.record.object_version.as_ref()?;
    Some(&version.id)
}

fn no_version(version_id: &str) -> Failure {
    Code::NoSuchVersion.with(format!("the object has no version {version_id}"))
}

fn is_marker(version_id: &str) -> Failure {
    Code::MethodNotAllowed
        .with("this version is a delete marker, which has no content")
        .with_header("allow", "DELETE")
        .with_header(DELETE_MARKER, true)
        .with_header(VERSION_ID, version_id)
}

impl Call {
    /// Returns the version that the request names.
    pub(super) fn version_id(&self) -> Result<Option<&str>> {
        self.parameter("versionId").map(checked_id).transpose()
    }

    /// Opens a version of an object, or else the current one.
    pub(super) async fn open_version(
        &self,
        bucket: &str,
        key: &str,
        version_id: Option<&str>,
    ) -> Result<Arc<Object>> {
        let Some(version_id) = version_id else {
            return self.open(bucket, key).await;
        };
        match self.files.open_version(&id_of(bucket, key), version_id).await? {
            OpenedVersion::Object(object) => Ok(object),
            OpenedVersion::Marker => Err(is_marker(version_id)),
            OpenedVersion::Missing => {
                self.require_bucket(bucket).await?;
                Err(no_version(version_id))
            }
        }
    }

    /// Opens the object or the version that the request names.
    pub(super) async fn open_named(&self) -> Result<Arc<Object>> {
        self.open_version(&self.bucket, &self.key, self.version_id()?)
            .await
    }

    /// Returns the marker that hides the earlier versions of a missing object.
    pub(super) async fn marker_on_top(&self, id: &str) -> Result<Option<ListedVersion>> {
        match self.files.find_version(id, None).await {
            Ok(newest) => Ok(newest.filter(|newest| newest.is_marker && newest.is_latest)),
            // A coordinator without this route has no markers.
            Err(failure) if failure.cause == Some(Cause::UnknownRoute) => Ok(None),
            Err(failure) => Err(failure),
        }
    }

    /// Says why the object of this request is missing: it has no bucket, it has a marker, or neither.
    pub(super) async fn explain_missing(&self, missing: Failure) -> Result<Failure> {
        let id = self.id();
        let (marker, bucket) = tokio::join!(self.marker_on_top(&id), self.require_bucket(&self.bucket));
        let Some(marker) = marker? else {
            bucket?;
            return Ok(missing.with_header(DELETE_MARKER, false));
        };
        Ok(missing
            .with_header(DELETE_MARKER, true)
            .with_header(VERSION_ID, marker.version_id))
    }

    /// Adds the id of the version that was read.
    pub(super) fn name_version(&self, headers: &mut HeaderMap, object: &Object) -> Result<()> {
        match stored_id(object).or(self.parameter("versionId")) {
            Some(id) => set(headers, VERSION_ID, id),
            None => Ok(()),
        }
    }
}

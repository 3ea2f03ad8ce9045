//! Settings of buckets and objects: how those that exist are stored, and the answers for those that do not.

use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Response};
use zephyrfs_proto::coordinator::{ComposeFileRequest, FileRecord, FileSource};

use super::call::Call;
use super::xml::Xml;
use crate::failure::{Code, Result, found};

/// The coordinator's limit for all metadata of a file.
pub(super) const MAX_METADATA: usize = 4_096;

/// Settings that nothing here has, with the error that says so. Deleting them succeeds.
const ABSENT: [(&str, Code); 5] = [
    ("ownershipControls", Code::OwnershipControlsNotFoundError),
    ("policy", Code::NoSuchBucketPolicy),
    ("publicAccessBlock", Code::NoSuchPublicAccessBlockConfiguration),
    ("replication", Code::ReplicationConfigurationNotFoundError),
    ("website", Code::NoSuchWebsiteConfiguration),
];

/// A new value in the metadata of a file, for which there is room. An empty one clears the setting.
pub(super) struct SettingChange(Option<ComposeFileRequest>);

impl SettingChange {
    /// Makes the change fail if the file has other content by then.
    pub(super) fn require_content_of(&mut self, file: &FileRecord) {
        for source in self.0.iter_mut().flat_map(|change| &mut change.sources) {
            source.file_hash = Some(file.file_hash.clone());
        }
    }
}

/// Returns the text of a setting; `None` if it is not set.
pub(super) fn setting<'f>(file: &'f FileRecord, name: &str) -> Option<&'f str> {
    file.metadata
        .get(name)
        .map(String::as_str)
        .filter(|text| !text.is_empty())
}

/// Returns the bytes that count towards [`MAX_METADATA`].
pub(super) fn size_of_metadata<'m>(values: impl Iterator<Item = (&'m String, &'m String)>) -> usize {
    values.map(|(name, value)| name.len() + value.len()).sum()
}

pub(super) fn done() -> Response {
    StatusCode::NO_CONTENT.into_response()
}

impl Call {
    /// Reads or deletes a setting of a bucket that cannot be changed.
    pub(super) async fn fixed_setting(&self, resource: &str) -> Result<Response> {
        let is_read = self.request.method == "GET";
        let empty = Xml::default();
        let document = match resource {
            "accelerate" => Some(("AccelerateConfiguration", empty)),
            "logging" => Some(("BucketLoggingStatus", empty)),
            "notification" => Some(("NotificationConfiguration", empty)),
            "requestPayment" => Some(("RequestPaymentConfiguration", empty.text("Payer", "BucketOwner"))),
            "policyStatus" if is_read => {
                let is_public = !self.public_folders().await?.is_empty();
                Some(("PolicyStatus", empty.text("IsPublic", is_public)))
            }
            _ => None,
        };
        let absent = ABSENT.iter().find(|(name, _)| *name == resource);
        match (document, absent) {
            (Some((root, content)), _) if is_read => {
                self.require_bucket(&self.bucket).await?;
                self.answer(root, content).await
            }
            (None, Some((_, code))) => {
                self.require_bucket(&self.bucket).await?;
                if is_read {
                    return code.fail(format!("the bucket has no setting {resource}"));
                }
                if resource == "policy" {
                    self.require_private_bucket().await?;
                }
                Ok(done())
            }
            _ => Err(self.unsupported(resource)),
        }
    }

    /// Returns the entry that holds the settings of the bucket; `None` if the bucket has only files.
    pub(super) async fn bucket_entry(&self) -> Result<Option<FileRecord>> {
        let id = self.id();
        let entry = found(self.files.look_up(self.files.api().file_info(&id)).await)?;
        if entry.is_none() {
            self.require_whole_bucket().await?;
            self.require_bucket(&self.bucket).await?;
        }
        Ok(entry.and_then(|found| found.file_info))
    }

    /// Prepares the change of a setting of the bucket.
    pub(super) async fn change_of_bucket(&self, name: &str, value: String) -> Result<SettingChange> {
        let entry = self.bucket_entry().await?;
        if entry.is_none() && !value.is_empty() {
            self.create_entry().await?;
        }
        self.change_of(&entry.unwrap_or_default(), name, value).await
    }

    /// Prepares the change of a setting of the file that this request names.
    pub(super) async fn change_of(
        &self,
        file: &FileRecord,
        name: &str,
        value: String,
    ) -> Result<SettingChange> {
        if value.is_empty() && setting(file, name).is_none() {
            return Ok(SettingChange(None));
        }
        let others = file.metadata.iter().filter(|(other, _)| *other != name);
        let taken = size_of_metadata(others) + name.len();
        if taken + value.len() > MAX_METADATA {
            return Code::MetadataTooLarge.fail(format!(
                "this setting takes {} bytes, but only {} are left beside the other metadata",
                value.len(),
                MAX_METADATA.saturating_sub(taken)
            ));
        }
        Ok(SettingChange(Some(ComposeFileRequest {
            file_id: self.id(),
            sources: vec![FileSource {
                file_id: self.id(),
                ..FileSource::default()
            }],
            metadata: [(name.to_owned(), value)].into(),
            merge_metadata: true,
            ..ComposeFileRequest::default()
        })))
    }

    /// Makes a change in one step, so it cannot undo a concurrent write.
    pub(super) async fn apply(&self, SettingChange(change): SettingChange) -> Result<()> {
        if let Some(change) = change {
            self.files.compose(&change).await?;
        }
        Ok(())
    }
}

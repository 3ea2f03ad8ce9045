//! Buckets: the folders at the top. One exists if it has an entry of its own, or any file.

#[cfg(test)]
mod tests;

use std::net::Ipv4Addr;

use axum::body::Body;
use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Response};
use serde::Deserialize;
use zephyrfs_client::api::FolderQuery;
use zephyrfs_client::proxy::Ending;
use zephyrfs_proto::rest::VersionQuery;

use super::address::lacks_bucket;
use super::call::{Call, DEFAULT_REGION, id_of};
use super::listing::{ListEntry, MAX_PAGE};
use super::versions::Versioning;
use super::xml::Xml;
use crate::failure::{Code, Failure, Result, found};
use crate::files::{Conditions, Incoming, WriteTarget, set};

/// Parameters that only lists of objects have.
const OBJECT_LIST_PARAMETERS: [&str; 6] = [
    "delimiter",
    "encoding-type",
    "list-type",
    "marker",
    "max-keys",
    "start-after",
];

/// Any region is accepted, as in signatures.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Configuration {
    #[serde(rename = "@xmlns")]
    _namespace: Option<String>,
    #[serde(rename = "LocationConstraint")]
    _region: Option<String>,
}

fn is_valid_name(name: &str) -> bool {
    let is_label = |label: &str| {
        !label.is_empty()
            && label.trim_matches('-') == label
            && label
                .bytes()
                .all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-'))
    };
    (3..=63).contains(&name.len()) && name.split('.').all(is_label) && name.parse::<Ipv4Addr>().is_err()
}

pub(super) fn no_bucket(bucket: &str) -> Failure {
    Code::NoSuchBucket.with(format!(
        "there is no bucket {bucket}; if the name is right, create it first"
    ))
}

impl Call {
    async fn has_bucket(&self, bucket: &str) -> Result<bool> {
        let folder = id_of(bucket, "");
        if self.files.first_file(&folder, "").await?.is_some() {
            return Ok(true);
        }
        // A caller whose prefix is inside the bucket can neither see nor create its entry.
        let limits = self.files.api().upload_limits(Some(&folder));
        match self.files.look_up(limits).await {
            Err(Failure {
                code: Code::AccessDenied,
                ..
            }) => Ok(true),
            limits => limits.map(|_| false),
        }
    }

    pub(super) async fn require_bucket(&self, bucket: &str) -> Result<()> {
        if self.has_bucket(bucket).await? || self.has_only_versions(bucket).await? {
            Ok(())
        } else {
            Err(no_bucket(bucket))
        }
    }

    /// Other interfaces can delete or rename the whole folder. Clients must still be able to bring its versions back.
    async fn has_only_versions(&self, bucket: &str) -> Result<bool> {
        let prefix = id_of(bucket, "");
        if self.versioning_at(&prefix).await? == Versioning::Off {
            return Ok(false);
        }
        let query = VersionQuery {
            prefix,
            ..VersionQuery::default()
        };
        Ok(!self.files.list_versions(query, 1, |_| true).await?.is_empty())
    }

    /// Refuses a caller whose prefix is inside the bucket. The settings that it cannot see would seem to be unset.
    pub(super) async fn require_whole_bucket(&self) -> Result<()> {
        let folder = id_of(&self.bucket, "");
        self.files
            .look_up(self.files.api().upload_limits(Some(&folder)))
            .await?;
        Ok(())
    }

    pub(super) async fn locate_bucket(&self) -> Result<Response> {
        self.require_bucket(&self.bucket).await?;
        let region = self.region();
        let location = Xml::content(if region == DEFAULT_REGION { "" } else { region });
        let mut response = self.answer("LocationConstraint", location).await?;
        set(response.headers_mut(), "x-amz-bucket-region", region)?;
        Ok(response)
    }

    pub(super) async fn create_entry(&self) -> Result<()> {
        let target = WriteTarget::at_start(id_of(&self.bucket, ""), Ending::default());
        self.files.store(target, Incoming::empty()).await?;
        Ok(())
    }

    /// Keeps a folder without an entry from vanishing with its last object.
    pub(super) async fn keep_bucket(&self) -> Result<()> {
        if self.has_bucket(&self.bucket).await? {
            Ok(())
        } else {
            self.create_entry().await
        }
    }

    pub(super) async fn create_bucket(&self, body: Body) -> Result<Response> {
        let exists = self.has_bucket(&self.bucket).await?;
        self.document::<Configuration>(body, self.checksum()?).await?;
        if exists {
            self.check_repeated_acl().await?;
            self.enable_stated_locks(true).await?;
        } else {
            if !is_valid_name(&self.bucket) {
                return Code::InvalidBucketName.fail(
                    "a bucket needs a host name of 3 to 63 lowercase letters, digits, dots and hyphens",
                );
            }
            // A policy outlives the bucket that had this name before.
            self.check_canned_acl(self.files.gateway.has_own_key()).await?;
            // The policy comes first, so that a refusal leaves no bucket without locks.
            self.enable_stated_locks(false).await?;
            self.create_entry().await?;
        }
        Ok([("location", self.request.uri.path())].into_response())
    }

    async fn require_no_versions(&self) -> Result<()> {
        let query = VersionQuery {
            prefix: self.id(),
            after_file: self.id(),
            ..VersionQuery::default()
        };
        match self.files.list_versions(query, 1, |_| true).await?.first() {
            Some(entry) => Code::BucketNotEmpty.fail(format!(
                "the bucket still has versions or delete markers of {}; delete them by their ids, or with `coordinator file purge`",
                entry.id()
            )),
            None => Ok(()),
        }
    }

    /// Removes only the entry, so a file that arrives meanwhile survives.
    pub(super) async fn delete_bucket(&self) -> Result<Response> {
        self.require_bucket(&self.bucket).await?;
        if let Some(file) = self.files.first_file(&self.id(), &self.id()).await? {
            return Code::BucketNotEmpty.fail(format!(
                "the bucket still has {}; `coordinator file delete` also removes symbolic links, which S3 does not list",
                file.file_id
            ));
        }
        self.require_no_versions().await?;
        self.remove_versioning().await?;
        // They would delete the objects of the next bucket with this name.
        self.remove_expiry().await?;
        found(self.files.delete(self.id(), None, Conditions::default()).await)?;
        Ok(StatusCode::NO_CONTENT.into_response())
    }

    pub(super) async fn list_buckets(&self) -> Result<Response> {
        // The bucket is probably in a host name that the gateway does not know. Its objects would seem to be gone.
        if OBJECT_LIST_PARAMETERS
            .iter()
            .any(|name| self.query.contains_key(*name))
        {
            return Err(lacks_bucket());
        }
        let prefix = self.parameter("prefix").unwrap_or_default();
        let after = self.parameter("continuation-token").unwrap_or_default();
        let limit = self
            .number("max-buckets")?
            .unwrap_or(usize::MAX)
            .clamp(1, 10 * MAX_PAGE);
        let query = FolderQuery {
            prefix,
            delimiter: "/",
            start_after: after,
            ..FolderQuery::default()
        };
        let is_bucket =
            |entry: &ListEntry| entry.file.is_none() && entry.id.len() > 1 && !prefix.contains('/');
        let (folders, last) = self.entries(&query, limit, is_bucket).await?;
        let mut buckets = Xml::default();
        for folder in folders {
            buckets = buckets.group(
                "Bucket",
                Xml::default()
                    .text("Name", folder.id.trim_end_matches('/'))
                    .time("CreationDate", folder.created_at),
            );
        }
        let xml = Xml::default()
            .owner("Owner")
            .group("Buckets", buckets)
            .optional("ContinuationToken", last);
        self.answer("ListAllMyBucketsResult", xml).await
    }
}

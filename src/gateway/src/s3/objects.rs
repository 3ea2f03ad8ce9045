//! Reads and writes objects.

#[cfg(test)]
mod tests;

use std::sync::Arc;

use axum::body::Body;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse as _, Response};
use zephyrfs_client::proxy::{Condition, Ending};
use zephyrfs_proto::coordinator::WriteRules;

use super::buckets::no_bucket;
use super::call::{Call, id_of};
use super::completion::part_of;
use super::encryption::with_encryption;
use super::tags::Tags;
use super::versions::locks::describe_lock;
use super::versions::with_new_version;
use crate::failure::{Code, Result};
use crate::files::{
    CONTENT_HEADERS, CallerFiles, Conditions, Digests, Incoming, Object, Revision, StoredBody, WriteTarget,
    check_size, describe, set,
};

pub(super) fn headers_of(digests: &Digests) -> Result<HeaderMap> {
    let mut headers = HeaderMap::new();
    set(&mut headers, "etag", &digests.quoted())?;
    if let Some(checksum) = &digests.checksum {
        set(&mut headers, &checksum.algorithm.header(), &checksum.value)?;
        set(&mut headers, "x-amz-checksum-type", checksum.kind())?;
    }
    Ok(headers)
}

/// Adds the checksum of the bytes that a response has, if that is known.
fn add_checksum(response: &mut Response, digests: &Digests, part_number: Option<usize>) -> Result<()> {
    let checksum = match part_number {
        Some(number) if response.status().is_success() => digests.checksum_of_part(number),
        None if response.status() == StatusCode::OK => digests.checksum.clone(),
        _ => None,
    };
    if let Some(checksum) = checksum
        && let Some(of_object) = &digests.checksum
    {
        set(
            response.headers_mut(),
            &checksum.algorithm.header(),
            &checksum.value,
        )?;
        set(response.headers_mut(), "x-amz-checksum-type", of_object.kind())?;
    }
    Ok(())
}

impl Call {
    pub(super) async fn open(&self, bucket: &str, key: &str) -> Result<Arc<Object>> {
        let opened = self.files.open(&id_of(bucket, key), Revision::Current).await;
        self.blame_bucket(bucket, opened).await
    }

    /// Reports a missing bucket instead of a missing object. A stranger must not learn which buckets exist.
    pub(super) async fn blame_bucket<T>(&self, bucket: &str, opened: Result<T>) -> Result<T> {
        let is_missing = opened
            .as_ref()
            .is_err_and(|failure| failure.code == Code::NoSuchKey);
        if is_missing && !self.files.is_public() {
            self.require_bucket(bucket).await?;
        }
        opened
    }

    /// Checks the target and the conditions of a composition. Returns its [condition](CallerFiles::write_condition).
    pub(super) async fn check_write(&self) -> Result<Condition> {
        self.files.check_target(&self.id(), self.files.rules("")).await?;
        let conditions = Conditions::of(&self.request.headers, "");
        self.files.write_condition(&self.id(), &conditions).await
    }

    /// Opens the object of a read. Also returns the rights with which it can be read.
    async fn open_to_read(&self) -> Result<(CallerFiles, Arc<Object>)> {
        if self.version_id()?.is_some() {
            return Ok((self.files.clone(), self.open_named().await?));
        }
        match self.files.open_own_or_public(&self.id(), &self.request).await {
            Err(failure) if failure.code == Code::NoSuchKey && !self.files.is_public() => {
                Err(Box::pin(self.explain_missing(failure)).await?)
            }
            opened => opened,
        }
    }

    pub(super) async fn get_object(&self) -> Result<Response> {
        let (files, object) = self.open_to_read().await?;
        let part_number = self.number("partNumber")?;
        let (part, count) = part_number
            .map(|number| part_of(&object, number))
            .transpose()?
            .unzip();
        if part.is_some() && self.header("range").is_some() {
            return Code::InvalidRequest.fail("ask for either a part or a range");
        }
        let mut response = files.respond(&object, &self.request, part).await?;
        if self.header("x-amz-checksum-mode").is_some() {
            add_checksum(&mut response, &object.digests, part_number)?;
        }
        if let Some(Some(count)) = count {
            set(response.headers_mut(), "x-amz-mp-parts-count", &count.to_string())?;
        }
        for name in CONTENT_HEADERS.into_iter().chain(["content-type"]) {
            if let Some(value) = self.parameter(&format!("response-{name}")) {
                set(response.headers_mut(), name, value)?;
            }
        }
        let tags = Tags::of(&object.record).len();
        if tags > 0 {
            set(response.headers_mut(), "x-amz-tagging-count", &tags.to_string())?;
        }
        if !files.is_public() {
            self.name_version(response.headers_mut(), &object)?;
            describe_lock(response.headers_mut(), &object)?;
        }
        Ok(with_encryption(response, object.is_encrypted()))
    }

    /// Returns the type, the metadata and the tags of a new object.
    pub(super) fn describe(&self) -> Result<Ending> {
        let mut ending = describe(&self.request.headers)?;
        self.stated_tags()?.add_to(&mut ending.metadata);
        check_size(&ending)?;
        Ok(ending)
    }

    pub(super) async fn put_object(&self, body: Body) -> Result<Response> {
        let content = self.content(body, self.checksum()?, None)?;
        let stored = self.store_object(content).await?;
        let response = headers_of(&stored.digests)?.into_response();
        with_new_version(
            with_encryption(response, stored.is_encrypted),
            stored.version_id.as_deref(),
        )
    }

    pub(super) async fn store_object(&self, content: Incoming) -> Result<StoredBody> {
        let mut ending = self.describe()?;
        ending.new_version = Some(self.stated_lock().await?);
        self.check_encryption().await?;
        self.check_canned_acl(self.files.gateway.has_own_key()).await?;
        let conditions = Conditions::of(&self.request.headers, "");
        let condition = self.files.put_condition(&self.id(), &conditions).await;
        ending.condition = self.blame_bucket(&self.bucket, condition).await?;
        let target = WriteTarget {
            rules: WriteRules {
                required_folder: id_of(&self.bucket, ""),
                ..self.files.rules("")
            },
            ..WriteTarget::at_start(self.id(), ending)
        };
        match self.files.store(target, content).await {
            Err(failure) if failure.code == Code::NoSuchBucket => Err(no_bucket(&self.bucket)),
            stored => stored,
        }
    }
}

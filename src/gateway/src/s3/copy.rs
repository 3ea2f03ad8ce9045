//! Copies objects. The copy shares the chunks of its source, unless it needs another key or checksum.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;

use axum::response::Response;
use zephyrfs_client::Cause;
use zephyrfs_client::proxy::Ending;
use zephyrfs_proto::coordinator::{ComposeFileRequest, FileSource, NewVersion};
use zephyrfs_runtime::UtcTime;

use super::address::split;
use super::call::Call;
use super::encryption::{ENCRYPTION, with_encryption};
use super::tags::Tags;
use super::versions::{checked_id, stored_id, with_new_version};
use super::xml::Xml;
use crate::failure::{Code, Result};
use crate::files::multipart::{ORIGIN, PART_SIZES};
use crate::files::{
    Algorithm, Conditions, DIGESTS, Digests, Expected, Incoming, Object, WriteTarget, check_size, describe,
    set,
};

pub(super) const COPY_SOURCE: &str = "x-amz-copy-source";

/// The values of the metadata that describe the content, and so cannot be replaced.
const COMPUTED: [&str; 2] = [DIGESTS, PART_SIZES];

/// Names the version that was copied.
pub(super) fn with_source_version(mut response: Response, source: &Object) -> Result<Response> {
    if let Some(id) = stored_id(source) {
        set(response.headers_mut(), "x-amz-copy-source-version-id", id)?;
    }
    Ok(response)
}

impl Call {
    /// Returns the path of the source, and the id of its version if it names one.
    fn stated_source(&self) -> Result<(&str, Option<&str>)> {
        let source = self.header(COPY_SOURCE).unwrap_or_default();
        match source.split_once("?versionId=") {
            Some((path, version_id)) => Ok((path, Some(checked_id(version_id)?))),
            None => Ok((source, None)),
        }
    }

    /// Returns the object to copy, if it meets the conditions.
    pub(super) async fn source(&self) -> Result<Arc<Object>> {
        let (path, version_id) = self.stated_source()?;
        // Unlike in the path of a request, S3 reads a plus as a space here.
        let (bucket, key) = split(&path.replace('+', " "))?;
        if key.is_empty() {
            return Code::InvalidArgument.fail("the source must be BUCKET/KEY");
        }
        let source = match self.open_version(&bucket, &key, version_id).await {
            Err(failure) if failure.code == Code::MethodNotAllowed => {
                return Code::InvalidRequest.fail("the source of a copy cannot be a delete marker");
            }
            source => source?,
        };
        let is_wanted = Conditions::of(&self.request.headers, "x-amz-copy-source-")
            .check_read(&source.digests.etag, source.record.written_at)?;
        if is_wanted {
            Ok(source)
        } else {
            Code::PreconditionFailed.fail("the source has not changed")
        }
    }

    /// Returns bytes of an object as the content of a new one.
    pub(super) fn content_of(
        &self,
        source: &Arc<Object>,
        range: Range<u64>,
        algorithm: Option<Algorithm>,
    ) -> Incoming {
        let expected = Expected {
            size: Some(range.end - range.start),
            algorithm,
            ..Expected::default()
        };
        Incoming::new(self.files.read(source, range), expected)
    }

    fn replaces(&self, directive: &str) -> bool {
        self.header(directive)
            .is_some_and(|value| value.eq_ignore_ascii_case("replace"))
    }

    /// Returns the type, the metadata and the tags of a copy; `None` if they are all those of its source.
    fn describe_copy(&self, source: &Object) -> Result<Option<Ending>> {
        let replaces_tags = self.replaces("x-amz-tagging-directive");
        let tags = if replaces_tags {
            self.stated_tags()?
        } else {
            Tags::of(&source.record)
        };
        let mut ending = if self.replaces("x-amz-metadata-directive") {
            describe(&self.request.headers)?
        } else if replaces_tags {
            chosen_values(source)
        } else {
            return Ok(None);
        };
        tags.add_to(&mut ending.metadata);
        check_size(&ending)?;
        Ok(Some(ending))
    }

    pub(super) async fn copy_object(&self) -> Result<Response> {
        if self.header("x-amz-copy-source-range").is_some() {
            return Code::InvalidArgument.fail("only a part can be the copy of a range");
        }
        self.require_bucket(&self.bucket).await?;
        let source = self.source().await?;
        let described = self.describe_copy(&source)?;
        let kept = source
            .digests
            .checksum
            .as_ref()
            .map(|checksum| checksum.algorithm);
        let wanted = self
            .header("x-amz-checksum-algorithm")
            .map(Algorithm::named)
            .transpose()?;
        let wants_encryption = self.header(ENCRYPTION).is_some();
        let lock = self.stated_lock().await?;
        let (_, named_version) = self.stated_source()?;
        let changes_object = described.is_some() || wanted.is_some() || wants_encryption;
        let makes_version = named_version.is_some() || lock != NewVersion::default();
        if self.id() == source.record.file_id && !changes_object && !makes_version {
            return Code::InvalidRequest.fail("a copy to the same key must replace the metadata");
        }

        self.check_encryption().await?;
        let condition = self.check_write().await?;
        let new_version = Some(lock);
        let has_own_key = self.files.gateway.has_own_key();
        let is_encrypted_as_new = if has_own_key {
            source.has_own_key()
        } else {
            source.is_encrypted()
        };
        // Only the content itself yields another checksum, or an encrypted copy.
        let has_same_checksum = wanted.is_none() || wanted == kept;
        if has_same_checksum && (is_encrypted_as_new || !wants_encryption) {
            self.check_copy_access(&source, source.has_own_key()).await?;
            let copy = ComposeFileRequest {
                file_id: self.id(),
                replaces: condition.clone().into_field(),
                new_version: new_version.clone(),
                allow_weaker_policy: self.wants_public()?,
                ..composition(&source, described.clone())
            };
            match self.files.compose(&copy).await {
                Ok(version_id) => {
                    return self
                        .confirm_copy(
                            &source,
                            &source.digests,
                            source.is_encrypted(),
                            version_id.as_deref(),
                        )
                        .await;
                }
                // The readers of this bucket must not need the key of another one.
                Err(failure) if failure.cause == Some(Cause::OtherFolderKey) => {}
                Err(failure) => return Err(failure),
            }
        }

        self.check_copy_access(&source, has_own_key).await?;
        let mut ending = Ending {
            condition,
            new_version,
            replaces_attributes: source.record.attributes.is_some(),
            ..described.unwrap_or_else(|| chosen_values(&source))
        };
        // The ETag of an object that was uploaded in parts cannot be computed from its content alone.
        let part_sizes = source
            .record
            .metadata
            .get(PART_SIZES)
            .filter(|_| has_same_checksum);
        if let Some(sizes) = part_sizes {
            ending.metadata.insert(PART_SIZES.to_owned(), sizes.clone());
            ending.digests = Some(source.digests.to_text());
        }
        let target = WriteTarget {
            attributes: source.record.attributes.clone(),
            ..WriteTarget::at_start(self.id(), ending)
        };
        let content = self.content_of(&source, 0..source.digests.size, wanted.or(kept));
        let stored = self.files.store(target, content).await?;
        let digests = if part_sizes.is_some() {
            &source.digests
        } else {
            &stored.digests
        };
        self.confirm_copy(
            &source,
            digests,
            stored.is_encrypted,
            stored.version_id.as_deref(),
        )
        .await
    }

    /// Checks that a copy is public exactly if the request means it to be.
    async fn check_copy_access(&self, source: &Object, copy_has_own_key: bool) -> Result<()> {
        self.check_canned_acl(copy_has_own_key).await?;
        if self.wants_public()? {
            return Ok(());
        }
        self.check_exposure(source, copy_has_own_key).await
    }

    async fn confirm_copy(
        &self,
        source: &Object,
        digests: &Digests,
        is_encrypted: bool,
        version_id: Option<&str>,
    ) -> Result<Response> {
        let result = Xml::default()
            .digests(digests)
            .time("LastModified", UtcTime::now().as_seconds());
        let response = self.answer("CopyObjectResult", result).await?;
        let response = with_source_version(with_encryption(response, is_encrypted), source)?;
        with_new_version(response, version_id)
    }
}

/// Returns what the author of an object has stated about it.
fn chosen_values(object: &Object) -> Ending {
    let mut metadata: HashMap<_, _> = object.record.metadata.clone();
    metadata.retain(|name, _| !COMPUTED.contains(&name.as_str()) && name != ORIGIN);
    Ending {
        content_type: object.record.content_type.clone(),
        metadata,
        ..Ending::default()
    }
}

/// Returns the request that copies exactly this content, without its target.
fn composition(source: &Object, described: Option<Ending>) -> ComposeFileRequest {
    let record = &source.record;
    let mut copy = ComposeFileRequest {
        sources: vec![FileSource {
            file_id: record.file_id.clone(),
            version: source.version.clone(),
            file_hash: Some(record.file_hash.clone()),
            ..FileSource::default()
        }],
        ..ComposeFileRequest::default()
    };
    if let Some(described) = described {
        copy.content_type = described.content_type;
        copy.metadata = described.metadata;
        copy.clear_metadata = true;
        let computed = record
            .metadata
            .iter()
            .filter(|(name, _)| COMPUTED.contains(&name.as_str()));
        copy.metadata
            .extend(computed.map(|(name, value)| (name.clone(), value.clone())));
    }
    copy
}

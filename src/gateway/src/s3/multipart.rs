//! The operations of S3 for multipart uploads, except their [completion](super::completion).

use std::sync::Arc;

use axum::body::Body;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse as _, Response};
use zephyrfs_client::proxy::MAX_BODY_FILE;
use zephyrfs_proto::coordinator::{NewVersion, UploadSummary};
use zephyrfs_runtime::UtcTime;

use super::call::{Call, id_of, key_of};
use super::copy::{COPY_SOURCE, with_source_version};
use super::encryption::with_encryption;
use super::objects::headers_of;
use super::versions::locks::SESSION_LOCK;
use super::xml::Xml;
use crate::failure::{Code, Failure, Result};
use crate::files::multipart::{MAX_PARTS, MultipartUpload, PART, session_id};
use crate::files::{Algorithm, Digests, Incoming, Object, ranges, set};

/// Names in the metadata of a session.
pub(super) const CHECKSUM: &str = "s3.checksum";
pub(super) const CHECKSUM_TYPE: &str = "s3.checksum-type";

/// Name in the metadata of a session that was created with `x-amz-acl: public-read`.
pub(super) const WANTS_PUBLIC: &str = "s3.public";

pub(super) fn algorithm_of(session: &Object) -> Result<Option<Algorithm>> {
    session
        .record
        .metadata
        .get(CHECKSUM)
        .map(|name| Algorithm::named(name))
        .transpose()
}

/// A key with the id of its session, or a common prefix without one.
#[derive(PartialEq)]
struct ListedUpload {
    key: String,
    id: Option<String>,
}

impl Call {
    pub(super) fn upload(&self) -> Result<MultipartUpload> {
        let id = self.parameter("uploadId").unwrap_or_default();
        MultipartUpload::named(self.files.clone(), self.id(), id)
    }

    pub(super) fn names(&self) -> Xml {
        Xml::default().text("Bucket", &self.bucket).text("Key", &self.key)
    }

    pub(super) async fn create_upload(&self) -> Result<Response> {
        let mut ending = self.describe()?;
        let mut headers = HeaderMap::new();
        if let Some(algorithm) = self
            .header("x-amz-checksum-algorithm")
            .map(Algorithm::named)
            .transpose()?
        {
            let kind = self
                .header("x-amz-checksum-type")
                .unwrap_or(if algorithm == Algorithm::Crc64nvme {
                    "FULL_OBJECT"
                } else {
                    "COMPOSITE"
                });
            if kind != "COMPOSITE" && (kind != "FULL_OBJECT" || algorithm.crc().is_none()) {
                return Code::InvalidRequest
                    .fail("the checksum type must be COMPOSITE, or for a CRC FULL_OBJECT");
            }
            for (name, header, value) in [
                (CHECKSUM, "x-amz-checksum-algorithm", algorithm.name()),
                (CHECKSUM_TYPE, "x-amz-checksum-type", kind),
            ] {
                ending.metadata.insert(name.to_owned(), value.to_owned());
                set(&mut headers, header, value)?;
            }
        }
        self.require_bucket(&self.bucket).await?;
        let lock = self.stated_lock().await?;
        if lock != NewVersion::default() {
            let text = serde_json::to_string(&lock).map_err(Failure::internal)?;
            ending.metadata.insert(SESSION_LOCK.to_owned(), text);
        }
        self.check_encryption().await?;
        self.check_canned_acl(self.files.gateway.has_own_key()).await?;
        if self.wants_public()? {
            ending.metadata.insert(WANTS_PUBLIC.to_owned(), "true".to_owned());
        }
        self.files.check_target(&self.id(), self.files.rules("")).await?;
        let upload = MultipartUpload::new(self.files.clone(), self.id());
        let is_encrypted = upload.begin(ending, None).await?;
        let xml = self.names().text("UploadId", upload.id());
        let response = self.answer("InitiateMultipartUploadResult", xml).await?;
        Ok(with_encryption((headers, response).into_response(), is_encrypted))
    }

    pub(super) async fn put_part(&self, body: Body) -> Result<Response> {
        let number = self
            .number("partNumber")?
            .filter(|number| (1..=MAX_PARTS).contains(number))
            .ok_or_else(|| Code::InvalidArgument.with("partNumber must be 1 to 10,000"))?;
        let upload = self.upload()?;
        let is_copy = self.header(COPY_SOURCE).is_some();
        let session = upload.resume().await?;
        self.check_session_encryption(&session)?;
        let algorithm = algorithm_of(&session)?;
        let source = if is_copy { Some(self.source().await?) } else { None };
        let (size, content) = if let Some(source) = &source {
            self.copied_part(source, &session, algorithm).await?
        } else {
            (
                self.size(&body)?.unwrap_or(0),
                self.content(body, self.checksum()?, algorithm)?,
            )
        };
        if size.saturating_mul(number as u64) > MAX_BODY_FILE {
            return Code::EntityTooLarge.fail(format!(
                "{number} parts of this size exceed the limit of {MAX_BODY_FILE} bytes"
            ));
        }
        let offset = size * (number as u64 - 1);
        let digests = upload.store_part(&session, number, offset, content).await?;
        let response = if let Some(source) = &source {
            let result = Xml::default()
                .digests(&digests)
                .time("LastModified", UtcTime::now().as_seconds());
            with_source_version(self.answer("CopyPartResult", result).await?, source)?
        } else {
            headers_of(&digests)?.into_response()
        };
        Ok(with_encryption(response, session.is_encrypted()))
    }

    /// The content passes through the gateway, because the part needs its MD5 hash.
    async fn copied_part(
        &self,
        source: &Arc<Object>,
        session: &Object,
        algorithm: Option<Algorithm>,
    ) -> Result<(u64, Incoming)> {
        if !session.record.metadata.contains_key(WANTS_PUBLIC) {
            self.check_exposure(source, session.has_own_key()).await?;
        }
        let range = ranges::to_copy(&self.request.headers, source.digests.size)?;
        Ok((range.end - range.start, self.content_of(source, range, algorithm)))
    }

    pub(super) async fn abort_upload(&self) -> Result<Response> {
        self.upload()?.abort().await?;
        Ok(StatusCode::NO_CONTENT.into_response())
    }

    pub(super) async fn list_parts(&self) -> Result<Response> {
        let upload = self.upload()?;
        let after = self.number("part-number-marker")?.unwrap_or(0);
        let limit = self.page_size("max-parts")?;
        let session = upload.open(&upload.session).await?;
        let numbered = upload
            .parts()
            .await?
            .into_iter()
            .filter_map(|(name, part)| Some((name.rsplit_once('-')?.1.parse::<usize>().ok()?, part)));
        let mut parts: Vec<_> = numbered.filter(|(number, _)| *number > after).collect();
        let xml = self
            .names()
            .optional("UploadId", self.parameter("uploadId"))
            .text("PartNumberMarker", after)
            .text("MaxParts", limit)
            .text("IsTruncated", parts.len() > limit);
        parts.truncate(limit);
        let describe = |(number, part)| {
            Xml::default()
                .text("PartNumber", number)
                .digests(&Digests::of_summary(&part, session.layout.key()))
                .text("Size", part.file_size)
                .time("LastModified", part.written_at)
        };
        let xml = xml
            .optional("NextPartNumberMarker", parts.last().map(|(number, _)| *number))
            .owner("Owner")
            .owner("Initiator")
            .text("StorageClass", "STANDARD")
            .groups("Part", parts.into_iter().map(describe));
        self.answer("ListPartsResult", xml).await
    }

    pub(super) async fn list_uploads(&self) -> Result<Response> {
        self.require_bucket(&self.bucket).await?;
        let prefix = self.parameter("prefix").unwrap_or_default();
        let delimiter = self.parameter("delimiter").unwrap_or_default();
        let key_marker = self.parameter("key-marker").unwrap_or_default();
        let id_marker = self.parameter("upload-id-marker").unwrap_or_default();
        let limit = self.page_size("max-uploads")?;
        let after = id_of(&self.bucket, key_marker);
        let entry_of = |upload: &UploadSummary| {
            let key = key_of(&upload.file.as_ref()?.file_id);
            let folder = key
                .strip_prefix(prefix)
                .and_then(|rest| rest.split_once(delimiter));
            let id = session_id(upload.upload_id.strip_prefix(PART)?)?;
            Some(match folder {
                Some((folder, _)) if !delimiter.is_empty() => ListedUpload {
                    key: format!("{prefix}{folder}{delimiter}"),
                    id: None,
                },
                _ => ListedUpload {
                    key,
                    id: Some(id.to_owned()),
                },
            })
        };
        let is_later = |entry: &ListedUpload| {
            id_of(&self.bucket, &entry.key) > after
                || entry.key == key_marker && !id_marker.is_empty() && entry.id.as_deref() > Some(id_marker)
        };
        let api = self.files.api();
        let below = id_of(&self.bucket, prefix);
        let mut pages = api.multipart_uploads(&below, &after);
        let mut entries = Vec::new();
        while entries.len() <= limit
            && let Some(page) = self.files.look_up(pages.next_page()).await?
        {
            for entry in page.items.iter().filter_map(entry_of).filter(is_later) {
                if entries.last() != Some(&entry) {
                    entries.push(entry);
                }
            }
            // The further uploads of a common prefix add nothing.
            if pages.token().is_some()
                && let Some(last) = page.items.last()
                && let Some(ListedUpload { key, id: None }) = entry_of(last)
            {
                let end = format!("{}{}", id_of(&self.bucket, &key), char::MAX);
                if last.file.as_ref().is_some_and(|file| file.file_id < end) {
                    pages = api.multipart_uploads(&below, &end);
                }
            }
        }
        let mut xml = Xml::default()
            .text("Bucket", &self.bucket)
            .text("Prefix", self.encoded(prefix))
            .text("KeyMarker", self.encoded(key_marker))
            .text("UploadIdMarker", id_marker)
            .optional("EncodingType", self.encoding())
            .text("MaxUploads", limit)
            .text("IsTruncated", entries.len() > limit);
        entries.truncate(limit);
        if let Some(ListedUpload { key, id }) = entries.last() {
            xml = xml
                .text("NextKeyMarker", self.encoded(key))
                .optional("NextUploadIdMarker", id.as_ref());
        }
        for ListedUpload { key, id } in entries {
            xml = match id {
                None => xml.group(
                    "CommonPrefixes",
                    Xml::default().text("Prefix", self.encoded(&key)),
                ),
                Some(id) => {
                    let began = i64::from_str_radix(&id[..12], 16).unwrap_or_default() / 1_000;
                    xml.group(
                        "Upload",
                        Xml::default()
                            .text("Key", self.encoded(&key))
                            .text("UploadId", id)
                            .time("Initiated", began)
                            .owner("Owner")
                            .owner("Initiator")
                            .text("StorageClass", "STANDARD"),
                    )
                }
            };
        }
        self.answer("ListMultipartUploadsResult", xml).await
    }
}

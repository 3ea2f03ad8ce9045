//! Multipart uploads. Their state is in the coordinator, as parts of the file: an empty one with the metadata, called the
//! session, and one for each number. So any gateway can continue, and abandoned ones expire like other uploads.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::body::Body;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse as _, Response};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use zephyrfs_cipher::{EncryptionKey, key_id_of};
use zephyrfs_client::proxy::{Ending, MAX_BODY_FILE, NameRules, Product, renewal_interval};
use zephyrfs_proto::coordinator::{AbortUploadRequest, ComposeFileRequest, FileSource, FileSummary};

use super::buckets::no_content;
use super::call::{Call, id_of, key_of};
use super::copy::COPY_SOURCE;
use super::objects::{CALLS, headers_of};
use super::xml::Xml;
use crate::failure::{Code, Failure, Result, found};
use crate::files::{Algorithm, CallerFiles, Incoming, Object, Revision, WriteTarget, ranges, set};

/// The coordinator puts the first text before the name of a part, and the gateway the second one before the id of a session.
const PART: &str = "part-";
const SESSION: &str = "s3-";

const ID_DIGITS: usize = 32;
pub(super) const MAX_PARTS: usize = 10_000;

/// Names in the metadata of a session.
pub(super) const CHECKSUM: &str = "s3.checksum";
pub(super) const CHECKSUM_TYPE: &str = "s3.checksum-type";

pub(super) fn no_upload() -> Failure {
    Code::NoSuchUpload.with("the upload is unknown; it may have been completed or aborted, or have expired")
}

fn is_session_id(text: &str) -> bool {
    text.len() == ID_DIGITS && text.bytes().all(|digit| digit.is_ascii_hexdigit())
}

pub(super) fn algorithm_of(session: &Object) -> Result<Option<Algorithm>> {
    session
        .record
        .metadata
        .get(CHECKSUM)
        .map(|name| Algorithm::named(name))
        .transpose()
}

/// Passes the uploads below a prefix to `visit`, by file, until it returns false.
async fn visit_uploads(
    files: &CallerFiles,
    prefix: &str,
    mut visit: impl FnMut(&str, FileSummary) -> bool,
) -> Result<()> {
    let mut pages = files.api().uploads(prefix);
    while let Some(page) = files.look_up(pages.next_page()).await? {
        for upload in page.items {
            let name = upload.upload_id.strip_prefix(PART).unwrap_or_default();
            if !visit(name, upload.file.unwrap_or_default()) {
                return Ok(());
            }
        }
    }
    Ok(())
}

/// A key with the id of its session, or a common prefix without one.
#[derive(PartialEq)]
struct ListedUpload {
    key: String,
    id: Option<String>,
}

/// The parts of one multipart upload, by their names.
pub(super) struct MultipartUpload {
    pub(super) files: CallerFiles,
    pub(super) file_id: String,
    pub(super) session: String,
}

impl MultipartUpload {
    pub(super) fn name_of(&self, number: usize) -> String {
        format!("{}-{number:05}", self.session)
    }

    pub(super) fn source(&self, name: &str) -> FileSource {
        FileSource {
            file_id: self.file_id.clone(),
            upload_id: format!("{PART}{name}"),
            ..FileSource::default()
        }
    }

    pub(super) async fn open(&self, name: &str) -> Result<Arc<Object>> {
        let upload_id = format!("{PART}{name}");
        let opened = self.files.open(&self.file_id, Revision::Upload(&upload_id)).await;
        found(opened)?.ok_or_else(no_upload)
    }

    /// Opens the session for writing. A file whose parts have different keys could not be read.
    pub(super) async fn resume(&self) -> Result<Arc<Object>> {
        let session = self.open(&self.session).await?;
        let has_same_key = key_id_of(&session.record.file_hash)
            == self.files.gateway.encryption.first().map(EncryptionKey::id);
        if has_same_key {
            Ok(session)
        } else {
            Code::InvalidRequest
                .fail("the upload began on a gateway with another --encryption-key; begin it again")
        }
    }

    /// Returns all parts except the session.
    pub(super) async fn parts(&self) -> Result<BTreeMap<String, FileSummary>> {
        let mut parts = BTreeMap::new();
        let keep = |name: &str, file: FileSummary| {
            let is_own = file.file_id == self.file_id;
            if is_own && name.starts_with(&self.session) && name != self.session {
                parts.insert(
                    name.to_owned(),
                    FileSummary {
                        file_id: String::new(),
                        file_name: String::new(),
                        ..file
                    },
                );
            }
            is_own && parts.len() < 2 * MAX_PARTS
        };
        visit_uploads(&self.files, &self.file_id, keep).await?;
        Ok(parts)
    }

    pub(super) async fn join(&self, sources: Vec<FileSource>, part: String) -> Result<()> {
        self.files
            .compose(&ComposeFileRequest {
                file_id: self.file_id.clone(),
                sources,
                part,
                ..ComposeFileRequest::default()
            })
            .await
    }

    async fn discard(&self, name: &str) -> Result<Option<()>> {
        let part = AbortUploadRequest {
            file_id: self.file_id.clone(),
            upload_id: format!("{PART}{name}"),
        };
        let aborted = self.files.api().abort_upload_once(&part).await;
        found(aborted.map(drop).map_err(Failure::from))
    }

    /// Releases the parts that a session has left. Only references end, so a finished file keeps its chunks.
    pub(super) async fn discard_parts(&self) -> Result<()> {
        let discard = |name: String| async move { self.discard(&name).await.map(drop) };
        stream::iter(self.parts().await?.into_keys())
            .map(Ok)
            .boxed()
            .try_for_each_concurrent(CALLS, discard)
            .await
    }

    /// Keeps an upload in use from expiring. The session comes last, so that an interrupted renewal is repeated.
    async fn renew(&self, session: &Object) -> Result<()> {
        let limits = self.files.look_up(self.files.api().upload_limits(None)).await?;
        let age = chrono::Utc::now().timestamp() - session.record.created_at;
        if age <= renewal_interval(&limits).as_secs().cast_signed() {
            return Ok(());
        }
        let renew =
            |name: String| async move { found(self.join(vec![self.source(&name)], name).await).map(drop) };
        stream::iter(self.parts().await?.into_keys())
            .map(Ok)
            .boxed()
            .try_for_each_concurrent(CALLS, renew)
            .await?;
        renew(self.session.clone()).await
    }
}

impl Call {
    pub(super) fn upload(&self) -> Result<MultipartUpload> {
        let id = self
            .parameter("uploadId")
            .filter(|id| is_session_id(id))
            .ok_or_else(no_upload)?;
        Ok(MultipartUpload {
            files: self.files.clone(),
            file_id: self.id(),
            session: format!("{SESSION}{id}"),
        })
    }

    pub(super) fn names(&self) -> Xml {
        Xml::default().text("Bucket", &self.bucket).text("Key", &self.key)
    }

    pub(super) async fn create_upload(&self) -> Result<Response> {
        // Ids sort by time, as S3 lists them.
        let id = format!(
            "{:012x}{:020x}",
            chrono::Utc::now().timestamp_millis(),
            rand::random::<u128>() >> 48
        );
        let mut ending = Ending {
            product: Product::Part(format!("{SESSION}{id}")),
            ..self.describe()?
        };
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
        self.check_canned_acl(self.files.gateway.encrypts()).await?;
        self.files.check_target(&self.id(), NameRules::S3).await?;
        let target = WriteTarget::at_start(self.id(), ending);
        self.files.store(target, no_content()).await?;
        let xml = self.names().text("UploadId", id);
        let response = self.answer("InitiateMultipartUploadResult", xml).await?;
        Ok((headers, response).into_response())
    }

    pub(super) async fn put_part(&self, body: Body) -> Result<Response> {
        let number = self
            .number("partNumber")?
            .filter(|number| (1..=MAX_PARTS).contains(number))
            .ok_or_else(|| Code::InvalidArgument.with("partNumber must be 1 to 10,000"))?;
        let upload = self.upload()?;
        let is_copy = self.header(COPY_SOURCE).is_some();
        let session = upload.resume().await?;
        let algorithm = algorithm_of(&session)?;
        let (size, content) = if is_copy {
            self.copied_part(algorithm).await?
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
        upload.renew(&session).await?;
        let ending = Ending {
            product: Product::Part(upload.name_of(number)),
            ..Ending::default()
        };
        let target = WriteTarget {
            id: self.id(),
            ending,
            offset: size * (number as u64 - 1),
        };
        let digests = self.files.store(target, content).await?.digests;
        // The upload may have ended meanwhile.
        if let Err(failure) = upload.open(&upload.session).await {
            if failure.code == Code::NoSuchUpload {
                upload.discard(&upload.name_of(number)).await?;
            }
            return Err(failure);
        }
        if is_copy {
            return self
                .answer(
                    "CopyPartResult",
                    Xml::default()
                        .digests(&digests)
                        .time("LastModified", chrono::Utc::now().timestamp()),
                )
                .await;
        }
        Ok(headers_of(&digests)?.into_response())
    }

    /// The content passes through the gateway, because the part needs its MD5 hash.
    async fn copied_part(&self, algorithm: Option<Algorithm>) -> Result<(u64, Incoming)> {
        let source = self.source().await?;
        let range = ranges::to_copy(&self.request.headers, source.digests.size)?;
        Ok((
            range.end - range.start,
            self.content_of(&source, range, algorithm),
        ))
    }

    pub(super) async fn abort_upload(&self) -> Result<Response> {
        let upload = self.upload()?;
        let aborted = upload.discard(&upload.session).await?;
        upload.discard_parts().await?;
        aborted
            .map(|()| StatusCode::NO_CONTENT.into_response())
            .ok_or_else(no_upload)
    }

    pub(super) async fn list_parts(&self) -> Result<Response> {
        let upload = self.upload()?;
        let after = self.number("part-number-marker")?.unwrap_or(0);
        let limit = self.page_size("max-parts")?;
        upload.open(&upload.session).await?;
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
                .digests(&self.files.digests_of(&part))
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
        let mut entries = Vec::new();
        let keep = |name: &str, file: FileSummary| {
            let Some(id) = name.strip_prefix(SESSION).filter(|id| is_session_id(id)) else {
                return true;
            };
            let key = key_of(&file.file_id);
            let entry = match key
                .strip_prefix(prefix)
                .and_then(|rest| rest.split_once(delimiter))
            {
                Some((folder, _)) if !delimiter.is_empty() => ListedUpload {
                    key: format!("{prefix}{folder}{delimiter}"),
                    id: None,
                },
                _ => ListedUpload {
                    key,
                    id: Some(id.to_owned()),
                },
            };
            let is_later = id_of(&self.bucket, &entry.key) > after
                || entry.key == key_marker && !id_marker.is_empty() && entry.id.as_deref() > Some(id_marker);
            if is_later && entries.last() != Some(&entry) {
                entries.push(entry);
            }
            entries.len() <= limit
        };
        visit_uploads(&self.files, &id_of(&self.bucket, prefix), keep).await?;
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

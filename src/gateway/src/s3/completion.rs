//! Checks the parts that an S3 client names, and makes a file of them.

#[cfg(test)]
mod tests;

use std::ops::Range;

use axum::body::Body;
use axum::response::Response;
use data_encoding::BASE64;
use serde::Deserialize;
use zephyrfs_client::proxy::{Ending, MAX_BODY_FILE};

use super::call::Call;
use super::encryption::with_encryption;
use super::multipart::{CHECKSUM, CHECKSUM_TYPE, WANTS_PUBLIC, algorithm_of};
use super::settings::{MAX_METADATA, size_of_metadata};
use super::versions::locks::{SESSION_LOCK, lock_of_session};
use super::versions::{stored_id, with_new_version};
use crate::failure::{Code, Result};
use crate::files::multipart::{MAX_PARTS, MultipartUpload, PART_SIZES, StoredPart, joined_etag};
use crate::files::{Algorithm, Checksum, Digests, Object};

const MIN_PART: u64 = 5 << 20;

/// Bytes of the checksums of a file's parts. With more, they would take the room in its metadata that tags need.
const MAX_PART_CHECKSUMS: usize = 1_024;

/// Room in the metadata for the gateway's other values: the sizes of the parts, the session and the rest of the digests.
const OWN_METADATA: usize = 1_000;

#[derive(Deserialize)]
struct Completion {
    #[serde(rename = "Part")]
    parts: Vec<NamedPart>,
}

#[derive(Deserialize)]
struct NamedPart {
    #[serde(rename = "PartNumber")]
    number: usize,
    #[serde(rename = "ETag")]
    etag: String,
    #[serde(rename = "ChecksumCRC32")]
    crc32: Option<String>,
    #[serde(rename = "ChecksumCRC32C")]
    crc32c: Option<String>,
    #[serde(rename = "ChecksumCRC64NVME")]
    crc64: Option<String>,
    #[serde(rename = "ChecksumSHA1")]
    sha1: Option<String>,
    #[serde(rename = "ChecksumSHA256")]
    sha256: Option<String>,
}

/// The file that an upload has become.
struct Completed {
    digests: Digests,
    is_encrypted: bool,
    version_id: Option<String>,
}

impl NamedPart {
    fn etag(&self) -> &str {
        self.etag.trim().trim_matches('"')
    }

    fn matches(&self, stored: &Digests) -> bool {
        let mut given = [&self.crc32, &self.crc32c, &self.crc64, &self.sha1, &self.sha256]
            .into_iter()
            .flatten();
        self.etag() == stored.etag
            && given.all(|value| {
                value.is_empty() || stored.checksum.as_ref().is_some_and(|own| own.value == *value)
            })
    }
}

impl StoredPart {
    /// Returns its decoded checksum and its size, if it has a checksum of this algorithm.
    fn checksum(&self, algorithm: Algorithm) -> Option<(Vec<u8>, u64)> {
        let checksum = self.digests.checksum.as_ref()?;
        if checksum.algorithm != algorithm {
            return None;
        }
        let bytes = BASE64.decode(checksum.value.as_bytes()).ok()?;
        Some((bytes, self.digests.size))
    }
}

/// Returns the checksums of all parts for [`Digests::part_checksums`]; none if the metadata has no room for them.
fn checksums_to_keep(session: &Object, checksums: &[(Vec<u8>, u64)]) -> Vec<u8> {
    let joined: Vec<u8> = checksums
        .iter()
        .flat_map(|(checksum, _size)| checksum)
        .copied()
        .collect();
    // They are in Base64, and once more after their encryption.
    let stored_size = BASE64.encode_len(BASE64.encode_len(joined.len()));
    let taken = size_of_metadata(session.record.metadata.iter()) + OWN_METADATA;
    if joined.len() > MAX_PART_CHECKSUMS || taken + stored_size > MAX_METADATA {
        return Vec::new();
    }
    joined
}

/// Returns the sizes of the parts of a file; `None` if it was not uploaded in parts.
pub(super) fn part_sizes(object: &Object) -> Result<Option<Vec<u64>>> {
    let run = |text: &str| {
        let (count, size) = text.split_once('x')?;
        Some(std::iter::repeat_n(
            size.parse::<u64>().ok()?.min(MAX_BODY_FILE),
            count.parse().ok()?,
        ))
    };
    let Some(runs) = object.record.metadata.get(PART_SIZES) else {
        return Ok(None);
    };
    let sizes: Vec<u64> = runs
        .split(',')
        .filter_map(run)
        .flatten()
        .take(MAX_PARTS)
        .collect();
    if sizes.iter().sum::<u64>() != object.digests.size {
        return Code::NotImplemented
            .fail("the sizes of this object's parts were not kept; read ranges instead");
    }
    Ok(Some(sizes))
}

/// Returns the bytes of a part of a file, and the number of parts if it was uploaded in parts.
pub(super) fn part_of(object: &Object, number: usize) -> Result<(Range<u64>, Option<usize>)> {
    let sizes = part_sizes(object)?;
    let count = sizes.as_ref().map(Vec::len);
    let sizes = sizes.unwrap_or_else(|| vec![object.digests.size]);
    let (size, before) = sizes
        .get(..number)
        .and_then(<[_]>::split_last)
        .ok_or_else(|| Code::InvalidPart.with(format!("the object has {} parts", sizes.len())))?;
    let start = before.iter().sum();
    Ok((start..start + size, count))
}

impl Call {
    pub(super) async fn complete_upload(&self, body: Body) -> Result<Response> {
        let upload = self.upload()?;
        let listed = self
            .document::<Completion>(body, None)
            .await?
            .filter(|listed| listed.parts.len() <= MAX_PARTS);
        let named = listed
            .ok_or_else(|| Code::MalformedXML.with("name 1 to 10,000 parts"))?
            .parts;
        if !named.is_sorted_by(|one, next| one.number < next.number) {
            return Code::InvalidPartOrder.fail("the parts must have ascending numbers");
        }
        let etag = joined_etag(named.iter().map(NamedPart::etag));
        let Completed {
            digests,
            is_encrypted,
            version_id,
        } = match self.complete(&upload, &named, etag.clone()).await {
            // An earlier attempt may have succeeded, and its response was lost.
            Err(failure)
                if matches!(
                    failure.code,
                    Code::NoSuchUpload | Code::NoSuchKey | Code::InvalidPart | Code::PreconditionFailed
                ) =>
            {
                match upload
                    .completed_file()
                    .await?
                    .filter(|file| file.digests.etag == etag)
                {
                    Some(file) => Completed {
                        digests: file.digests.clone(),
                        is_encrypted: file.is_encrypted(),
                        version_id: stored_id(&file).map(str::to_owned),
                    },
                    // An abort explains all of these failures.
                    None => return upload.open(&upload.session).await.and(Err(failure)),
                }
            }
            completed => completed?,
        };
        upload.clean_up_later();
        let result = self
            .names()
            .text("Location", self.request.uri.path())
            .digests(&digests)
            .optional("ChecksumType", digests.checksum.as_ref().map(Checksum::kind));
        let response = self.answer("CompleteMultipartUploadResult", result).await?;
        with_new_version(with_encryption(response, is_encrypted), version_id.as_deref())
    }

    async fn complete(
        &self,
        upload: &MultipartUpload,
        named: &[NamedPart],
        etag: String,
    ) -> Result<Completed> {
        let session = upload.resume().await?;
        self.check_session_encryption(&session)?;
        let parts = upload.select(&session, named).await?;
        let digests = self.digests_of(&session, &parts, etag)?;
        let mut metadata = session.record.metadata.clone();
        metadata.retain(|name, _| {
            ![CHECKSUM, CHECKSUM_TYPE, SESSION_LOCK, WANTS_PUBLIC].contains(&name.as_str())
        });
        let new_version = Some(lock_of_session(&session)?);
        let condition = self.check_write().await?;
        let ending = Ending {
            condition,
            new_version,
            content_type: session.record.content_type.clone(),
            metadata,
            ..Ending::default()
        };
        let version_id = upload.complete(&session, parts, &digests, ending).await?;
        Ok(Completed {
            digests,
            is_encrypted: session.is_encrypted(),
            version_id,
        })
    }

    /// Returns the digests of the whole file, if they match the request.
    fn digests_of(&self, session: &Object, parts: &[StoredPart], etag: String) -> Result<Digests> {
        let size = parts
            .iter()
            .fold(0, |sum: u64, part| sum.saturating_add(part.digests.size));
        let given = self.checksum()?;
        if size > MAX_BODY_FILE {
            return Code::EntityTooLarge.fail(format!("a file can have {MAX_BODY_FILE} bytes"));
        }
        let kind = session
            .record
            .metadata
            .get(CHECKSUM_TYPE)
            .map(String::as_str)
            .or(self.header("x-amz-checksum-type"));
        let algorithm = algorithm_of(session)?.or(given.as_ref().map(|given| given.algorithm));
        let of_parts: Option<Vec<_>> = parts.iter().map(|part| part.checksum(algorithm?)).collect();
        let checksum = algorithm
            .zip(of_parts.as_ref())
            .map(|(algorithm, of_parts)| algorithm.join(of_parts, kind == Some("FULL_OBJECT")));
        // The number of parts after the value is optional.
        let differs = given.is_some_and(|given| {
            checksum
                .as_ref()
                .is_none_or(|own| own.value.split('-').next() != given.value.split('-').next())
        });
        if differs
            || self
                .header("x-amz-mp-object-size")
                .is_some_and(|given| given != size.to_string())
        {
            return Code::BadDigest.fail("the parts do not have this checksum or size");
        }
        Ok(Digests {
            size,
            etag,
            checksum,
            part_checksums: checksums_to_keep(session, &of_parts.unwrap_or_default()),
        })
    }
}

impl MultipartUpload {
    async fn select(&self, session: &Object, named: &[NamedPart]) -> Result<Vec<StoredPart>> {
        let mut stored = self.parts().await?;
        let mut parts = Vec::<StoredPart>::new();
        for named in named {
            let part = self.take_part(session, &mut stored, named.number);
            let part = part.filter(|part| named.matches(&part.digests));
            parts.push(part.ok_or_else(|| {
                Code::InvalidPart.with(format!(
                    "part {} is missing, or has another ETag or checksum",
                    named.number
                ))
            })?);
        }
        if parts
            .iter()
            .rev()
            .skip(1)
            .any(|part| part.digests.size < MIN_PART)
        {
            return Code::EntityTooSmall.fail("each part except the last needs at least 5 MiB");
        }
        Ok(parts)
    }
}

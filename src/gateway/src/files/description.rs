//! Headers that are stored with a file, and sent again with its content.
//!
//! | header | stored as |
//! | --- | --- |
//! | `content-type` | the file's content type |
//! | `x-amz-meta-NAME` | the metadata `NAME` |
//! | one of [`CONTENT_HEADERS`] | the metadata `http.NAME` |
//!
//! A file with a modification time shows it as `x-amz-meta-mtime`, unless that value is stored.

use std::collections::HashMap;

use axum::http::{HeaderMap, HeaderName, HeaderValue};
use zephyrfs_client::proxy::Ending;
use zephyrfs_proto::coordinator::{FileAttributes, FileRecord};

use super::{DIGESTS, text};
use crate::failure::{Code, Result};

/// Standard headers that S3 stores with an object.
pub(crate) const CONTENT_HEADERS: [&str; 5] = [
    "cache-control",
    "content-disposition",
    "content-encoding",
    "content-language",
    "expires",
];

const USER_PREFIX: &str = "x-amz-meta-";
const CONTENT_HEADER_PREFIX: &str = "http.";

/// These leave room for the gateway's own values within the limits of the coordinator.
const MAX_BYTES: usize = 3_000;
const MAX_VALUES: usize = 56;
const MAX_CONTENT_TYPE: usize = 256;

/// Returns true for the names under which the gateway keeps its own values.
fn is_reserved(name: &str) -> bool {
    name == DIGESTS || name.starts_with(CONTENT_HEADER_PREFIX) || name.starts_with("s3.")
}

/// Returns the type and the metadata of a new file.
pub(crate) fn describe(headers: &HeaderMap) -> Result<Ending> {
    let ending = Ending {
        content_type: text(headers, "content-type").unwrap_or_default().to_owned(),
        metadata: metadata_of(headers)?,
        ..Ending::default()
    };
    check_size(&ending)?;
    Ok(ending)
}

/// Checks what a client has stated about a new file, before the gateway adds its own values.
pub(crate) fn check_size(ending: &Ending) -> Result<()> {
    let Ending {
        content_type,
        metadata,
        ..
    } = ending;
    let bytes: usize = metadata
        .iter()
        .map(|(name, value)| name.len() + value.len())
        .sum();
    if bytes > MAX_BYTES || metadata.len() > MAX_VALUES || content_type.len() > MAX_CONTENT_TYPE {
        return Code::MetadataTooLarge.fail(format!(
            "a file can have {MAX_VALUES} values with {MAX_BYTES} bytes in all, \
             and a type of {MAX_CONTENT_TYPE} bytes"
        ));
    }
    Ok(())
}

fn metadata_of(headers: &HeaderMap) -> Result<HashMap<String, String>> {
    let mut metadata = HashMap::<String, String>::new();
    for (header, value) in headers {
        let Some(name) = stored_name(header.as_str())? else {
            continue;
        };
        let Ok(value) = str::from_utf8(value.as_bytes()) else {
            return Code::InvalidArgument.fail(format!("{header} must be UTF-8"));
        };
        // A header may contain tabs, but metadata may contain no control characters.
        let mut value = value.replace('\t', " ");
        if header == "content-encoding" {
            value = without_aws_chunked(&value);
            if value.is_empty() {
                continue;
            }
        }
        // A repeated header means the same as one with a list.
        if let Some(earlier) = metadata.get(&name) {
            value = format!("{earlier},{value}");
        }
        metadata.insert(name, value);
    }
    Ok(metadata)
}

/// Returns a header's name in the metadata; `None` if the header is not stored.
fn stored_name(header: &str) -> Result<Option<String>> {
    if CONTENT_HEADERS.contains(&header) {
        return Ok(Some(format!("{CONTENT_HEADER_PREFIX}{header}")));
    }
    let Some(name) = header.strip_prefix(USER_PREFIX) else {
        return Ok(None);
    };
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    if name.is_empty() || is_reserved(name) || !name.bytes().all(is_allowed) {
        return Code::InvalidArgument.fail(format!(
            "{header} is reserved, or has other characters than letters, digits, `-`, `_` and `.`"
        ));
    }
    Ok(Some(name.to_owned()))
}

/// `aws-chunked` describes the body of the request, not the stored content.
fn without_aws_chunked(codings: &str) -> String {
    let remaining: Vec<_> = codings
        .split(',')
        .map(str::trim)
        .filter(|coding| *coding != "aws-chunked")
        .collect();
    remaining.join(", ")
}

/// Sets a header whose name or value may be invalid, because it comes from a client.
pub(crate) fn set(headers: &mut HeaderMap, name: &str, value: &str) -> Result<()> {
    let invalid = || Code::InvalidArgument.with(format!("{name} cannot be sent as a header"));
    let header = HeaderName::try_from(name).map_err(|_| invalid())?;
    let value = HeaderValue::try_from(value).map_err(|_| invalid())?;
    headers.insert(header, value);
    Ok(())
}

/// Reverses [`describe`].
pub(super) fn headers_of(file: &FileRecord) -> Result<HeaderMap> {
    let mut headers = HeaderMap::new();
    set(
        &mut headers,
        "content-type",
        content_type_of(&file.file_id, &file.content_type),
    )?;
    if let Some(attributes) = &file.attributes
        && attributes.kind == "file"
    {
        set(&mut headers, "x-amz-meta-mtime", &modification_time(attributes))?;
    }
    for (name, value) in &file.metadata {
        // Other clients can store any name, so the prefix alone must not let them set a header such as a cookie.
        if let Some(header) = name.strip_prefix(CONTENT_HEADER_PREFIX)
            && CONTENT_HEADERS.contains(&header)
        {
            set(&mut headers, header, value)?;
        } else if !is_reserved(name) {
            set(&mut headers, &format!("{USER_PREFIX}{name}"), value)?;
        }
    }
    Ok(headers)
}

/// Returns Unix seconds with a decimal fraction, as rclone and s3fs read them.
fn modification_time(attributes: &FileAttributes) -> String {
    const NANOS_PER_SECOND: i128 = 1_000_000_000;
    let nanos = i128::from(attributes.modified_at) * NANOS_PER_SECOND + i128::from(attributes.modified_nanos);
    let sign = if nanos < 0 { "-" } else { "" };
    let seconds = nanos.abs() / NANOS_PER_SECOND;
    match nanos.abs() % NANOS_PER_SECOND {
        0 => format!("{sign}{seconds}"),
        fraction => format!("{sign}{seconds}.{fraction:09}"),
    }
}

/// Returns the stored type, or else a guess from the file's extension.
pub(crate) fn content_type_of<'t>(id: &str, stored: &'t str) -> &'t str {
    if !stored.is_empty() {
        return stored;
    }
    let guess = mime_guess::from_path(id).first_raw();
    guess.unwrap_or("application/octet-stream")
}

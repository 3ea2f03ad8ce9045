//! Headers that are stored with a file.

use axum::http::{HeaderMap, HeaderName, HeaderValue};
use zephyrfs_client::relay::Ending;
use zephyrfs_proto::coordinator::FileRecord;

use super::{DIGESTS, text};
use crate::failure::{Code, Result};

/// They are stored as `http.NAME`.
pub(crate) const CONTENT_HEADERS: [&str; 5] = [
    "cache-control",
    "content-disposition",
    "content-encoding",
    "content-language",
    "expires",
];

const USER_PREFIX: &str = "x-amz-meta-";

/// These leave room for the gateway's own values within the limits of the coordinator.
const MAX_BYTES: usize = 3_000;
const MAX_VALUES: usize = 56;
const MAX_CONTENT_TYPE: usize = 256;

fn is_reserved(name: &str) -> bool {
    name == DIGESTS || name.starts_with("http.") || name.starts_with("s3.")
}

/// Returns the type and the metadata of a new file.
pub(crate) fn describe(headers: &HeaderMap) -> Result<Ending> {
    let mut ending = Ending {
        content_type: text(headers, "content-type").unwrap_or_default().to_owned(),
        ..Ending::default()
    };
    for (header, value) in headers {
        let name = match header.as_str().strip_prefix(USER_PREFIX) {
            Some(name)
                if name.is_empty()
                    || is_reserved(name)
                    || !name
                        .bytes()
                        .all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte)) =>
            {
                return Code::InvalidArgument.fail(format!(
                    "{header} is reserved, or has other characters than letters, digits, `-`, `_` and `.`"
                ));
            }
            Some(name) => name.to_owned(),
            None if CONTENT_HEADERS.contains(&header.as_str()) => format!("http.{header}"),
            None => continue,
        };
        let mut value = str::from_utf8(value.as_bytes())
            .or_else(|_| Code::InvalidArgument.fail(format!("{header} must be UTF-8")))?
            .replace('\t', " ");
        if header == "content-encoding" {
            value = value
                .split(',')
                .map(str::trim)
                .filter(|coding| *coding != "aws-chunked")
                .collect::<Vec<_>>()
                .join(", ");
            if value.is_empty() {
                continue;
            }
        }
        ending
            .metadata
            .entry(name)
            .and_modify(|known| *known = format!("{known},{value}"))
            .or_insert(value);
    }
    let bytes: usize = ending
        .metadata
        .iter()
        .map(|(name, value)| name.len() + value.len())
        .sum();
    if bytes > MAX_BYTES || ending.metadata.len() > MAX_VALUES || ending.content_type.len() > MAX_CONTENT_TYPE
    {
        return Code::MetadataTooLarge.fail(format!("a file can have {MAX_VALUES} values with {MAX_BYTES} bytes in all, and a type of {MAX_CONTENT_TYPE} bytes"));
    }
    Ok(ending)
}

pub(crate) fn set(headers: &mut HeaderMap, name: &str, value: &str) -> Result<()> {
    let (Ok(header), Ok(value)) = (HeaderName::try_from(name), HeaderValue::try_from(value)) else {
        return Code::InvalidArgument.fail(format!("{name} cannot be sent as a header"));
    };
    headers.insert(header, value);
    Ok(())
}

/// Reverses [`describe`].
pub(super) fn headers_of(file: &FileRecord) -> Result<HeaderMap> {
    let (mut headers, guess) = (
        HeaderMap::new(),
        mime_guess::from_path(&file.file_id)
            .first_raw()
            .unwrap_or("application/octet-stream"),
    );
    set(
        &mut headers,
        "content-type",
        if file.content_type.is_empty() {
            guess
        } else {
            &file.content_type
        },
    )?;
    for (name, value) in &file.metadata {
        match name.strip_prefix("http.") {
            Some(header) if CONTENT_HEADERS.contains(&header) => set(&mut headers, header, value)?,
            _ if is_reserved(name) => {}
            _ => set(&mut headers, &format!("{USER_PREFIX}{name}"), value)?,
        }
    }
    Ok(headers)
}

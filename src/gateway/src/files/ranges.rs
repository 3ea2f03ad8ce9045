//! Byte ranges in requests. In a header, `bytes=2-4` includes both ends, so it becomes `2..5`.
//!
//! The store parses its ranges with `http-range-header`, but only the SDK calls the store. That crate rejects leading
//! zeros, which RFC 9110 allows. A client that sends `bytes=007-009` would get the whole file instead of three bytes.

use std::ops::Range;

use axum::http::HeaderMap;

use super::text;
use crate::failure::{Code, Result};

/// The usual size of a file's first chunk.
const FIRST_CHUNK: u64 = 4 << 20;

/// The three forms of a range (RFC 9110, section 14.1.2).
enum RangeSpec {
    /// `FIRST-LAST`
    Between { first: u64, last: u64 },
    /// `FIRST-`: from this byte to the end of the file.
    From { first: u64 },
    /// `-LENGTH`: the last bytes of the file.
    Suffix { length: u64 },
}

impl RangeSpec {
    fn of(headers: &HeaderMap) -> Option<Self> {
        Self::parse(text(headers, "range")?.strip_prefix("bytes=")?.trim())
    }

    /// Parses the text after `bytes=`. Returns `None` if it is malformed, or a list of several ranges.
    fn parse(text: &str) -> Option<Self> {
        let (before_dash, after_dash) = text.split_once('-')?;
        if before_dash.is_empty() {
            let length = after_dash.parse().ok()?;
            return Some(Self::Suffix { length });
        }
        let first = before_dash.parse().ok()?;
        if after_dash.is_empty() {
            return Some(Self::From { first });
        }
        let last = after_dash.parse().ok()?;
        if last < first {
            return None;
        }
        Some(Self::Between { first, last })
    }

    /// Returns the bytes of this range that a file of this size has. The result may be empty.
    fn within(self, size: u64) -> Range<u64> {
        match self {
            Self::Between { first, last } => first..last.saturating_add(1).min(size),
            Self::From { first } => first..size,
            Self::Suffix { length } => size.saturating_sub(length)..size,
        }
    }
}

/// Returns the bytes that the headers `Range` and `If-Range` select, or `None` for the whole file.
///
/// HTTP lets a server ignore `Range`. Like S3, the gateway does so if the header is malformed or has several ranges.
pub(super) fn to_read(headers: &HeaderMap, size: u64, etag: &str) -> Result<Option<Range<u64>>> {
    // A client that resumes a download must start over if the file has changed. `If-Range` may also be a date. That
    // never matches, because a date does not tell two versions of the same second apart.
    if let Some(known_etag) = text(headers, "if-range")
        && known_etag.trim_matches('"') != etag
    {
        return Ok(None);
    }
    let Some(spec) = RangeSpec::of(headers) else {
        return Ok(None);
    };
    let range = spec.within(size);
    if range.is_empty() {
        let mut failure = Code::InvalidRange.with(format!("the file has only {size} bytes"));
        failure.headers.push(("content-range", format!("bytes */{size}")));
        return Err(failure);
    }
    Ok(Some(range))
}

/// Returns true if a request probably has no use for the nodes and tickets of its file's first chunk.
pub(crate) fn skips_first_chunk(headers: &HeaderMap) -> bool {
    match RangeSpec::of(headers) {
        Some(RangeSpec::Between { first, .. } | RangeSpec::From { first }) => first >= FIRST_CHUNK,
        Some(RangeSpec::Suffix { .. }) | None => false,
    }
}

/// Returns the bytes of a source that `x-amz-copy-source-range` selects. Without that header, it returns all.
///
/// Unlike `Range`, this header is never ignored or shortened: the client would not notice that its copy is wrong.
pub(crate) fn to_copy(headers: &HeaderMap, size: u64) -> Result<Range<u64>> {
    let Some(header) = text(headers, "x-amz-copy-source-range") else {
        return Ok(0..size);
    };
    let malformed = || Code::InvalidArgument.with("the range must be bytes=FIRST-LAST");
    let spec = header.strip_prefix("bytes=").and_then(RangeSpec::parse);
    let Some(RangeSpec::Between { first, last }) = spec else {
        return Err(malformed());
    };
    let end = last.checked_add(1).ok_or_else(malformed)?;
    if end > size {
        return Code::InvalidRange.fail(format!("the source has only {size} bytes"));
    }
    Ok(first..end)
}

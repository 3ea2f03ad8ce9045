//! Conditional requests, as in RFC 9110.

use std::time::UNIX_EPOCH;

use axum::http::HeaderMap;

use crate::failure::{Code, Result};

#[derive(Default)]
pub(crate) struct Conditions {
    matching: Option<String>,
    not_matching: Option<String>,
    modified_since: Option<i64>,
    unmodified_since: Option<i64>,
}

fn seconds(date: &str) -> Option<i64> {
    Some(
        httpdate::parse_http_date(date)
            .ok()?
            .duration_since(UNIX_EPOCH)
            .ok()?
            .as_secs()
            .cast_signed(),
    )
}

/// S3 clients may leave out the quotes.
fn lists(tags: &str, etag: &str) -> bool {
    tags.split(',')
        .any(|tag| tag.trim() == "*" || tag.trim().trim_matches('"') == etag)
}

impl Conditions {
    /// Reads the headers whose names have this prefix.
    pub(crate) fn of(headers: &HeaderMap, prefix: &str) -> Self {
        let get = |name| {
            let values: Vec<_> = headers
                .get_all(format!("{prefix}if-{name}"))
                .iter()
                .map(|value| value.to_str().unwrap_or_default())
                .collect();
            (!values.is_empty()).then(|| values.join(","))
        };
        Self {
            matching: get("match"),
            not_matching: get("none-match").map(|tags| tags.replace("W/", "")),
            modified_since: get("modified-since").as_deref().and_then(seconds),
            unmodified_since: get("unmodified-since").as_deref().and_then(seconds),
        }
    }

    pub(crate) fn matching(etag: Option<String>) -> Self {
        Self {
            matching: etag,
            ..Self::default()
        }
    }

    pub(super) const fn limits_writes(&self) -> bool {
        self.matching.is_some() || self.not_matching.is_some() || self.unmodified_since.is_some()
    }

    pub(super) const fn needs_file(&self) -> bool {
        self.matching.is_some()
    }

    /// Returns false if the caller has this version already.
    pub(crate) fn check_read(&self, etag: &str, written_at: i64) -> Result<bool> {
        if !self.matching.as_ref().map_or(
            self.unmodified_since.is_none_or(|time| written_at <= time),
            |tags| lists(tags, etag),
        ) {
            return Code::PreconditionFailed.fail("the file has changed");
        }
        Ok(self
            .not_matching
            .as_ref()
            .map_or(self.modified_since.is_none_or(|time| written_at > time), |tags| {
                !lists(tags, etag)
            }))
    }

    pub(super) fn check_write(&self, etag: &str, written_at: i64) -> Result<()> {
        if self.check_read(etag, written_at)? || self.not_matching.is_none() {
            Ok(())
        } else {
            Code::PreconditionFailed.fail("the file exists")
        }
    }
}

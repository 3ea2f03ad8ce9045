//! Conditional requests (RFC 9110, section 13).
//!
//! `If-Match` and `If-Unmodified-Since` ask for a version that the client knows, so that it overwrites no other change.
//! `If-None-Match` and `If-Modified-Since` ask for any other version, usually to refresh a cache. In each pair, the date
//! counts only if there is no ETag.

use std::time::UNIX_EPOCH;

use axum::http::HeaderMap;

use crate::failure::{Code, Result};

#[derive(Clone, Default)]
pub(crate) struct Conditions {
    if_match: Option<EtagList>,
    if_none_match: Option<EtagList>,
    /// Unix time.
    if_modified_since: Option<i64>,
    /// Unix time.
    if_unmodified_since: Option<i64>,
}

/// ETags separated by commas, or `*` for any.
#[derive(Clone)]
struct EtagList(String);

impl EtagList {
    /// Drops the marks of weak ETags, which then match too.
    fn with_weak_comparison(list: &str) -> Self {
        Self(list.replace("W/", ""))
    }

    fn contains(&self, etag: &str) -> bool {
        let mut entries = self.0.split(',').map(str::trim);
        // S3 clients may leave out the quotes.
        entries.any(|entry| entry == "*" || entry.trim_matches('"') == etag)
    }
}

/// Returns all values of a header as one list. A value that is not ASCII counts as empty, so it matches no ETag.
fn joined_values(headers: &HeaderMap, name: &str) -> Option<String> {
    let values: Vec<_> = headers
        .get_all(name)
        .iter()
        .map(|value| value.to_str().unwrap_or_default())
        .collect();
    if values.is_empty() {
        return None;
    }
    Some(values.join(","))
}

/// Returns `None` for an invalid date, which HTTP requires a server to ignore.
fn unix_time(date: &str) -> Option<i64> {
    let time = httpdate::parse_http_date(date).ok()?;
    let since_epoch = time.duration_since(UNIX_EPOCH).ok()?;
    Some(since_epoch.as_secs().cast_signed())
}

impl Conditions {
    /// Reads the headers whose names have this prefix. It is empty, except for the source of a copy.
    pub(crate) fn of(headers: &HeaderMap, prefix: &str) -> Self {
        let header = |name| joined_values(headers, &format!("{prefix}{name}"));
        Self {
            if_match: header("if-match").map(EtagList),
            if_none_match: header("if-none-match")
                .as_deref()
                .map(EtagList::with_weak_comparison),
            if_modified_since: header("if-modified-since").as_deref().and_then(unix_time),
            if_unmodified_since: header("if-unmodified-since").as_deref().and_then(unix_time),
        }
    }

    /// Returns the conditions of a request that has at most `If-Match`.
    pub(crate) fn matching(etag: Option<String>) -> Self {
        Self {
            if_match: etag.map(EtagList),
            ..Self::default()
        }
    }

    /// Returns true if a write depends on the file that it replaces.
    pub(crate) const fn limits_writes(&self) -> bool {
        self.if_match.is_some() || self.if_none_match.is_some() || self.if_unmodified_since.is_some()
    }

    /// Returns true if a write must fail exactly when the file exists.
    pub(super) fn forbids_file(&self) -> bool {
        let forbids_all = self
            .if_none_match
            .as_ref()
            .is_some_and(|etags| etags.0.trim() == "*");
        forbids_all && !self.needs_file()
    }

    /// Returns true if a write must fail when the file does not exist.
    pub(super) const fn needs_file(&self) -> bool {
        self.if_match.is_some()
    }

    /// Returns false if the caller has this version already.
    pub(crate) fn check_read(&self, etag: &str, written_at: i64) -> Result<bool> {
        self.check_unchanged(etag, written_at)?;
        if let Some(known_etags) = &self.if_none_match {
            return Ok(!known_etags.contains(etag));
        }
        Ok(self.if_modified_since.is_none_or(|time| written_at > time))
    }

    /// Checks that a write may replace this version. `If-Modified-Since` does not apply to writes.
    pub(crate) fn check_write(&self, etag: &str, written_at: i64) -> Result<()> {
        self.check_unchanged(etag, written_at)?;
        if let Some(protected_etags) = &self.if_none_match
            && protected_etags.contains(etag)
        {
            return Code::PreconditionFailed.fail("the file exists");
        }
        Ok(())
    }

    fn check_unchanged(&self, etag: &str, written_at: i64) -> Result<()> {
        let has_changed = match &self.if_match {
            Some(expected_etags) => !expected_etags.contains(etag),
            None => self.if_unmodified_since.is_some_and(|time| written_at > time),
        };
        if has_changed {
            return Code::PreconditionFailed.fail("the file has changed");
        }
        Ok(())
    }
}

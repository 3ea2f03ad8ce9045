//! Conditional writes with `If-Match` and `If-None-Match`. A write either checks its condition or is refused.

use axum::http::header::{IF_MATCH, IF_NONE_MATCH};
use axum::http::{HeaderMap, HeaderName, StatusCode};
use zephyrfs_service::FileRegistration;

use crate::rest::api_error::ApiError;

/// Condition of a write to a file.
pub(in crate::rest) enum Condition {
    Always,
    Exists,
    /// The file must have this hash, or must not exist if this is empty.
    Hash(String),
}

impl Condition {
    pub(in crate::rest) fn of(headers: &HeaderMap) -> Result<Self, ApiError> {
        match (header(headers, &IF_MATCH)?, header(headers, &IF_NONE_MATCH)?) {
            (None, None) => Ok(Self::Always),
            (None, Some("*")) => Ok(Self::Hash(String::new())),
            (Some(_), Some("*")) => Err(contradiction("If-Match and If-None-Match")),
            (_, Some(_)) => Err(ApiError::invalid("If-None-Match: only * is supported")),
            (Some("*"), None) => Ok(Self::Exists),
            (Some(list), None) if list.contains("\",") => {
                Err(ApiError::invalid("If-Match: only one hash is supported"))
            }
            (Some(tag), None) => {
                let hash = tag.strip_prefix('"').and_then(|tag| tag.strip_suffix('"'));
                match hash.unwrap_or(tag) {
                    "" => Err(no_hash()),
                    hash => Ok(Self::Hash(hash.to_owned())),
                }
            }
        }
    }

    /// Adds the condition to a registration, which may have its own.
    pub(in crate::rest) fn add_to(
        &self,
        mut registration: FileRegistration,
    ) -> Result<FileRegistration, ApiError> {
        match self {
            Self::Always => {}
            Self::Exists => {
                return Err(ApiError::invalid(
                    "If-Match: * is supported only for deletions; send the hash of the file to replace",
                ));
            }
            Self::Hash(hash) => {
                if registration.replaces.get_or_insert_with(|| hash.clone()) != hash {
                    return Err(contradiction("the header and the field `replaces`"));
                }
            }
        }
        Ok(registration)
    }

    /// Returns the hash that a file must have to be deleted.
    pub(in crate::rest) fn expected_hash(self) -> Option<String> {
        match self {
            Self::Always | Self::Exists => None,
            Self::Hash(hash) => Some(hash),
        }
    }
}

fn header<'h>(headers: &'h HeaderMap, name: &HeaderName) -> Result<Option<&'h str>, ApiError> {
    let mut values = headers.get_all(name).iter().map(|value| value.to_str());
    match (values.next(), values.next()) {
        (None, _) => Ok(None),
        (Some(Ok(value)), None) => Ok(Some(value.trim())),
        _ => Err(ApiError::invalid(format!(
            "{name}: must be given once, and consist of printable ASCII characters"
        ))),
    }
}

fn no_hash() -> ApiError {
    ApiError::invalid("If-Match: must contain the hash of the file")
}

fn contradiction(conditions: &str) -> ApiError {
    let details = format!("{conditions} contradict each other; send only one of them");
    ApiError::new(StatusCode::PRECONDITION_FAILED, "precondition failed", details)
}

//! Pagination of lists.
//!
//! A page token is opaque to clients. It contains the last id of the previous page in hex, which is safe in URLs and
//! headers.

use data_encoding::HEXLOWER_PERMISSIVE as HEX;

use super::error::{InvalidField, ServiceError};
use super::limits::Limits;
use super::validate;

/// A page of a list.
#[derive(Debug, Clone, PartialEq)]
pub struct ListPage<T> {
    /// Items in ascending order of their ids.
    pub items: Vec<T>,
    /// Token of the next page; `None` on the last one.
    pub next_page_token: Option<String>,
}

/// Returns the token of the page that starts after an id.
pub(crate) fn encode_token(id: &str) -> String {
    HEX.encode(id.as_bytes())
}

/// Returns the id after which a page starts; `None` for the first page.
pub(crate) fn decode_token<T: From<String>>(limits: &Limits, token: &str) -> Result<Option<T>, ServiceError> {
    if token.is_empty() {
        return Ok(None);
    }
    let id = Some(token)
        .filter(|token| token.len() <= limits.max_id_length.saturating_mul(2))
        .and_then(|token| HEX.decode(token.as_bytes()).ok())
        .and_then(|bytes| String::from_utf8(bytes).ok())
        .and_then(|text| validate::id(limits, "page_token", text).ok());
    match id {
        Some(id) => Ok(Some(id)),
        None => Err(invalid_token()),
    }
}

/// Returns the token of the page that starts after a pair of ids.
pub(crate) fn encode_token_pair(first: &str, second: &str) -> String {
    format!("{}.{}", encode_token(first), encode_token(second))
}

/// Returns the pair of ids after which a page starts; `None` for the first page.
pub(crate) fn decode_token_pair<A: From<String>, B: From<String>>(
    limits: &Limits,
    token: &str,
) -> Result<Option<(A, B)>, ServiceError> {
    if token.is_empty() {
        return Ok(None);
    }
    let limits = &Limits {
        // The limit applies to the token as a whole, so that an error can name the token.
        max_id_length: limits.max_id_length.saturating_mul(2),
        ..limits.clone()
    };
    let ids = token
        .split_once('.')
        .filter(|_| token.len() <= limits.max_id_length.saturating_mul(2).saturating_add(1));
    let (first, second) = ids.ok_or_else(invalid_token)?;
    let pair = decode_token(limits, first)?.zip(decode_token(limits, second)?);
    pair.map(Some).ok_or_else(invalid_token)
}

fn invalid_token() -> ServiceError {
    ServiceError::Invalid(InvalidField::new(
        "page_token",
        "must be the unchanged next_page_token of the previous page",
    ))
}

#[cfg(test)]
mod tests {
    use zephyrfs_core::id::{FileId, NodeId};

    use super::{decode_token, decode_token_pair, encode_token, encode_token_pair};
    use crate::base::limits::Limits;

    #[test]
    fn token_decodes_to_its_id() {
        for id in ["a", "file/1 ü", &"x".repeat(256)] {
            let token = encode_token(id);
            assert!(token.bytes().all(|byte| byte.is_ascii_hexdigit()));
            assert_eq!(
                decode_token(&Limits::default(), &token),
                Ok(Some(FileId::from(id)))
            );
        }
        assert_eq!(decode_token::<FileId>(&Limits::default(), ""), Ok(None));
    }

    #[test]
    fn pair_token_decodes_to_both_ids() {
        let limits = Limits::default();
        let pair = |token: &str| decode_token_pair::<NodeId, FileId>(&limits, token);
        let token = encode_token_pair("node.1", "c");
        assert_eq!(pair(&token), Ok(Some(("node.1".into(), "c".into()))));
        assert_eq!(pair(""), Ok(None));
        let long = encode_token_pair(&"x".repeat(512), "y");
        for token in ["61", "61.", ".61", "61.61.61", ".", &long] {
            pair(token).expect_err(token);
        }
    }

    #[test]
    fn malformed_token_is_rejected() {
        let too_long = encode_token(&"x".repeat(257));
        // Not hex, odd length, not UTF-8, a control character, a sign, too long, not ASCII.
        for token in ["zz", "abc", "ff", "0a", "+1", &too_long, "ü"] {
            let error = decode_token::<FileId>(&Limits::default(), token).expect_err(token);
            assert_eq!(
                error.to_string(),
                "page_token: must be the unchanged next_page_token of the previous page"
            );
        }
    }
}

//! Validation of ids and other text: length and allowed characters.

use std::fmt;

use super::invalid;
use crate::base::error::ServiceError;
use crate::base::limits::Limits;

/// Maximum number of characters of an invalid value that an error quotes.
const MAX_QUOTED: usize = 64;

/// Shortens an invalid value for use in an error.
pub(crate) fn quoted(word: &str) -> String {
    word.chars().take(MAX_QUOTED).collect()
}

/// Validates an id: not empty, limited in length, without control characters.
pub(crate) fn id<T: From<String>>(
    limits: &Limits,
    field: impl fmt::Display,
    text: String,
) -> Result<T, ServiceError> {
    if text.is_empty() {
        return invalid(field, "must not be empty");
    }
    plain_text(field, text, limits.max_id_length).map(T::from)
}

/// Validates an id that may be empty.
pub(crate) fn optional_id<T: From<String>>(
    limits: &Limits,
    field: impl fmt::Display,
    text: String,
) -> Result<Option<T>, ServiceError> {
    if text.is_empty() {
        Ok(None)
    } else {
        id(limits, field, text).map(Some)
    }
}

/// Validates text without control characters; may be empty.
pub(crate) fn plain_text(
    field: impl fmt::Display,
    text: String,
    max_length: usize,
) -> Result<String, ServiceError> {
    check_length(&field, &text, max_length)?;
    // Without branches, this compiles to vector instructions.
    if text
        .bytes()
        .fold(true, |all, byte| all & matches!(byte, b' '..=b'~'))
    {
        return Ok(text);
    }
    match text.char_indices().find(|(_, character)| character.is_control()) {
        Some((at, character)) => invalid(
            field,
            format!(
                "must not contain control characters, got U+{:04X} at byte {at}",
                u32::from(character)
            ),
        ),
        None => Ok(text),
    }
}

/// Validates text that may contain line breaks and other control characters, such as file names. Only NUL is rejected,
/// because PostgreSQL cannot store it.
pub(crate) fn free_text(
    field: impl fmt::Display,
    text: String,
    max_length: usize,
) -> Result<String, ServiceError> {
    check_length(&field, &text, max_length)?;
    match text.find('\0') {
        Some(at) => invalid(field, format!("must not contain U+0000, got one at byte {at}")),
        None => Ok(text),
    }
}

fn check_length(field: impl fmt::Display, text: &str, max_length: usize) -> Result<(), ServiceError> {
    if text.len() > max_length {
        return invalid(
            field,
            format!("must be at most {max_length} bytes long, got {}", text.len()),
        );
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use zephyrfs_core::id::NodeId;

    use super::{free_text, id, optional_id, quoted};
    use crate::base::error::ServiceError;
    use crate::base::limits::Limits;

    fn problem<T: std::fmt::Debug>(result: Result<T, ServiceError>) -> String {
        result.expect_err("must be rejected").to_string()
    }

    #[test]
    fn invalid_id_is_rejected_with_its_field_name() {
        let limits = Limits::default();
        let check = |text: String| id::<NodeId>(&limits, "node_id", text);
        assert_eq!(check("node-1".to_owned()), Ok(NodeId::from("node-1")));
        assert_eq!(check("ü".repeat(128)), Ok(NodeId::from("ü".repeat(128))));
        for (text, expected) in [
            (String::new(), "node_id: must not be empty"),
            (
                "n".repeat(257),
                "node_id: must be at most 256 bytes long, got 257",
            ),
            (
                "ü".repeat(129),
                "node_id: must be at most 256 bytes long, got 258",
            ),
            (
                "a\nb".to_owned(),
                "node_id: must not contain control characters, got U+000A at byte 1",
            ),
            (
                "a\u{85}".to_owned(),
                "node_id: must not contain control characters, got U+0085 at byte 1",
            ),
            (
                "\0".to_owned(),
                "node_id: must not contain control characters, got U+0000 at byte 0",
            ),
        ] {
            assert_eq!(problem(check(text)), expected);
        }
    }

    #[test]
    fn optional_id_may_be_empty_but_not_malformed() {
        let limits = Limits::default();
        assert_eq!(optional_id::<NodeId>(&limits, "node_id", String::new()), Ok(None));
        assert_eq!(
            problem(optional_id::<NodeId>(&limits, "node_id", "\t".to_owned())),
            "node_id: must not contain control characters, got U+0009 at byte 0"
        );
    }

    #[test]
    fn long_value_is_shortened_when_quoted() {
        assert_eq!(quoted("disk"), "disk");
        assert_eq!(quoted(&"ü".repeat(1_000)), "ü".repeat(64));
    }

    #[test]
    fn free_text_may_contain_anything_but_nul() {
        assert_eq!(
            free_text("file_name", "a\nb".to_owned(), 3),
            Ok("a\nb".to_owned())
        );
        assert_eq!(
            problem(free_text("file_name", "a\0".to_owned(), 3)),
            "file_name: must not contain U+0000, got one at byte 1"
        );
        assert_eq!(
            problem(free_text("file_name", "abcd".to_owned(), 3)),
            "file_name: must be at most 3 bytes long, got 4"
        );
    }
}

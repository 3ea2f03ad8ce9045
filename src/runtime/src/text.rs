//! Text from files and requests, as people and programs save it.

use std::borrow::Cow;

/// Bytes that are no text.
#[derive(Debug, thiserror::Error, PartialEq, Eq)]
pub enum NoText {
    /// Invalid UTF-8.
    #[error("{0}")]
    Utf8(#[from] std::str::Utf8Error),
    /// Invalid UTF-16 after a byte-order mark.
    #[error("invalid utf-16")]
    Utf16,
}

/// Decodes UTF-8, or UTF-16 with a byte-order mark. Removes the mark.
///
/// # Errors
/// [`NoText`].
pub fn decode(bytes: &[u8]) -> Result<Cow<'_, str>, NoText> {
    match bytes {
        [0xef, 0xbb, 0xbf, text @ ..] => Ok(std::str::from_utf8(text)?.into()),
        [0xff, 0xfe, units @ ..] => decode_utf16(units, u16::from_le_bytes),
        [0xfe, 0xff, units @ ..] => decode_utf16(units, u16::from_be_bytes),
        text => Ok(std::str::from_utf8(text)?.into()),
    }
}

fn decode_utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<Cow<'_, str>, NoText> {
    let (units, rest) = bytes.as_chunks();
    if !rest.is_empty() {
        return Err(NoText::Utf16);
    }
    let units = units.iter().map(|bytes| unit(*bytes));
    let text: Result<String, _> = char::decode_utf16(units).collect();
    text.map(Cow::from).map_err(|_| NoText::Utf16)
}

/// Returns true if a path that is appended to the address of a storage node stays below it, and is the end of the URL's path.
pub fn ends_in_folder(address: &str) -> bool {
    let is_dots = |part: &str| matches!(part.to_ascii_lowercase().replace("%2e", ".").as_str(), "." | "..");
    !address.contains(['?', '#', '@', '\\']) && !address.split('/').any(is_dots)
}

#[cfg(test)]
mod tests {
    use super::{NoText, decode};

    #[test]
    fn all_common_encodings_are_read() {
        let text = "größe: 1 \u{1f600}\r\n";
        let utf16 = |unit: fn(u16) -> [u8; 2]| -> Vec<u8> {
            let units = "\u{feff}".encode_utf16().chain(text.encode_utf16());
            units.flat_map(unit).collect()
        };
        let with_mark = ["\u{feff}".as_bytes(), text.as_bytes()].concat();
        for bytes in [
            text.as_bytes(),
            &with_mark,
            &utf16(u16::to_le_bytes),
            &utf16(u16::to_be_bytes),
        ] {
            assert_eq!(decode(bytes).as_deref(), Ok(text), "{bytes:?}");
        }
        for bytes in [&b"\xff\xfea"[..], b"\xff\xfe\x00\xd8"] {
            assert_eq!(decode(bytes), Err(NoText::Utf16), "{bytes:?}");
        }
        assert!(matches!(decode(b"\xff"), Err(NoText::Utf8(_))));
    }
}

//! Text from files and requests, as people and programs save it.

use std::borrow::Cow;
use std::path::Path;
use std::{fs, io};

/// Bytes that are not valid in their encoding.
#[derive(Debug, thiserror::Error, PartialEq, Eq)]
#[error("invalid {encoding}")]
pub struct NoText {
    encoding: &'static str,
}

/// Decodes UTF-8, or UTF-16 with a byte-order mark. Removes the mark.
///
/// # Errors
/// [`NoText`].
pub fn decode(bytes: &[u8]) -> Result<Cow<'_, str>, NoText> {
    let (text, encoding, has_errors) = encoding_rs::UTF_8.decode(bytes);
    if has_errors {
        return Err(NoText {
            encoding: encoding.name(),
        });
    }
    Ok(text)
}

/// Reads a file like [`decode`].
///
/// # Errors
/// Those of the file system, or [`NoText`].
pub fn read_file(path: &Path) -> io::Result<String> {
    let bytes = fs::read(path)?;
    decode(&bytes).map(String::from).map_err(io::Error::other)
}

/// Returns true if a path that is appended to the address of a storage node stays below it, and is the end of the URL's path.
pub fn ends_in_folder(address: &str) -> bool {
    let is_dots = |part: &str| matches!(part.to_ascii_lowercase().replace("%2e", ".").as_str(), "." | "..");
    !address.contains(['?', '#', '@', '\\']) && !address.split('/').any(is_dots)
}

#[cfg(test)]
mod tests {
    use super::decode;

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
            assert_eq!(decode(bytes).unwrap_err().to_string(), "invalid UTF-16LE");
        }
        assert_eq!(decode(b"\xff").unwrap_err().to_string(), "invalid UTF-8");
    }
}

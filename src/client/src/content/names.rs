//! Names of the file system as parts of ids.
//!
//! Ids are UTF-8 without control characters. Other bytes are written as a rare quotation mark and two hex digits, so common names
//! such as `100%` stay as they are.

use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::{OsStrExt as _, OsStringExt as _};

use unicode_normalization::UnicodeNormalization as _;

const QUOTE: char = '‛';

/// Returns the text for a name or a path.
pub fn escape(name: &OsStr) -> String {
    let quoted = |bytes: &[u8]| -> String { bytes.iter().map(|byte| format!("{QUOTE}{byte:02X}")).collect() };
    let mut text = String::new();
    for part in name.as_bytes().utf8_chunks() {
        for (at, letter) in part.valid().char_indices() {
            if letter.is_control() || quoted_byte(&part.valid()[at..]).is_some() {
                text.push_str(&quoted(letter.encode_utf8(&mut [0; 4]).as_bytes()));
            } else {
                text.push(letter);
            }
        }
        text.push_str(&quoted(part.invalid()));
    }
    text
}

/// Reverses [`escape`]. Text that it would not have produced stays as it is, so no slash or dot can be smuggled in.
pub fn unescape(text: &str) -> OsString {
    let mut bytes = Vec::new();
    let mut rest = text;
    while let Some(letter) = rest.chars().next() {
        let length = letter.len_utf8();
        rest = if let Some(byte) = quoted_byte(rest) {
            bytes.push(byte);
            &rest[length + 2..]
        } else {
            bytes.extend(&rest.as_bytes()[..length]);
            &rest[length..]
        };
    }
    let name = OsString::from_vec(bytes);
    if escape(&name) == text { name } else { text.into() }
}

/// Returns the form (NFC) that a name shares with all that look equal. Keyboards write an accented letter as one character, and
/// macOS as two.
pub(crate) fn composed(name: &str) -> String {
    if name.is_ascii() {
        return name.to_owned();
    }
    name.nfc().collect()
}

/// Returns the composed and the decomposed form of a name, as far as they differ from it.
pub(crate) fn other_forms(name: &str) -> Vec<String> {
    if name.is_ascii() {
        return Vec::new();
    }
    let mut forms = vec![composed(name), name.nfd().collect()];
    forms.dedup();
    forms.retain(|form| form != name);
    forms
}

/// Returns true if another name can look like this one.
pub fn has_other_forms(name: &str) -> bool {
    !other_forms(name).is_empty()
}

/// Returns the byte whose escaped form a text starts with.
fn quoted_byte(text: &str) -> Option<u8> {
    let digits = text.strip_prefix(QUOTE)?.get(..2)?;
    let is_hex = digits
        .bytes()
        .all(|digit| matches!(digit, b'0'..=b'9' | b'A'..=b'F'));
    if !is_hex {
        return None;
    }
    u8::from_str_radix(digits, 16).ok()
}

#[cfg(test)]
mod tests {
    use std::ffi::OsStr;
    use std::os::unix::ffi::OsStrExt as _;

    use itertools::Itertools as _;

    use super::{escape, unescape};

    #[test]
    fn every_name_comes_back() {
        let parts: [&[u8]; 8] = [
            b"a",
            b"0",
            b"D",
            b"\r",
            b"\xe9",
            b"\xe2\x80",
            "‛".as_bytes(),
            "\u{85}".as_bytes(),
        ];
        for name in (0..5)
            .map(|_| parts)
            .multi_cartesian_product()
            .map(|parts| parts.concat())
        {
            let name = OsStr::from_bytes(&name);
            let text = escape(name);
            assert!(!text.contains(char::is_control), "{text:?}");
            assert_eq!(unescape(&text), name, "{text}");
        }
    }

    #[test]
    fn common_names_stay_and_separators_cannot_be_escaped() {
        for name in ["100%20.txt", "ü x", "a‛b"] {
            assert_eq!(escape(name.as_ref()), name);
        }
        assert_eq!(escape(OsStr::from_bytes(b"caf\xe9\r")), "caf‛E9‛0D");
        for text in ["a‛2Fb", "‛2E‛2E"] {
            assert_eq!(unescape(text), text);
        }
    }
}

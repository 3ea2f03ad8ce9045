//! Versions in the serde names of fields, variants and types.

use super::Version;

/// Returns the version in which a field, variant or type was introduced: the number after `@` in its name.
#[inline]
pub(super) fn since(name: &str) -> Version {
    // Called for every encoded field, so this avoids the searching and parsing of `str`.
    match *name.as_bytes() {
        [.., b'@', ones @ b'0'..=b'9'] => Version((ones - b'0').into()),
        [.., b'@', tens @ b'0'..=b'9', ones @ b'0'..=b'9'] => {
            Version(((tens - b'0') * 10 + (ones - b'0')).into())
        }
        _ => Version::FIRST,
    }
}

// Names have at most two digits.
const _: () = assert!(Version::NEWEST.0 < 99);

/// Returns the number of fields that values of a version contain. New fields go last.
#[inline]
pub(super) fn fields_in(version: Version, fields: &[&str]) -> usize {
    let newer = fields.iter().rev().take_while(|field| since(field) > version);
    fields.len() - newer.count()
}

#[cfg(test)]
mod tests {
    use super::{fields_in, since};
    use crate::encoding::Version;

    #[test]
    fn version_is_the_number_after_the_at_sign() {
        for (name, version) in [("size", 1), ("", 1), ("sha256", 1), ("size@2", 2), ("a@b@12", 12)] {
            assert_eq!(since(name), Version(version), "{name}");
        }
        let fields = ["size", "hash", "zone@2", "rack@4"];
        let counts = [1, 2, 3, 4].map(|version| fields_in(Version(version), &fields));
        assert_eq!(counts, [2, 3, 3, 4]);
    }
}

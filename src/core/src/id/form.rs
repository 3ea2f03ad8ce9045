//! Ids that look equal. Unicode can write an accented letter as one character, as keyboards do, or as two, as macOS does.

use std::borrow::Cow;

use unicode_normalization::{UnicodeNormalization as _, is_nfc};

/// Returns the form (NFC) that a text shares with all that look equal.
pub(crate) fn composed(text: &str) -> Cow<'_, str> {
    if text.is_ascii() || is_nfc(text) {
        Cow::Borrowed(text)
    } else {
        Cow::Owned(text.nfc().collect())
    }
}

/// Returns the start of a text before the first letter that has several forms.
pub(crate) fn common_start(text: &str) -> &str {
    let forms = text.nfc().zip(text.nfd());
    let mut letters = text.char_indices().zip(forms);
    match letters.find(|((_, letter), forms)| *forms != (*letter, *letter)) {
        Some(((at, _), _)) => &text[..at],
        None => text,
    }
}

#[cfg(test)]
mod tests {
    use super::common_start;

    /// Unicode never changes the forms of assigned characters, but a later version assigns more. Replicas of two releases would
    /// then disagree about ids with those.
    #[test]
    fn other_unicode_tables_need_a_new_data_version() {
        assert_eq!(unicode_normalization::UNICODE_VERSION, (18, 0, 0));
    }

    #[test]
    fn common_start_ends_before_the_base_of_an_accent() {
        for (text, start) in [
            ("Entw\u{fc}rfe/", "Entw"),
            ("Entwu\u{308}rfe/", "Entw"),
            ("\u{e9}t\u{e9}", ""),
            ("фото/", "фото/"),
        ] {
            assert_eq!(common_start(text), start);
        }
    }
}

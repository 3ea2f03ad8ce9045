//! What an author says about the content of a file.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The value in which S3 clients keep the time of the last modification.
const MODIFIED: &str = "mtime";

/// Settings of S3 that are written apart from the content: the tags of an object, and the rules of a bucket.
const SETTINGS: [&str; 3] = [Metadata::TAGS, Metadata::CORS_RULES, "s3.lifecycle"];

const NANOS_PER_SECOND: i128 = 1_000_000_000;

/// What an author says about the content of a file.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Metadata {
    /// Media type; may be empty.
    pub content_type: String,
    /// Values by name.
    pub values: BTreeMap<String, String>,
}

/// Values that a writer states together.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Group {
    /// What a gateway has computed from the content and its upload.
    Computed,
    /// Headers such as `Cache-Control`.
    Headers,
    /// The one of [`SETTINGS`] at this position.
    Setting(usize),
    /// All others.
    User,
}

impl Group {
    fn of(name: &str) -> Self {
        if let Some(position) = SETTINGS.iter().position(|setting| *setting == name) {
            Self::Setting(position)
        } else if name == Metadata::DIGESTS || name.starts_with("s3.") {
            Self::Computed
        } else if name.starts_with("http.") {
            Self::Headers
        } else {
            Self::User
        }
    }
}

impl Metadata {
    /// The value in which a gateway keeps the ETag. It is encrypted with the key of its file.
    pub const DIGESTS: &'static str = "digests";

    /// The tags of an object. They stay private even if the object is public.
    pub const TAGS: &'static str = "s3.tags";

    /// The value of a bucket's entry that everybody may read, because browsers ask for it without credentials.
    pub const CORS_RULES: &'static str = "s3.cors";

    /// Returns the values that the author has chosen, without those that a gateway has computed.
    pub fn chosen_values(&self) -> impl Iterator<Item = (&String, &String)> {
        self.values
            .iter()
            .filter(|(name, _)| Group::of(name) != Group::Computed)
    }

    /// Takes the type, and each group of values, from `earlier` unless it has its own.
    pub(crate) fn fill_from(&mut self, earlier: &Self) {
        if self.content_type.is_empty() {
            self.content_type.clone_from(&earlier.content_type);
        }
        let stated: Vec<Group> = self.values.keys().map(|name| Group::of(name)).collect();
        for (name, value) in &earlier.values {
            if !stated.contains(&Group::of(name)) {
                self.values.insert(name.clone(), value.clone());
            }
        }
    }

    /// Returns the time that an S3 client has stated, as [`Attributes::modified`](super::Attributes::modified).
    pub(crate) fn modified(&self) -> Option<(i64, u32)> {
        let text = self.values.get(MODIFIED)?;
        let (sign, digits) = match text.strip_prefix('-') {
            Some(digits) => (-1, digits),
            None => (1, text.as_str()),
        };
        let (seconds, fraction) = digits.split_once('.').unwrap_or((digits, ""));
        let is_number = |part: &str| part.bytes().all(|byte| byte.is_ascii_digit());
        if !is_number(seconds) || !is_number(fraction) {
            return None;
        }
        let seconds: i64 = seconds.parse().ok()?;
        let nanos: i128 = format!("{fraction:0<9.9}").parse().ok()?;
        let total = sign * (i128::from(seconds) * NANOS_PER_SECOND + nanos);
        Some((
            total.div_euclid(NANOS_PER_SECOND).try_into().ok()?,
            total.rem_euclid(NANOS_PER_SECOND).try_into().ok()?,
        ))
    }

    /// Removes the time that an S3 client has stated, if it is another one than this.
    pub(crate) fn drop_other_time(&mut self, modified: (i64, u32)) {
        if self.modified().is_some_and(|own| own != modified) {
            self.values.remove(MODIFIED);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Metadata;

    #[test]
    fn time_of_s3_clients_is_read_exactly_or_not_at_all() {
        for (text, expected) in [
            ("1433116800", Some((1_433_116_800, 0))),
            ("1433116800.5", Some((1_433_116_800, 500_000_000))),
            ("1.0000000019", Some((1, 1))),
            ("-1.25", Some((-2, 750_000_000))),
            ("", None),
            ("+1", None),
            ("1.-5", None),
            ("1.é", None),
            ("2015-06-01T00:00:00Z", None),
            ("99999999999999999999", None),
        ] {
            let metadata = Metadata {
                values: [("mtime".to_owned(), text.to_owned())].into(),
                ..Metadata::default()
            };
            assert_eq!(metadata.modified(), expected, "{text}");
        }
    }
}

//! The XML of responses.

use std::fmt::Display;

use chrono::{DateTime, SecondsFormat};

use crate::files::Digests;

pub(super) const TYPE: &str = "application/xml";

/// A sequence of elements.
#[derive(Default)]
pub(super) struct Xml(String);

impl Xml {
    pub(super) fn group(mut self, name: &str, Self(content): Self) -> Self {
        self.0.extend(["<", name, ">", &content, "</", name, ">"]);
        self
    }

    pub(super) fn groups(self, name: &str, all: impl IntoIterator<Item = Self>) -> Self {
        all.into_iter()
            .fold(self, |xml, content| xml.group(name, content))
    }

    pub(super) fn text(self, name: &str, value: impl Display) -> Self {
        let mut text = quick_xml::escape::escape(value.to_string()).into_owned();
        // Parsers change line ends.
        if text.contains(char::is_control) {
            text = text
                .chars()
                .map(|letter| {
                    if letter.is_control() {
                        format!("&#{};", u32::from(letter))
                    } else {
                        letter.to_string()
                    }
                })
                .collect();
        }
        self.group(name, Self(text))
    }

    pub(super) fn optional(self, name: &str, value: Option<impl Display>) -> Self {
        value.into_iter().fold(self, |xml, value| xml.text(name, value))
    }

    pub(super) fn time(self, name: &str, seconds: i64) -> Self {
        self.text(
            name,
            DateTime::from_timestamp(seconds, 0)
                .unwrap_or_default()
                .to_rfc3339_opts(SecondsFormat::Millis, true),
        )
    }

    pub(super) fn digests(self, digests: &Digests) -> Self {
        digests
            .checksum
            .iter()
            .fold(self.text("ETag", digests.quoted()), |xml, checksum| {
                xml.text(&format!("Checksum{}", checksum.algorithm.name()), &checksum.value)
            })
    }

    /// Files have no owners, but some clients need one.
    pub(super) fn owner(self, name: &str) -> Self {
        self.group(
            name,
            Self::default()
                .text("ID", "zephyrfs")
                .text("DisplayName", "zephyrfs"),
        )
    }

    pub(super) fn into_document(self, root: &str) -> String {
        let namespace = if root == "Error" {
            ""
        } else {
            " xmlns=\"http://s3.amazonaws.com/doc/2006-03-01/\""
        };
        format!(
            "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n<{root}{namespace}>{}</{root}>",
            self.0
        )
    }
}

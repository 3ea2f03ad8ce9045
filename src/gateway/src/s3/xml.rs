//! The XML of responses.

use std::fmt::Display;

use zephyrfs_runtime::UtcTime;

use crate::files::Digests;

pub(super) const TYPE: &str = "application/xml";

const DECLARATION: &str = r#"<?xml version="1.0" encoding="UTF-8"?>"#;
const NAMESPACE: &str = "http://s3.amazonaws.com/doc/2006-03-01/";
const SCHEMA_NAMESPACE: &str = "http://www.w3.org/2001/XMLSchema-instance";

pub(super) const OWNER: &str = "zephyrfs";

/// A sequence of elements. Each method appends to it. Values are escaped, but the names of elements are not.
#[derive(Default)]
pub(super) struct Xml(String);

impl Xml {
    /// Returns text as the whole content of an element.
    pub(super) fn content(text: &str) -> Self {
        Self(escape(text.to_owned()))
    }

    /// Appends one element of this name for each text.
    pub(super) fn texts(self, name: &str, values: &[String]) -> Self {
        values.iter().fold(self, |xml, value| xml.text(name, value))
    }

    /// Appends the grant of a permission. Clients tell the kinds of grantees by an attribute.
    pub(super) fn grant(self, kind: &str, grantee: Self, permission: &str) -> Self {
        let Self(grantee) = grantee;
        let grantee =
            format!(r#"<Grantee xmlns:xsi="{SCHEMA_NAMESPACE}" xsi:type="{kind}">{grantee}</Grantee>"#);
        self.group("Grant", Self(grantee).text("Permission", permission))
    }

    /// Returns the fields of the one user that owns everything. Files have no owners, but some clients need one.
    pub(super) fn user() -> Self {
        Self::default().text("ID", OWNER).text("DisplayName", OWNER)
    }

    /// Appends an element that contains other elements.
    pub(super) fn group(self, name: &str, children: Self) -> Self {
        let Self(markup) = children;
        self.element(name, &markup)
    }

    /// Appends one element of this name for each item.
    pub(super) fn groups(mut self, name: &str, items: impl IntoIterator<Item = Self>) -> Self {
        for children in items {
            self = self.group(name, children);
        }
        self
    }

    pub(super) fn text(self, name: &str, value: impl Display) -> Self {
        self.element(name, &escape(value.to_string()))
    }

    pub(super) fn optional(self, name: &str, value: Option<impl Display>) -> Self {
        match value {
            Some(value) => self.text(name, value),
            None => self,
        }
    }

    /// Appends a Unix time, in the form `2030-01-31T12:00:00.000Z`.
    pub(super) fn time(self, name: &str, seconds: i64) -> Self {
        self.time_in_millis(name, seconds.saturating_mul(1_000))
    }

    pub(super) fn time_in_millis(self, name: &str, millis: i64) -> Self {
        self.text(name, time_text(millis))
    }

    /// Appends the ETag, and the checksum if there is one.
    pub(super) fn digests(self, digests: &Digests) -> Self {
        let xml = self.text("ETag", digests.quoted());
        let Some(checksum) = &digests.checksum else {
            return xml;
        };
        let name = format!("Checksum{}", checksum.algorithm.name());
        xml.text(&name, &checksum.value)
    }

    pub(super) fn owner(self, name: &str) -> Self {
        self.group(name, Self::user())
    }

    pub(super) fn into_document(self, root: &str) -> String {
        let Self(markup) = self;
        // As in S3, errors have no namespace.
        if root == "Error" {
            format!("{DECLARATION}\n<{root}>{markup}</{root}>")
        } else {
            format!("{DECLARATION}\n<{root} xmlns=\"{NAMESPACE}\">{markup}</{root}>")
        }
    }

    fn element(mut self, name: &str, markup: &str) -> Self {
        self.0.extend(["<", name, ">", markup, "</", name, ">"]);
        self
    }
}

/// Formats a time in Unix milliseconds.
pub(super) fn time_text(millis: i64) -> String {
    UtcTime::from_millis(millis).rfc3339_millis()
}

/// Escapes markup and control characters. A parser would otherwise turn a carriage return in a key into a line feed.
fn escape(text: String) -> String {
    let without_markup = quick_xml::escape::escape(text);
    if !without_markup.contains(char::is_control) {
        return without_markup.into_owned();
    }
    let mut escaped = String::new();
    for character in without_markup.chars() {
        if character.is_control() {
            escaped.push_str(&format!("&#{};", u32::from(character)));
        } else {
            escaped.push(character);
        }
    }
    escaped
}

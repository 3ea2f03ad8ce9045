//! Marks the reads that a gateway makes for visitors: readers of public files and holders of links.

use reqwest::header::HeaderMap;

/// Header with a [`Visit`].
pub(super) const VISITOR: &str = "visitor";

/// The stage of a visitor's download. Nodes keep some traffic for those that have begun, so that they can finish.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Visit {
    /// No node has sent anything yet.
    New,
    /// The visitor has got a part of the content.
    Continued,
}

impl Visit {
    pub(super) const fn as_str(self) -> &'static str {
        match self {
            Self::New => "new",
            Self::Continued => "continued",
        }
    }

    /// Returns `None` unless a request says that it is for a visitor.
    pub fn of(headers: &HeaderMap) -> Option<Self> {
        if headers.get(VISITOR)? == Self::Continued.as_str() {
            Some(Self::Continued)
        } else {
            Some(Self::New)
        }
    }
}

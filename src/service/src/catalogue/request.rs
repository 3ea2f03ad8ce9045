//! Requests for lists of files, with unchecked values.

use crate::base::PageQuery;

/// Requested page of the list of files.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FileListQuery {
    /// Start of the ids; empty for all files.
    pub prefix: String,
    /// Page.
    pub page: PageQuery,
    /// Include folders and links.
    pub all_kinds: bool,
    /// Include the versions that have ended with a change of attributes.
    pub with_updates: bool,
}

//! Requests for pages of lists.

/// Requested page of a list.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PageQuery {
    /// Page size; 0 means 100, and the maximum is 1,000.
    pub limit: i64,
    /// Token from the previous page; empty for the first page.
    pub token: String,
}

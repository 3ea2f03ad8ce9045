//! Requests to watch changes.

/// Selects the changes to watch.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct WatchQuery {
    /// Start after this index; `None` starts with the next change.
    pub after: Option<u64>,
    /// Kinds of changes: `node`, `file`, `chunk`, `task`, `cluster`; empty means all.
    pub kinds: Vec<String>,
    /// Ids that a change must refer to; empty means all.
    pub ids: Vec<String>,
}

//! Stored folders and their history: lists, copies, moves, deletions and restores. They transfer no content.

pub(crate) mod batches;
pub(crate) mod copy;
mod dry_run;
pub(crate) mod folders;
pub(crate) mod history;
pub(crate) mod key_usage;
pub(crate) mod listing;
pub(crate) mod restore;
pub(crate) mod rules;

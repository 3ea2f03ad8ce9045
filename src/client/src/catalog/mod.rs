//! Stored folders and their history: lists, copies, moves, deletions and restores. They transfer content only
//! if it needs the key of another top-level folder.

pub(crate) mod batches;
pub(crate) mod copy;
pub(crate) mod dry_run;
pub(crate) mod folders;
pub(crate) mod history;
mod key_handover;
pub(crate) mod key_usage;
pub(crate) mod listing;
mod reencryption;
pub(crate) mod restore;
pub(crate) mod rules;

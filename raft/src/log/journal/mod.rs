//! The log in a journal.
//!
//! Entries are records with their index as key. All else is in records without a key: each changes the [`Header`], which is
//! also the base record of each segment. Truncated and purged entries stay in the files, so reads are limited to the entries
//! between the purge position and the last one.

mod entries;
mod header;
mod load;
mod writer;

pub(super) use entries::StoredEntries;
pub(super) use header::Header;
pub(super) use load::{load, read_header};
pub(super) use writer::JournalWriter;

//! The Raft log, vote and identity on disk.
//!
//! Appending does not wait for the disk: entries are readable from memory at once. A writer stores everything that gathers during
//! one commit with the next one. Votes, appends, truncations and purges share a queue, in order, because a vote that was stored
//! before earlier entries could lose a commit.
//!
//! The storage is a [journal].

mod database;
mod identity;
mod journal;
mod new;
mod open;
mod pairing;
mod reached;
mod reader;
mod record;
mod recovery;
mod replacement;
mod shared;
mod stopped;
mod store;
mod tail;
mod volume;
mod write;
mod writer;

#[cfg(test)]
pub(crate) use database::move_to_database;
pub(crate) use identity::{Identity, mint_cluster_id};
pub(crate) use new::NewLog;
pub(crate) use pairing::check_same_replica;
pub(crate) use reached::{forget_reached, older_log, reached, record_reached};
pub(crate) use record::{
    decode_entry, encode_entry, log_id_from_record, log_id_to_record, membership_from_record,
    membership_to_record,
};
pub use recovery::Recovered;
pub(crate) use recovery::recover;
pub(crate) use replacement::{delete_replaced_data, has_replaced_data, replace_data, replace_state};
pub(crate) use stopped::StoppedLog;
pub(crate) use store::LogStore;

use openraft::type_config::alias::{EntryOf, LogIdOf, VoteOf};

use crate::types::RaftTypes;

pub(crate) type Entry<R> = EntryOf<RaftTypes<R>>;
type LogId<R> = LogIdOf<RaftTypes<R>>;
type Vote<R> = VoteOf<RaftTypes<R>>;

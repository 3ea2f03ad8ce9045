//! One module for each table: `read` converts a row, and the other functions add writes to a statement.

pub(crate) mod chunks;
pub(crate) mod clock;
pub(crate) mod cluster;
pub(crate) mod events;
pub(crate) mod files;
pub(crate) mod heartbeats;
pub(crate) mod nodes;
pub(crate) mod policies;
pub(crate) mod releases;
pub(crate) mod requests;
pub(crate) mod sharers;
pub(crate) mod tasks;
pub(crate) mod tokens;
pub(crate) mod usage;

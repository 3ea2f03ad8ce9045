//! Storage of the applied rows in the tables of the embedded engine.
//!
//! The layout minimizes the cost of registering a file (see `DESIGN.md`). The chunks of a file are stored in *segments*
//! under an ascending handle, with their replicas inline. A file of eight chunks takes ten small rows; nine of them are
//! short or appended. Nodes and their last heartbeats are also kept in memory.

mod change_log;
mod chunks;
mod dump;
mod files;
mod header;
mod load;
mod node_index;
mod pages;
mod registry;
mod segment;
mod sharers;
mod store;
mod tasks;
mod usages;

pub(crate) use change_log::KeysAfter;
pub(crate) use chunks::LoadedSegments;
pub(crate) use header::{Header, LogIdRecord, MembershipRecord};
pub(crate) use store::State;

use std::sync::Arc;

use serde::Serialize;
use serde::de::DeserializeOwned;
use zephyrfs_core::encoding::{self, Mark};
use zephyrfs_core::row::RequestRow;
use zephyrfs_core::units::Timestamp;

use crate::disk::{DatabaseKind, Disk, open_database_read_only};
use crate::error::StoreError;
use crate::kv::{Base, Table};

/// Returns how later versions of a table's values are marked.
const fn mark(table: Table) -> Mark {
    match table {
        // They begin with a digest or a random id.
        Table::Requests | Table::Tasks | Table::Tokens => Mark::Block,
        _ => Mark::Byte,
    }
}

fn encode(table: Table, value: &impl Serialize) -> Result<Vec<u8>, StoreError> {
    encoding::encode_marked(value, mark(table)).map_err(|error| StoreError::corrupt(table.name(), error))
}

fn decode<T: DeserializeOwned>(table: Table, bytes: &[u8]) -> Result<T, StoreError> {
    encoding::decode_marked(bytes, mark(table)).map_err(|error| StoreError::corrupt(table.name(), error))
}

fn decode_expiry(request: &[u8]) -> Result<Timestamp, StoreError> {
    let table = Table::Requests;
    RequestRow::decode_expiry(request, mark(table)).map_err(|error| StoreError::corrupt(table.name(), error))
}

/// Reads a key that is a UTF-8 string.
fn text_key(table: Table, key: &[u8]) -> Result<&str, StoreError> {
    std::str::from_utf8(key).map_err(|error| StoreError::corrupt(table.name(), error))
}

const HEADER_CACHE_BYTES: usize = 8 << 20;

/// Reads the header of a state without changing anything. Returns the default header if there is no state.
///
/// # Errors
/// The reason why it cannot be read.
pub(crate) fn read_header(disk: &dyn Disk) -> Result<Header, StoreError> {
    let Some(state) = open_database_read_only(disk, DatabaseKind::State, HEADER_CACHE_BYTES)? else {
        return Ok(Header::default());
    };
    // If the initialization was interrupted, there are no tables. This creates them in memory only.
    Base::create(&state)?;
    State::read_header(&Arc::new(Base::last(&state)?), &disk.name(DatabaseKind::State))
}

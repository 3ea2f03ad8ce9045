//! The stored forms of rows whose types have changed since their release. Only the encoding and the engines use them.
//!
//! A value is always encoded in the oldest version that can represent it, and these forms can represent all values. So rows
//! are never migrated, and replicas of two releases have equal bytes. Each conversion must therefore reproduce the bytes exactly.

mod named;
mod node;

pub use named::{NewRow, StoredKind, StoredNamedRow};
pub use node::{StoredDisk, StoredNode};

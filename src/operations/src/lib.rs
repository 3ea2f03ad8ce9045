//! The table of the coordinator's operations. The REST router, the authorization of both APIs, the typed client and the OpenAPI
//! description all come from it.
//!
//! Each row becomes a type with the name of the operation, such as [`AddUser`]. `rows.rs` explains the form of a row.
//!
//! Internal: any release may change this crate.

#[macro_use]
mod rows;

#[cfg(feature = "openapi")]
pub mod description;
mod operation;
mod route;
mod table;

pub use operation::{Flag, Operation};
pub use route::{Method, PREFIX, RestOperation, Retry, Route, Serve};
pub use table::*;

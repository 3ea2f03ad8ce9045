//! PostgreSQL engine of the coordinator: stateless instances that share one database. See `DESIGN.md`.
//!
//! Internal: any release may change this crate.

mod alterations;
mod columns;
mod connect;
mod dump;
mod engine;
mod error;
mod exchange;
mod load;
mod options;
mod row_versions;
mod schema;
mod session;
mod statement;
mod statement_timer;
mod tables;
mod url;
mod write;

pub use engine::{PostgresEngine, StartError};
pub use exchange::{Access, ExchangeError, Export, Import, PreviousValue};
pub use options::{NoopObserver, Observer, Options, PasswordFile};
pub use url::{UrlError, place};

#[cfg(test)]
mod tests;

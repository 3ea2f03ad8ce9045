//! Logging to stderr: one line per event, as a JSON object with camelCase keys or as text.
//!
//! `init` starts logging once. Other modules use the macros of `tracing` with field names in snake_case. `layer`
//! combines an event and its spans into a `line`, which `json` or `text` formats.

mod escape;
mod field_name;
mod fields;
mod filter;
mod init;
mod json;
mod layer;
mod line;
mod settings;
mod text;

#[cfg(test)]
mod tests;

pub use init::{LoggingError, init};
pub use settings::{Log, LogFormat, LogLevel};
pub use zephyrfs_runtime::json_field::json;

//! What the servers of ZephyrFS have in common: an HTTP server that slow clients cannot exhaust, one format of logs, messages to
//! systemd, and the generation of shell completions and man pages.
//!
//! Internal: any release may change this crate.

pub mod help_files;
pub mod http;
mod listen;
pub mod logging;
mod service_manager;

pub use listen::listen;
pub use service_manager::report_started;
pub use zephyrfs_runtime::{Throttle, panics};

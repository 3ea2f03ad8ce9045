//! What the servers of ZephyrFS have in common: the start of a [program], signals, background tasks, certificate reloading, an
//! HTTP server that slow clients cannot exhaust, the check of [parameters], one format of logs, services of [systemd], and the generation of shell completions
//! and man pages.
//!
//! Internal: any release may change this crate.

mod certificates;
pub mod help_files;
pub mod http;
mod listen;
pub mod logging;
pub mod page;
pub mod parameters;
pub mod program;
mod service_manager;
mod signals;
pub mod systemd;
mod tasks;

pub use certificates::CertificateReloader;
pub use listen::{Listener, listen};
pub use service_manager::report_started;
pub use signals::{CommandSignals, DeferredStop, SignalThread, StopSignal, StopSignals};
pub use tasks::Tasks;
pub use zephyrfs_runtime::{Throttle, panics};

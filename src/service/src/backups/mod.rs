//! Backups in a directory or in an S3 bucket. The server writes them, the command line lists and restores them without a
//! running coordinator.
//!
//! A backup is a dump `NAME.dump` (see [`crate::dump_file`]) and its description `NAME.json`. The description is written
//! last, after the dump was read back completely. So a dump without one is not verified.

mod bucket;
mod checksum;
mod connector;
mod description;
mod error;
mod leftovers;
mod location;
mod metrics;
mod retention;
mod store;
mod transfer;

pub use description::Description;
pub use error::BackupError;
pub use location::Location;
pub use metrics::BackupMetrics;
pub use retention::{is_due, surplus};
pub use store::{BackupStore, StoredBackup, WrittenBackup};

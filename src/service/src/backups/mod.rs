//! Backups in a directory or in an S3 bucket. The server writes them, the command line lists and restores them without a
//! running coordinator.
//!
//! A backup is a dump `NAME.dump` (see [`crate::dump_file`]) and its description `NAME.json`. The description is written
//! last, after the dump was read back completely. So a dump without one is not verified.
//!
//! Storage nodes keep backups too: `sealed`, `chain` and `labels` are their format, `on_nodes` hands them out, and `collector` gets them back.
//! `rehearsal` lets a collector reach the nodes of a running cluster.

mod bucket;
pub mod chain;
mod checksum;
mod collector;
mod completeness;
mod connector;
mod description;
pub mod dump_file;
mod error;
pub mod labels;
mod leftovers;
mod location;
mod metrics;
mod on_nodes;
mod rehearsal;
mod retention;
mod schedule;
pub mod sealed;
mod store;
mod transfer;
mod upgrade;
mod writing;

use std::path::PathBuf;
use std::sync::Arc;

use tokio::sync::Semaphore;

use crate::base::Base;
use crate::repair::Repairer;

pub use collector::{CallingNode, Collector};
pub use completeness::Completeness;
pub use description::Description;
pub use error::BackupError;
pub use location::Location;
pub use metrics::BackupMetrics;
pub use on_nodes::{ChangesStream, NodeBackupSettings, NodeBackups, Superseded};
pub use rehearsal::Rehearsal;
pub use retention::{is_due, surplus};
pub use schedule::{ScheduleSettings, ScheduledBackups};
pub use store::{BackupStore, StoredBackup, WrittenBackup};
pub use upgrade::UpgradeBackup;

/// Where and how backups are written.
#[derive(Debug, Clone)]
pub struct BackupSettings {
    /// Directory or bucket.
    pub location: Location,
    /// Directory of the embedded database. Scheduled backups on the same disk leave room for it.
    pub database_directory: Option<PathBuf>,
    /// Name of this replica.
    pub replica: String,
    /// Names of the place where this replica runs. Backups from elsewhere may be those of the cluster that this one was copied from.
    pub origins: Vec<String>,
    /// The group may read the backups in a directory.
    pub is_group_readable: bool,
    /// Backups on storage nodes; `None` if they are off.
    pub on_nodes: Option<NodeBackupSettings>,
}

impl From<Location> for BackupSettings {
    fn from(location: Location) -> Self {
        Self {
            location,
            database_directory: None,
            replica: String::new(),
            origins: vec![String::new()],
            is_group_readable: false,
            on_nodes: None,
        }
    }
}

/// Writes the backups of a running replica.
pub struct Backups {
    base: Arc<Base>,
    repair: Arc<Repairer>,
    settings: BackupSettings,
    /// Allows one backup at a time.
    permit: Arc<Semaphore>,
}

impl Backups {
    pub(crate) fn new(base: &Arc<Base>, repair: &Arc<Repairer>, settings: BackupSettings) -> Arc<Self> {
        Arc::new(Self {
            base: Arc::clone(base),
            repair: Arc::clone(repair),
            settings,
            permit: Arc::new(Semaphore::new(1)),
        })
    }
}

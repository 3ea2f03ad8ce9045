//! Periodic background jobs of the leader.
//!
//! Jobs only propose commands, which check their own preconditions, so a replica that wrongly considers itself leader
//! does no harm.

mod backups;
mod expiry;
mod housekeeping;
mod repair;
mod runner;
mod scans;
mod upgrade_backup;

pub use backups::ScheduledBackups;
pub use expiry::Expiry;
pub use housekeeping::Housekeeping;
pub use repair::Repair;
pub use runner::{Job, JobError, Jobs};
pub use scans::{PolicyChanges, Releases, RestartedNodes, Retention};
pub use upgrade_backup::UpgradeBackup;

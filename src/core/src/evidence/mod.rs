//! Evidence that nodes have their copies, and that others can read them.
//!
//! Nodes read from each other ([`AuditSchedule`], [`ReadBacks`]), and the leader weighs their reports ([`Witnesses`]).
//! Heartbeats and inventories show whether a disk is lost ([`DiskDoubt`], [`missing_disk`]).

mod audit;
mod copy_count;
mod disk_doubt;
mod missing_disk;
mod read_backs;
mod verification;
mod witnesses;

pub use audit::{
    AuditRound, AuditSchedule, MAX_AUDITS, OutdatedNodes, Pardon, is_waking_time, matches_usage, spares_rest,
};
pub use copy_count::CopyCount;
pub use disk_doubt::{DiskDoubt, DiskNews};
pub use missing_disk::{Listed, missing_disk};
pub use read_backs::ReadBacks;
pub use verification::{address_sharers, choose_verifier, copies_to_verify, holders_to_verify};
pub use witnesses::{BrokenLink, Witnesses};

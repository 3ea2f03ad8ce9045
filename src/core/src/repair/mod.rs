//! Decides how to repair chunks: which copies to make, move or drop.
//!
//! This module only plans. The caller passes in chunks page by page ([`plan`]) and proposes the resulting commands,
//! which check their conditions again.
//!
//! - The delay before repair depends on the copies left ([`assess`]). A reboot causes no copies, and a last copy does
//!   not wait long.
//! - Work has strict priority classes ([`TaskClass`]). Limits apply to each node, to each failure domain and overall
//!   ([`Workload`]), and to the bandwidth ([`BandwidthBudget`]).
//! - Work that is not urgent is throttled to keep client latency low ([`CongestionWindow`]).
//! - Repair stops when many nodes become silent together ([`brake`]).
//! - Copies move from full nodes to emptier ones only while no missing ones are being made ([`Imbalance`]).
//!
//! The leader's other decisions are here too: which chunks the planner sees ([`Backlog`]), which tasks are renewed or end
//! ([`OpenTasks`]), which nodes are audited ([`AuditSchedule`]), which garbage is deleted ([`GarbageCheck`]), when an outage is
//! over ([`ReplacementChecks`]), and when a drain may end ([`DrainCheck`]).

mod assess;
mod audit;
mod backlog;
mod brake;
mod budget;
mod chunk_counts;
mod class;
mod condition;
mod copy_count;
mod disk_doubt;
mod drain;
mod drain_obstacle;
mod forecast;
mod garbage;
mod health_counts;
mod layout;
mod memory;
mod missing_disk;
mod node_liveness;
mod open_tasks;
mod outage;
mod outage_sweep;
mod pace;
mod plan;
mod read_backs;
mod rebalance;
mod replacement;
mod sieve;
mod standing;
mod successors;
#[cfg(test)]
mod tests;
mod verification;
mod witnesses;
mod workload;

pub(crate) use assess::drains_verifiable_copy;
pub use assess::{ChunkHealth, RepairPolicy, assess};
pub use audit::{AuditRound, AuditSchedule, MAX_AUDITS, OutdatedNodes, Pardon, matches_usage};
pub use backlog::{
    Backlog, BacklogSettings, NodeScan, Pass, PassReason, Queue, ROUND_TIME, RoundStart, ScanReason,
    WorkSource,
};
pub use brake::{Brake, BrakePolicy, brake};
pub use budget::{BandwidthBudget, CopyRates};
pub use chunk_counts::{ChunkCounts, ChunkSummary, PendingWork};
pub use class::TaskClass;
pub use condition::Condition;
pub use copy_count::CopyCount;
pub use disk_doubt::{DiskDoubt, DiskNews};
pub use drain::{
    DrainProgress, HiddenCopies, Hold, Shortfall, check_room, hidden_copies, hold, is_missing_copy, progress,
};
pub use drain_obstacle::{ChunkClaim, DrainCheck, Obstacle, repair_obstacle};
pub use forecast::Forecast;
pub use garbage::{DueCopies, GarbageCheck, is_kept_copy};
pub use health_counts::HealthCounts;
pub use layout::{CodingObstacle, CodingRules, Layout, can_take_shards};
pub use memory::RepairMemory;
pub use missing_disk::{Listed, is_listed_loss, missing_disk};
pub use node_liveness::NodeLiveness;
pub use open_tasks::{OpenTasks, SlowNodes, TaskAction, could_fetch};
pub use outage::{Outage, UNLISTED_SINCE_RESTORE, blind_spot, explains_report};
pub use pace::CongestionWindow;
pub use plan::{Finding, RepairPlan, RepairRound, awaits_upload, has_lost_disk, plan};
pub use read_backs::ReadBacks;
pub use rebalance::Imbalance;
pub use replacement::{PageVerdict, ReplacementCheck, ReplacementChecks};
pub use sieve::Sieve;
pub use standing::{Access, Reason, Standing, readable_on, strength_by};
pub use successors::{Successors, earlier_ids};
pub use verification::{
    address_sharers, addresses_to_test, choose_verifier, copies_to_verify, holders_to_verify,
};
pub use witnesses::{BrokenLink, Witnesses};
pub use workload::{TaskLimits, Workload};

use crate::id::NodeId;
use crate::row::NodeRow;
use outage_sweep::OutageSweep;

/// Access to the rows of storage nodes.
pub trait NodeLookup {
    /// Returns the row of a node, if it is known.
    fn node(&self, id: &NodeId) -> Option<&NodeRow>;

    /// Returns true if the heartbeats of a node are overdue. It may be lost, so nothing is copied from or to it for
    /// now.
    fn is_late(&self, id: &NodeId) -> bool;

    /// Returns the registered nodes that can verify copies, also silent ones. Without any, reports of nodes are trusted.
    fn verifiers(&self) -> &[NodeId] {
        &[]
    }

    /// Returns running nodes that keep failing to read from this one.
    fn failed_readers(&self, _id: &NodeId) -> &[NodeId] {
        &[]
    }

    /// Returns true if clients outside the node's site are not known to reach it.
    fn is_local(&self, _id: &NodeId) -> bool {
        false
    }
}

impl NodeLookup for crate::View {
    fn node(&self, id: &NodeId) -> Option<&NodeRow> {
        self.nodes.get(id).map(AsRef::as_ref)
    }

    fn is_late(&self, _: &NodeId) -> bool {
        false
    }
}

impl NodeLookup for std::collections::BTreeMap<NodeId, NodeRow> {
    fn node(&self, id: &NodeId) -> Option<&NodeRow> {
        self.get(id)
    }

    fn is_late(&self, _: &NodeId) -> bool {
        false
    }
}

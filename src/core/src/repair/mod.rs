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
//! - Few chunks are converted at a time ([`Conversions`]), and within a share of each node's monthly traffic ([`Progress`]).
//! - Repair stops when many nodes become silent together ([`brake`]).
//! - Copies move from full nodes to emptier ones only while no missing ones are being made ([`Imbalance`]).
//!
//! The planner's input and upkeep are here too: which chunks it sees ([`Backlog`]), which tasks are renewed or end
//! ([`OpenTasks`]), which garbage is deleted ([`GarbageCheck`]), and when an outage is over ([`ReplacementChecks`]).

mod assess;
mod background;
mod backlog;
mod backup_mark;
mod brake;
mod budget;
mod chunk_counts;
mod class;
mod coding_rules;
mod conversions;
mod forecast;
mod garbage;
mod health_counts;
mod memory;
mod open_tasks;
mod pace;
mod plan;
mod rebalance;
mod replacement;
mod unconfirmed;
mod workload;

pub use assess::{ChunkHealth, RepairPolicy, assess};
pub use background::{Progress, TrafficForecast, progress_of};
pub use backlog::{
    Backlog, BacklogSettings, NodeScan, Pass, PassReason, Queue, ROUND_TIME, RoundStart, ScanReason,
    WorkSource,
};
pub use backup_mark::{BackupPlaces, ScheduledPlace};
pub use brake::{Brake, BrakePolicy, brake};
pub use budget::{BandwidthBudget, CopyRates};
pub use chunk_counts::{ChunkCounts, ChunkSummary, PendingWork};
pub use class::TaskClass;
pub use coding_rules::{CodingObstacle, CodingRules, can_take_shards};
pub use conversions::Conversions;
pub use forecast::Forecast;
pub use garbage::{DueCopies, GarbageCheck, is_kept_copy};
pub use health_counts::HealthCounts;
pub use memory::RepairMemory;
pub use open_tasks::{OpenTasks, SlowNodes, TaskAction, could_fetch};
pub use pace::CongestionWindow;
pub use plan::{
    DrainRehearsal, Finding, LackOfRoom, RepairPlan, RepairRound, awaits_upload, has_lost_disk, plan,
};
pub use rebalance::Imbalance;
pub use replacement::{PageVerdict, ReplacementCheck, ReplacementChecks};
pub use workload::{TaskLimits, Workload};

//! Everything that the health of the data depends on.

use std::collections::BTreeSet;

use super::{BackupFacts, HistoryFacts, KeyFacts, Month, WatchFacts};
use crate::NodeMap;
use crate::directory::Directory;
use crate::engine::FullDisks;
use crate::id::NodeId;
use crate::placement::PlacementPolicy;
use crate::repair::ChunkCounts;
use crate::row::ClusterRow;
use crate::units::{Millis, Timestamp};

/// Older counts may miss a failure: repair is stuck, or is still reading the chunks of a failed node.
const MAX_COUNT_AGE: Millis = Millis::from_seconds(30);

/// Input of [`diagnose`](super::diagnose).
#[derive(Debug, Clone)]
pub struct Facts<'a> {
    /// Current time. The node map has its own, earlier one.
    pub now: Timestamp,
    /// Its position in the month.
    pub month: Month,
    /// That time is far ahead of this replica's clock.
    pub is_ahead_of_clock: bool,
    /// Settings in effect.
    pub settings: HealthSettings,
    /// All storage nodes.
    pub nodes: &'a NodeMap,
    /// State of the cluster; `None` before the first leader has stored it.
    pub cluster: Option<&'a ClusterRow>,
    /// The state was restored, and the rows of the nodes do not show that yet.
    pub is_restoring: bool,
    /// The leader's counts; `None` before its first pass has ended, or if this replica has not received them.
    pub counts: Option<Counts<'a>>,
    /// Different numbers of copies that policies ask for.
    pub policy_copies: &'a BTreeSet<u32>,
    /// Number of unknown chunks that are kept until an operator decides.
    pub unknown_chunks: u64,
    /// Replicas whose disks are nearly full.
    pub full_disks: &'a FullDisks,
    /// The state of backups.
    pub backups: BackupFacts,
    /// The nodes that get changes from this replica, each with the time up to which it has all. Their rows lag behind that.
    pub backups_complete_until: &'a [(NodeId, Timestamp)],
    /// The room that versions take.
    pub history: &'a HistoryFacts,
    /// The plain content in a cluster that encrypts.
    pub plain: super::PlainFacts,
    /// Findings of the leader's watches.
    pub watched: &'a WatchFacts,
    /// The keys that the cluster keeps.
    pub keys: &'a KeyFacts,
    /// The replicas that nodes should know.
    pub directory: &'a Directory,
    /// Nodes that called during a recovery, but were not in its backup.
    pub later_nodes: &'a [NodeId],
    /// Reason why an external database takes no writes.
    pub database_problem: Option<&'a str>,
    /// Descriptions of the tokens and policies whose prefix was written without a star, but covers a neighbour.
    pub wide_prefixes: &'a [String],
    /// The replicas have different rows, and no majority agrees.
    pub replicas_differ: bool,
    /// Descriptions of the certificates that this replica has found to expire soon.
    pub expiring_certificates: &'a [String],
}

/// The leader's counts of all chunks.
#[derive(Debug, Clone, Copy)]
pub struct Counts<'a> {
    /// The counts.
    pub chunks: &'a ChunkCounts,
    /// Last time at which they included all changes.
    pub complete_at: Timestamp,
}

/// The settings that health depends on.
#[derive(Debug, Clone, Copy)]
pub struct HealthSettings {
    /// Desired number of copies, unless a policy says otherwise.
    pub replication_factor: u32,
    /// Rules for the placement of new chunks.
    pub placement: PlacementPolicy,
    /// Time in which a running node gets two heartbeats recorded.
    pub two_heartbeats: Millis,
    /// Silence after which a node is inactive.
    pub node_inactive_after: Millis,
    /// Longest time for which repair waits for an inactive node.
    pub repair_delay: Millis,
    /// The cluster uses TLS or credentials, so its nodes are expected to check tickets.
    pub is_secure: bool,
}

impl Facts<'_> {
    pub(super) fn has_current_counts(&self) -> bool {
        self.counts
            .is_some_and(|counts| self.now.since(counts.complete_at) <= MAX_COUNT_AGE)
    }
}

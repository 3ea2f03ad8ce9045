//! Conditions of the stored data and the storage nodes that need an operator.

use serde::{Deserialize, Serialize};

use super::{MassChange, Space, Unconfirmed};
use crate::directory::NodeBehind;
use crate::evidence::BrokenLink;
use crate::id::NodeId;
use crate::row::Mirror;
use crate::units::ByteSize;

/// Urgency of a problem, the highest first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Severity {
    /// Data cannot be read, or is not being repaired.
    Critical,
    /// An operator should act.
    Warning,
    /// Usually ends without an operator.
    Notice,
}

impl Severity {
    /// Returns the name in the APIs and metrics.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Critical => "critical",
            Self::Warning => "warning",
            Self::Notice => "notice",
        }
    }
}

macro_rules! problem_kinds {
    ($($kind:ident, $name:literal, $severity:ident;)*) => {
        /// Kind of a problem, the most urgent first.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub enum ProblemKind {
            $(#[doc = concat!("`", $name, "`")] $kind,)*
        }

        impl ProblemKind {
            /// All kinds.
            pub const ALL: &[Self] = &[$(Self::$kind),*];

            /// Returns the name in the APIs and metrics.
            pub const fn as_str(self) -> &'static str {
                match self { $(Self::$kind => $name,)* }
            }

            /// Returns the urgency.
            pub const fn severity(self) -> Severity {
                match self { $(Self::$kind => Severity::$severity,)* }
            }
        }
    };
}

problem_kinds! {
    FilesLost, "files_lost", Critical;
    FilesUnavailable, "files_unavailable", Critical;
    KeysLocked, "keys_locked", Critical;
    DatabaseRefusesWrites, "database_refuses_writes", Critical;
    RepairStopped, "repair_stopped", Critical;
    ReplicasDiffer, "replicas_differ", Critical;
    ReplicaDiskFull, "replica_disk_full", Warning;
    HealthUnknown, "health_unknown", Warning;
    VersionsLost, "versions_lost", Warning;
    VersionsUnavailable, "versions_unavailable", Warning;
    RepairLacksRoom, "repair_lacks_room", Warning;
    UnderReplicated, "under_replicated", Warning;
    PoorlySpread, "poorly_spread", Warning;
    RepairPaused, "repair_paused", Warning;
    NodesTooOld, "nodes_too_old", Warning;
    NodesWithoutTickets, "nodes_without_tickets", Warning;
    NodesDead, "nodes_dead", Warning;
    NodesUnreachable, "nodes_unreachable", Warning;
    NodesLocal, "nodes_local", Warning;
    NodesOnLoopback, "nodes_on_loopback", Warning;
    LinksBroken, "links_broken", Warning;
    SharedAddress, "shared_address", Warning;
    SharedId, "shared_id", Warning;
    DiskFault, "disk_fault", Warning;
    DiskLost, "disk_lost", Warning;
    ForeignNodes, "foreign_nodes", Warning;
    StateRestored, "state_restored", Warning;
    NodesNotInBackup, "nodes_not_in_backup", Warning;
    NewerBackup, "newer_backup", Warning;
    DeletionsOnHold, "deletions_on_hold", Warning;
    UnknownChunks, "unknown_chunks", Warning;
    NodesFull, "nodes_full", Warning;
    UploadsFail, "uploads_fail", Warning;
    SpaceLow, "space_low", Warning;
    UploadsFailDuringSleep, "uploads_fail_during_sleep", Warning;
    TrafficRunsOut, "traffic_runs_out", Warning;
    SpaceRunsOut, "space_runs_out", Warning;
    MirrorsMissed, "mirrors_missed", Warning;
    HistoryTakesSpace, "history_takes_space", Warning;
    HistoryBudgetFull, "history_budget_full", Warning;
    SharedHistoryFull, "shared_history_full", Warning;
    PlainContent, "plain_content", Warning;
    DrainsBlocked, "drains_blocked", Warning;
    CertificatesExpire, "certificates_expire", Warning;
    WidePrefixes, "wide_prefixes", Warning;
    NodeCaDiffers, "node_ca_differs", Warning;
    NodesBehind, "nodes_behind", Warning;
    RecoveryKeysDiffer, "recovery_keys_differ", Warning;
    ChangesOnlyHere, "changes_only_here", Warning;
    BackupsFailing, "backups_failing", Warning;
    SpaceHeldForBackup, "space_held_for_backup", Warning;
    NoSurvivingBackup, "no_surviving_backup", Warning;
    KitUnconfirmed, "kit_unconfirmed", Warning;
    NoUpgradeBackup, "no_upgrade_backup", Warning;
    NoRecoveryKey, "no_recovery_key", Warning;
    EncryptionWaits, "encryption_waits", Warning;
    ReceiversFailing, "receivers_failing", Warning;
    MassChange, "mass_change", Notice;
    TooFewNodes, "too_few_nodes", Notice;
    AllNodesSleep, "all_nodes_sleep", Notice;
    NodesAsleep, "nodes_asleep", Notice;
    NodesOutOfTraffic, "nodes_out_of_traffic", Notice;
    NodesInReserve, "nodes_in_reserve", Notice;
    NodesKeepReturning, "nodes_keep_returning", Notice;
    FilesDegraded, "files_degraded", Notice;
    FilesUnconfirmed, "files_unconfirmed", Notice;
    NodesInDoubt, "nodes_in_doubt", Notice;
    PlainContentPermitted, "plain_content_permitted", Notice;
    TimeAhead, "time_ahead", Notice;
    ConversionsAwaitTraffic, "conversions_await_traffic", Notice;
    ConversionsAwaitSleepers, "conversions_await_sleepers", Notice;
}

impl ProblemKind {
    /// Returns true if the storage nodes are full, or nearly so.
    pub const fn is_lack_of_space(self) -> bool {
        matches!(self, Self::NodesFull | Self::SpaceLow)
    }
}

/// A condition that needs an operator.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Problem {
    /// Kind; a list has at most one problem of each.
    pub kind: ProblemKind,
    /// Number of affected chunks or nodes; 1 if there is nothing to count.
    pub count: u64,
    /// The affected things, or the cause.
    pub details: Details,
}

impl Problem {
    /// Removes the names of files, folders and their users, for a caller that may read none.
    pub fn hide_names(&mut self) {
        match self.details {
            Details::Folders(_) | Details::Prefixes(_) | Details::Mirrors(_) | Details::MassChanges(_) => {
                self.details = Details::None
            }
            Details::None
            | Details::Chunks { .. }
            | Details::Plain(_)
            | Details::Nodes(_)
            | Details::Behind(_)
            | Details::NewerBackup { .. }
            | Details::Unconfirmed(_)
            | Details::Replicas(_)
            | Details::Keys(_)
            | Details::Locked { .. }
            | Details::DaysLeft(_)
            | Details::Links(_)
            | Details::Certificates(_)
            | Details::Database(_)
            | Details::Space { .. }
            | Details::NoSpace(_)
            | Details::NoWorkingDisk(_)
            | Details::Receivers(_) => {}
        }
    }

    /// Creates a problem with nothing to count.
    pub(super) const fn single(kind: ProblemKind, details: Details) -> Self {
        Self {
            kind,
            count: 1,
            details,
        }
    }

    pub(super) const fn of_chunks(kind: ProblemKind, chunks: u64) -> Self {
        Self {
            kind,
            count: chunks,
            details: Details::Chunks {
                files: 0,
                versions: 0,
            },
        }
    }
}

/// The things that a problem affects, or its cause.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Details {
    /// The kind says everything.
    None,
    /// The problem counts chunks.
    Chunks {
        /// Lower bound for the number of their files.
        files: u64,
        /// The same for versions, if no current file has the chunks.
        versions: u64,
    },
    /// Folders, each with the size of its history.
    Folders(Vec<(String, ByteSize)>),
    /// Files and versions that are not encrypted.
    Plain(super::PlainContent),
    /// The affected nodes.
    Nodes(Vec<NodeId>),
    /// The nodes that have not learned a change.
    Behind(Vec<NodeBehind>),
    /// The nodes with a newer backup.
    NewerBackup {
        /// The nodes.
        nodes: Vec<NodeId>,
        /// The value for `backup recover --cluster`.
        cluster: u64,
    },
    /// The changes that no node has.
    Unconfirmed(Unconfirmed),
    /// Names of the affected replicas.
    Replicas(Vec<String>),
    /// Names of the replicas, each with the id of its recovery key.
    Keys(Vec<(String, Option<String>)>),
    /// The replicas that cannot open the master secret.
    Locked {
        /// Their names.
        replicas: Vec<String>,
        /// Ids of the recovery keys that would open it.
        recovery_keys: Vec<String>,
    },
    /// Days until the problem ends by itself, or until the space is used up.
    DaysLeft(u64),
    /// Nodes that keep failing to read from others, ordered by witness and cause.
    Links(Vec<BrokenLink>),
    /// The expiring certificates.
    Certificates(Vec<ExpiringCertificate>),
    /// Descriptions of the affected tokens and policies.
    Prefixes(Vec<String>),
    /// The reason why the database takes no writes.
    Database(String),
    /// The space for new files.
    Space {
        /// The space.
        space: Space,
        /// Number of copies that the files want.
        wanted: usize,
    },
    /// The nodes that are too full for new chunks.
    NoSpace(Vec<NodeId>),
    /// The nodes that have no space because their disks have failed.
    NoWorkingDisk(Vec<NodeId>),
    /// The missed mirrors.
    Mirrors(Vec<Mirror>),
    /// The changes, the latest first.
    MassChanges(Vec<MassChange>),
    /// Ids of receivers, each with the reason for its failure.
    Receivers(Vec<(String, String)>),
}

/// A certificate that expires soon, or has expired.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ExpiringCertificate {
    /// One that this replica has found, with its description.
    Described(String),
    /// One that a storage node has reported.
    OfNode {
        /// Id of the node.
        node: NodeId,
        /// The node's own words.
        expiry: String,
    },
}

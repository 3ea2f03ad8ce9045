//! Finds the newest backup that would survive the loss of all replicas.

use super::{Details, Facts, Grade, Problem, ProblemKind};
use crate::changed_rows::ChangeCounts;
use crate::id::NodeId;
use crate::node_backups::{Schedule, holders, surviving_on};
use crate::row::KeptBackup;
use crate::units::{Millis, Timestamp};

/// The facts about backups that are not in the rows of the nodes.
#[derive(Debug, Clone, Copy, Default)]
pub struct BackupFacts {
    /// The last attempt at a scheduled backup failed.
    pub are_failing: bool,
    /// Time of the last scheduled backup, if it is in a bucket or on a network file system.
    pub last_external: Option<Timestamp>,
    /// The schedule of backups on nodes; `None` if they are off.
    pub on_nodes: Option<Schedule>,
    /// The state is in PostgreSQL, which outlasts the replicas.
    pub has_external_database: bool,
    /// Number of unreferenced chunks that wait for a newer backup.
    pub held_chunks: u64,
    /// The operator has declared that another tool copies the backups or the database to another machine.
    pub are_copied_elsewhere: bool,
    /// All storage nodes are on the machine of the only replica.
    pub are_nodes_beside_replica: bool,
    /// The data version does not rise, because the backup before that fails.
    pub block_upgrade: bool,
    /// Time of the last change that a backup needs, if the engine logs them.
    pub changed_at: Option<Timestamp>,
    /// The changes that the only replica has acknowledged, although no node has them.
    pub unconfirmed: Option<Unconfirmed>,
    /// The operator has not shown that they have a copy of the current recovery key or kit.
    pub is_key_unconfirmed: bool,
}

/// Changes that exist only on the machine of the only replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Unconfirmed {
    /// The nodes have everything up to this time; `None` if they have no backup.
    pub after: Option<Timestamp>,
    /// What has changed, if that is known.
    pub counts: ChangeCounts,
}

/// The newest backup that would survive the loss of all replicas.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SurvivingBackup {
    /// Active nodes have reported it.
    OnNodes {
        /// The backup.
        backup: KeptBackup,
        /// Time of this finding.
        now: Timestamp,
        /// It has the last change.
        is_current: bool,
        /// The nodes that have it, or another one of the same round.
        nodes: Vec<NodeId>,
    },
    /// It is in `backup.location`.
    External {
        /// Time of the backup.
        created_at: Timestamp,
        /// Its age.
        age: Millis,
    },
    /// Backups on nodes are on, but no active node has one.
    NotYet,
    /// There is none, but the state is in PostgreSQL.
    LeftToDatabase,
    /// There is none.
    Missing,
}

impl SurvivingBackup {
    /// Returns the time up to which the backup has all changes, if there is one.
    pub const fn complete_until(&self) -> Option<Timestamp> {
        match self {
            Self::OnNodes { backup, .. } => Some(backup.current_at),
            Self::External { created_at, .. } => Some(*created_at),
            Self::NotYet | Self::LeftToDatabase | Self::Missing => None,
        }
    }

    /// Returns the grade.
    pub const fn grade(&self) -> Grade {
        match self {
            Self::OnNodes { .. } | Self::External { .. } => Grade::Good,
            Self::LeftToDatabase => Grade::Unknown,
            Self::NotYet | Self::Missing => Grade::Bad,
        }
    }
}

pub(super) fn surviving(facts: &Facts<'_>) -> SurvivingBackup {
    let key = facts.backups.on_nodes.map(|schedule| schedule.key);
    let with_progress = |id: &NodeId, recorded: KeptBackup| {
        let mut known = facts.backups_complete_until.iter();
        match known.find(|(node, time)| node == id && *time > recorded.current_at) {
            Some((_, time)) => KeptBackup {
                created_at: *time,
                current_at: *time,
                ..recorded
            },
            None => recorded,
        }
    };
    let kept: Vec<_> = facts
        .nodes
        .nodes()
        .filter_map(|node| Some((node.id, with_progress(node.id, surviving_on(node.row)?))))
        .filter(|(_, backup)| Some(backup.key) == key)
        .collect();
    let newest = kept
        .iter()
        .map(|(_, backup)| *backup)
        .max_by_key(|backup| backup.current_at);
    let BackupFacts {
        last_external,
        on_nodes,
        ..
    } = facts.backups;
    if let Some(backup) = newest.filter(|backup| Some(backup.current_at) >= last_external) {
        // Each replica writes its own backups, so those of one round differ in their times.
        let round = on_nodes.map_or(Millis::new(0), |schedule| schedule.interval_for(backup.size));
        let has_last_change =
            |kept: &KeptBackup| facts.backups.changed_at.is_some_and(|at| at <= kept.current_at);
        let is_current = has_last_change(&backup);
        let recent = kept.iter().filter(|(_, other)| {
            if is_current {
                has_last_change(other)
            } else {
                backup.created_at.since(other.current_at) <= round
            }
        });
        return SurvivingBackup::OnNodes {
            backup,
            now: facts.now,
            is_current,
            nodes: recent.map(|(id, _)| (*id).clone()).collect(),
        };
    }
    match last_external {
        Some(created_at) => SurvivingBackup::External {
            created_at,
            age: facts.now.since(created_at),
        },
        None if on_nodes.is_some() => SurvivingBackup::NotYet,
        None if facts.backups.has_external_database => SurvivingBackup::LeftToDatabase,
        None => SurvivingBackup::Missing,
    }
}

pub(super) fn problems(facts: &Facts<'_>, surviving: &SurvivingBackup) -> Vec<Problem> {
    let mut problems = Vec::new();
    let overdue = overdue_holders(facts);
    let are_failing = facts.backups.are_failing || !overdue.is_empty();
    // While backups work, each one frees what has waited for it.
    if facts.backups.held_chunks > 0 && (are_failing || surviving.grade() == Grade::Bad) {
        problems.push(Problem::of_chunks(
            ProblemKind::SpaceHeldForBackup,
            facts.backups.held_chunks,
        ));
    }
    if are_failing {
        problems.push(Problem::single(
            ProblemKind::BackupsFailing,
            Details::Nodes(overdue),
        ));
    }
    if facts.backups.block_upgrade {
        problems.push(Problem::single(ProblemKind::NoUpgradeBackup, Details::None));
    }
    let backups = facts.backups;
    if let Some(unconfirmed) = backups.unconfirmed {
        problems.push(Problem::single(
            ProblemKind::ChangesOnlyHere,
            Details::Unconfirmed(unconfirmed),
        ));
    }
    if backups.is_key_unconfirmed {
        problems.push(Problem::single(ProblemKind::KitUnconfirmed, Details::None));
    }
    let is_on_one_machine =
        backups.are_nodes_beside_replica && backups.last_external.is_none() && !backups.are_copied_elsewhere;
    if (surviving.complete_until().is_none() || is_on_one_machine) && needs_backup(facts) {
        problems.push(Problem::single(ProblemKind::NoSurvivingBackup, Details::None));
    }
    problems
}

fn needs_backup(facts: &Facts<'_>) -> bool {
    let has_content = facts.counts.is_some_and(|counts| counts.chunks.chunks > 0);
    if facts.backups.on_nodes.is_some() {
        return has_content;
    }
    // The nodes of the previous server take no uploads, and its scripts may rely on an empty list of problems.
    let takes_uploads = facts.nodes.nodes().any(|node| node.row.kind().takes_uploads());
    has_content && takes_uploads && !facts.backups.are_copied_elsewhere
}

fn overdue_holders(facts: &Facts<'_>) -> Vec<NodeId> {
    let (Some(schedule), Some(cluster)) = (facts.backups.on_nodes, facts.cluster) else {
        return Vec::new();
    };
    let holders = holders(facts.nodes, Some(cluster));
    schedule.overdue(&holders, facts.nodes, cluster, facts.now)
}

//! Health of the stored files, from the leader's counts of their chunks.

use std::collections::BTreeSet;

use super::{Details, Facts, Grade, Problem, ProblemKind};
use crate::NodeMap;
use crate::copies::{Condition, NodeLookup as _};
use crate::id::NodeId;
use crate::placement::Spread;
use crate::repair::ChunkCounts;

/// Can every file be read?
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CanRead {
    /// Each chunk of each file has a readable copy.
    Yes,
    /// That holds for current files, but not for all versions.
    OnlyCurrentFiles,
    /// Some chunks have none.
    No {
        /// Number of these chunks.
        chunks: u64,
    },
    /// The coordinator cannot tell.
    Unknown(Doubt),
}

impl CanRead {
    pub(super) const fn grade(&self) -> Grade {
        match self {
            Self::Yes => Grade::Good,
            Self::OnlyCurrentFiles => Grade::Limited,
            Self::No { .. } => Grade::Bad,
            Self::Unknown(_) => Grade::Unknown,
        }
    }
}

/// Reason why it is unknown whether every file can be read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Doubt {
    /// Some chunks are only on faulty disks, which may still serve them.
    OnlyOnFaultyDisks,
    /// The counts are missing or old, or may predate a restore.
    NoCurrentCounts,
    /// Some chunks have no confirmed copy, or witnesses conflict.
    NoConfirmedCopy,
    /// These nodes may have failed, and together they may have all copies of a chunk.
    CopiesInDoubt(Vec<NodeId>),
    /// Clients outside their sites are not known to reach these nodes, which together may have all copies of a chunk.
    OnlyLocal(Vec<NodeId>),
}

/// For `node` and each wider level, the number of domains that may fail.
type Tolerance = Vec<(&'static str, u8)>;

/// What may fail without making a file unreadable?
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MayFail {
    /// No file has content.
    Anything,
    /// These numbers of domains, which may be zero.
    Domains {
        /// The numbers, by level.
        tolerance: Tolerance,
        /// All files have the copies and the spread that they should have.
        is_best: bool,
        /// Some chunk has only one copy. Otherwise a tolerance of zero comes from doubts about nodes.
        has_single_copies: bool,
        /// Groups of relays. Files may be unreadable unless one relay of each group runs.
        needed_relays: Vec<Vec<String>>,
    },
    /// It is not known whether the files are readable now.
    Unknown,
    /// Files are unreadable already. The tolerance is zero at each level.
    Nothing(Tolerance),
}

impl MayFail {
    /// Returns the grade.
    pub const fn grade(&self) -> Grade {
        match self {
            Self::Anything | Self::Domains { is_best: true, .. } => Grade::Good,
            Self::Domains { is_best: false, .. } => Grade::Limited,
            Self::Unknown => Grade::Unknown,
            Self::Nothing(_) => Grade::Bad,
        }
    }

    /// Returns the number of domains that may fail, for `node` and each wider level. Empty if that is unknown, or if there is no content.
    pub fn tolerance(&self) -> &[(&'static str, u8)] {
        match self {
            Self::Domains { tolerance, .. } | Self::Nothing(tolerance) => tolerance,
            Self::Anything | Self::Unknown => &[],
        }
    }
}

pub(super) struct FileAnswers {
    pub(super) can_read: CanRead,
    pub(super) may_fail: MayFail,
}

impl FileAnswers {
    const fn unknown(doubt: Doubt) -> Self {
        Self {
            can_read: CanRead::Unknown(doubt),
            may_fail: MayFail::Unknown,
        }
    }

    const fn readable(may_fail: MayFail) -> Self {
        Self {
            can_read: CanRead::Yes,
            may_fail,
        }
    }
}

/// Answers whether all files can be read, and what may fail. The copies on `doubted` nodes are still in the counts.
pub(super) fn assess(facts: &Facts<'_>, doubted: &[NodeId]) -> FileAnswers {
    let topology = &facts.nodes.topology;
    let Some(counts) = facts.counts else {
        return FileAnswers::unknown(Doubt::NoCurrentCounts);
    };
    let counts = counts.chunks;

    // Old counts still show bad news, but never good news.
    if counts.without_source > counts.maybe_readable {
        return FileAnswers {
            can_read: CanRead::No {
                chunks: counts.without_source,
            },
            may_fail: MayFail::Nothing(topology.tolerance(Spread::NONE)),
        };
    }
    if counts.without_source > 0 {
        return FileAnswers::unknown(Doubt::OnlyOnFaultyDisks);
    }
    if !facts.has_current_counts() || facts.is_restoring {
        return FileAnswers::unknown(Doubt::NoCurrentCounts);
    }

    let Some(counted_spread) = counts.narrowest_spread() else {
        return FileAnswers::readable(MayFail::Anything);
    };
    if counted_spread.nodes() == 0 {
        return FileAnswers::unknown(Doubt::NoConfirmedCopy);
    }
    let certain_spread = counted_spread.without(topology.spread_of(doubted));
    if certain_spread.nodes() == 0 {
        return FileAnswers::unknown(Doubt::CopiesInDoubt(doubted.to_vec()));
    }

    // The counts do not say which chunks are on the local nodes, so assume the worst.
    let nodes = facts.nodes;
    let local: Vec<NodeId> = nodes
        .nodes()
        .filter(|node| {
            nodes.is_local(node.id) && node.has_chunks != Some(false) && !node.row.is_unreachable()
        })
        .map(|node| node.id.clone())
        .collect();
    let spread_without = |others: &[NodeId]| {
        let gone: BTreeSet<_> = doubted.iter().chain(&local).chain(others).cloned().collect();
        counted_spread
            .without(topology.spread_of(&Vec::from_iter(gone)))
            .tightened()
    };
    let public_spread = if local.is_empty() {
        certain_spread
    } else {
        spread_without(&[])
    };
    if public_spread.nodes() == 0 {
        return FileAnswers::unknown(Doubt::OnlyLocal(local));
    }
    let needed_relays = needed_relays(nodes, |relayed| spread_without(relayed).nodes() == 0);
    let are_copies_sound = counts.files.is_empty() && counts.poorly_spread == 0 && doubted.is_empty();
    FileAnswers::readable(MayFail::Domains {
        tolerance: topology.tolerance(public_spread),
        is_best: are_copies_sound && local.is_empty() && needed_relays.iter().all(|group| group.len() > 1),
        has_single_copies: counted_spread.nodes() == 1,
        needed_relays,
    })
}

/// Returns the smallest groups of relays on which too many nodes depend.
fn needed_relays(nodes: &NodeMap, are_too_many: impl Fn(&[NodeId]) -> bool) -> Vec<Vec<String>> {
    let sites = nodes.sites();
    let mut groups: BTreeSet<_> = sites.relayed().map(|(_, relays)| relays).collect();
    groups.retain(|group| {
        let dependent = sites.relayed().filter(|(_, relays)| relays.is_subset(group));
        are_too_many(&dependent.map(|(id, _)| id.clone()).collect::<Vec<_>>())
    });
    let smallest = groups.iter().filter(|group| {
        !groups
            .iter()
            .any(|other| other != *group && other.is_subset(group))
    });
    smallest.map(|group| group.iter().cloned().collect()).collect()
}

/// Returns the problems that the counts show, however old they are.
pub(super) fn problems(facts: &Facts<'_>) -> Vec<Problem> {
    let mut problems = Vec::new();
    if !facts.has_current_counts() {
        problems.push(Problem::single(ProblemKind::HealthUnknown, Details::None));
    }
    let Some(counts) = facts.counts else {
        return problems;
    };
    let counts = counts.chunks;
    for (condition, &chunks) in &counts.by_condition {
        let kind = match condition {
            Condition::Healthy => continue,
            Condition::Degraded if is_repair_overdue(counts, facts) => ProblemKind::UnderReplicated,
            Condition::Degraded => ProblemKind::FilesDegraded,
            Condition::Unconfirmed => ProblemKind::FilesUnconfirmed,
            Condition::Unavailable => ProblemKind::FilesUnavailable,
            Condition::Lost => ProblemKind::FilesLost,
        };
        let files = counts.files.get(condition).copied().unwrap_or(0);
        // Unreadable versions have problems of their own.
        let versions = match condition {
            Condition::Degraded => counts.versions.get(condition).copied().unwrap_or(0),
            _ => 0,
        };
        problems.push(Problem {
            kind,
            count: chunks,
            details: Details::Chunks { files, versions },
        });
    }
    problems.push(Problem::of_chunks(
        ProblemKind::PoorlySpread,
        counts.poorly_spread,
    ));
    problems.push(Problem::of_chunks(
        ProblemKind::RepairLacksRoom,
        counts.lacking_room,
    ));
    problems.push(Problem::of_chunks(
        ProblemKind::ConversionsAwaitTraffic,
        counts.conversions_awaiting_traffic,
    ));
    problems.push(Problem::of_chunks(
        ProblemKind::ConversionsAwaitSleepers,
        counts.conversions_awaiting_sleepers,
    ));
    problems
}

/// A busy cluster always has chunks whose last copies are being uploaded, so the age decides.
fn is_repair_overdue(counts: &ChunkCounts, facts: &Facts<'_>) -> bool {
    let overdue = facts.now.minus(facts.settings.repair_delay);
    counts.waiting.iter().any(|(class, work)| {
        class.is_under_replicated() && work.oldest.is_some_and(|oldest| oldest <= overdue)
    })
}

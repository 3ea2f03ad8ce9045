//! The three questions of `status`: can every file be read, can new files be stored, and what may fail?
//!
//! They are answered from the leader's counts and by placement, so a fault shows here even if no problem names its cause.

use std::collections::{BTreeMap, BTreeSet};

use zephyrfs_core::command::PromoteFile;
use zephyrfs_core::id::NodeId;
use zephyrfs_core::placement::{Exclusion, Purpose, Room};
use zephyrfs_core::repair::{ChunkCounts, NodeLiveness, NodeLookup as _};
use zephyrfs_core::row::capability::CHUNKS_HTTP;
use zephyrfs_core::units::ByteSize;

use super::problems::{Problem, ProblemKind};
use crate::base::{Settings, first_names};
use crate::placement::NodeMap;
use crate::repair::RepairStatistics;

/// How good an answer is, from best to worst.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Grade {
    /// As good as policies and failure domains allow.
    Good,
    /// It works, but with less safety or little space.
    Limited,
    /// The coordinator cannot tell.
    Unknown,
    /// It does not work.
    Bad,
}

impl Grade {
    /// Returns the name in the APIs.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Good => "good",
            Self::Limited => "limited",
            Self::Unknown => "unknown",
            Self::Bad => "bad",
        }
    }

    fn with(self, text: impl Into<String>) -> Answer {
        Answer {
            grade: self,
            text: text.into(),
        }
    }
}

/// The answer to one question.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Answer {
    /// For programs.
    pub grade: Grade,
    /// For people.
    pub text: String,
}

impl Answer {
    /// Adds a condition to a "yes" if only one node runs. A node cannot prove that others reach it.
    pub(super) fn unless_unwitnessed(self, nodes: &NodeMap) -> Self {
        match nodes.only_witness() {
            Some(only) if self.grade < Grade::Bad && fails_self_test(&only) => Grade::Unknown.with(format!(
                "unknown: {} cannot read from its own address, {}; check its --advertise and firewall",
                only.id,
                only.row.first_address()
            )),
            Some(only) if self.grade < Grade::Unknown => self.grade.with(format!(
                "{}, if clients can reach {}; no other node can test that",
                self.text, only.id
            )),
            _ => self,
        }
    }
}

/// Returns true if a node has failed to read from itself. Without chunks it cannot try again, so that no longer counts.
pub(super) fn fails_self_test(node: &NodeLiveness<'_>) -> bool {
    node.row.disk.reach.fails_self_test && node.has_chunks != Some(false)
}

/// For `node` and each wider level, the number of domains that may fail. Empty if that is unknown, or if there is no content.
type Tolerance = Vec<(&'static str, u8)>;

/// The answers, and the figures in them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Answers {
    /// Can every file be read?
    pub read: Answer,
    /// Can new files be stored, and how much?
    pub store: Answer,
    /// What may fail without making a file unreadable?
    pub may_fail: Answer,
    /// The numbers of domains in that answer, by level.
    pub tolerance: Tolerance,
    /// Size of the files that fit with the best spread, for each number of copies that new files may want.
    pub room: BTreeMap<u32, ByteSize>,
}

/// Answers whether all files can be read, and what may fail. The copies on `doubted` nodes are still in the counts.
pub(super) fn about_files(
    counts: Option<&ChunkCounts>,
    is_current: bool,
    doubted: &[NodeId],
    nodes: &NodeMap,
) -> (Answer, Answer, Tolerance) {
    let unknown = |reason: &str| {
        (
            Grade::Unknown.with(format!("unknown: {reason}")),
            Grade::Unknown.with("unknown"),
            Vec::new(),
        )
    };
    let counts = match counts {
        // Old counts still show bad news, but never good news.
        Some(counts) if counts.without_source > counts.maybe_readable => {
            let read = Grade::Bad.with(format!(
                "no: {} cannot be read",
                counted(counts.without_source, "chunk")
            ));
            return (
                read,
                Grade::Bad.with("nothing"),
                nodes.topology.tolerance(Default::default()),
            );
        }
        Some(counts) if counts.without_source > 0 => {
            return unknown("some chunks are only on faulty disks, which may still serve them");
        }
        Some(counts) if is_current && counts.has_spread => counts,
        _ => return unknown("the leader has no current counts"),
    };
    let Some(counted_spread) = counts.narrowest_spread() else {
        return (
            Grade::Good.with("yes"),
            Grade::Good.with("anything: no file has content"),
            Vec::new(),
        );
    };
    let spread = counted_spread.without(nodes.topology.spread_of(doubted));
    if counted_spread.nodes() == 0 {
        return unknown("some chunks have no confirmed copy, or witnesses conflict");
    } else if spread.nodes() == 0 {
        return unknown(&format!("the copies on {} are in doubt", first_names(doubted)));
    }
    let tolerance = nodes.topology.tolerance(spread);
    let is_best = counts.files.is_empty() && counts.poorly_spread == 0 && doubted.is_empty();
    let may_fail = if is_best { Grade::Good } else { Grade::Limited }.with(describe(&tolerance));
    (Grade::Good.with("yes"), may_fail, tolerance)
}

/// Returns a text such as "any 2 nodes, or any 1 rack, but not a whole zone".
fn describe(tolerance: &Tolerance) -> String {
    let some = tolerance.iter().take_while(|(_, count)| *count > 0);
    let some: Vec<_> = some
        .map(|(level, count)| format!("any {}", counted((*count).into(), level)))
        .collect();
    match tolerance.get(some.len()) {
        _ if some.is_empty() => "nothing: some files have only one copy".to_owned(),
        Some((level, _)) => format!("{}, but not a whole {level}", some.join(", or ")),
        None => some.join(", or "),
    }
}

fn counted(count: u64, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

fn copies(count: usize) -> String {
    format!("{count} {}", if count == 1 { "copy" } else { "copies" })
}

/// Answers whether new files can be stored. Also returns the room by copies, and the worst problem.
pub(super) fn about_uploads(
    nodes: &NodeMap,
    statistics: Option<&RepairStatistics>,
    is_read_only: bool,
    settings: &Settings,
) -> (Answer, BTreeMap<u32, ByteSize>, Option<Problem>) {
    let registered = || nodes.nodes().filter(|node| !node.row.is_removed());
    // Clients of older nodes register a file with whatever nodes it gets.
    let has_uploads = registered().any(|node| node.row.kind().takes_uploads());
    let is_eligible = |id: &NodeId| !has_uploads || nodes.has_capability(id, CHUNKS_HTTP);
    let of_policies = statistics
        .into_iter()
        .flat_map(|statistics| &statistics.policy_copies);
    let all = std::iter::once(&settings.replication_factor)
        .chain(of_policies.filter(|wanted| **wanted != settings.replication_factor));
    let (mut grade, mut texts, mut sizes, mut problems) =
        (Grade::Good, Vec::new(), BTreeMap::new(), Vec::new());
    // Only a chunk of a file can test an address. If a node has one, the test follows its start at once.
    let is_untested = |node: &NodeLiveness<'_>| {
        let disk = &node.row.disk;
        let is_overdue = disk.reach.is_untested()
            && nodes.verifiers().len() > 1
            && nodes.now.since(disk.since) > settings.node_inactive_after.into();
        is_overdue || disk.reach.failures > 0 && node.has_chunks != Some(true)
    };
    let untested: BTreeSet<_> = registered().filter(is_untested).map(|node| node.id).collect();
    let tested = nodes.topology.targets(2, settings.placement(), &|id| {
        is_eligible(id) && !untested.contains(id)
    });
    // Placement uses these as a last resort, in case that their witnesses are wrong.
    let is_disputed = |id: &NodeId| nodes.node(id).is_some_and(|node| node.disk.reach.is_in_dispute());
    let undisputed = nodes
        .topology
        .targets(2, settings.placement(), &|id| is_eligible(id) && !is_disputed(id));
    for &wanted in all {
        let room = nodes
            .topology
            .room(wanted as usize, settings.placement(), &is_eligible);
        let needed = if has_uploads {
            PromoteFile::copies_for(0, Some(wanted))
        } else {
            1
        };
        let (mut answer, kind) = judge(room, undisputed, wanted as usize, needed as usize);
        problems.extend(kind.map(|kind| Problem::new(kind, 1, &answer.text)));
        if answer.grade < Grade::Unknown {
            // Only a policy lowers the default of `file put`.
            if has_uploads
                && wanted == settings.replication_factor
                && needed == 1
                && nodes.topology.targets(2, settings.placement(), &is_eligible) < 2
            {
                answer.text.push_str(" and --durability 1");
            }
            if tested < needed as usize {
                answer = Grade::Unknown.with(answer.text + ", if clients can reach the new nodes");
            }
        }
        sizes.insert(
            wanted,
            if room.nodes < wanted as usize {
                ByteSize::ZERO
            } else {
                room.bytes
            },
        );

        grade = grade.max(answer.grade);
        texts.push(answer.text);
    }
    let mut problem = problems.into_iter().min_by_key(|problem| problem.kind);
    if let Some(problem) = problem
        .as_mut()
        .filter(|problem| problem.kind == ProblemKind::NodesFull)
    {
        *problem = without_space(nodes);
    }
    if is_read_only {
        (grade, texts) = (Grade::Bad, vec!["the database takes no writes".to_owned()]);
    } else if statistics.is_some_and(|statistics| statistics.is_nearly_full) {
        let reason = "the leader's disk is nearly full";
        (grade, texts, problem) = (
            Grade::Bad,
            vec![reason.to_owned()],
            Some(Problem::new(ProblemKind::UploadsFail, 1, reason)),
        );
    } else if registered().next().is_none() {
        // This is how each cluster begins.
        (texts, problem) = (vec!["no storage node is registered".to_owned()], None);
    }
    let word = match grade {
        Grade::Good | Grade::Limited => "yes",
        Grade::Unknown => "unknown",
        Grade::Bad => "no",
    };
    (
        grade.with(format!("{word}: {}", texts.join("; "))),
        sizes,
        problem,
    )
}

/// Judges the room for files that want a number of copies, and cannot be committed with fewer than `needed`.
/// Witnesses agree about `undisputed` of the targets.
fn judge(room: Room, undisputed: usize, wanted: usize, needed: usize) -> (Answer, Option<ProblemKind>) {
    let Room {
        targets,
        nodes,
        bytes,
        is_low,
    } = room;
    let size = bytesize::ByteSize(bytes.get());
    let in_service = format!("{} in service", counted(nodes as u64, "node"));
    let (grade, kind, text) = if targets < needed && nodes <= targets {
        (
            Grade::Bad,
            ProblemKind::UploadsFail,
            format!("{in_service}, but an upload needs {needed}"),
        )
    } else if targets < needed {
        (
            Grade::Bad,
            ProblemKind::NodesFull,
            format!(
                "space on {}, but an upload needs {needed}",
                counted(targets as u64, "node")
            ),
        )
    } else if undisputed < needed {
        return (Grade::Unknown.with("the nodes cannot read from each other"), None);
    } else if targets < wanted.min(nodes) {
        (
            Grade::Limited,
            ProblemKind::SpaceLow,
            format!("only {targets} of {} fit", copies(wanted)),
        )
    } else if bytes == ByteSize::ZERO {
        (
            Grade::Limited,
            ProblemKind::SpaceLow,
            format!("{} fit only in too few failure domains", copies(wanted)),
        )
    } else if is_low {
        (
            Grade::Limited,
            ProblemKind::SpaceLow,
            format!("only {size} with {}", copies(wanted.min(nodes))),
        )
    } else if nodes < wanted {
        (
            Grade::Limited,
            ProblemKind::TooFewNodes,
            format!("{size} with only {nodes} of {}", copies(wanted)),
        )
    } else {
        return (Grade::Good.with(format!("{size} with {}", copies(wanted))), None);
    };
    (grade.with(text), Some(kind))
}

/// Names the nodes that keep uploads from getting enough copies. A failed disk has no space either, but deleting files would not help.
fn without_space(nodes: &NodeMap) -> Problem {
    let (mut full, mut faulty) = (Vec::new(), Vec::new());
    for node in &nodes.candidates {
        match node.exclusion(ByteSize::new(1), Purpose::New) {
            Some(Exclusion::TooFull { .. }) => full.push(&node.id),
            Some(Exclusion::DiskFault) => faulty.push(&node.id),
            Some(_) | None => {}
        }
    }
    if full.is_empty() {
        Problem::new(
            ProblemKind::UploadsFail,
            1,
            &format!("no working disk on {}", first_names(&faulty)),
        )
    } else {
        Problem::new(
            ProblemKind::NodesFull,
            full.len() as u64,
            &format!("no space on {}", first_names(&full)),
        )
    }
}

//! Whether new files can be stored. Placement answers that, so the answer cannot differ from what an upload finds.

use std::collections::{BTreeMap, BTreeSet};

use super::{Details, Facts, Grade, Problem, ProblemKind, forecast};
use crate::NodeMap;
use crate::command::PromoteFile;
use crate::copies::{NodeLiveness, NodeLookup as _};
use crate::id::NodeId;
use crate::placement::{Exclusion, Purpose, Room, lacks_room};
use crate::units::ByteSize;

/// Can new files be stored?
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CanStore {
    /// The database takes no writes.
    DatabaseReadOnly,
    /// The disk of the leader, or of too many replicas, is nearly full.
    ReplicaDiskFull,
    /// No storage node is registered. This is how each cluster begins.
    NoNodes,
    /// It depends on the nodes. The first prospect is for the replication factor, the others for the copies that policies ask for.
    Prospects(Vec<Prospect>),
    /// The nodes have space, but the history of the folders without a quota exceeds their budget.
    OnlyWithQuota,
}

impl CanStore {
    pub(super) fn grade(&self) -> Grade {
        match self {
            Self::DatabaseReadOnly | Self::ReplicaDiskFull | Self::NoNodes => Grade::Bad,
            Self::OnlyWithQuota => Grade::Limited,
            Self::Prospects(prospects) => prospects
                .iter()
                .map(Prospect::grade)
                .fold(Grade::Good, Grade::max),
        }
    }
}

/// Prospect of new files that want a certain number of copies.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Prospect {
    /// Desired number of copies.
    pub wanted: usize,
    /// Space for them.
    pub space: Space,
    /// `file put` needs `--durability 1`, because only one node takes uploads.
    pub needs_lower_durability: bool,
    /// The upload needs nodes whose addresses nothing has reached yet.
    pub needs_untested_nodes: bool,
    /// That is because clients outside their sites are not known to reach them.
    pub needs_local_nodes: bool,
}

impl Prospect {
    const fn grade(&self) -> Grade {
        if self.needs_untested_nodes {
            Grade::Unknown
        } else {
            self.space.grade()
        }
    }
}

/// Space for new files that want a certain number of copies, from worst to best.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Space {
    /// Too few nodes are in service to commit an upload.
    TooFewInService {
        /// Nodes in service.
        nodes: usize,
        /// Copies that a commit needs.
        needed: usize,
    },
    /// Too few of the nodes in service have space for an upload.
    TooFewWithSpace {
        /// Nodes with space.
        targets: usize,
        /// Nodes with space that an upload needs.
        needed: usize,
    },
    /// An upload needs nodes that cannot read from each other. Clients may still reach them.
    Disputed,
    /// Only some of the copies fit, and new files go on without the others.
    SomeCopies {
        /// Nodes with space.
        targets: usize,
    },
    /// All copies fit, but only in too few failure domains.
    PoorSpread,
    /// Little space is left.
    Low {
        /// Size of the files that fit.
        bytes: ByteSize,
        /// Copies that they get.
        copies: usize,
    },
    /// There is space, but there are fewer nodes than desired copies.
    FewNodes {
        /// Size of the files that fit.
        bytes: ByteSize,
        /// Nodes in service.
        nodes: usize,
    },
    /// Files of this size fit with all copies and the best spread.
    Enough(ByteSize),
}

impl Space {
    const fn grade(self) -> Grade {
        match self {
            Self::TooFewInService { .. } | Self::TooFewWithSpace { .. } => Grade::Bad,
            Self::Disputed => Grade::Unknown,
            Self::SomeCopies { .. } | Self::PoorSpread | Self::Low { .. } | Self::FewNodes { .. } => {
                Grade::Limited
            }
            Self::Enough(_) => Grade::Good,
        }
    }

    const fn problem_kind(self) -> Option<ProblemKind> {
        match self {
            Self::TooFewInService { .. } => Some(ProblemKind::UploadsFail),
            Self::TooFewWithSpace { .. } => Some(ProblemKind::NodesFull),
            Self::SomeCopies { .. } | Self::PoorSpread | Self::Low { .. } => Some(ProblemKind::SpaceLow),
            Self::FewNodes { .. } => Some(ProblemKind::TooFewNodes),
            Self::Disputed | Self::Enough(_) => None,
        }
    }
}

pub(super) struct UploadFindings {
    pub(super) can_store: CanStore,
    pub(super) room: BTreeMap<u32, ByteSize>,
    /// The worst problem.
    pub(super) problem: Option<Problem>,
    /// The problems that are to come.
    pub(super) forecasts: Vec<Problem>,
}

pub(super) fn assess(facts: &Facts<'_>) -> UploadFindings {
    let targets = Targets::of(facts);
    let factor = facts.settings.replication_factor;
    let of_policies = facts
        .policy_copies
        .iter()
        .copied()
        .filter(|wanted| *wanted != factor);
    let mut prospects = Vec::new();
    let mut room_by_copies = BTreeMap::new();
    for wanted in std::iter::once(factor).chain(of_policies) {
        let room = targets.room(wanted);
        prospects.push(targets.prospect(wanted, room));
        let with_all_copies = if room.nodes < wanted as usize {
            ByteSize::ZERO
        } else {
            room.bytes
        };
        room_by_copies.insert(wanted, with_all_copies);
    }

    let mut problem = worst_problem(&prospects, facts.nodes);
    let can_store = if facts.database_problem.is_some() {
        CanStore::DatabaseReadOnly
    } else if facts.full_disks.block_new_data {
        CanStore::ReplicaDiskFull
    } else if registered(facts.nodes).next().is_none() {
        problem = None;
        CanStore::NoNodes
    } else if facts.history.is_shared_budget_exceeded
        && prospects
            .iter()
            .all(|prospect| prospect.grade() <= Grade::Limited)
    {
        CanStore::OnlyWithQuota
    } else {
        CanStore::Prospects(prospects)
    };
    UploadFindings {
        can_store,
        room: room_by_copies,
        forecasts: forecast::problems(facts, &targets, problem.as_ref()),
        problem,
    }
}

fn registered(nodes: &NodeMap) -> impl Iterator<Item = NodeLiveness<'_>> {
    nodes.nodes().filter(|node| !node.row.is_removed())
}

/// The nodes that new files can use.
pub(super) struct Targets<'a> {
    facts: &'a Facts<'a>,
    /// Clients begin and commit uploads. Those of older nodes register a file with whatever nodes it gets.
    has_uploads: bool,
    /// Number of targets whose addresses are not in doubt, up to two.
    tested: usize,
    /// Number of targets about which the witnesses agree, up to two.
    undisputed: usize,
}

impl<'a> Targets<'a> {
    fn of(facts: &'a Facts<'a>) -> Self {
        let nodes = facts.nodes;
        let mut targets = Self {
            facts,
            has_uploads: registered(nodes).any(|node| node.row.kind().takes_uploads()),
            tested: 0,
            undisputed: 0,
        };
        let untested: BTreeSet<&NodeId> = registered(nodes)
            .filter(|node| is_untested(node, facts) || nodes.is_local(node.id))
            .map(|node| node.id)
            .collect();
        targets.tested = targets.count_up_to_two(|id| !untested.contains(id));
        // Placement uses these as a last resort, in case that their witnesses are wrong.
        let is_disputed = |id: &NodeId| nodes.node(id).is_some_and(|node| node.reach.is_in_dispute());
        targets.undisputed = targets.count_up_to_two(|id| !is_disputed(id));
        targets
    }

    fn is_eligible(&self, id: &NodeId) -> bool {
        let node = self.facts.nodes.node(id);
        !self.has_uploads || node.is_some_and(|node| node.kind().takes_uploads())
    }

    /// Counts the targets that meet a condition. No commit needs more than two.
    fn count_up_to_two(&self, condition: impl Fn(&NodeId) -> bool) -> usize {
        self.count_up_to(2, condition)
    }

    /// Counts the nodes that a chunk with this many copies gets, among those that meet a condition.
    pub(super) fn count_up_to(&self, copies: usize, condition: impl Fn(&NodeId) -> bool) -> usize {
        let is_counted = |id: &NodeId| self.is_eligible(id) && condition(id);
        let placement = self.facts.settings.placement;
        self.facts.nodes.topology.targets(copies, placement, &is_counted)
    }

    fn room(&self, wanted: u32) -> Room {
        let is_eligible = |id: &NodeId| self.is_eligible(id);
        let placement = self.facts.settings.placement;
        self.facts
            .nodes
            .topology
            .room(wanted as usize, placement, &is_eligible)
    }

    /// A node whose disk has failed has no space, but it is missing rather than full: purging would not help.
    fn room_on_working_disks(&self, wanted: u32) -> Room {
        let candidates = self.facts.nodes.candidates.iter();
        let failed: BTreeSet<&NodeId> = candidates
            .filter(|node| node.exclusion(ByteSize::new(1), Purpose::New) == Some(Exclusion::DiskFault))
            .map(|node| &node.id)
            .collect();
        let is_working = |id: &NodeId| self.is_eligible(id) && !failed.contains(id);
        let placement = self.facts.settings.placement;
        self.facts
            .nodes
            .topology
            .room(wanted as usize, placement, &is_working)
    }

    /// Returns the number of copies without which a file that wants this many cannot be committed.
    pub(super) fn needed(&self, wanted: u32) -> usize {
        if self.has_uploads {
            PromoteFile::copies_for(0, Some(wanted)) as usize
        } else {
            1
        }
    }

    fn prospect(&self, wanted: u32, room: Room) -> Prospect {
        let needed = self.needed(wanted);
        let mut space = self.judge(room, wanted as usize, needed);
        if space.problem_kind() == Some(ProblemKind::SpaceLow) {
            space = self.judge(self.room_on_working_disks(wanted), wanted as usize, needed);
        }
        let is_possible = space.grade() < Grade::Unknown;
        // Only a policy lowers the default of `file put`.
        let default_is_too_high = self.has_uploads
            && wanted == self.facts.settings.replication_factor
            && needed == 1
            && self.count_up_to_two(|_| true) < 2;
        Prospect {
            wanted: wanted as usize,
            space,
            needs_lower_durability: is_possible && default_is_too_high,
            needs_untested_nodes: is_possible && self.tested < needed,
            needs_local_nodes: is_possible
                && self.count_up_to_two(|id| !self.facts.nodes.is_local(id)) < needed,
        }
    }

    /// Judges the room for files that want a number of copies, and cannot be committed with fewer than `needed`.
    fn judge(&self, room: Room, wanted: usize, needed: usize) -> Space {
        let Room {
            targets,
            nodes,
            bytes,
            is_low,
        } = room;
        let copies = wanted.min(nodes);
        let is_eligible = |id: &NodeId| self.is_eligible(id);
        if targets < needed && nodes <= targets {
            Space::TooFewInService { nodes, needed }
        } else if self.has_uploads && lacks_room(&self.facts.nodes.candidates, &is_eligible, targets, wanted)
        {
            Space::TooFewWithSpace {
                targets,
                needed: wanted,
            }
        } else if targets < needed {
            Space::TooFewWithSpace { targets, needed }
        } else if self.undisputed < needed {
            Space::Disputed
        } else if targets < copies {
            Space::SomeCopies { targets }
        } else if bytes == ByteSize::ZERO {
            Space::PoorSpread
        } else if is_low {
            Space::Low { bytes, copies }
        } else if nodes < wanted {
            Space::FewNodes { bytes, nodes }
        } else {
            Space::Enough(bytes)
        }
    }
}

/// Only a chunk of a file can test an address. If a node has one, the test follows its start at once.
fn is_untested(node: &NodeLiveness<'_>, facts: &Facts<'_>) -> bool {
    let disk = &node.row.disk;
    let is_overdue = node.row.reach.is_untested()
        && facts.nodes.verifiers().len() > 1
        && facts.nodes.now.since(disk.since) > facts.settings.node_inactive_after;
    let cannot_be_tested = node.row.reach.failures > 0 && node.has_chunks != Some(true);
    is_overdue || cannot_be_tested
}

fn worst_problem(prospects: &[Prospect], nodes: &NodeMap) -> Option<Problem> {
    let with_kinds = prospects
        .iter()
        .filter_map(|prospect| Some((prospect.space.problem_kind()?, prospect)));
    let (kind, prospect) = with_kinds.min_by_key(|(kind, _)| *kind)?;
    if kind == ProblemKind::NodesFull {
        return Some(nodes_without_space(nodes));
    }
    let details = Details::Space {
        space: prospect.space,
        wanted: prospect.wanted,
    };
    Some(Problem::single(kind, details))
}

/// Names the nodes that keep uploads from getting enough copies. A failed disk has no space either, but deleting files would not help.
fn nodes_without_space(nodes: &NodeMap) -> Problem {
    let mut full = Vec::new();
    let mut faulty = Vec::new();
    for node in &nodes.candidates {
        match node.exclusion(ByteSize::new(1), Purpose::New) {
            Some(Exclusion::TooFull { .. }) => full.push(node.id.clone()),
            Some(Exclusion::DiskFault) => faulty.push(node.id.clone()),
            Some(_) | None => {}
        }
    }
    if full.is_empty() {
        return Problem::single(ProblemKind::UploadsFail, Details::NoWorkingDisk(faulty));
    }
    Problem {
        kind: ProblemKind::NodesFull,
        count: full.len() as u64,
        details: Details::NoSpace(full),
    }
}

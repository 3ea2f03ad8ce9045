//! Conditions that need an operator. `status`, the status page, metrics and alerts all show this list.

use std::collections::BTreeMap;

use zephyrfs_core::placement::Purpose;
use zephyrfs_core::repair::{BrokenLink, ChunkCounts, Condition, NodeLiveness, NodeLookup as _};
use zephyrfs_core::row::{ClusterRow, DiskEvidence, NodeRow, NodeStatus, ObservedState};
use zephyrfs_core::units::{ByteSize, Millis, Timestamp};
use zephyrfs_tls::joined::EXPIRY_CAPABILITY;

use super::Health;
use super::answers::{self, Answers};
use crate::base::first_names;
use crate::placement::NodeMap;
use crate::repair::RepairStatistics;

/// Older counts may miss a failure: repair is stuck, or is still reading the chunks of a failed node.
const MAX_COUNT_AGE: Millis = Millis::from_seconds(30);

/// The leader counts with a view of the nodes that can be this much older.
const VIEW_AGE: Millis = Millis::from_seconds(3);

/// Time after an upgrade in which operators may want to roll back.
const ROLLBACK_TIME: Millis = Millis::from_seconds(7 * 24 * 3_600);

/// Urgency of a problem.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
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
    ($($kind:ident, $name:literal, $severity:ident, $title:literal, $advice:literal;)*) => {
        /// Kind of a problem, the most urgent first.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub enum ProblemKind {
            $(#[doc = $title] $kind,)*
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

            /// Returns the next step for an operator.
            pub const fn advice(self) -> &'static str {
                match self { $(Self::$kind => $advice,)* }
            }

            const fn title(self) -> &'static str {
                match self { $(Self::$kind => $title,)* }
            }
        }
    };
}

problem_kinds! {
    FilesLost, "files_lost", Critical, "Chunks of files are lost",
        "List the files with `coordinator fsck --unhealthy`. Check that each node has all its disks and --data options. If `file get` fails and no disk can return, upload the files again or delete them.";
    FilesUnavailable, "files_unavailable", Critical, "Chunks of files cannot be read",
        "They become readable when their nodes or disks return. List the files with `coordinator fsck --unhealthy`.";
    DatabaseRefusesWrites, "database_refuses_writes", Critical, "The database takes no writes",
        "Files can be read, but uploads, heartbeats and repair wait for PostgreSQL. Failed storage nodes go unnoticed until then.";
    RepairStopped, "repair_stopped", Critical, "Repair is stopped, because many nodes failed together",
        "Bring the nodes back. If they are lost, run `coordinator repair release`.";
    ReplicasDiffer, "replicas_differ", Critical, "The replicas have different data, and no majority agrees",
        "No chunk is deleted. Start missing replicas, and see `coordinator cluster verify`.";
    HealthUnknown, "health_unknown", Warning, "The health of the files is not known yet",
        "The leader has no current counts. `coordinator fsck` checks the files directly.";
    UnderReplicated, "under_replicated", Warning, "Chunks stay under-replicated",
        "See `coordinator fsck --unhealthy` and `coordinator why file ID`. Failed uploads count too: see `coordinator file list --uploads` and `file abort`.";
    PoorlySpread, "poorly_spread", Warning, "Chunks have their copies in too few failure domains",
        "Repair moves them while the other domains have space. List the files with `coordinator fsck --unhealthy`.";
    RepairPaused, "repair_paused", Warning, "Repair is paused",
        "Lost copies are not replaced until you run `coordinator repair resume`.";
    NodesDead, "nodes_dead", Warning, "Storage nodes are inactive",
        "Start the node, or remove it with `coordinator node decommission ID`.";
    NodesUnreachable, "nodes_unreachable", Warning, "Copies on storage nodes fail verification",
        "Check the node's advertised address, firewall and disks.";
    LinksBroken, "links_broken", Warning, "Storage nodes cannot read from others",
        "If one node fails against all, check its CA file, firewall and memory; otherwise the network between them. See `coordinator why node ID`.";
    SharedAddress, "shared_address", Warning, "Storage nodes advertise the address of another node",
        "Give each node its own address.";
    SharedId, "shared_id", Warning, "Several processes use one node id",
        "Stop one of them, or give it its own id.";
    DiskFault, "disk_fault", Warning, "Storage nodes have a failed, hung or read-only disk, or chunks that are damaged or that they lack permission to read",
        "The node's log names the disk or file. Correct its permissions, or repair or replace the disk.";
    DiskLost, "disk_lost", Warning, "Storage nodes have lost their chunks",
        "Check that the node's disks are mounted.";
    ForeignNodes, "foreign_nodes", Warning, "Storage nodes come from another cluster",
        "Check the node's coordinator address, then see `coordinator deletions status`.";
    StateRestored, "state_restored", Warning, "The state was restored, and nodes have not sent an inventory since",
        "Newer files may be missing. See `coordinator deletions status`.";
    UnknownChunks, "unknown_chunks", Warning, "Unknown chunks wait for a decision",
        "No known file contains them. See `coordinator deletions status`.";
    NodesFull, "nodes_full", Warning, "Too few storage nodes have space for new files",
        "Add nodes or disks, or delete files and unfinished uploads (`coordinator file list --uploads`). What failed uploads have sent is freed after `coordinator.gc_grace`.";
    UploadsFail, "uploads_fail", Warning, "New files cannot be stored",
        "Start, repair or add storage nodes, or end their maintenance with `coordinator node activate ID`. The coordinator needs free disk space too.";
    SpaceLow, "space_low", Warning, "Space for new files is running out",
        "Add nodes or disks, or delete files and unfinished uploads (`coordinator file list --uploads`). What failed uploads have sent is freed after `coordinator.gc_grace`. Each failure domain needs space; see `coordinator node list`.";
    DrainsBlocked, "drains_blocked", Warning, "Too few nodes can take the chunks of draining nodes",
        "Add nodes or space, or run `coordinator node cancel-drain ID`.";
    CertificatesExpire, "certificates_expire", Warning, "Certificates expire soon, or have expired",
        "Replace their files; see `coordinator cert --help`. The log of a joined node says why it has not renewed its own.";
    BackupsFailing, "backups_failing", Warning, "Scheduled backups fail",
        "The leader's log shows the reason.";
    NoUpgradeBackup, "no_upgrade_backup", Notice, "The backup before the upgrade of the data version failed",
        "A rollback needs an older backup. Check `backup.location` with `coordinator backup create`. This notice ends after a week.";
    TooFewNodes, "too_few_nodes", Notice, "New files get too few copies",
        "Repair adds the others when enough nodes are in service.";
    FilesDegraded, "files_degraded", Notice, "Chunks of files have too few copies",
        "The files can be read. Repair may wait for `coordinator.repair_delay`; `coordinator repair status` shows the progress.";
    FilesUnconfirmed, "files_unconfirmed", Notice, "Chunks of files have no confirmed copy",
        "Uploads are incomplete, or the nodes do not confirm them.";
    NodesInDoubt, "nodes_in_doubt", Notice, "Storage nodes have just stopped, miss heartbeats, owe an inventory or have failed a read",
        "Their copies still count, but may be unreadable. If this lasts, start the node or read its log.";
}

/// A condition that needs an operator.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Problem {
    /// Kind; a list has at most one problem of each.
    pub kind: ProblemKind,
    /// Number of affected chunks or nodes; 1 if there is nothing to count.
    pub count: u64,
    /// Description in one line.
    pub summary: String,
}

impl Problem {
    pub(super) fn new(kind: ProblemKind, count: u64, details: &str) -> Self {
        let separator = if details.is_empty() { "" } else { ": " };
        let summary = format!("{}{separator}{details}", kind.title());
        Self { kind, count, summary }
    }
}

/// Returns the problems of a node. A removed or drained node has none: it may be switched off.
fn node_problems(node: &NodeRow, may_be_gone: bool) -> impl Iterator<Item = ProblemKind> {
    let (disk, is_up) = (&node.disk, node.serves_reads());
    let is_needed = !node.is_removed() && !node.is_drained();
    let is_in_doubt = disk.needs_inventory
        || disk.reach.is_accused() && !node.is_unreachable()
        || node.kind().can_be_verified() && (may_be_gone || disk.evidence == DiskEvidence::Missing);
    [
        (ProblemKind::NodesDead, node.status() == NodeStatus::Inactive),
        (
            ProblemKind::NodesUnreachable,
            is_up && node.is_unreachable() && !disk.reach.shares_address,
        ),
        (ProblemKind::SharedAddress, is_up && disk.reach.shares_address),
        (ProblemKind::SharedId, is_up && disk.shared_at.is_some()),
        (ProblemKind::DiskFault, node.disk_fault().is_some()),
        (ProblemKind::DiskLost, disk.lost_since().is_some()),
        (ProblemKind::ForeignNodes, disk.foreign_since.is_some()),
        (
            ProblemKind::StateRestored,
            disk.evidence == DiskEvidence::Restored,
        ),
        (ProblemKind::NodesInDoubt, is_up && is_in_doubt),
    ]
    .into_iter()
    .filter_map(move |(kind, applies)| (is_needed && applies).then_some(kind))
}

impl Health {
    /// Returns the problems and answers from memory, for metrics. Only the leader keeps that state current.
    pub fn known_problems(&self) -> Option<(Vec<Problem>, Answers)> {
        let node_map = self.placement.latest_node_map()?;
        let statistics = self.repair.statistics();
        Some(self.problems(
            &node_map,
            self.base.cluster_state.get().as_ref(),
            statistics.as_ref(),
        ))
    }

    /// Returns all problems, the most urgent first, and the answers that follow from the same facts.
    pub(super) fn problems(
        &self,
        node_map: &NodeMap,
        cluster: Option<&ClusterRow>,
        statistics: Option<&RepairStatistics>,
    ) -> (Vec<Problem>, Answers) {
        let pass = statistics.and_then(|statistics| statistics.last_pass.as_ref());
        let mut found = pass.map_or_else(Vec::new, |pass| self.chunk_problems(&pass.tally));
        // A leader of an earlier version does not count conditions.
        let counted = pass.filter(|pass| pass.tally.chunks == 0 || !pass.tally.by_condition.is_empty());
        let is_current = counted.is_some_and(|pass| self.base.now().since(pass.ended) <= MAX_COUNT_AGE);
        if !is_current {
            found.push(Problem::new(ProblemKind::HealthUnknown, 1, ""));
        }
        let status = self.base.engine.status();
        if let Some(reason) = &status.database_problem {
            found.push(Problem::new(ProblemKind::DatabaseRefusesWrites, 1, reason));
        }
        let upgraded_at = cluster.and_then(|cluster| cluster.upgraded_without_backup);
        if upgraded_at.is_some_and(|at| self.base.now().since(at) < ROLLBACK_TIME) {
            found.push(Problem::new(ProblemKind::NoUpgradeBackup, 1, ""));
        }
        let (mut nodes, mut doubted) = (BTreeMap::<_, Vec<_>>::new(), Vec::new());
        let settings = self.base.settings();
        let two_beats = Millis::from((settings.heartbeat_interval + settings.heartbeat_flush) * 2);
        let unwitnessed = node_map
            .only_witness()
            .filter(answers::fails_self_test)
            .map(|node| node.id);
        for node in node_map.nodes() {
            // Heartbeats are writes too.
            let is_quiet = status.database_problem.is_none() && node.is_late(node_map.now, two_beats);
            let failed_at = failed_at(node, settings.node_inactive_after.into());
            if failed_at
                .zip(pass)
                .is_some_and(|(at, pass)| at.plus(VIEW_AGE) > pass.ended)
            {
                doubted.push(node.id.clone());
            }
            for kind in node_problems(node.row, is_quiet || unwitnessed == Some(node.id)) {
                nodes.entry(kind).or_default().push(node.id);
                if matches!(kind, ProblemKind::NodesInDoubt | ProblemKind::SharedId) && failed_at.is_none() {
                    doubted.push(node.id.clone());
                }
            }
        }
        doubted.dedup();
        let counts = counted.map(|pass| &pass.tally);
        let is_certain = is_current && !self.base.is_restoring(cluster);
        let (read, may_fail, tolerance) = answers::about_files(counts, is_certain, &doubted, node_map);
        let (store, room, problem) =
            answers::about_uploads(node_map, statistics, status.database_problem.is_some(), &settings);
        let [read, store] = [read, store].map(|answer| answer.unless_unwitnessed(node_map));
        found.extend(problem);
        found.push(self.certificate_problem(node_map));
        // A node that no witness reaches has its own problem.
        let links = node_map.witnesses().broken_links().iter().filter(|link| {
            node_map
                .node(&link.to)
                .is_some_and(|node| !node.is_unreachable() || node.disk.reach.is_in_dispute())
        });
        found.push(Problem::new(
            ProblemKind::LinksBroken,
            links.clone().count() as u64,
            &describe_links(links).join("; "),
        ));
        let with_space = || {
            node_map
                .candidates
                .iter()
                .filter(|node| node.exclusion(ByteSize::new(1), Purpose::Repair).is_none())
                .count()
        };
        let wanted = pass.and_then(|pass| pass.tally.draining_by_wanted.keys().next_back());
        if wanted.is_some_and(|&wanted| with_space() < wanted.into()) {
            let draining = node_map
                .nodes()
                .filter(|node| node.row.drain().is_some_and(|drain| drain.done_at.is_none()));
            nodes.insert(ProblemKind::DrainsBlocked, draining.map(|node| node.id).collect());
        }
        if let Some(brake) = &node_map.brake {
            nodes.insert(ProblemKind::RepairStopped, brake.silent.iter().collect());
        }
        for (kind, nodes) in nodes {
            found.push(Problem::new(kind, nodes.len() as u64, &first_names(&nodes)));
        }
        if cluster.is_some_and(|cluster| cluster.repair.is_paused) {
            found.push(Problem::new(ProblemKind::RepairPaused, 1, ""));
        }
        found.push(Problem::new(
            ProblemKind::ReplicasDiffer,
            status.is_disputed().into(),
            "",
        ));
        if statistics.is_some_and(|statistics| statistics.backups_are_failing) {
            found.push(Problem::new(ProblemKind::BackupsFailing, 1, ""));
        }
        let unknown = statistics.map_or(0, |statistics| statistics.waiting_deletions);
        found.push(Problem::new(
            ProblemKind::UnknownChunks,
            unknown,
            &unknown.to_string(),
        ));
        found.retain(|problem| problem.count > 0);
        found.sort_by_key(|problem| problem.kind);
        (
            found,
            Answers {
                read,
                store,
                may_fail,
                tolerance,
                room,
            },
        )
    }

    fn certificate_problem(&self, node_map: &NodeMap) -> Problem {
        let mut expiring = self.access.expiring_certificates();
        let needed = node_map
            .nodes()
            .filter(|node| !node.row.is_removed() && !node.row.is_drained());
        expiring.extend(needed.filter_map(|node| {
            Some(format!(
                "node {} ({:.60})",
                node.id,
                node.row.capabilities.get(EXPIRY_CAPABILITY)?
            ))
        }));
        Problem::new(
            ProblemKind::CertificatesExpire,
            expiring.len() as u64,
            &first_names(&expiring),
        )
    }

    fn chunk_problems(&self, counts: &ChunkCounts) -> Vec<Problem> {
        // A busy cluster always has chunks whose last copies are being uploaded, so the age decides.
        let overdue = self
            .base
            .now()
            .minus(Millis::from(self.base.settings().repair_delay));
        let is_lasting = counts.waiting.iter().any(|(class, work)| {
            class.is_under_replicated() && work.oldest.is_some_and(|oldest| oldest <= overdue)
        });
        let problems = counts.by_condition.iter().filter_map(|(condition, &chunks)| {
            let kind = match condition {
                Condition::Healthy => return None,
                Condition::Degraded if is_lasting => ProblemKind::UnderReplicated,
                Condition::Degraded => ProblemKind::FilesDegraded,
                Condition::Unconfirmed => ProblemKind::FilesUnconfirmed,
                Condition::Unavailable => ProblemKind::FilesUnavailable,
                Condition::Lost => ProblemKind::FilesLost,
            };
            let details = match counts.files.get(condition) {
                None | Some(0) => chunks.to_string(),
                Some(1) => format!("{chunks} in at least 1 file"),
                Some(files) => format!("{chunks} in at least {files} files"),
            };
            Some(Problem::new(kind, chunks, &details))
        });
        let spread = Problem::new(
            ProblemKind::PoorlySpread,
            counts.poorly_spread,
            &counts.poorly_spread.to_string(),
        );
        problems.chain([spread]).collect()
    }
}

/// Says who cannot read from whom, and why, for the first witnesses.
pub(super) fn describe_links<'l>(links: impl Iterator<Item = &'l BrokenLink>) -> Vec<String> {
    const SHOWN: usize = 6;
    let links: Vec<_> = links.collect();
    let groups = links.chunk_by(|one, other| (&one.from, one.cause) == (&other.from, other.cause));
    let describe = |group: &[&BrokenLink]| {
        let others: Vec<_> = group.iter().map(|link| &link.to).collect();
        format!(
            "{} cannot read from {} ({})",
            group[0].from,
            first_names(&others),
            group[0].cause.as_str()
        )
    };
    groups.take(SHOWN).map(describe).collect()
}

/// Returns the time at which the copies on a node stopped counting; `None` if they count.
fn failed_at(NodeLiveness { row, last, .. }: NodeLiveness<'_>, inactive_after: Millis) -> Option<Timestamp> {
    match row.observed {
        // The silence of a flapping node is dated back.
        ObservedState::Inactive { since, .. } if !row.is_removed() => {
            Some(since).max(last.map(|last| last.plus(inactive_after)))
        }
        ObservedState::Inactive { since, .. } => Some(since),
        ObservedState::Active => Timestamp::earlier(row.disk.reach.unreachable_since, row.disk.lost_since()),
    }
}

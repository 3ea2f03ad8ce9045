//! Explanation of a node's state.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use zephyrfs_core::copies::NodeLookup as _;
use zephyrfs_core::engine::{At, TaskKey};
use zephyrfs_core::health::describe_links;
use zephyrfs_core::id::NodeId;
use zephyrfs_core::placement::{Exclusion, Purpose};
use zephyrfs_core::repair::TaskClass;
use zephyrfs_core::row::{
    DesiredState, DiskEvidence, DiskState, NodeRow, NodeStatus, ObservedState, TaskKind, TaskRow, Traffic,
    Usage,
};
use zephyrfs_core::sites::advice;
use zephyrfs_core::units::{AppliedIndex, ByteSize, Millis, Timestamp};
use zephyrfs_core::{NodeMap, ReadSet};
use zephyrfs_runtime::duration;

use super::{MAX_TASKS, Why, rfc3339};
use crate::base::{RequestContext, ServiceError, local_at};
use crate::drains::DrainStatus;
use crate::health::Health;
use crate::nodes::NodeDetails;
use crate::repair::brake_summary;
use crate::watch::RecentChanges;

/// Maximum number of pages to count. Nodes have slots for far fewer tasks.
const MAX_PAGES: usize = 100;

/// Smallest chunk size, to check whether a node takes any chunks at all.
const ANYTHING: ByteSize = ByteSize::new(1);

impl Health {
    /// Explains the state of a node.
    pub(super) async fn why_node(
        &self,
        id: String,
        context: RequestContext,
    ) -> Result<At<Why>, ServiceError> {
        let At {
            index,
            value: details,
        } = self.nodes.node(id, context.clone()).await?;
        let node_map = self
            .placement
            .fresh_node_map(local_at(index), context.deadline)
            .await?;
        let (facts, tasks) = self
            .node_facts(&details, &node_map, index, context.deadline)
            .await?;
        let tasks = self.copies.task_details(tasks, &context, local_at(index)).await?;
        let id = details.id;
        let RecentChanges { changes, after } =
            self.watch.recent_changes(&["node", "task"], id.as_str()).await?;
        let max_away = self.base.settings().max_away.into();
        let mut obstacles = Vec::from_iter(absence(&details.node, max_away, node_map.now));
        obstacles.extend(self::obstacles(&details.node, &facts, &node_map));
        obstacles.extend(disk_doubts(&details.node.disk));
        if node_map.is_local(&id) {
            obstacles.extend(advice(&details.node, node_map.sites().exposure(&id)).map(str::to_owned));
        }
        let links = node_map.witnesses().broken_links().iter();
        obstacles.extend(describe_links(
            links.filter(|link| link.from == id || link.to == id),
        ));
        let summary = summary(&id, &facts, &obstacles);
        obstacles.extend(terms(&details.node, max_away, node_map.now));
        let value = Why {
            summary,
            kind: "node",
            id: id.into(),
            obstacles,
            chunk: None,
            node: Some(facts),
            tasks,
            events: changes,
            events_after: after,
        };
        Ok(At { index, value })
    }

    /// Returns the facts about a node, and its first tasks.
    pub(super) async fn node_facts(
        &self,
        details: &NodeDetails,
        node_map: &NodeMap,
        index: AppliedIndex,
        deadline: Option<Instant>,
    ) -> Result<(NodeFacts, Vec<(TaskKey, TaskRow)>), ServiceError> {
        let NodeDetails {
            id,
            node,
            beat,
            flapping,
        } = details;
        let reads = ReadSet {
            usage: vec![id.clone()],
            ..ReadSet::default()
        };
        let view = self
            .base
            .view("the node's usage", reads, local_at(index), deadline)
            .await?;
        let usage = view.value.usage.get(id).copied().unwrap_or_default();
        let (tasks, first) = self.count_tasks(id, index, deadline).await?;
        let candidate = node_map.candidates.iter().find(|candidate| candidate.id == *id);
        let exclusion = |purpose| {
            let late = node_map.is_late(id).then_some(Exclusion::Late);
            let found = candidate.and_then(|candidate| candidate.exclusion(ANYTHING, purpose));
            found
                .or(late.filter(|_| purpose == Purpose::Repair))
                .map(|exclusion| exclusion.to_string())
        };
        let (silent_since, written_off) = match node.observed {
            ObservedState::Active => (None, false),
            ObservedState::Inactive { since, written_off } => (Some(since), written_off),
        };
        let drain = match node.drain() {
            Some(&drain) => Some(
                self.drains
                    .assess_drain(id.clone(), (node, drain, usage), 0, index, deadline)
                    .await?,
            ),
            None => None,
        };
        let facts = NodeFacts {
            status: details.status(),
            wanted: match node.desired {
                DesiredState::InService => "in_service",
                DesiredState::Maintenance { .. } => "maintenance",
                DesiredState::Draining(_) => "draining",
                DesiredState::Removed { .. } => "removed",
            },
            observed: if silent_since.is_some() {
                "inactive"
            } else {
                "active"
            },
            silent_since,
            written_off,
            last_heard: beat.map(|beat| beat.at),
            flapping: *flapping,
            not_for_new_chunks: exclusion(Purpose::New),
            not_for_repair: exclusion(Purpose::Repair),
            // A node with a faulty disk may not know its capacity, which does not make it full.
            used_permille: candidate
                .filter(|candidate| !candidate.has_disk_fault || candidate.capacity.get() > 0)
                .map_or(0, |candidate| candidate.shown_permille()),
            usage,
            tasks,
            drain,
            in_brake: node_map
                .brake
                .as_ref()
                .is_some_and(|brake| brake.silent.contains(id)),
        };
        Ok((facts, first))
    }

    /// Counts a node's tasks by class and kind. Also returns the first of them.
    async fn count_tasks(
        &self,
        node: &NodeId,
        index: AppliedIndex,
        deadline: Option<Instant>,
    ) -> Result<(Vec<TaskCount>, Vec<(TaskKey, TaskRow)>), ServiceError> {
        let (mut counts, mut first) = (BTreeMap::<(TaskClass, TaskKind), u64>::new(), Vec::new());
        let mut scan = self
            .base
            .scan_tasks(Some(node), local_at(index), deadline)
            .at_most(MAX_PAGES);
        while let Some(page) = scan.next_page().await? {
            for (key, task) in page {
                *counts
                    .entry((TaskClass::from(task.reason), task.kind))
                    .or_default() += 1;
                if first.len() < MAX_TASKS {
                    first.push((key, task));
                }
            }
        }
        let counts = counts
            .into_iter()
            .map(|((class, kind), tasks)| TaskCount { class, kind, tasks });
        Ok((counts.collect(), first))
    }
}

/// Explains an absence that the node's owner has announced.
fn absence(node: &NodeRow, max_away: Millis, now: Timestamp) -> Option<String> {
    const WAITING: &str = "repair waits for chunks with two other copies present until";
    if let Some(until) = node.asleep_until(max_away) {
        let (is_expected, until) = (now < until, rfc3339(until));
        return Some(if is_expected {
            format!("it is asleep, as its owner has announced; {WAITING} {until}")
        } else {
            format!("it was expected back by {until}, so it counts as failed")
        });
    }
    let since = node.terms.exhausted_since()?;
    Some(format!(
        "it has used up its monthly traffic, so its copies have not counted since {}; {WAITING} {}",
        rfc3339(since),
        rfc3339(since.plus(max_away))
    ))
}

/// Describes what the node's owner has declared, or should declare.
fn terms(node: &NodeRow, max_away: Millis, now: Timestamp) -> Vec<String> {
    let terms = node.terms;
    let mut lines = Vec::new();
    if let Some(declared) = terms.away_for {
        let span = duration::with_spaces(Duration::from_millis(declared.min(max_away).get()));
        let limit = if declared > max_away {
            ", which is the limit `coordinator.max_away`"
        } else {
            ""
        };
        lines.push(format!("it may sleep for {span}{limit}"));
    }
    if node.seems_to_sleep(now) {
        lines.push(format!(
            "it has returned from {} long absences; if it sleeps, start it with --away-for",
            terms.long_absences
        ));
    }
    if terms.is_own_request && (node.is_paused() || node.drain().is_some()) {
        lines.push("its owner has asked for this, not an operator".to_owned());
    }
    if terms.traffic == Traffic::Reserve {
        lines.push("it keeps the rest of its monthly traffic for last copies".to_owned());
    }
    for (verb, rate) in [("sends", terms.upload_rate), ("receives", terms.download_rate)] {
        lines.extend(rate.map(|rate| format!("it {verb} at most {} per second", ByteSize::new(rate))));
    }
    lines
}

/// Reasons why the copies on the node do not justify the deletion of others.
fn disk_doubts(disk: &DiskState) -> Option<String> {
    let since = rfc3339(disk.lost_since().unwrap_or(disk.since));
    if disk.shared_at.is_some() {
        return Some("two machines send heartbeats under its id; give each its own".to_owned());
    }
    match disk.evidence {
        DiskEvidence::Confirmed => None,
        DiskEvidence::Missing => Some(format!(
            "it restarted at {since} and has not shown that it still has its chunks, so no other copy is deleted in \
             favour of its own"
        )),
        DiskEvidence::Lost => Some(format!(
            "it has lost its chunks, or its disk is not mounted, since {since}"
        )),
        DiskEvidence::Restored => Some(format!(
            "it has not sent an inventory since the state of the coordinator was restored at {since}, so no other copy is \
             deleted in favour of its own"
        )),
    }
}

fn drain_summary(status: &DrainStatus) -> String {
    match (&status.obstacle, status.drain.done_at) {
        (Some(obstacle), _) => format!("its drain has not finished yet: {obstacle}"),
        (None, Some(at)) => format!("it was drained at {} and can be switched off", rfc3339(at)),
        (None, None) => format!(
            "it is draining: {}.{} % done, {} copies are left; `coordinator node drain-status {} --chunks 10` shows why",
            status.progress.done_permille / 10,
            status.progress.done_permille % 10,
            status.progress.left.copies,
            status.node
        ),
    }
}

fn obstacles(node: &NodeRow, facts: &NodeFacts, node_map: &NodeMap) -> Vec<String> {
    let mut obstacles = Vec::new();
    match &node.desired {
        DesiredState::InService => {}
        DesiredState::Maintenance { until } => {
            obstacles.push(format!("it is in maintenance until {}", rfc3339(*until)))
        }
        DesiredState::Draining(_) => obstacles.extend(facts.drain.as_ref().map(drain_summary)),
        DesiredState::Removed { at, reason, .. } if reason.is_empty() => {
            obstacles.push(format!("it was unregistered at {}", rfc3339(*at)));
        }
        DesiredState::Removed { at, reason, .. } => {
            obstacles.push(format!("it was unregistered at {}: {reason}", rfc3339(*at)));
        }
    }
    if let Some(since) = facts.silent_since {
        let heard = facts.last_heard.map_or("without any heartbeat".to_owned(), |at| {
            format!("last heartbeat at {}", rfc3339(at))
        });
        obstacles.push(format!("it has been inactive since {}, {heard}", rfc3339(since)));
        if facts.written_off {
            obstacles.push("an operator wrote it off, so repair does not wait for it".to_owned());
        }
    }
    if let Some(brake) = node_map.brake.as_ref().filter(|_| facts.in_brake) {
        obstacles.push(brake_summary(brake));
    }
    if let Some((until, returns)) = facts.flapping {
        obstacles.push(format!(
            "it is flapping: it returned {returns} times in a row and did not stay; held down until {}",
            rfc3339(until)
        ));
    }
    if node.reach.shares_address {
        obstacles.push(format!(
            "another node advertises {} too, so its copies do not count; give it its own address",
            node.first_address()
        ));
    } else if let Some(since) = node.reach.unreachable_since {
        obstacles.push(format!(
            "its copies at {} have failed verification since {}, so they do not count",
            node.first_address(),
            rfc3339(since)
        ));
    }
    if let Some(fault) = node.disk_fault() {
        obstacles.push(format!(
            "it reports a disk fault ({}); copies that it cannot read and write do not count",
            fault.as_str()
        ));
    }
    if let Some(since) = node.disk.foreign_since {
        obstacles.push(format!(
            "it came from another cluster at {}; see `coordinator deletions status`",
            rfc3339(since)
        ));
    }
    if let Some(reason) = &facts.not_for_new_chunks {
        obstacles.push(format!("it gets no new chunks: {reason}"));
    }
    if let Some(reason) = facts
        .not_for_repair
        .as_ref()
        .filter(|reason| facts.not_for_new_chunks.as_ref() != Some(reason))
    {
        obstacles.push(format!("it gets no copies from repair: {reason}"));
    }
    obstacles
}

fn summary(id: &NodeId, facts: &NodeFacts, obstacles: &[String]) -> String {
    let NodeFacts { status, usage, .. } = facts;
    let obstacle = obstacles.first().map_or("it can take chunks", String::as_str);
    let noun = if usage.copies == 1 { "copy" } else { "copies" };
    format!(
        "Node {id} is {status} and stores {} {noun}; {obstacle}.",
        usage.copies
    )
}

/// State and usage of a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeFacts {
    /// Status that combines desired and observed state.
    pub status: NodeStatus,
    /// Desired state: `in_service`, `maintenance`, `draining` or `removed`.
    pub wanted: &'static str,
    /// Observed state: `active` or `inactive`.
    pub observed: &'static str,
    /// Time since which the node is inactive.
    pub silent_since: Option<Timestamp>,
    /// An operator wrote the node off, so repair does not wait for it.
    pub written_off: bool,
    /// Time of the last heartbeat.
    pub last_heard: Option<Timestamp>,
    /// Set while the node is held down for flapping: end of the hold, and number of returns.
    pub flapping: Option<(Timestamp, u32)>,
    /// Reason why the node gets no new chunks.
    pub not_for_new_chunks: Option<String>,
    /// Reason why the node gets no copies from repair.
    pub not_for_repair: Option<String>,
    /// Used share of the capacity, in permille.
    pub used_permille: u64,
    /// Stored copies on the node.
    pub usage: Usage,
    /// Numbers of tasks.
    pub tasks: Vec<TaskCount>,
    /// Progress of the drain.
    pub drain: Option<DrainStatus>,
    /// Repair is stopped because this node and others fell silent together.
    pub in_brake: bool,
}

/// Number of tasks of one class and kind.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TaskCount {
    /// Urgency.
    pub class: TaskClass,
    /// Type of the tasks.
    pub kind: TaskKind,
    /// Number of tasks.
    pub tasks: u64,
}

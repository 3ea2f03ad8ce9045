//! Records what a node could read, and starts the deletions that this justifies.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::copies::{NewTask, has_counterpart};
use crate::context::Context;
use crate::copies::addresses_to_test;
use crate::effects::{Effects, Mutation};
use crate::gate::copies::may_trim;
use crate::id::{ChunkId, NodeId, RequestId, TaskId};
use crate::response::Response;
use crate::row::{
    Cause, ChunkCopy, ChunkRow, CopyState, Form, NodeRow, Reach, Shard, ShardSet, Sighting, TaskKind,
    TaskReason, TaskRow,
};
use crate::units::Millis;
use crate::view::{ReadSet, View};

/// A download may time out if its sender's limit alone makes it last this long, because clients share that limit.
const SLOW_DOWNLOAD: Millis = Millis::from_seconds(1);

/// Ends tasks to verify copies.
///
/// A copy is given up only if enough others were just read and are still stored. Check and change are one command, so two nodes
/// that verified each other cannot both delete.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordVerifications {
    /// Node that read the copies.
    pub node: NodeId,
    /// Results. Those without a task, and late ones, are skipped.
    pub results: Vec<Verification>,
    /// Target number of copies per chunk.
    pub wanted: u32,
    /// Time for which a result justifies a deletion.
    pub time: Millis,
}

/// Result of a task to verify copies.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Verification {
    /// Id of the chunk.
    pub chunk: ChunkId,
    /// Id of the task.
    pub task: TaskId,
    /// Deadline that the node was told, in Unix seconds. It limits the age of the result even if the task was renewed.
    pub deadline: i64,
    /// Nodes that sent the right content.
    pub good: Vec<NodeId>,
    /// Nodes that do not have the chunk, or sent other content.
    pub bad: Vec<NodeId>,
    /// Nodes that gave no answer about the chunk.
    pub unreachable: Vec<NodeId>,
    /// Reasons for those, as far as the node has named them.
    #[serde(default, rename = "causes@15")]
    pub causes: Vec<(NodeId, Cause)>,
    /// The `host:port` at which the good copies were read, as far as the node has named them.
    #[serde(default, rename = "addresses@16")]
    pub addresses: Vec<(NodeId, String)>,
    /// The nodes that were asked for a shard instead of the whole chunk, each with that shard.
    #[serde(default, rename = "shards@16")]
    pub shards: Vec<(NodeId, Shard)>,
    /// Those of `bad` whose shard differs from a new encoding of the verified chunk.
    #[serde(default, rename = "refuted@16")]
    pub refuted: Vec<NodeId>,
}

impl Verification {
    /// Returns the shard that a node was asked for; `None` for the whole chunk.
    fn shard_on(&self, node: &NodeId) -> Option<Shard> {
        self.shards
            .iter()
            .find(|(other, _)| other == node)
            .map(|(_, shard)| *shard)
    }

    /// Returns true if what counts of a copy was read, and is good.
    fn proves(&self, copy: &ChunkCopy) -> bool {
        self.good.contains(&copy.node) && self.shard_on(&copy.node) == copy.form.shard()
    }

    /// Returns the result without the answers about something else than the nodes have now. The form of a copy may have changed
    /// meanwhile, and a whole chunk from the holder of a shard was assembled from others.
    fn about_current_forms(mut self, row: Option<&ChunkRow>) -> Self {
        let is_outdated = |copy: &&ChunkCopy| {
            let asked = self.shard_on(&copy.node);
            asked != copy.form.shard() && asked.is_none_or(|shard| copy.form != Form::Split(shard))
        };
        let outdated: Vec<_> = row
            .iter()
            .flat_map(|row| &row.replicas)
            .filter(is_outdated)
            .collect();
        for nodes in [&mut self.good, &mut self.bad, &mut self.unreachable] {
            nodes.retain(|node| outdated.iter().all(|copy| copy.node != *node));
        }
        self
    }

    /// Stops counting the shards that the witness has found false. It has decoded the chunk, so the others must suffice.
    fn refute(&self, row: &mut ChunkRow) {
        let is_refuted = |copy: &ChunkCopy| {
            copy.form.shard().is_some() && self.refuted.contains(&copy.node) && self.bad.contains(&copy.node)
        };
        if self.refuted.is_empty()
            || row.strength(|copy| copy.state == CopyState::Stored && !is_refuted(copy)) == 0
        {
            return;
        }
        for copy in row
            .replicas
            .iter_mut()
            .filter(|copy| copy.state == CopyState::Stored && is_refuted(copy))
        {
            copy.state = CopyState::Missing;
            copy.form = copy.form.shard().map_or(Form::Whole, Form::Refuted);
        }
    }

    /// Returns the result without the failures that the limits of the nodes explain.
    fn without_excused(&self, witness: &NodeId, task: &TaskRow, view: &View) -> Self {
        // Current nodes audit with a few bytes, so they still find a throttled node that hangs.
        let is_small = task.reason == TaskReason::Audit
            && view.nodes.get(witness).is_some_and(|node| node.follows_cluster());
        let is_blamed = |id: &&NodeId| {
            let Some(node) = view.nodes.get(*id) else {
                return true;
            };
            let terms = &node.terms;
            let is_slow = !is_small && terms.time_to_send(task.size) >= SLOW_DOWNLOAD;
            let is_excused = match self.failure_of(id) {
                Some(Cause::Refused) => terms.is_in_reserve(),
                Some(Cause::Timeout) => is_slow,
                Some(Cause::Unknown) => terms.is_in_reserve() || is_slow,
                Some(Cause::Connection | Cause::Certificate | Cause::Content) | None => false,
            };
            !is_excused && !node.is_exhausted()
        };
        Self {
            bad: self.bad.iter().filter(is_blamed).cloned().collect(),
            unreachable: self.unreachable.iter().filter(is_blamed).cloned().collect(),
            ..self.clone()
        }
    }

    fn failure_of(&self, id: &NodeId) -> Option<Cause> {
        let named = || {
            self.causes
                .iter()
                .find(|(node, _)| node == id)
                .map_or(Cause::Unknown, |(_, cause)| *cause)
        };
        self.bad
            .contains(id)
            .then_some(Cause::Content)
            .or_else(|| self.unreachable.contains(id).then(named))
    }
}

/// What the results show about a node with copies.
#[derive(Default)]
struct Findings {
    has_passed: bool,
    failure: Option<Cause>,
    has_lost_copy: bool,
}

impl RecordVerifications {
    pub(super) fn reads(&self) -> ReadSet {
        let ids = || {
            self.results
                .iter()
                .flat_map(|result| [result.chunk.clone(), result.chunk.previous()])
        };
        ReadSet {
            chunks: ids().collect(),
            tasks: ids().map(|id| (self.node.clone(), id)).collect(),
            nodes: vec![self.node.clone()],
            copy_nodes: true,
            cluster: true,
            ..ReadSet::default()
        }
    }

    pub(super) fn decide(&self, request: RequestId, view: &View, context: &Context) -> Effects {
        let (mut mutations, mut findings) = (Vec::new(), BTreeMap::new());
        let (mut started, mut cancelled) = (0, 0);
        let results: BTreeMap<_, _> = self.results.iter().map(|result| (result.task, result)).collect();
        for ((_, id), task) in view
            .tasks
            .iter()
            .filter(|((node, _), task)| *node == self.node && task.kind == TaskKind::Verify)
        {
            let is_fresh = |result: &&&Verification| {
                context.now.as_unix_seconds() <= result.deadline.min(task.deadline.as_unix_seconds())
            };
            let Some(result) = results.get(&task.id).filter(is_fresh) else {
                continue;
            };
            let result = &result
                .without_excused(&self.node, task, view)
                .about_current_forms(view.chunks.get(id));
            let mut end = Some(Mutation::DeleteTask(self.node.clone(), id.clone()));
            // A newer row has other content than the node has read.
            if let Some(known) = view
                .referenced_chunk(id)
                .filter(|row| row.created_at <= task.created_at)
            {
                let mut row = without_bad_copies(known, result, task, (view, context), &mut findings);
                match task
                    .source
                    .as_ref()
                    .and_then(|leaving| view.nodes.get_key_value(leaving))
                {
                    Some(_) if !may_trim(known, view, context) => cancelled += 1,
                    Some(_) if task.reason == TaskReason::Coding => {
                        let deletions = self.finish_conversion((id, &mut row), result, view, context);
                        started += deletions.len() as u64;
                        cancelled += u64::from(deletions.is_empty());
                        for (node, reason) in deletions {
                            end.take_if(|_| node == self.node);
                            let deletion = NewTask {
                                request,
                                reason,
                                time: self.time,
                                context,
                            };
                            mutations.push(deletion.of(
                                TaskKind::Delete,
                                (&node, id, row.size),
                                Some(self.node.clone()),
                            ));
                        }
                    }
                    Some((leaving, node))
                        if self.can_spare(&row, (leaving, node), result, view, context)
                            && !has_counterpart(id, leaving, view) =>
                    {
                        started += 1;
                        end.take_if(|_| *leaving == self.node);
                        let is_on_disk = row.state_on(leaving) != Some(CopyState::Missing)
                            || matches!(row.form_on(leaving), Form::Refuted(_));
                        if node.serves_reads() && is_on_disk {
                            row.set_state(leaving, CopyState::Deleting);
                            let deletion = NewTask {
                                request,
                                reason: task.reason,
                                time: self.time,
                                context,
                            };
                            mutations.push(deletion.of(
                                TaskKind::Delete,
                                (leaving, id, row.size),
                                Some(self.node.clone()),
                            ));
                        } else {
                            row.replicas.retain(|replica| replica.node != *leaving);
                            mutations.push(Mutation::DeleteTask(leaving.clone(), id.clone()));
                        }
                    }
                    Some(_) => cancelled += 1,
                    None => {}
                }
                if row != *known {
                    mutations.push(Mutation::PutChunk(id.clone(), row));
                }
            }
            mutations.extend(end);
        }
        if context.weighs_witnesses() {
            self.note_failed_fetches(&results, view, &mut findings, &mut mutations);
        }
        self.record_findings(&findings, view, context, &mut mutations);
        Effects {
            mutations,
            response: Response::DeletionsStarted { started, cancelled },
        }
    }

    /// A node that has to fetch all chunks can audit none, so its failed fetches count as audits. Their tasks stay open.
    fn note_failed_fetches(
        &self,
        results: &BTreeMap<TaskId, &Verification>,
        view: &View,
        findings: &mut BTreeMap<NodeId, Findings>,
        mutations: &mut Vec<Mutation>,
    ) {
        let fetches = view
            .tasks
            .iter()
            .filter(|((node, _), task)| *node == self.node && task.kind == TaskKind::Replicate);
        for ((_, chunk), task) in fetches {
            let Some((row, result)) = view.chunks.get(chunk).zip(results.get(&task.id)) else {
                continue;
            };
            let result = result
                .without_excused(&self.node, task, view)
                .about_current_forms(Some(row));
            // A fetch that has decoded the chunk may have found false shards.
            let mut changed = row.clone();
            result.refute(&mut changed);
            if changed != *row && row.is_referenced() && row.created_at <= task.created_at {
                mutations.push(Mutation::PutChunk(chunk.clone(), changed));
            }
            for id in row.nodes_in(CopyState::Stored).filter(|id| {
                view.nodes
                    .get(*id)
                    .is_some_and(|node| node.kind().can_be_verified())
            }) {
                let found = findings.entry(id.clone()).or_default();
                found.failure = found.failure.max(result.failure_of(id));
            }
        }
    }

    fn can_spare(
        &self,
        row: &ChunkRow,
        (id, leaving): (&NodeId, &NodeRow),
        result: &Verification,
        view: &View,
        context: &Context,
    ) -> bool {
        self.is_enough(row, Some((id, leaving)), result, view, context)
            && row.state_on(id).is_some_and(|state| state != CopyState::Deleting)
            && (leaving.serves_reads() || leaving.drain().is_some())
            && !leaving.disk.may_be_foreign(row.created_at)
    }

    /// Returns true if the copies that were just read, and are still stored, have the wanted strength without one that is leaving.
    fn is_enough(
        &self,
        row: &ChunkRow,
        leaving: Option<(&NodeId, &NodeRow)>,
        result: &Verification,
        view: &View,
        context: &Context,
    ) -> bool {
        let counts = if context.keeps_foreign_chunks() {
            NodeRow::justifies_deletion
        } else {
            NodeRow::proves_copy
        };
        let (leaving_id, leaving) = leaving.unzip();
        // Nodes behind one address count once, and not at all if it is the address of the copy to give up.
        let mut addresses =
            BTreeSet::from_iter(leaving.filter(|node| node.serves_reads()).map(NodeRow::endpoint));
        let good = row.counted_strength(|copy| {
            let is_other = Some(&copy.node) != leaving_id && copy.state == CopyState::Stored;
            let Some(node) = view
                .nodes
                .get(&copy.node)
                .filter(|node| is_other && counts(node, row.created_at))
            else {
                return false;
            };
            if !node.kind().can_be_verified() {
                return leaving.is_some_and(|leaving| !leaving.kind().can_be_verified());
            }
            // A verifier may read its own copy from its disk, which says nothing about its address.
            let is_untested = context.knows_routes() && copy.node == self.node && node.reach.failures > 0;
            let is_distinct = context.knows_routes() && node.proves_its_id();
            result.proves(copy) && !is_untested && (is_distinct || addresses.insert(node.endpoint()))
        });
        good >= row.wanted(self.wanted as usize).max(1)
    }

    /// Takes the last step of a conversion, if the verified copies that it leaves are enough. Returns the nodes that have to delete
    /// something, with the reasons for their tasks.
    ///
    /// If the witness has read shards, the whole copies and further shards beside them are cut. If it has read only whole copies, all shards are deleted.
    fn finish_conversion(
        &self,
        (id, row): (&ChunkId, &mut ChunkRow),
        result: &Verification,
        view: &View,
        context: &Context,
    ) -> Vec<(NodeId, TaskReason)> {
        let mut after = row.clone();
        let mut deletions = Vec::new();
        for copy in after
            .replicas
            .iter_mut()
            .filter(|copy| copy.state == CopyState::Stored)
        {
            let may_delete =
                |node: &Arc<NodeRow>| node.serves_reads() && !node.disk.may_be_foreign(row.created_at);
            let Some(node) = view.nodes.get(&copy.node).filter(|node| may_delete(node)) else {
                continue;
            };
            if has_counterpart(id, &copy.node, view) {
                continue;
            }
            match copy.form {
                Form::Split(shard)
                    if node.keeps_copies()
                        && result.shard_on(&copy.node) == Some(shard)
                        && shard.data == row.data_shards() =>
                {
                    // Cutting only some copies would leave a layout that nothing has planned.
                    if !result.good.contains(&copy.node) || copy.node == self.node {
                        return Vec::new();
                    }
                    copy.form = Form::Cutting(shard);
                    copy.further = ShardSet::EMPTY;
                    deletions.push((copy.node.clone(), TaskReason::Coding));
                }
                Form::Shard(shard)
                    if !copy.further.is_empty() && node.keeps_copies() && result.proves(copy) =>
                {
                    copy.form = Form::Cutting(shard);
                    copy.further = ShardSet::EMPTY;
                    deletions.push((copy.node.clone(), TaskReason::Coding));
                }
                Form::Shard(_) if result.shards.is_empty() => {
                    copy.set_state(CopyState::Deleting);
                    deletions.push((copy.node.clone(), TaskReason::Surplus));
                }
                _ => {}
            }
        }
        if !self.is_enough(&after, None, result, view, context) {
            return Vec::new();
        }
        *row = after;
        deletions
    }

    /// Returns the reach of a node with the addresses at which the witness has read from it.
    fn with_sightings(&self, (id, node): (&NodeId, &NodeRow), witness: &NodeRow, found: &Findings) -> Reach {
        let mut reach = node.reach;
        let digest = Reach::digest(&self.node);
        let is_outsider = witness.is_outsider_to(node);
        if !found.has_passed {
            if found.failure.is_some_and(|cause| cause != Cause::Content) {
                reach.doubt_sightings(digest, is_outsider);
            }
            return reach;
        }
        if !node.reports_routes() && !witness.reports_routes() {
            return reach;
        }
        let mut named = self.results.iter().flat_map(|result| &result.addresses);
        let mut routes = node.routes().enumerate();
        let used = match named.find(|(other, _)| other == id) {
            Some((_, dialed)) => routes.find(|(_, route)| route.is_at(dialed)),
            // Older nodes know only the first address.
            None if !witness.follows_cluster() || !node.reports_routes() => routes.next(),
            None => None,
        };
        if let Some((position, route)) = used {
            // While their public address changes, neighbours seem to be at two sites.
            let is_outside = is_outsider && (position == 0 || !route.is_private());
            // The witness has tried the direct addresses first, so they no longer work.
            if is_outside && route.relay.is_some() {
                for (other, sighting) in node.routes().zip(&mut reach.sightings) {
                    sighting
                        .take_if(|sighting| sighting.is_outside && other.relay.is_none() && !other.is_ipv6());
                }
            }
            reach.note_sighting(
                position,
                Sighting {
                    witness: digest,
                    is_outside,
                },
            );
        }
        reach
    }

    fn record_findings(
        &self,
        findings: &BTreeMap<NodeId, Findings>,
        view: &View,
        context: &Context,
        mutations: &mut Vec<Mutation>,
    ) {
        let has_read_others = findings.values().any(|found| found.has_passed);
        // A node is no witness of its own address.
        for (id, found) in findings {
            let Some(node) = view.nodes.get(id) else { continue };
            let mut disk = node.disk;
            let mut reach = node.reach;
            disk.needs_inventory |= found.has_lost_copy;
            // A node that is down fails too, but has its own delays.
            let is_up = view.beats.get(id).is_some_and(|beat| beat.at > reach.failed_at);
            if context.knows_routes()
                && *id != self.node
                && let Some(witness) = view.nodes.get(&self.node)
            {
                reach = self.with_sightings((id, node), witness, found);
            }
            if context.weighs_witnesses() {
                let witness = Reach::digest(&self.node);
                // Only once, because the fault may be that of the witness.
                disk.needs_inventory |= found.failure == Some(Cause::Content)
                    && *id != self.node
                    && reach.complaint_of(witness).is_none()
                    && !node.is_unreachable();
                reach = match found.failure {
                    failure if *id == self.node => Reach {
                        fails_self_test: !found.has_passed
                            && failure.map_or(reach.fails_self_test, |cause| cause != Cause::Content),
                        ..reach
                    },
                    _ if found.has_passed && !found.has_lost_copy => reach.read_by(witness),
                    Some(cause) => reach.accused(
                        witness,
                        cause,
                        view.beats.get(id).map(|beat| beat.at),
                        context.now,
                    ),
                    None => reach,
                };
            } else if *id != self.node && found.has_passed && !found.has_lost_copy {
                reach = reach.cleared();
            } else if *id != self.node && found.failure.is_some() && is_up {
                reach = reach.failed(&self.node, has_read_others, context.now);
            }
            if disk != node.disk || reach != node.reach {
                mutations.push(Mutation::PutNode(
                    id.clone(),
                    Box::new(NodeRow {
                        disk,
                        reach,
                        ..NodeRow::clone(node)
                    }),
                ));
            }
        }
    }
}

/// Returns the chunk in which the copies that failed are missing, and adds to the findings about their nodes.
fn without_bad_copies(
    known: &ChunkRow,
    result: &Verification,
    task: &TaskRow,
    (view, context): (&View, &Context),
    findings: &mut BTreeMap<NodeId, Findings>,
) -> ChunkRow {
    let mut row = known.clone();

    for id in addresses_to_test(known, view).filter(|_| context.weighs_witnesses()) {
        let found = findings.entry(id.clone()).or_default();
        found.has_passed |= result.good.contains(id) || result.bad.contains(id);
        found.failure = found
            .failure
            .max(result.failure_of(id).filter(|cause| *cause != Cause::Content));
    }
    // A witness with bad memory finds every copy bad.
    let is_credible = !context.weighs_witnesses()
        || known
            .nodes_in(CopyState::Stored)
            .any(|id| result.good.contains(id) && !result.bad.contains(id));
    for id in known.nodes_in(CopyState::Stored) {
        let Some(node) = view.nodes.get(id).filter(|node| node.kind().can_be_verified()) else {
            continue;
        };
        let (found, is_bad) = (findings.entry(id.clone()).or_default(), result.bad.contains(id));
        // Asking for an inventory would abort the running one, and repairing single copies would hide that the disk is empty.
        if is_bad
            && context.weighs_witnesses()
            && node.kind().verifies()
            && node.disk.is_being_listed(context.now)
        {
            continue;
        }
        found.has_passed |= result.good.contains(id);
        found.failure = found.failure.max(result.failure_of(id));
        let is_beside = known.form_on(id).shard().is_none() && result.shard_on(id).is_some();
        if is_bad && is_beside {
            // The whole copy was not read. Its node writes the shard again.
            row.set_copy(id, CopyState::Stored, Form::Whole);
            continue;
        }
        if result.refuted.contains(id) {
            continue;
        }
        // The answer may come from another machine, and an inventory may be newer than it.
        if is_bad && is_credible && !node.is_unreachable() && node.disk.listed_at < task.created_at {
            found.has_lost_copy = true;
            row.set_state(id, CopyState::Missing);
        }
    }
    result.refute(&mut row);
    row
}

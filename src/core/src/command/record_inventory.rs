//! Records the inventory of a node: the chunks that it found on its disks.

mod filter;
mod shards;

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::copies::{make_room, proven_strength, put_or_delete};
use crate::context::Context;
use crate::effects::{Effects, Mutation};
use crate::id::{ChunkId, ContentHash, NodeId};
use crate::rejection::Rejection;
use crate::response::Response;
use crate::row::{
    ChunkRow, ClusterRow, CopyState, DiskEvidence, Form, MAX_DATA_SHARDS, NodeRow, PARITY_SHARDS, ShardSet,
};
use crate::units::{ByteSize, Millis};
use crate::view::{ReadSet, View};

/// Records a part of a node's inventory.
///
/// - A copy that was not recorded counts from now on.
/// - A missing copy no longer counts, until the node reports it again.
/// - An unknown chunk is kept until an operator approves its deletion: its file may be missing only because the state is
///   older than the chunk.
/// - A vouched chunk without a row is garbage until its commit arrives. After a restore it is unknown, because the replaced
///   state may have had that commit.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordInventory {
    /// Id of the node.
    pub node: NodeId,
    /// Chunks that the node has.
    pub held: Vec<HeldChunk>,
    /// Chunks that the node should have but does not.
    pub missing: Vec<ChunkId>,
    /// Time before an unknown chunk counts as unreferenced.
    pub quarantine: Millis,
    /// Maximum number of copies per chunk.
    pub max_copies: u32,
    /// Chunks that the node has deleted, or found damaged.
    #[serde(default, rename = "removed@7")]
    pub removed: Vec<ChunkId>,
    /// Position among the reports of the node, if it numbers them.
    #[serde(default, rename = "order@7")]
    pub order: Option<ReportOrder>,
    /// The node has just checked the content of `held` against its hashes.
    #[serde(default, rename = "is_verified@15")]
    pub is_verified: bool,
    /// Those of `held` that clients have just sent, and for which they have vouchers.
    #[serde(default, rename = "vouched@17")]
    pub vouched: BTreeSet<ChunkId>,
}

/// Position of a report among those of a node.
///
/// Only removals are recorded with their number, because reports of stored chunks do not contradict each other.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportOrder {
    /// Id of the process.
    pub incarnation: String,
    /// Number of the report.
    pub sequence: u64,
    /// Number of the latest report with a removal. It may be this one, or one that is still on its way.
    pub last_removal: u64,
}

/// A chunk as stored on a node.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct HeldChunk {
    /// Id of the chunk.
    pub chunk: ChunkId,
    /// Hash of the content.
    pub hash: ContentHash,
    /// Size of the chunk.
    pub size: ByteSize,
    /// What the node has: [`Form::Whole`], [`Form::Split`] or [`Form::Shard`].
    #[serde(default, rename = "form@16")]
    pub form: Form,
    /// The node has just made the shard from verified content.
    #[serde(default, rename = "is_new_shard@16")]
    pub is_new_shard: bool,
    /// Shards that the node has besides the one in `form`.
    #[serde(default, rename = "further@17")]
    pub further: ShardSet,
}

impl HeldChunk {
    /// Returns a whole copy.
    pub const fn whole(chunk: ChunkId, hash: ContentHash, size: ByteSize) -> Self {
        Self {
            chunk,
            hash,
            size,
            form: Form::Whole,
            is_new_shard: false,
            further: ShardSet::EMPTY,
        }
    }

    /// Returns the rows of the current and of the previous content.
    fn rows<'v>(&self, view: &'v View, context: &Context) -> [Option<(&'v ChunkId, &'v ChunkRow)>; 2] {
        let previous = view.chunks.get_key_value(&self.chunk.previous());
        [
            view.chunks.get_key_value(&self.chunk),
            previous.filter(|_| context.requires_proof()),
        ]
    }
}

/// Numbers of copies for the response.
#[derive(Default)]
struct InventoryCounts {
    found: u64,
    missing: u64,
    quarantined: u64,
    /// The node was drained, but it has a chunk that is certainly stored nowhere else.
    is_needed: bool,
    /// A client has reached the current process at its address. A copy that the node fetched shows nothing of the kind.
    has_upload: bool,
}

impl RecordInventory {
    /// Returns the rows to load before the decision.
    pub fn reads(&self) -> ReadSet {
        let held = self
            .held
            .iter()
            .flat_map(|held| [held.chunk.clone(), held.chunk.previous()]);
        ReadSet {
            nodes: vec![self.node.clone()],
            chunks: held
                .chain(self.missing.iter().cloned())
                .chain(self.removed.iter().flat_map(|id| [id.clone(), id.previous()]))
                .collect(),
            copy_nodes: true,
            cluster: !self.missing.is_empty() || !self.vouched.is_empty(),
            ..ReadSet::default()
        }
    }

    pub(super) fn decide(&self, view: &View, context: &Context) -> Result<Effects, Rejection> {
        let node = view
            .nodes
            .get(&self.node)
            .ok_or_else(|| Rejection::NodeNotFound {
                node: self.node.clone(),
            })?;
        if node.is_removed() {
            return Err(Rejection::NodeRemoved {
                node: self.node.clone(),
            });
        }
        self.check_order(node)?;
        let mut mutations = Vec::new();
        let mut counts = InventoryCounts::default();
        let mut seen = BTreeSet::new();
        let is_state_trusted = !view.cluster.as_ref().is_some_and(ClusterRow::needs_operator);
        for held in &self.held {
            if !seen.insert(held.chunk.clone()) {
                continue;
            }
            let known = held.rows(view, context);
            seen.extend(known[1].map(|(previous, _)| previous.clone()));
            for row in known.into_iter().flatten() {
                self.record_known(held, row, node, (view, context), &mut mutations, &mut counts);
            }
            if known.iter().all(Option::is_none) {
                let mut row = self.quarantined_chunk(held, context);
                if is_state_trusted && self.vouched.contains(&held.chunk) {
                    row.index = 0;
                    row.unreferenced_since = Some(context.now);
                }
                mutations.push(Mutation::PutChunk(held.chunk.clone(), row));
                counts.quarantined += 1;
            }
        }
        for chunk in &self.missing {
            if let Some(row) = view.chunks.get(chunk).filter(|_| seen.insert(chunk.clone())) {
                if context.tracks_copies() && Self::may_be_old_loss(row, &self.node, view.cluster.as_ref()) {
                    let mut row = ChunkRow {
                        is_lost: true,
                        ..row.clone()
                    };
                    row.set_state(&self.node, CopyState::Missing);
                    mutations.extend([
                        Mutation::DeleteTask(self.node.clone(), chunk.clone()),
                        Mutation::PutChunk(chunk.clone(), row),
                    ]);
                } else {
                    self.record_missing(chunk, row, node, context, &mut mutations, &mut counts);
                }
            }
        }
        for id in self.removed.iter().flat_map(|id| [id.clone(), id.previous()]) {
            let known = view
                .chunks
                .get(&id)
                .filter(|row| row.copy_on(&self.node).is_some());
            if let Some(mut row) = known.filter(|_| seen.insert(id.clone())).cloned() {
                row.replicas.retain(|replica| replica.node != self.node);
                mutations.extend([
                    Mutation::DeleteTask(self.node.clone(), id.clone()),
                    put_or_delete(&id, row),
                ]);
            }
        }
        let is_needed = counts.is_needed || context.tracks_copies() && counts.quarantined > 0;
        let mut changed = is_needed.then(|| node.with_open_drain()).flatten();
        if let Some(order) = self
            .order
            .as_ref()
            .filter(|order| order.last_removal > node.disk.last_removal)
        {
            changed
                .get_or_insert_with(|| NodeRow::clone(node))
                .disk
                .last_removal = order.last_removal;
        }
        if counts.has_upload && node.reach.is_untested() && context.tests_all_addresses() {
            changed.get_or_insert_with(|| NodeRow::clone(node)).reach = node.reach.cleared();
        }
        let may_have_brought =
            counts.quarantined > 0 || node.disk.evidence == DiskEvidence::Restored && !self.held.is_empty();
        if may_have_brought && node.disk.foreign_since.is_some() && context.keeps_foreign_chunks() {
            changed
                .get_or_insert_with(|| NodeRow::clone(node))
                .disk
                .foreign_since = Some(context.now);
        }
        mutations.extend(changed.map(|row| Mutation::PutNode(self.node.clone(), Box::new(row))));
        Ok(Effects {
            mutations,
            response: Response::InventoryRecorded {
                found: counts.found,
                missing: counts.missing,
                quarantined: counts.quarantined,
            },
        })
    }

    /// Returns true if an assigned copy may be one that went missing under an earlier data version.
    pub fn may_be_old_loss(row: &ChunkRow, node: &NodeId, cluster: Option<&ClusterRow>) -> bool {
        row.is_referenced()
            && row.state_on(node) == Some(CopyState::Assigned)
            && cluster.is_some_and(|cluster| cluster.predates_tracking(row.created_at))
    }

    fn check_order(&self, row: &NodeRow) -> Result<(), Rejection> {
        let Some(order) = &self.order else { return Ok(()) };
        let node = self.node.clone();
        if order.incarnation != row.incarnation() {
            return Err(Rejection::NodeInUse { node });
        }
        // A later removal does not contradict a missing copy.
        if order.sequence <= row.disk.last_removal && !(self.held.is_empty() && self.removed.is_empty()) {
            return Err(Rejection::OutdatedReport { node });
        }
        Ok(())
    }

    /// Records a copy that the node has under the id of a known chunk, with its current or previous content.
    fn record_known(
        &self,
        held: &HeldChunk,
        (id, row): (&ChunkId, &ChunkRow),
        node: &NodeRow,
        (view, context): (&View, &Context),
        mutations: &mut Vec<Mutation>,
        counts: &mut InventoryCounts,
    ) {
        if context.has_content(row, &held.hash, held.size) {
            let mut changed = self.with_copy(held, (id, row), node, (view, context), mutations, counts);
            let is_measured = context.checks_uploads()
                && node.kind().confirms_uploads()
                && id.as_str() == held.hash.as_str()
                && held.form.shard().is_none();
            if is_measured && (held.size != row.size || !row.other_sizes.is_empty()) {
                changed.get_or_insert_with(|| row.clone()).record_size(
                    &self.node,
                    held.size,
                    self.is_verified,
                );
                changed.take_if(|changed| changed == row);
            }
            mutations.extend(changed.map(|row| Mutation::PutChunk(id.clone(), row)));
        } else {
            // The content differs, so the node does not have this one.
            self.record_missing(id, row, node, context, mutations, counts);
        }
    }

    fn quarantined_chunk(&self, held: &HeldChunk, context: &Context) -> ChunkRow {
        ChunkRow {
            hash: held.hash.clone(),
            size: held.size,
            created_at: context.now,
            home: None,
            index: if context.requires_proof() {
                ChunkRow::UNKNOWN
            } else {
                0
            },
            sharers: 0,
            unreferenced_since: Some(context.now.plus(self.quarantine)),
            replicas: vec![held.copy_on(&self.node, None)],
            codings: Vec::new(),
            is_lost: false,
            needs: Vec::new(),
            other_sizes: Vec::new(),
        }
    }

    /// Returns the row with the copy of the node, if that changes it.
    fn with_copy(
        &self,
        held: &HeldChunk,
        (id, row): (&ChunkId, &ChunkRow),
        node: &NodeRow,
        (view, context): (&View, &Context),
        mutations: &mut Vec<Mutation>,
        counts: &mut InventoryCounts,
    ) -> Option<ChunkRow> {
        let was_drained = node.is_drained() && row.is_referenced();
        // Otherwise the state is older than the disk.
        let is_replaceable = || !context.requires_proof() || proven_strength(row, None, view, context) > 0;
        // Only a verification shows that the other copies are good, so the drain continues.
        let is_verifiable = context.tracks_copies() && node.kind().verifies();
        if was_drained && !is_verifiable && (row.copy_on(&self.node).is_some() || is_replaceable()) {
            return None;
        }
        let mut changed = row.clone();
        let copy = held.copy_on(&self.node, Some(row));
        let form = copy.form;
        match row
            .copy_on(&self.node)
            .map(|replica| (replica.state, replica.form))
        {
            Some((CopyState::Deleting, _)) => return None,
            Some((CopyState::Stored, known)) => {
                changed.put_copy(shards::after_report(known, copy));
                return (changed != *row).then_some(changed);
            }
            Some((_, Form::Refuted(shard))) if form == Form::Shard(shard) && !held.is_new_shard => {
                return None;
            }
            Some((CopyState::Assigned | CopyState::Fetching | CopyState::Missing, _)) => {
                mutations.push(Mutation::DeleteTask(self.node.clone(), id.clone()));
            }
            None => {
                // After a restore, the row may still name the whole copies that these shards have replaced.
                let further = form.shard().map_or(0, |_| MAX_DATA_SHARDS + PARITY_SHARDS);
                let limit = self.max_copies.saturating_add(further.into());
                let on_removed = |node| mutations.push(Mutation::DeleteTask(node, id.clone()));
                if !make_room(&mut changed, limit, view, on_removed) {
                    return None;
                }
            }
        }
        changed.put_copy(copy);
        counts.is_needed |= was_drained;
        counts.has_upload |=
            row.state_on(&self.node) == Some(CopyState::Assigned) && row.created_at > node.disk.since;
        counts.found += 1;
        Some(changed)
    }

    /// Records that the node does not have its copy. A deletion ends only when the node reports it.
    ///
    /// Before there was a state for missing copies, they became assigned, or kept counting if their node was draining.
    fn record_missing(
        &self,
        id: &ChunkId,
        row: &ChunkRow,
        node: &NodeRow,
        context: &Context,
        mutations: &mut Vec<Mutation>,
        counts: &mut InventoryCounts,
    ) {
        let is_stored = row
            .copy_on(&self.node)
            .is_some_and(|replica| replica.state == CopyState::Stored);
        // All disks are there, so the copy will not return.
        let is_gone = !row.is_referenced()
            && row.state_on(&self.node) == Some(CopyState::Missing)
            && node.disk_fault().is_none();
        if !(is_stored || is_gone)
            || row.is_referenced() && node.drain().is_some() && !context.tracks_copies()
        {
            return;
        }
        let mut changed = row.clone();
        if row.is_referenced() {
            changed.set_state(
                &self.node,
                if context.tracks_copies() {
                    CopyState::Missing
                } else {
                    CopyState::Assigned
                },
            );
            counts.missing += 1;
        } else if context.tracks_copies() && node.disk_fault().is_some() {
            changed.set_state(&self.node, CopyState::Missing);
        } else {
            changed.replicas.retain(|replica| replica.node != self.node);
        }
        mutations.push(put_or_delete(id, changed));
    }
}

#[cfg(test)]
mod tests {
    use super::{HeldChunk, RecordInventory};
    use crate::command::LocationChange::{Add, Remove};
    use crate::command::{Command, FinishDrains, RegisterNode, UpdateCluster};
    use crate::drains::{Hold, hold};
    use crate::id::ContentHash;
    use crate::rejection::Rejection;
    use crate::response::Response;
    use crate::row::CopyState::{self, Assigned, Stored};
    use crate::row::TaskKind;
    use crate::testing::{
        DRAIN, NewFile, World, delete, delete_copies, locations, register, set_state, unregister,
    };
    use crate::units::{ByteSize, Millis};

    const DAY: Millis = Millis::from_seconds(86_400);

    /// Returns a state with a chunk that is stored on `n1` and `n2`, but not on `n3`.
    fn world() -> World {
        let mut world = World::with_nodes(["n1", "n2", "n3"]);
        world.apply(NewFile::new("f", ["a"]).on(["n1", "n2"])).unwrap();
        world.apply(locations("a", Add, ["n1", "n2"])).unwrap();
        world
    }

    fn held(chunk: &str, hash: &str) -> HeldChunk {
        HeldChunk::whole(chunk.into(), ContentHash::from(hash), ByteSize::new(100))
    }

    fn inventory(node: &str, held: Vec<HeldChunk>, missing: &[&str]) -> Command {
        Command::RecordInventory(RecordInventory {
            node: node.into(),
            held,
            missing: missing.iter().map(|&chunk| chunk.into()).collect(),
            quarantine: DAY,
            max_copies: 3,
            is_verified: false,
            vouched: Default::default(),
            order: None,
            removed: Vec::new(),
        })
    }

    fn recorded(found: u64, missing: u64, quarantined: u64) -> Result<Response, Rejection> {
        Ok(Response::InventoryRecorded {
            found,
            missing,
            quarantined,
        })
    }

    fn state(world: &World, chunk: &str, node: &str) -> Option<CopyState> {
        let row = world.chunk(chunk).unwrap();
        row.copy_on(&node.into()).map(|replica| replica.state)
    }

    #[test]
    fn node_from_another_cluster_keeps_a_chunk_that_a_file_here_has_released() {
        let mut world = World::with_nodes([]);
        let Command::RegisterNode(node) = register("n1") else {
            panic!()
        };
        let foreign = RegisterNode {
            is_foreign: true,
            ..node
        };
        world.apply(Command::RegisterNode(foreign)).unwrap();
        world.advance(Millis::new(5));
        world.apply(inventory("n1", vec![held("a", "a")], &[])).unwrap();
        world.advance(Millis::new(5));
        world.apply(NewFile::new("f", ["a", "new"]).on(["n1"])).unwrap();
        let may_be_foreign = |chunk| {
            world
                .node("n1")
                .disk
                .may_be_foreign(world.chunk(chunk).unwrap().created_at)
        };
        assert!(may_be_foreign("a") && !may_be_foreign("new"));
    }

    #[test]
    fn inventory_that_matches_changes_nothing() {
        let mut world = world();
        let command = inventory("n1", vec![held("a", "a"), held("a", "a")], &[]);
        let before = world.chunk("a");
        assert_eq!(world.apply(command), recorded(0, 0, 0));
        assert_eq!(world.chunk("a"), before);
    }

    #[test]
    fn unrecorded_copy_counts_from_now_on() {
        let mut world = world();
        assert_eq!(
            world.apply(inventory("n3", vec![held("a", "a")], &[])),
            recorded(1, 0, 0)
        );
        assert_eq!(state(&world, "a", "n3"), Some(Stored));
        world.apply(locations("a", Remove, ["n2"])).unwrap();
        world.apply(crate::testing::assign("a", "n2")).unwrap();
        assert_eq!(
            world.apply(inventory("n2", vec![held("a", "a")], &[])),
            recorded(1, 0, 0),
            "the copy was in transit"
        );
        assert_eq!(world.task("n2", "a"), None);
    }

    #[test]
    fn missing_copy_can_be_stored_again() {
        for command in [
            inventory("n1", vec![], &["a"]),
            inventory("n1", vec![held("a", "other")], &[]),
            inventory("n1", vec![held("a", "other")], &["a"]),
        ] {
            let mut world = world();
            assert_eq!(world.apply(command), recorded(0, 1, 0));
            assert_eq!(state(&world, "a", "n1"), Some(CopyState::Missing));
            assert_eq!(world.task("n1", "a"), None, "repair creates the task later");
            world.apply(locations("a", Add, ["n1"])).unwrap();
            assert_eq!(state(&world, "a", "n1"), Some(Stored));
        }
    }

    #[test]
    fn last_copy_is_not_removed_when_it_is_missing() {
        let mut world = world();
        world.apply(inventory("n1", vec![], &["a"])).unwrap();
        world.apply(inventory("n2", vec![], &["a"])).unwrap();
        assert_eq!(world.replicas("a"), ["n1", "n2"]);
        world.apply(inventory("n2", vec![held("a", "a")], &[])).unwrap();
        assert_eq!(state(&world, "a", "n2"), Some(Stored));
    }

    #[test]
    fn missing_copy_on_a_draining_node_holds_up_the_drain() {
        let mut world = world();
        world.apply(set_state("n1", DRAIN)).unwrap();
        let command = inventory("n1", vec![], &["a"]);
        let reads = command.reads();
        assert_eq!(world.apply(command), recorded(0, 1, 0));
        let held = hold(
            &world.chunk("a").unwrap(),
            &"n1".into(),
            &world.model().view(&reads),
            None,
            1,
        );
        assert_eq!(held, Some(Hold::Missing));
    }

    #[test]
    fn unknown_chunk_is_deleted_after_its_quarantine() {
        let mut world = world();
        assert_eq!(
            world.apply(inventory("n3", vec![held("lost", "h")], &[])),
            recorded(0, 0, 1)
        );
        let begun = world.now();
        assert!(!world.chunk("lost").unwrap().is_referenced());
        world.advance(DAY);
        world.apply(delete_copies(&["lost"], world.now())).unwrap();
        assert_eq!(
            state(&world, "lost", "n3"),
            Some(Stored),
            "the quarantine ends only now"
        );
        assert_eq!(world.now(), begun.plus(DAY));
        world.advance(Millis::new(1));
        world.apply(delete_copies(&["lost"], world.now())).unwrap();
        assert_eq!(world.task("n3", "lost"), None, "its deletion is not allowed yet");
        world.supervise();
        let delete = UpdateCluster::DeleteUnknown {
            until: begun,
            by_operator: true,
        };
        world.apply(Command::UpdateCluster(delete)).unwrap();
        world.apply(delete_copies(&["lost"], world.now())).unwrap();
        assert_eq!(world.task("n3", "lost"), None, "the supervision began only now");
        world.advance(Millis::new(1));
        world.apply(delete_copies(&["lost"], world.now())).unwrap();
        assert_eq!(world.task("n3", "lost").unwrap().kind, TaskKind::Delete);
    }

    #[test]
    fn drained_node_with_the_only_copy_is_drained_again() {
        let mut world = World::with_nodes(["n1", "n2"]);
        world.apply(set_state("n1", DRAIN)).unwrap();
        let nodes = vec!["n1".into()];
        world
            .apply(Command::FinishDrains(FinishDrains { nodes }))
            .unwrap();
        assert!(world.node("n1").is_drained());
        world.apply(NewFile::new("g", ["b"]).on(["n2"])).unwrap();
        assert_eq!(
            world.apply(inventory("n1", vec![held("b", "b")], &[])),
            recorded(1, 0, 0)
        );
        assert!(!world.node("n1").is_drained());
        assert_eq!(state(&world, "b", "n1"), Some(Stored));
    }

    #[test]
    fn file_can_reference_a_chunk_in_quarantine() {
        let mut world = world();
        world
            .apply(inventory("n3", vec![held("lost", "lost")], &[]))
            .unwrap();
        world.apply(NewFile::new("g", ["lost"]).on(["n1", "n2"])).unwrap();
        assert_eq!(state(&world, "lost", "n3"), Some(Stored));
        assert!(world.chunk("lost").unwrap().is_referenced());
    }

    #[test]
    fn inventory_does_not_end_a_delete_task() {
        let mut world = world();
        world.apply(delete("f")).unwrap();
        world.advance(Millis::new(1));
        world.apply(delete_copies(&["a"], world.now())).unwrap();
        for command in [
            inventory("n1", vec![held("a", "a")], &[]),
            inventory("n1", vec![held("a", "other")], &[]),
            inventory("n1", vec![], &["a"]),
        ] {
            world.apply(command).unwrap();
            assert_eq!(world.task("n1", "a").unwrap().kind, TaskKind::Delete);
        }
    }

    #[test]
    fn drained_node_gets_no_copies_back() {
        let mut world = world();
        world.apply(NewFile::new("g", ["b"]).on(["n3"])).unwrap();
        world.apply(set_state("n3", DRAIN)).unwrap();
        let nodes = vec!["n3".into()];
        world
            .apply(Command::FinishDrains(FinishDrains { nodes }))
            .unwrap();
        assert!(world.node("n3").is_drained());
        let all = vec![held("a", "a"), held("b", "b")];
        assert_eq!(world.apply(inventory("n3", all, &[])), recorded(0, 0, 0));
        assert_eq!(state(&world, "b", "n3"), Some(Assigned));
    }

    #[test]
    fn inventory_of_unregistered_node_is_rejected() {
        let mut world = world();
        world.apply(unregister("n3")).unwrap();
        assert_eq!(
            world.apply(inventory("n3", vec![], &[])),
            Err(Rejection::NodeRemoved { node: "n3".into() })
        );
        assert_eq!(
            world.apply(inventory("n9", vec![], &[])),
            Err(Rejection::NodeNotFound { node: "n9".into() })
        );
    }
}

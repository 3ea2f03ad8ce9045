//! Decides whether a chunk is kept as whole copies or as shards, and names what stands in the way of shards.

use super::{ChunkHealth, RepairPolicy};
use crate::copies::{Layout, NodeLookup};
use crate::id::{ChunkId, NodeId, Stage};
use crate::placement::{PlacementPolicy, Purpose, Topology, steady_copies};
use crate::row::{ChunkRow, Form, MAX_CODED_CHUNK, NodeRow, PARITY_SHARDS, Shard};
use crate::units::{ByteSize, Millis, Timestamp};

/// Reason why a chunk has whole copies although a policy asks for shards.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CodingObstacle {
    /// Not all of its files have such a policy.
    #[error("not all files and earlier versions with this chunk are under a policy with data shards")]
    Shared,
    /// Its size is outside of the limits.
    #[error("only chunks of {min} to {MAX_CODED_CHUNK} are coded")]
    Size {
        /// Size of the smallest chunk that is coded.
        min: ByteSize,
    },
    /// Nodes could not check it.
    #[error("its id is not the hash of its content, or nodes disagree about its size")]
    Unverifiable,
    /// There is no redundancy.
    #[error("shards save no space with one copy")]
    OneCopy,
    /// The layout is too wide.
    #[error("{layout} needs {} shards, but at most {limit} are allowed; lower the copies or the data shards", layout.nodes())]
    TooManyShards {
        /// What the policies ask for.
        layout: Layout,
        /// The lower one of `max_nodes_per_chunk` and the limit of the format.
        limit: usize,
    },
    /// It belongs to an upload.
    #[error("its upload is not committed yet")]
    Uncommitted,
    /// It may soon be deleted again.
    #[error("new chunks are coded after `coordinator.gc_grace`; that is in {} s", left.get().div_ceil(1_000))]
    Young {
        /// Time until then.
        left: Millis,
    },
    /// A node with a whole copy is too old.
    #[error("node {0} has a copy and cannot hold shards; upgrade or drain it")]
    OldHolder(NodeId),
    /// Shards on nodes that sleep would often be unreadable.
    #[error("node {0} has a shard and may sleep; shards need nodes that are always on")]
    SleepingHolder(NodeId),
    /// A conversion needs all nodes with a copy.
    #[error("node {0} has a copy and is asleep; the conversion goes on when it wakes up")]
    AsleepHolder(NodeId),
    /// A node with a whole copy takes no tasks.
    #[error("node {0} has a copy, and is in maintenance or in doubt")]
    BusyHolder(NodeId),
    /// The rest of a node's monthly traffic is for more important work.
    #[error(
        "node {0} keeps the rest of its monthly traffic for uploads, reads and repair; wait for the next month, or raise its limit"
    )]
    ShortOfTraffic(NodeId),
    /// A node must write its shard before it may delete its whole copy.
    #[error("node {0} has no room for a shard beside its copy; add space, or delete files")]
    FullHolder(NodeId),
    /// Each shard needs its own node.
    #[error("{layout} needs {} nodes that are in service, have space, never sleep and can hold shards, but there are {found}", layout.nodes())]
    TooFewNodes {
        /// What the policies ask for.
        layout: Layout,
        /// Number of such nodes.
        found: usize,
    },
    /// The shards would be less safe than the copies.
    #[error("whole copies can survive the loss of a {level}, and {layout} would not; that needs nodes in more of them, with at most {} shards in each", layout.strength - 1)]
    Spread {
        /// What the policies ask for.
        layout: Layout,
        /// The level of failure domains.
        level: &'static str,
    },
}

/// The settings that decide which chunks are coded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CodingRules {
    /// Size of the smallest such chunk. Smaller ones save little, and would need many requests.
    pub min_size: ByteSize,
    /// Their minimum age.
    pub min_age: Millis,
    /// Maximum number of copies of a chunk.
    pub max_nodes: usize,
}

/// Returns true if a node may get new shards, provided that it has space.
pub fn can_take_shards(node: &NodeRow) -> bool {
    node.handles_shards() && node.accepts_copies() && !node.terms.may_sleep()
}

/// Returns the `holders` that keep their part of a chunk through a conversion. A node that may sleep gives its whole copy up instead.
pub(super) fn staying_holders(row: &ChunkRow, holders: &[NodeId], topology: &Topology) -> Vec<NodeId> {
    let stays = |id: &&NodeId| !topology.may_sleep(id) || row.form_on(id).shard().is_some();
    holders.iter().filter(stays).cloned().collect()
}

impl CodingRules {
    /// Returns the layout that the files of a chunk ask for. `factor` is the replication factor.
    ///
    /// # Errors
    /// The reason why the chunk is to have whole copies nevertheless, whatever the nodes do.
    pub fn layout_of(&self, id: &ChunkId, row: &ChunkRow, factor: usize) -> Result<Layout, CodingObstacle> {
        let layout = Layout::new(row.wanted(factor), row.data_shards());
        if !layout.is_coded() {
            return if row.codings.is_empty() {
                Ok(layout)
            } else {
                Err(CodingObstacle::Shared)
            };
        }
        self.check_width(layout)?;
        if !(self.min_size..=MAX_CODED_CHUNK).contains(&row.size) {
            Err(CodingObstacle::Size { min: self.min_size })
        } else if id.as_str() != row.hash.as_str() || !row.other_sizes.is_empty() && !row.has_shards() {
            Err(CodingObstacle::Unverifiable)
        } else {
            Ok(layout)
        }
    }

    /// Checks that any chunk can have a coded layout.
    ///
    /// # Errors
    /// If it has no redundancy, or too many shards.
    pub fn check_width(&self, layout: Layout) -> Result<(), CodingObstacle> {
        // A move needs one more index.
        let limit = self.max_nodes.min(usize::from(layout.data + PARITY_SHARDS) - 1);
        if layout.strength < 2 {
            Err(CodingObstacle::OneCopy)
        } else if layout.nodes() > limit {
            Err(CodingObstacle::TooManyShards { layout, limit })
        } else {
            Ok(())
        }
    }

    /// Returns the layout that repair works towards. Shards grow into whole copies if too many of their nodes have begun to sleep.
    pub fn target(&self, id: &ChunkId, row: &ChunkRow, topology: &Topology, policy: &RepairPolicy) -> Layout {
        let whole = Layout::new(row.wanted(policy.wanted), 1);
        let steady = row.strength(|copy| copy.state.counts() && !topology.may_sleep(&copy.node));
        let layout = self.layout_of(id, row, policy.wanted).unwrap_or(whole);
        let on_sleepers = || row.replicas.iter().filter(|copy| topology.may_sleep(&copy.node));
        if on_sleepers().next().is_none() || steady >= steady_copies(whole.strength) {
            return layout;
        }
        // A further shard can take the place of a sleeper's whole copy, and needs far less room than the way back to whole copies.
        let has_steady_nodes = || {
            let nodes = topology.nodes_with_space();
            let steady_nodes = nodes.filter(|(id, _)| !topology.may_sleep(id));
            steady_nodes.take(layout.nodes()).count() == layout.nodes()
        };
        let are_whole = on_sleepers().all(|copy| copy.form.shard().is_none());
        if row.has_shards() && are_whole && has_steady_nodes() {
            layout
        } else {
            whole
        }
    }

    /// Returns the obstacle if a chunk is to be converted, and a holder is away on its owner's terms. `health` still counts such a node.
    pub fn absent_holder(
        &self,
        (id, row): (&ChunkId, &ChunkRow),
        health: &ChunkHealth,
        nodes: &impl NodeLookup,
        factor: usize,
    ) -> Option<CodingObstacle> {
        let data = self.layout_of(id, row, factor).map_or(1, |layout| layout.data);
        let is_converted = if data > 1 {
            row.stored_data_shards() == data
        } else {
            !row.has_shards()
        };
        if is_converted || health.missing > 0 {
            return None;
        }
        health.counted.iter().find_map(|holder| {
            let node = nodes.node(holder)?;
            if node.terms.exhausted_since().is_some() {
                return Some(CodingObstacle::ShortOfTraffic(holder.clone()));
            }
            let is_asleep = node.silent_since().is_some() && (node.terms.may_sleep() || node.is_paused());
            is_asleep.then(|| CodingObstacle::AsleepHolder(holder.clone()))
        })
    }

    /// Checks that the nodes that keep their part of a chunk could hold its shards. Waiting does not end these obstacles.
    ///
    /// # Errors
    /// [`CodingObstacle::OldHolder`] or [`CodingObstacle::SleepingHolder`].
    pub fn check_holders(holders: &[NodeId], nodes: &impl NodeLookup) -> Result<(), CodingObstacle> {
        for id in holders {
            match nodes.node(id) {
                Some(node) if !node.handles_shards() => return Err(CodingObstacle::OldHolder(id.clone())),
                Some(node) if node.terms.may_sleep() => {
                    return Err(CodingObstacle::SleepingHolder(id.clone()));
                }
                Some(_) | None => {}
            }
        }
        Ok(())
    }

    /// Checks that the conversion of a healthy chunk to a coded layout can go on now. `holders` are the nodes of its available copies.
    ///
    /// # Errors
    /// What it waits for.
    pub fn check_conversion(
        &self,
        (row, holders): (&ChunkRow, &[NodeId]),
        layout: Layout,
        (nodes, topology): (&impl NodeLookup, &Topology),
        placement: PlacementPolicy,
        now: Timestamp,
    ) -> Result<(), CodingObstacle> {
        if row.stage() == Some(Stage::Upload) {
            return Err(CodingObstacle::Uncommitted);
        }
        let left = row.created_at.plus(self.min_age).since(now);
        if left.get() > 0 {
            return Err(CodingObstacle::Young { left });
        }
        let holders = staying_holders(row, holders, topology);
        Self::check_holders(&holders, nodes)?;
        for id in &holders {
            // Its tasks would fail, and its backoff would then delay repair.
            let lacks_space = row.form_on(id) == Form::Whole
                && !topology.has_room_to_split(id, ByteSize::ZERO, Shard::file_size(layout.data, row.size));
            match nodes.node(id) {
                Some(node) if node.terms.is_in_reserve() => {
                    return Err(CodingObstacle::ShortOfTraffic(id.clone()));
                }
                Some(node) if node.accepts_copies() && node.justifies_deletion(row.created_at) => {
                    if lacks_space {
                        return Err(CodingObstacle::FullHolder(id.clone()));
                    }
                }
                Some(_) | None => return Err(CodingObstacle::BusyHolder(id.clone())),
            }
        }
        // The further nodes are free to choose only until the chunk has all of them.
        let is_complete = holders.len() >= layout.nodes();
        let room = Shard::room(layout.data, row.size);
        let has_room = |id: &NodeId| topology.fits(id, ByteSize::ZERO, room, Purpose::Shard);
        let is_usable = |id: &NodeId, _| {
            holders.contains(id)
                || !is_complete && has_room(id) && nodes.node(id).is_some_and(can_take_shards)
        };
        layout.check_nodes(topology, placement, is_usable)?;
        layout.check_spread(holders.len(), topology, placement, |id, _| holders.contains(id))
    }
}

impl Layout {
    /// Checks that some of the usable nodes can hold the shards. `is_usable` learns whether the node has space.
    ///
    /// # Errors
    /// [`CodingObstacle::TooFewNodes`] or [`CodingObstacle::Spread`].
    pub fn check_nodes(
        self,
        topology: &Topology,
        placement: PlacementPolicy,
        is_usable: impl Fn(&NodeId, bool) -> bool,
    ) -> Result<(), CodingObstacle> {
        let usable = topology
            .nodes_with_space()
            .filter(|(id, has_space)| is_usable(id, *has_space));
        let found = usable.take(self.nodes()).count();
        if found < self.nodes() {
            return Err(CodingObstacle::TooFewNodes { layout: self, found });
        }
        self.check_spread(self.nodes(), topology, placement, is_usable)
    }

    /// Checks that this many shards on usable nodes can survive the loss of any one failure domain that whole copies can.
    ///
    /// # Errors
    /// [`CodingObstacle::Spread`].
    pub fn check_spread(
        self,
        shards: usize,
        topology: &Topology,
        placement: PlacementPolicy,
        is_usable: impl Fn(&NodeId, bool) -> bool,
    ) -> Result<(), CodingObstacle> {
        if !placement.geographic_spread {
            return Ok(());
        }
        match topology.crowded_level(self.strength, shards, is_usable) {
            Some(level) => Err(CodingObstacle::Spread { layout: self, level }),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{CodingObstacle, CodingRules, Layout};
    use crate::id::NodeId;
    use crate::placement::PlacementPolicy;
    use crate::row::CopyState::Stored;
    use crate::test_nodes::{NOW, chunk, node_map, store};
    use crate::units::{ByteSize, Millis};

    #[test]
    fn holder_splits_its_copy_as_long_as_the_shard_fits() {
        let rules = CodingRules {
            min_size: ByteSize::ZERO,
            min_age: Millis::new(0),
            max_nodes: 10,
        };
        let row = chunk(&[("a", Stored), ("b", Stored)]);
        let holders = ["a", "b"].map(NodeId::from);
        let placement = PlacementPolicy {
            geographic_spread: false,
        };
        for (percent, expected) in [
            (92, Ok(())),
            (99, Ok(())),
            (100, Err(CodingObstacle::FullHolder("a".into()))),
        ] {
            let stores = [store("a").filled(percent), store("b"), store("c").filled(96)];
            let nodes = node_map(stores.map(|node| node.capability("shards", "1")));
            let checked = rules.check_conversion(
                (&row, &holders),
                Layout::new(2, 2),
                (&nodes, &nodes.topology),
                placement,
                NOW,
            );
            assert_eq!(checked, expected);
        }
    }
}

//! Checks a policy that asks for shards, and tells its operator what to expect.

use zephyrfs_core::copies::{Layout, NodeLookup as _};
use zephyrfs_core::id::{FileId, NodeId};
use zephyrfs_core::placement::Purpose;
use zephyrfs_core::repair::{CodingObstacle, can_take_shards};
use zephyrfs_core::row::{MAX_CODED_CHUNK, Policies};
use zephyrfs_core::units::ByteSize;

use super::PolicyKeeper;
use crate::base::ServiceError;
use crate::base::validate::invalid;

impl PolicyKeeper {
    /// Returns the layout that the policies give the large chunks directly below a prefix.
    pub(super) fn layout_below(&self, prefix: &str, policies: &Policies) -> Layout {
        let applied = policies.applied_to(&FileId::from(prefix));
        let copies = applied.copies.unwrap_or(self.base.settings().replication_factor);
        Layout::new(copies as usize, applied.data_shards.unwrap_or(1))
    }

    /// Refuses a policy with data shards that no chunk could get.
    pub(super) fn check_layout(&self, prefix: &str, policies: &Policies) -> Result<(), ServiceError> {
        let layout = self.layout_below(prefix, policies);
        let is_own = policies
            .0
            .get(prefix)
            .is_some_and(|row| row.settings.data_shards.is_some());
        match self.base.coding_rules().check_width(layout) {
            Err(obstacle) if is_own && layout.is_coded() => {
                invalid("data_shards", format!("cannot be used: {obstacle}"))
            }
            _ => Ok(()),
        }
    }

    /// Returns the reason why no chunk can get a coded layout in this network.
    pub(super) async fn obstacle_to(&self, layout: Layout) -> Result<Option<CodingObstacle>, ServiceError> {
        let nodes = self.placement.cached_node_map(None).await?;
        let is_usable = |id: &NodeId, has_space| has_space && nodes.node(id).is_some_and(can_take_shards);
        let checked =
            self.base.coding_rules().check_width(layout).and_then(|()| {
                layout.check_nodes(&nodes.topology, self.base.settings().placement(), is_usable)
            });
        Ok(checked.err())
    }

    /// Returns a warning if the nodes lack this much space for a conversion.
    pub(super) async fn note_about_space(&self, needed: ByteSize) -> Result<Option<String>, ServiceError> {
        let nodes = self.placement.cached_node_map(None).await?;
        let usable = nodes.candidates.iter().filter(|node| node.unfit.is_none());
        let free = usable.fold(ByteSize::ZERO, |sum, node| {
            sum.plus(node.usable_space(Purpose::Growth))
        });
        Ok((free < needed)
            .then(|| format!("The nodes have room for only {free}, so the conversion would not finish.")))
    }

    /// Returns what an operator should know about a coded layout in this network.
    pub(super) async fn notes_about(
        &self,
        layout: Layout,
        obstacle: Option<CodingObstacle>,
    ) -> Result<Vec<String>, ServiceError> {
        let nodes = self.placement.cached_node_map(None).await?;
        let rules = self.base.coding_rules();
        let topology = &nodes.topology;
        let mut notes = Vec::new();
        if let Some(obstacle) = &obstacle {
            notes.push(format!("No chunk can be converted yet: {obstacle}."));
        } else if let Some(CodingObstacle::TooFewNodes { .. }) = self
            .obstacle_to(Layout::new(layout.strength + 1, layout.data))
            .await?
        {
            notes.push("There is no spare node. If one is lost, its chunks go back to whole copies as far as there is room, and the others survive one failure less.".to_owned());
        }
        notes.push(format!(
            "Coding suits nodes that are always on: a read needs {} of a chunk's {} nodes, instead of any one.",
            layout.data,
            layout.nodes()
        ));
        notes.push(format!(
            "Only chunks of {} to {MAX_CODED_CHUNK} are converted, once they are older than `coordinator.gc_grace`.",
            rules.min_size
        ));
        let tolerated = |spread| topology.tolerance(spread).into_iter().skip(1);
        let as_copies = topology.best_spread(layout.strength);
        let as_shards = topology.best_spread_of_shards(layout.nodes(), layout.data);
        for ((level, before), (_, after)) in tolerated(as_copies).zip(tolerated(as_shards)) {
            if obstacle.is_none() && after < before {
                notes.push(format!(
                    "Whole copies survive the loss of {before} {level}s, and the shards that of {after}."
                ));
            }
        }
        Ok(notes)
    }
}

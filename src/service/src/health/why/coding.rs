//! Explanation of how far a chunk is from the layout that its policies ask for.

use zephyrfs_core::NodeMap;
use zephyrfs_core::copies::Layout;
use zephyrfs_core::id::{ChunkId, NodeId};
use zephyrfs_core::placement::Purpose;
use zephyrfs_core::repair::{CodingObstacle, assess, progress_of};
use zephyrfs_core::row::{ChunkCopy, ChunkRow, CopyState, Form};
use zephyrfs_core::units::ByteSize;

use crate::health::Health;
use crate::repair::brake_summary;

/// The state of a chunk that has shards, or whose policies ask for them.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Coding {
    /// It has only shards, in the layout with this name.
    Coded(String),
    /// It is being converted.
    Converting,
    /// Its conversion waits for this.
    Waits(String),
    /// It keeps whole copies for this reason.
    Whole(String),
}

impl Coding {
    /// Returns a sentence without its subject, for one chunk or for several.
    pub(super) fn describe(&self, is_plural: bool) -> String {
        let [is, waits, stays] = if is_plural {
            ["are", "wait", "stay"]
        } else {
            ["is", "waits", "stays"]
        };
        match self {
            Self::Coded(layout) => format!("{is} coded as {layout}"),
            Self::Converting => format!("{is} being converted, at the lowest priority"),
            Self::Waits(obstacle) => format!("{waits} for conversion: {obstacle}"),
            Self::Whole(obstacle) => format!("{stays} whole: {obstacle}"),
        }
    }
}

impl Health {
    /// Returns `None` for a chunk that has whole copies, as all its files want.
    pub(super) fn coding_of(&self, id: &ChunkId, row: &ChunkRow, nodes: &NodeMap) -> Option<Coding> {
        if !row.is_referenced() || row.codings.is_empty() && !row.has_shards() {
            return None;
        }
        let rules = self.base.coding_rules();
        let policy = self.base.repair_policy();
        let now = self.base.now();
        let health = assess(row, nodes, now, &policy);
        let target = rules.target(id, row, &nodes.topology, &policy);
        let wanted = match rules.layout_of(id, row, policy.wanted) {
            Err(obstacle) if !row.has_shards() => return Some(Coding::Whole(obstacle.to_string())),
            Ok(layout) if !row.has_shards() => layout,
            _ => target,
        };
        if wanted.is_coded() && row.stored_data_shards() == wanted.data {
            return Some(Coding::Coded(Layout::new(health.wanted, wanted.data).to_string()));
        }
        let is_paused = self
            .base
            .cluster_state
            .get()
            .is_some_and(|cluster| cluster.repair.is_paused);
        let placement = self.base.settings().placement();
        let is_forward = wanted.is_coded() && row.stored_data_shards() == 1;
        let checked = rules.check_conversion(
            (row, &health.available),
            wanted,
            (nodes, &nodes.topology),
            placement,
            now,
        );
        let can_be_whole = |(id, _): &(&NodeId, bool)| {
            let has_room = nodes.topology.fits(id, ByteSize::ZERO, row.size, Purpose::Repair);
            has_room || health.available.contains(id) && row.form_on(id).shard().is_none()
        };
        let with_room = nodes
            .topology
            .nodes_with_space()
            .filter(can_be_whole)
            .take(health.wanted)
            .count();
        let copies_to_keep = if row.has_shards() {
            wanted.nodes()
        } else {
            nodes.topology.copies_to_keep(&health.available, health.wanted)
        };
        let has_surplus = health.available.len() > copies_to_keep;
        let checked = match checked {
            // A surplus copy can make a zone look crowded.
            Err(CodingObstacle::Spread { .. }) if has_surplus => Ok(()),
            checked => checked,
        };
        let next = if is_forward {
            wanted
        } else {
            Layout::new(health.wanted, 1)
        };
        let chunk = (row.size, health.counted.as_slice());
        let traffic = progress_of(row).check_traffic(chunk, next, (nodes, &nodes.topology), placement);
        let absent = rules.absent_holder((id, row), &health, nodes, policy.wanted);
        let lasting = match &checked {
            Err(obstacle @ (CodingObstacle::TooFewNodes { .. } | CodingObstacle::OldHolder(_)))
                if is_forward =>
            {
                Some(obstacle.clone())
            }
            _ => None,
        };
        // The absence of such a node is no case for repair.
        if let Some(obstacle) = absent.or(traffic.err()).filter(|_| health.missing == 0) {
            return Some(Coding::Waits(lasting.unwrap_or(obstacle).to_string()));
        }
        let obstacle = match (&nodes.brake, checked) {
            _ if row.strength_on(&health.available) < health.wanted => "its repair comes first".to_owned(),
            (_, Err(obstacle)) if is_forward => obstacle.to_string(),
            _ if is_forward && has_surplus => {
                "its surplus copies are deleted first, after `coordinator.trim_after`".to_owned()
            }
            _ if !is_forward && with_room < health.wanted => format!(
                "{} nodes need space for a whole copy, but only {with_room} have it; add space, or delete files",
                health.wanted
            ),
            (Some(brake), _) => brake_summary(brake),
            _ if is_paused => "repair is paused until `coordinator repair resume`".to_owned(),
            _ => return Some(Coding::Converting),
        };
        Some(Coding::Waits(obstacle))
    }
}

/// Says what a copy is, unless it is plainly whole.
pub(super) fn describe_form(copy: &ChunkCopy) -> Option<String> {
    let form = match copy.form {
        Form::Whole => return None,
        Form::Splitting(shard) => format!("whole, and writing shard {shard} beside it"),
        Form::Split(shard) => format!("whole, with shard {shard} beside it"),
        Form::Cutting(shard) => format!("shard {shard}, and deleting the other files beside it"),
        Form::Shard(shard) => format!("shard {shard}"),
        Form::Growing(shard) => format!("shard {shard}, and fetching the whole chunk"),
        Form::Tidying(shard) => format!("whole, and deleting shard {shard} beside it"),
        Form::Refuted(shard) if copy.state == CopyState::Fetching => {
            format!("shard {shard}, which was false")
        }
        Form::Refuted(shard) => format!("shard {shard}, which another node has found false"),
    };
    if copy.further.is_empty() {
        return Some(form);
    }
    let further = Vec::from_iter(copy.further.iter().map(|shard| shard.to_string())).join(", ");
    Some(format!(
        "{form}; the node also has {further}, but counts only once"
    ))
}

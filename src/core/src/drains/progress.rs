//! Progress of a drain, and a check that it can finish.

use crate::command::RecordInventory;
use crate::copies::{Layout, NodeLiveness, NodeLookup, strength_by};
use crate::id::NodeId;
use crate::placement::{Candidate, Purpose};
use crate::row::{
    ChunkCopy, ChunkRow, ClusterRow, CopyState, DesiredState, DiskEvidence, Drain, NodeRow, Usage,
};
use crate::units::{ByteSize, Millis, Timestamp};

/// Progress of a drain.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DrainProgress {
    /// Share of the copies that were moved, in permille.
    pub done_permille: u64,
    /// Copies still on the node.
    pub left: Usage,
    /// Estimated remaining time at the average speed so far; `None` before the first copy has moved.
    pub eta: Option<Millis>,
}

impl DrainProgress {
    /// Returns the progress if repair copies at most `rate` bytes per second.
    #[must_use]
    pub fn throttled(self, rate: u64) -> Self {
        let fastest = self.left.bytes.get().checked_div(rate).map(Millis::from_seconds);
        Self {
            eta: self.eta.map(|eta| eta.max(fastest.unwrap_or(eta))),
            ..self
        }
    }
}

/// Computes the progress of a drain from the copies that are still on the node.
pub fn progress(drain: &Drain, left: Usage, now: Timestamp) -> DrainProgress {
    // Copies that were assigned before the drain may have arrived since.
    let all = drain.copies.max(left.copies);
    let moved = all - left.copies;
    let elapsed = u128::from(now.since(drain.since).get());
    let eta = match (left.copies, moved) {
        (0, _) => Some(Millis::new(0)),
        (_, 0) => None,
        (left, moved) => {
            let millis = elapsed * u128::from(left) / u128::from(moved);
            Some(Millis::new(u64::try_from(millis).unwrap_or(u64::MAX)))
        }
    };
    DrainProgress {
        done_permille: (moved * 1_000).checked_div(all).unwrap_or(1_000),
        left,
        eta,
    }
}

/// Reason why the other nodes cannot take over the copies of a node.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Shortfall {
    /// No other node can take copies.
    #[error("no other node is in service")]
    NoOtherNode,
    /// Each copy of a chunk needs its own node, and too few nodes would be left.
    #[error(
        "it has chunks that need {needed} copies on different nodes, but only {left} nodes would be left in service"
    )]
    TooFewNodes {
        /// Nodes that would be left in service.
        left: usize,
        /// Copies that the other nodes must be able to hold.
        needed: usize,
    },
    /// The other nodes have too little space.
    #[error("the other nodes have space for {free}, but {needed} must move there ({} too much)", needed.minus(*free))]
    NotEnoughSpace {
        /// Space that the other nodes can take before they are full.
        free: ByteSize,
        /// Space needed for the copies.
        needed: ByteSize,
    },
    /// Shards have no further node, and the whole copies that would replace them do not fit.
    #[error(
        "about {stuck} of its shards could not move, because {layout} needs {} other nodes with space, and there is no room for {} whole \
         copies of each chunk instead",
        layout.nodes(),
        layout.strength
    )]
    NoRoomForShards {
        /// Layout of the first such chunk.
        layout: Layout,
        /// Estimated size of these shards.
        stuck: ByteSize,
    },
    /// A node that would make the shards has too little of its monthly traffic left.
    #[error(
        "about {stuck} of its shards could not move, because node {node} would use up its monthly traffic by making them"
    )]
    NoTrafficForShards {
        /// The first node to run out.
        node: NodeId,
        /// Estimated size of these shards.
        stuck: ByteSize,
    },
}

/// Checks that the other nodes can take over the copies of a node. `others` are all nodes except this one;
/// `also_draining` is the space used on those of them that are draining too.
///
/// # Errors
/// [`Shortfall`] if the nodes or their space do not suffice.
pub fn check_room<'a>(
    usage: Usage,
    others: impl IntoIterator<Item = &'a Candidate>,
    also_draining: ByteSize,
    replication_factor: usize,
) -> Result<(), Shortfall> {
    if usage.is_empty() {
        return Ok(());
    }
    let (mut left, mut free) = (0, ByteSize::ZERO);
    for candidate in others.into_iter().filter(|other| other.unfit.is_none()) {
        left += 1;
        free = free.plus(candidate.usable_space(Purpose::Repair));
    }
    let needed = usage.bytes.plus(also_draining);
    if left == 0 {
        return Err(Shortfall::NoOtherNode);
    }
    if left < replication_factor {
        return Err(Shortfall::TooFewNodes {
            left,
            needed: replication_factor,
        });
    }
    if free < needed {
        return Err(Shortfall::NotEnoughSpace { free, needed });
    }
    Ok(())
}

/// Reason why a node is needed for a chunk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Hold {
    /// The node has a stored copy.
    Stored,
    /// The node may have a copy that it never confirmed.
    Unconfirmed,
    /// The copy may be on a disk that is away or read-only.
    Missing,
    /// The node has not reported the deletion, which can still be revoked.
    Deleting,
    /// The state does not say who needs the chunk.
    Unknown,
    /// Only the newest surviving backup needs the chunk, and no other node would be left to provide it.
    Backup,
}

/// Returns the reason why a chunk keeps a draining node from being switched off for good; `None` if it does not.
pub fn hold(
    chunk: &ChunkRow,
    id: &NodeId,
    nodes: &impl NodeLookup,
    cluster: Option<&ClusterRow>,
    wanted: usize,
) -> Option<Hold> {
    let (node, state) = (nodes.node(id)?, chunk.state_on(id)?);
    if !chunk.is_referenced() {
        let is_garbage = cluster.map_or(!chunk.is_unknown(), |cluster| cluster.may_delete(chunk))
            && !node.disk.may_be_foreign(chunk.created_at);
        if !is_garbage {
            return Some(Hold::Unknown);
        }
        let stays = |copy: &ChunkCopy| {
            let holder = nodes.node(&copy.node).filter(|_| copy.state == CopyState::Stored);
            holder.is_some_and(|holder| holder.serves_reads() && holder.drain().is_none())
        };
        // An operator has approved the deletion of an unknown chunk, so the drain need not wait for its quarantine.
        let is_needed = state == CopyState::Stored
            && !chunk.is_unknown()
            && cluster.is_some_and(|cluster| cluster.backup_may_need(chunk));
        return (is_needed && chunk.strength(stays) == 0).then_some(Hold::Backup);
    }
    let proven = || strength_by(chunk, nodes, |_, other| other.is_proven);
    match state {
        CopyState::Stored => Some(Hold::Stored),
        _ if is_missing_copy(chunk, state, node) => Some(Hold::Missing),
        CopyState::Assigned => ((node.may_serve(chunk, state)
            || RecordInventory::may_be_old_loss(chunk, id, cluster))
            && proven() < chunk.wanted(wanted))
        .then_some(Hold::Unconfirmed),
        CopyState::Deleting => {
            (node.kind().executes_tasks() && node.serves_reads() && !nodes.verifiers().is_empty())
                .then_some(Hold::Deleting)
        }
        CopyState::Missing | CopyState::Fetching => None,
    }
}

/// Returns true if a copy in this state may be on a disk of the node that is away or read-only.
pub fn is_missing_copy(chunk: &ChunkRow, state: CopyState, node: &NodeRow) -> bool {
    // An expected copy may have replaced the record of one on the faulty disk.
    let is_missing = state == CopyState::Missing || state.is_expected() && node.disk_fault().is_some();
    is_missing && chunk.was_stored()
}

/// Reason why a node may have needed chunks that no row names.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HiddenCopies {
    /// It has not listed its disks since the state was restored.
    Restored,
    /// It cannot list a disk.
    FaultyDisk,
    /// It was silent during its drain, so it deleted nothing.
    Undeleted,
}

/// Returns the reason why a node may have needed chunks that no row names. `has_unreadable_chunks` returns `None` while
/// the chunks are not counted.
pub fn hidden_copies(
    node: NodeLiveness<'_>,
    cluster: Option<&ClusterRow>,
    node_timeout: Millis,
    has_unreadable_chunks: impl FnOnce() -> Option<bool>,
) -> Option<HiddenCopies> {
    let NodeLiveness {
        row,
        last,
        has_chunks,
        ..
    } = node;
    let drain = match &row.desired {
        DesiredState::Removed { drain, .. } => drain.as_ref(),
        _ => row.drain(),
    };
    let is_faulty = row.disk_fault().is_some();
    // An approval trusts only registered nodes, so the doubt about others ends with any decision.
    let is_restored = row.disk.evidence == DiskEvidence::Restored
        && (!row.is_removed() || cluster.is_some_and(ClusterRow::needs_operator));
    if drain.is_some()
        && is_restored
        && (is_faulty || has_chunks == Some(true) || last <= Some(row.disk.since))
    {
        return Some(HiddenCopies::Restored);
    }
    // A drain forgets the copies that its node cannot delete. They matter if the others are gone.
    let was_silent = drain.is_some_and(|drain| {
        // Its last heartbeat may be older than its first copies.
        let had_chunks = drain.copies > 0 || has_chunks != Some(false);
        let silence = drain.done_at.zip(last).map(|(done_at, last)| done_at.since(last));
        !row.serves_reads() && had_chunks && silence.is_none_or(|silence| silence > node_timeout)
    });
    let is_draining = drain.is_some_and(|drain| drain.done_at.is_none());
    is_faulty
        .then_some(HiddenCopies::FaultyDisk)
        .or(was_silent.then_some(HiddenCopies::Undeleted))
        .filter(|_| has_unreadable_chunks().unwrap_or(is_draining))
}

#[cfg(test)]
mod tests {
    use super::{DrainProgress, Shortfall, check_room, progress};
    use crate::placement::{Candidate, DomainPath, Exclusion};
    use crate::row::Usage;
    use crate::row::{AfterDrain, Drain};
    use crate::units::{ByteSize, Millis, Timestamp};

    fn usage(copies: u64) -> Usage {
        Usage {
            copies,
            bytes: ByteSize::new(copies * 100),
        }
    }

    fn progress_with(left: u64) -> DrainProgress {
        let drain = Drain::beginning(Timestamp::from_millis(1_000), usage(200), AfterDrain::Stay);
        progress(&drain, usage(left), Timestamp::from_millis(11_000))
    }

    #[test]
    fn progress_is_the_share_of_moved_copies() {
        assert_eq!(progress_with(200).done_permille, 0);
        assert_eq!(progress_with(200).eta, None, "no copy has moved yet");
        let half = progress_with(100);
        assert_eq!((half.done_permille, half.eta), (500, Some(Millis::new(10_000))));
        assert_eq!(progress_with(50).eta, Some(Millis::new(3_333)));
        let done = progress_with(0);
        assert_eq!((done.done_permille, done.eta), (1_000, Some(Millis::new(0))));
        assert_eq!(
            progress_with(300).done_permille,
            0,
            "more copies arrived than there were"
        );
    }

    #[test]
    fn remaining_time_allows_for_the_throttle() {
        let eta = |rate| progress_with(100).throttled(rate).eta;
        assert_eq!(eta(100), Some(Millis::from_seconds(100)));
        assert_eq!([eta(5_000), eta(0)], [progress_with(100).eta; 2]);
    }

    #[test]
    fn drain_of_an_empty_node_is_complete_at_once() {
        let drain = Drain::beginning(Timestamp::EPOCH, usage(0), AfterDrain::Stay);
        assert_eq!(progress(&drain, usage(0), Timestamp::EPOCH).done_permille, 1_000);
    }

    fn node(id: &str, capacity: u64, used: u64) -> Candidate {
        Candidate {
            id: id.into(),
            unfit: None,
            domain: DomainPath::default(),
            capacity: ByteSize::new(capacity),
            used: ByteSize::new(used),
            free: ByteSize::new(capacity - used),
            load: 0,
            is_held: false,
            is_foreign: false,
            is_contested: false,
            has_disk_fault: false,
            terms: crate::row::Terms::default(),
            kind: crate::row::NodeKind::Basic,
        }
    }

    #[test]
    fn drain_needs_enough_nodes_and_space() {
        let others = [node("a", 1_000, 0), node("b", 1_000, 900), node("c", 1_000, 0)];
        let room = 950 + 50 + 950;
        assert_eq!(check_room(usage(room / 100), &others, ByteSize::ZERO, 3), Ok(()));
        let also_draining = ByteSize::new(51);
        let space = Shortfall::NotEnoughSpace {
            free: ByteSize::new(room),
            needed: ByteSize::new(1_951),
        };
        assert_eq!(check_room(usage(19), &others, also_draining, 3), Err(space));
        let nodes = Shortfall::TooFewNodes { left: 3, needed: 4 };
        let message =
            "it has chunks that need 4 copies on different nodes, but only 3 nodes would be left in service";
        assert_eq!(nodes.to_string(), message);
        assert_eq!(check_room(usage(1), &others, ByteSize::ZERO, 4), Err(nodes));
        assert_eq!(
            check_room(usage(0), &others, also_draining, 4),
            Ok(()),
            "no copies to move"
        );
    }

    #[test]
    fn drain_without_other_nodes_is_refused_for_any_replication_factor() {
        let closed = Candidate {
            unfit: Some(Exclusion::Draining),
            ..node("a", 1_000, 0)
        };
        for replication_factor in [1, 3] {
            let refused = check_room(usage(1), [&closed], ByteSize::ZERO, replication_factor);
            assert_eq!(refused, Err(Shortfall::NoOtherNode), "{replication_factor}");
        }
        assert_eq!(Shortfall::NoOtherNode.to_string(), "no other node is in service");
    }
}

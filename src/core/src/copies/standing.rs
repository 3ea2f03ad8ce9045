//! What one copy of a chunk is good for, and why. Health, repair, drains, stop checks and explanations derive from this.
//!
//! Commands check their own conditions again, by the rules of their data version.

use super::NodeLookup;
use crate::id::NodeId;
use crate::row::{ChunkRow, CopyState, NodeRow, NodeStatus};
use crate::units::Timestamp;

/// Whether a client can read a copy.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Access {
    /// Yes.
    Readable,
    /// It was confirmed, but that is outdated, or witnesses conflict.
    Unknown,
    /// It was assigned to a node that confirms no uploads, so it may be there.
    Presumed {
        /// The node can be asked.
        is_up: bool,
    },
    /// No, but it may return.
    Away,
    /// No, and it is not expected back.
    Absent,
}

macro_rules! reasons {
    ($($reason:ident, $text:literal;)*) => {
        /// The most important fact about a copy.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum Reason {
            $(#[doc = $text] $reason,)*
        }

        impl Reason {
            /// Describes the copy, as in "the copy is ...".
            pub const fn as_str(self) -> &'static str {
                match self {
                    $(Self::$reason => $text,)*
                }
            }
        }
    };
}

reasons! {
    Sound, "stored on an available node";
    NewNode, "on a node that has just registered";
    Maintenance, "on a node in maintenance";
    Inactive, "on an inactive node";
    Exhausted, "on a node that has used up its monthly traffic";
    Unreachable, "on an unreachable node";
    Contested, "on a node that others cannot read from, although clients may";
    DiskLost, "on a disk that is lost or not mounted";
    Restored, "unconfirmed since the state was restored";
    Draining, "on a draining node";
    Untested, "at an untested address";
    OwesInventory, "on a node that has stopped or has not sent its inventory";
    FaultyDisk, "on a node with a faulty disk";
    SharedId, "on a node whose id several processes use";
    Restarted, "unproven since a restart or restore";
    Reserve, "on a node that is short of monthly traffic";
    Assigned, "not confirmed yet";
    Fetching, "being fetched by its node";
    Unwelcome, "assigned to a node that takes no copies now";
    OnFaultyDisk, "perhaps on a failed or read-only disk";
    Missing, "not found on its node, or damaged";
    Deleting, "being deleted by its node";
}

/// The assessment of one copy.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Standing {
    /// Whether a client can read it.
    pub access: Access,
    /// Anything but [`Reason::Sound`] is a doubt.
    pub reason: Reason,
    /// It is there or on its way, and is meant to stay, so repair does not replace it.
    pub is_kept: bool,
    /// It is certainly on the disk of a node in service.
    pub is_proven: bool,
    /// Other nodes can fetch it.
    pub is_source: bool,
    /// It is worth a try if there is no source.
    pub is_last_resort: bool,
}

impl Standing {
    /// Assesses all copies of a chunk.
    pub fn of_copies<'c>(
        chunk: &'c ChunkRow,
        nodes: &impl NodeLookup,
    ) -> impl Iterator<Item = (&'c NodeId, Self)> {
        let copies = chunk.replicas.iter();
        copies.map(|copy| (&copy.node, Self::of(chunk, copy.state, nodes.node(&copy.node))))
    }

    /// Assesses a copy. A node is `None` if it registered after the caller read the nodes.
    pub fn of(chunk: &ChunkRow, state: CopyState, node: Option<&NodeRow>) -> Self {
        let may_serve = node.is_some_and(|node| node.may_serve(chunk, state));
        Self::classify(state, node, chunk.created_at, may_serve)
    }

    /// Assesses the oldest possible copy on a node. No other one in this state is worse.
    pub fn at_worst(state: CopyState, node: Option<&NodeRow>) -> Self {
        Self::classify(state, node, Timestamp::EPOCH, false)
    }

    /// Returns true if the copy counts toward the desired number right now.
    pub const fn is_available(self) -> bool {
        self.is_source && self.is_kept
    }

    const fn new(access: Access, reason: Reason) -> Self {
        Self {
            access,
            reason,
            is_kept: false,
            is_proven: false,
            is_source: false,
            is_last_resort: false,
        }
    }

    fn classify(state: CopyState, node: Option<&NodeRow>, created_at: Timestamp, may_serve: bool) -> Self {
        let Some(node) = node else {
            let access = if state == CopyState::Stored {
                Access::Readable
            } else {
                Access::Absent
            };
            return Self {
                is_kept: state.counts(),
                ..Self::new(access, Reason::NewNode)
            };
        };
        let is_up = node.serves_reads() && !node.is_unreachable();
        let is_kept = state.is_expected() && is_up && node.accepts_copies();
        let reason = match state {
            CopyState::Stored => return Self::stored(node, created_at),
            // Such a node may put its copy back if the others have vanished.
            CopyState::Deleting => {
                return Self::new(away_if(is_up && node.kind().verifies(), node), Reason::Deleting);
            }
            CopyState::Assigned if is_kept => Reason::Assigned,
            CopyState::Fetching if is_kept => Reason::Fetching,
            CopyState::Assigned | CopyState::Fetching => Reason::Unwelcome,
            CopyState::Missing if node.disk_fault().is_some() => Reason::OnFaultyDisk,
            CopyState::Missing => Reason::Missing,
        };
        let access = if state == CopyState::Assigned && may_serve {
            Access::Presumed { is_up }
        } else {
            // A fault is registered only after reads begin to fail, and ends before the disk is listed.
            away_if(
                node.disk_fault().is_some() || node.kind().verifies() && node.disk.owes_inventory(),
                node,
            )
        };
        Self {
            is_kept,
            is_last_resort: may_serve && node.serves_reads(),
            ..Self::new(access, reason)
        }
    }

    fn stored(node: &NodeRow, created_at: Timestamp) -> Self {
        let (disk, away) = (&node.disk, away_if(true, node));
        let (access, reason) = match node.status() {
            NodeStatus::Inactive => (away, Reason::Inactive),
            _ if node.is_exhausted() => (away, Reason::Exhausted),
            NodeStatus::Maintenance if !node.serves_reads() => (away, Reason::Maintenance),
            _ if disk.may_have_lost_copy(created_at) => (away, Reason::DiskLost),
            _ if node.reach.is_in_dispute() => (Access::Unknown, Reason::Contested),
            _ if node.is_unreachable() => (away, Reason::Unreachable),
            _ if disk.has_restored_copy(created_at) => (Access::Unknown, Reason::Restored),
            NodeStatus::Maintenance => (Access::Readable, Reason::Maintenance),
            NodeStatus::Draining => (Access::Readable, Reason::Draining),
            _ if node.reach.failures > 0 => (Access::Readable, Reason::Untested),
            _ if disk.needs_inventory => (Access::Readable, Reason::OwesInventory),
            // The inventory that says which copies are gone can take long.
            _ if node.disk_fault().is_some() => (Access::Readable, Reason::FaultyDisk),
            _ if disk.shared_at.is_some() => (Access::Readable, Reason::SharedId),
            _ if !disk.proves_copy(created_at) => (Access::Readable, Reason::Restarted),
            _ if node.terms.is_in_reserve() => (Access::Readable, Reason::Reserve),
            NodeStatus::Active => (Access::Readable, Reason::Sound),
        };
        // Some nodes never send an inventory. Repair has to go by the restored state for them.
        let is_source = access == Access::Readable || reason == Reason::Restored;
        Self {
            access,
            reason,
            is_kept: node.keeps_copies(),
            is_proven: node.proves_copy(created_at),
            is_source,
            is_last_resort: !is_source && node.serves_reads(),
        }
    }
}

const fn away_if(may_return: bool, node: &NodeRow) -> Access {
    if may_return && !node.is_removed() && !node.is_written_off() {
        Access::Away
    } else {
        Access::Absent
    }
}

/// Returns the strength of the copies whose node and standing match `filter`.
pub fn strength_by(
    chunk: &ChunkRow,
    nodes: &impl NodeLookup,
    filter: impl Fn(&NodeId, Standing) -> bool,
) -> usize {
    chunk.strength(|copy| {
        filter(
            &copy.node,
            Standing::of(chunk, copy.state, nodes.node(&copy.node)),
        )
    })
}

/// Returns the nodes from which clients can read a chunk.
pub fn readable_on(chunk: &ChunkRow, nodes: &impl NodeLookup) -> Vec<NodeId> {
    let readable = Standing::of_copies(chunk, nodes).filter(|(_, copy)| copy.access == Access::Readable);
    readable.map(|(id, _)| id.clone()).collect()
}

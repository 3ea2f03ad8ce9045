//! Storage nodes and their states.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::capability::{DISK_FAULT, INCARNATION, SHARDS, TICKETS};
use super::route::Routing;
use super::stored::StoredNode;
use super::{
    AfterDrain, ChunkRow, Contact, CopyState, DiskEvidence, DiskFault, DiskState, Drain, Knowledge, NodeKind,
    Reach, Terms, Traffic,
};
use crate::Context;
use crate::status::NodeStatus;
use crate::units::{ByteSize, Millis, Timestamp};

/// A registered storage node. An unregistered node keeps its row as a tombstone and must register again.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "StoredNode", into = "StoredNode")]
pub struct NodeRow {
    /// Addresses of the node, the most widely reachable one first.
    pub addresses: Vec<String>,
    /// Total capacity.
    pub capacity: ByteSize,
    /// Properties that the node reports. `region`, `zone`, `rack` and `host` name its failure domains.
    /// State that has a field of its own is only in [`Self::listed_capabilities`].
    pub capabilities: BTreeMap<String, String>,
    /// Time of the first registration of this id.
    pub registered_at: Timestamp,
    /// State that an operator or the node itself asked for.
    pub desired: DesiredState,
    /// State derived from its heartbeats.
    pub observed: ObservedState,
    /// History of its silences, for flap damping.
    pub contact: Contact,
    /// Evidence about the copies on its disk.
    pub disk: DiskState,
    /// Evidence that others can read from it.
    pub reach: Reach,
    /// Its own account of its addresses.
    pub routing: Routing,
    /// The owner's conditions for its use.
    pub terms: Terms,
    /// Its last report of the replicas, CAs and backup that it has; `None` if it has sent none.
    pub knowledge: Option<Box<Knowledge>>,
    /// The node was still running after its decommission, and no operator has changed its state since.
    pub was_decommissioned: bool,
}

/// State that an operator or the node itself asked for.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum DesiredState {
    /// The node stores chunks.
    #[default]
    InService,
    /// The node is left alone until a given time: its silence starts no repair, and it gets no new chunks.
    Maintenance {
        /// Time at which it returns to service automatically.
        until: Timestamp,
    },
    /// The node gives up its chunks and gets no new ones.
    Draining(Drain),
    /// The node was unregistered. The row is a tombstone.
    Removed {
        /// Time at which it was unregistered.
        at: Timestamp,
        /// Reason that the caller gave.
        reason: String,
        /// Drain at that time, finished or not. If the node registers again, the drain continues until an operator
        /// activates the node.
        drain: Option<Drain>,
    },
}

/// State derived from a node's heartbeats.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ObservedState {
    /// Its last heartbeat is recent.
    #[default]
    Active,
    /// It was silent for too long.
    Inactive {
        /// Start of the silence, as noticed. If the node was held down, this is the start of the previous silence.
        since: Timestamp,
        /// An operator wrote the node off: its silence does not hold up repair.
        written_off: bool,
    },
}

impl NodeRow {
    /// Returns the status that clients see.
    pub const fn status(&self) -> NodeStatus {
        match (&self.desired, self.observed) {
            (DesiredState::Removed { .. }, _) => NodeStatus::Inactive,
            (DesiredState::Maintenance { .. }, _) => NodeStatus::Maintenance,
            (DesiredState::InService | DesiredState::Draining(_), ObservedState::Inactive { .. }) => {
                NodeStatus::Inactive
            }
            (DesiredState::InService, ObservedState::Active) => NodeStatus::Active,
            (DesiredState::Draining(_), ObservedState::Active) => NodeStatus::Draining,
        }
    }

    /// Returns true if clients may read chunks from the node: it sends heartbeats, is registered, and has traffic left.
    /// A draining node still serves reads, since it may have the only copy of a chunk.
    pub const fn serves_reads(&self) -> bool {
        matches!(self.observed, ObservedState::Active) && !self.is_removed() && !self.is_exhausted()
    }

    /// Returns true if the node has used up its monthly traffic, and refuses all reads.
    pub const fn is_exhausted(&self) -> bool {
        self.terms.exhausted_since().is_some()
    }

    /// Returns true if the node is inactive, and an operator does not expect it back.
    pub const fn is_written_off(&self) -> bool {
        matches!(
            self.observed,
            ObservedState::Inactive {
                written_off: true,
                ..
            }
        )
    }

    /// Returns true if new copies may be placed on the node.
    pub const fn accepts_copies(&self) -> bool {
        matches!(self.status(), NodeStatus::Active) && matches!(self.terms.traffic, Traffic::Plenty)
    }

    /// Returns true if stored copies on the node count towards the target: it is in service and sends heartbeats, or it
    /// is in maintenance and expected back. Only an operator can make copies count that cannot be read.
    pub const fn keeps_copies(&self) -> bool {
        let is_expected = match self.desired {
            DesiredState::Maintenance { .. } if !self.is_paused() => true,
            DesiredState::InService | DesiredState::Maintenance { .. } => self.serves_reads(),
            DesiredState::Draining(_) | DesiredState::Removed { .. } => false,
        };
        is_expected && !self.is_unreachable()
    }

    /// Returns the current drain, if the node is draining.
    pub const fn drain(&self) -> Option<&Drain> {
        match &self.desired {
            DesiredState::Draining(drain) => Some(drain),
            DesiredState::InService | DesiredState::Maintenance { .. } | DesiredState::Removed { .. } => None,
        }
    }

    /// Returns true if the node's drain is finished: it accepts no chunks and may be switched off at any time.
    pub fn is_drained(&self) -> bool {
        self.drain().is_some_and(|drain| drain.done_at.is_some())
    }

    /// Returns what happens to a draining node if it is empty now.
    pub fn after_drain(&self) -> Option<AfterDrain> {
        let has_left = self.was_decommissioned && self.observed != ObservedState::Active;
        self.drain()
            .map(|drain| if has_left { AfterDrain::Remove } else { drain.then })
    }

    /// Returns the row of a drained node that has a copy to hand over after all; `None` if the node is not drained.
    pub(crate) fn with_open_drain(&self) -> Option<Self> {
        let drain = self.drain().filter(|drain| drain.done_at.is_some())?;
        Some(Self {
            desired: DesiredState::Draining(Drain {
                done_at: None,
                ..*drain
            }),
            ..self.clone()
        })
    }

    /// Returns true if the node was unregistered after its drain finished: no chunk was left on it.
    pub fn is_decommissioned(&self) -> bool {
        match &self.desired {
            DesiredState::Removed { drain, .. } => drain.is_some_and(|drain| drain.done_at.is_some()),
            DesiredState::InService | DesiredState::Maintenance { .. } | DesiredState::Draining(_) => false,
        }
    }

    /// Returns true if stored copies on the node are available now: they count towards the target, and clients can read
    /// them.
    pub const fn has_available_copies(&self) -> bool {
        self.keeps_copies() && self.serves_reads()
    }

    /// Returns true if a copy of a chunk that the node confirmed justifies the deletion of another one: the node is in
    /// service and active, and the copy is certainly on its disk. `registered_at` is the time at which the chunk was
    /// registered.
    pub fn proves_copy(&self, registered_at: Timestamp) -> bool {
        self.desired == DesiredState::InService
            && self.serves_reads()
            && self.disk.proves_copy(registered_at)
            && !self.is_unreachable()
    }

    /// Like [`Self::proves_copy`], but false if the node may return to another cluster with the copy.
    pub fn justifies_deletion(&self, registered_at: Timestamp) -> bool {
        self.proves_copy(registered_at) && !self.disk.may_be_foreign(registered_at)
    }

    /// Returns the row of a silent node after a heartbeat at `now`; `None` if the node was not silent. A node counts as
    /// silent after `inactive_after`.
    pub fn reactivated(&self, now: Timestamp, inactive_after: Millis) -> Option<Self> {
        let ObservedState::Inactive { since, .. } = self.observed else {
            return None;
        };
        Some(Self {
            observed: ObservedState::Active,
            contact: self.contact.after_silence(since, now, inactive_after),
            ..self.clone()
        })
    }

    /// Returns the part of the node protocol that the node implements.
    pub fn kind(&self) -> NodeKind {
        NodeKind::of(&self.capabilities)
    }

    /// Returns true if clients reach the node over HTTPS, and therefore show it tickets.
    pub fn serves_https(&self) -> bool {
        let is_https = |scheme: &str| scheme.eq_ignore_ascii_case("https://");
        self.addresses
            .iter()
            .any(|address| address.get(..8).is_some_and(is_https))
    }

    /// Returns true if clients would show the node tickets, but it does not say that it checks them, like `store` before 0.13.
    pub fn lacks_tickets(&self) -> bool {
        self.kind().serves_only_http() && !self.capabilities.contains_key(TICKETS) && self.serves_https()
    }

    /// Returns true if the node runs a `store` from before the [window](crate::window), whose heartbeats are refused.
    pub fn is_too_old(&self) -> bool {
        crate::window::check_node(&self.capabilities).is_err()
    }

    /// Returns true if the node makes, stores, verifies and decodes shards.
    pub fn handles_shards(&self) -> bool {
        self.kind().verifies() && self.capabilities.contains_key(SHARDS)
    }

    /// Returns true if a finished drain does not prove that the node is empty.
    pub fn may_refill_after_drain(&self) -> bool {
        self.kind().stores_chunks_on_its_own() && self.serves_reads()
    }

    /// Returns true if others cannot read from the node at its address.
    pub const fn is_unreachable(&self) -> bool {
        self.reach.unreachable_since.is_some()
    }

    /// Returns true if the disk is lost, and no inventory will say which copies are. A restart must not hide that.
    pub(crate) fn stays_lost(&self, context: &Context) -> bool {
        context.tracks_copies()
            && !self.kind().sends_inventories()
            && self.disk.has_lost_copy(Timestamp::EPOCH)
    }

    /// Returns the state `restarted` of its disk, with the time of a loss that no inventory will find again. Chunks that arrived
    /// since that loss would otherwise be taken for the lost ones.
    pub(crate) fn suspecting_loss(&self, restarted: DiskState, context: &Context) -> DiskState {
        let is_suspect = context.suspects_lost_disks()
            && !self.kind().sends_inventories()
            && restarted.evidence == DiskEvidence::Missing;
        if !is_suspect {
            return restarted;
        }
        DiskState {
            earlier_loss: self.disk.lost_since().or_else(|| self.disk.suspected_loss()),
            ..restarted
        }
    }

    /// Returns the id of the registered process; empty if the node does not name it.
    pub fn incarnation(&self) -> &str {
        self.capabilities.get(INCARNATION).map_or("", String::as_str)
    }

    /// Returns what is wrong with a disk, as the node says.
    pub fn disk_fault(&self) -> Option<DiskFault<'_>> {
        let name = self.capabilities.get(DISK_FAULT)?;
        Some(DiskFault::named(name))
    }

    /// Returns true if the node may provide a chunk although its copy is not stored.
    pub fn may_serve(&self, chunk: &ChunkRow, state: CopyState) -> bool {
        match state {
            CopyState::Assigned => !self.kind().confirms_uploads(),
            // Older nodes do not tell that a disk is read-only, so a drain tries.
            CopyState::Missing => {
                chunk.was_stored()
                    && (self.disk_fault() == Some(DiskFault::ReadOnly)
                        || self.drain().is_some() && self.kind().hides_read_only_disks())
            }
            // Repair may have told it to replace the copy on that disk.
            CopyState::Fetching => chunk.was_stored() && self.disk_fault() == Some(DiskFault::ReadOnly),
            CopyState::Stored | CopyState::Deleting => false,
        }
    }

    /// Returns the first address in a form that can be compared with others.
    pub fn endpoint(&self) -> String {
        let address = self.first_address();
        address
            .split_once("://")
            .map_or(address, |(_, rest)| rest)
            .trim_end_matches('/')
            .to_ascii_lowercase()
    }

    /// Returns true if no other node can be mistaken for this one, even at the same address. Homes have equal private addresses,
    /// and may share a public one.
    pub fn proves_its_id(&self) -> bool {
        self.has_joined() && self.reports_routes()
    }

    /// Returns true if the row is the tombstone of an unregistered node.
    pub const fn is_removed(&self) -> bool {
        matches!(self.desired, DesiredState::Removed { .. })
    }

    /// Returns the first address; empty if the node registered without one.
    pub fn first_address(&self) -> &str {
        self.addresses.first().map_or("", String::as_str)
    }
}

#[cfg(test)]
mod tests {
    use super::{DesiredState, NodeRow, NodeStatus, ObservedState};
    use crate::row::Contact;
    use crate::testing::draining;
    use crate::units::{ByteSize, Timestamp};

    fn node(desired: DesiredState, observed: ObservedState) -> NodeRow {
        NodeRow {
            addresses: Vec::new(),
            capacity: ByteSize::ZERO,
            capabilities: std::collections::BTreeMap::new(),
            registered_at: Timestamp::EPOCH,
            desired,
            observed,
            contact: Contact::default(),
            ..NodeRow::default()
        }
    }

    #[test]
    fn status_combines_desired_and_observed_state() {
        let silent = ObservedState::Inactive {
            since: Timestamp::EPOCH,
            written_off: false,
        };
        let removed = || DesiredState::Removed {
            at: Timestamp::EPOCH,
            reason: String::new(),
            drain: None,
        };
        let maintenance = || DesiredState::Maintenance {
            until: Timestamp::EPOCH,
        };
        for (desired, observed, status, reads) in [
            (
                DesiredState::InService,
                ObservedState::Active,
                NodeStatus::Active,
                true,
            ),
            (DesiredState::InService, silent, NodeStatus::Inactive, false),
            (draining(), ObservedState::Active, NodeStatus::Draining, true),
            (draining(), silent, NodeStatus::Inactive, false),
            (
                maintenance(),
                ObservedState::Active,
                NodeStatus::Maintenance,
                true,
            ),
            (maintenance(), silent, NodeStatus::Maintenance, false),
            (removed(), ObservedState::Active, NodeStatus::Inactive, false),
        ] {
            let node = node(desired, observed);
            assert_eq!(node.status(), status, "{node:?}");
            assert_eq!(node.serves_reads(), reads, "{node:?}");
            assert_eq!(node.accepts_copies(), status == NodeStatus::Active, "{node:?}");
        }
    }
}

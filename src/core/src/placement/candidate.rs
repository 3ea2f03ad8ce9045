//! Input of the planner: a node's state, free space and failure domains.

use std::fmt;

use super::domain::DomainPath;
use super::headroom::{Fit, Headroom, Purpose};
use crate::id::NodeId;
use crate::row::capability::CHUNKS_HTTP;
use crate::row::{DesiredState, HeartbeatRow, NodeKind, NodeRow, NodeStats, ObservedState, Terms, Traffic};
use crate::units::{ByteSize, Timestamp};

/// A node that the planner considers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Candidate {
    /// Node id.
    pub id: NodeId,
    /// Reason to place nothing at all on the node; `None` if it is active and in service.
    pub unfit: Option<Exclusion>,
    /// Failure domains of the node.
    pub domain: DomainPath,
    /// Space that the node offers: its registered capacity, or used plus available space if it registered without one.
    pub capacity: ByteSize,
    /// Used space, including reservations.
    pub used: ByteSize,
    /// Space available for new chunks, after reservations.
    pub free: ByteSize,
    /// CPU load, in permille.
    pub load: u16,
    /// The node is held down because it was flapping: last resort for new chunks and last copies, and gets no others.
    pub is_held: bool,
    /// Other nodes cannot read from it, but clients may. It is treated like a node that is held down.
    pub is_contested: bool,
    /// The node comes from another cluster and may return there: last resort for all copies, and not rebalanced.
    pub is_foreign: bool,
    /// The part of the node protocol that the node implements.
    pub kind: NodeKind,
    /// The node reports a faulty disk.
    pub has_disk_fault: bool,
    /// Sleep and limits that its owner has declared.
    pub terms: Terms,
}

/// Reason not to place a chunk on a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Exclusion {
    /// The node is inactive: no heartbeat for too long.
    Inactive,
    /// The node is in maintenance.
    Maintenance,
    /// The node is draining.
    Draining,
    /// The node was unregistered.
    Removed,
    /// The node is too full, or the chunk does not fit.
    TooFull {
        /// Used share of the capacity, in permille.
        used_permille: u64,
        /// Space available for new chunks.
        free: ByteSize,
    },
    /// The node offers no space, and reports a faulty disk.
    DiskFault,
    /// The node already has a copy of the chunk that is not missing.
    AlreadyHolds,
    /// The node shares a failure domain with a copy, and a node that does not is available.
    SharesDomain {
        /// `region`, `zone`, `rack` or `host`.
        level: &'static str,
    },
    /// The node was flapping. Until the hold ends, repair places only last copies on it.
    HeldDown,
    /// Heartbeats are overdue: the node may be lost.
    Late,
    /// Two machines use the id of the node.
    SharedId,
    /// The nodes with the chunk serve it over HTTP, but this node does not fetch chunks that way.
    OtherProtocol,
    /// Other nodes cannot read its copies at its address.
    Unreachable,
    /// The node has little or none of its monthly traffic left.
    ShortOfTraffic,
}

impl fmt::Display for Exclusion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Inactive => f.write_str("it is inactive"),
            Self::Maintenance => f.write_str("it is in maintenance"),
            Self::Draining => f.write_str("it is draining"),
            Self::Removed => f.write_str("it was unregistered"),
            Self::TooFull { used_permille, free } => {
                let (percent, tenth) = (used_permille / 10, used_permille % 10);
                write!(f, "it is too full: {percent}.{tenth} % used, {free} free")
            }
            Self::DiskFault => f.write_str("it has no space, and a disk is missing, read-only or damaged"),
            Self::AlreadyHolds => f.write_str("it already holds the chunk"),
            Self::SharesDomain { level } => {
                write!(
                    f,
                    "it shares a {level} with another copy, and a node that does not is available"
                )
            }
            Self::HeldDown => f.write_str("it is held down after flapping"),
            Self::Late => f.write_str("its heartbeats are overdue"),
            Self::Unreachable => f.write_str("others cannot read its copies at its address"),
            Self::ShortOfTraffic => f.write_str("it is short of monthly traffic"),
            Self::SharedId => f.write_str("two machines use its id"),
            Self::OtherProtocol => write!(f, "it does not have the capability {CHUNKS_HTTP}"),
        }
    }
}

impl Candidate {
    /// Combines a node's row, its last heartbeat, and the space reserved since that heartbeat.
    ///
    /// A node that never reported (all statistics are zero) has its whole capacity free. Otherwise the free space is
    /// what the node reports as available, limited to its capacity minus its used space.
    pub fn new(
        id: NodeId,
        node: &NodeRow,
        beat: Option<&HeartbeatRow>,
        reserved: ByteSize,
        now: Timestamp,
    ) -> Self {
        let stats = beat.map(|beat| beat.stats).unwrap_or_default();
        let has_reported = stats != NodeStats::default();
        let (capacity, free) = match (node.capacity, has_reported) {
            (capacity, false) => (capacity, capacity),
            (ByteSize::ZERO, true) => (
                stats.storage_used.plus(stats.storage_available),
                stats.storage_available,
            ),
            (capacity, true) => (
                capacity,
                stats.storage_available.min(capacity.minus(stats.storage_used)),
            ),
        };
        Self {
            id,
            unfit: unfit(node)
                .or_else(|| node.disk.shared_at.map(|_| Exclusion::SharedId))
                .or_else(|| {
                    (node.is_unreachable() && !node.reach.is_in_dispute()).then_some(Exclusion::Unreachable)
                }),
            domain: DomainPath::of(&node.capabilities),
            capacity,
            used: stats.storage_used.plus(reserved),
            free: free.minus(reserved),
            load: load(&stats),
            is_held: node.contact.is_held(now),
            is_contested: node.reach.is_in_dispute(),
            is_foreign: node.disk.foreign_since.is_some(),
            kind: node.kind(),
            has_disk_fault: node.disk_fault().is_some(),
            terms: node.terms,
        }
    }

    /// Used share of the capacity, in permille; 1,000 if the node offers no space.
    pub fn used_permille(&self) -> u64 {
        let used = u128::from(self.used.get()) * 1_000;
        match used.checked_div(u128::from(self.capacity.get())) {
            Some(permille) => u64::try_from(permille).unwrap_or(u64::MAX),
            None => 1_000,
        }
    }

    /// The used share for users, at most 1,000. The space promised to uploads can exceed a capacity that has shrunk.
    pub fn shown_permille(&self) -> u64 {
        self.used_permille().min(1_000)
    }

    /// Returns why a chunk of this size cannot be placed on the node, or `None` if it can.
    pub fn exclusion(&self, size: ByteSize, purpose: Purpose) -> Option<Exclusion> {
        self.unfit
            .or_else(|| match self.headroom().fit(0, size.get(), purpose) {
                Fit::Good | Fit::LastResort => None,
                Fit::No if self.is_contested && purpose == Purpose::Repair => Some(Exclusion::Unreachable),
                Fit::No if self.is_held && purpose == Purpose::Repair => Some(Exclusion::HeldDown),
                Fit::No if self.has_disk_fault && self.free == ByteSize::ZERO => Some(Exclusion::DiskFault),
                Fit::No => Some(Exclusion::TooFull {
                    used_permille: self.shown_permille(),
                    free: self.free,
                }),
            })
    }

    /// Space that the node takes before it counts as full for this purpose, limited to its free space.
    pub fn usable_space(&self, purpose: Purpose) -> ByteSize {
        ByteSize::new(self.headroom().until_full(purpose))
    }

    pub(super) fn headroom(&self) -> Headroom {
        let headroom = Headroom::new(self.capacity, self.used, self.free);
        if self.is_held || self.is_contested {
            headroom.held()
        } else if self.is_foreign {
            headroom.last_resort()
        } else {
            headroom
        }
    }
}

/// Checks the states in the same order as [`NodeRow::status`].
const fn unfit(node: &NodeRow) -> Option<Exclusion> {
    match (&node.desired, node.observed) {
        (DesiredState::Removed { .. }, _) => Some(Exclusion::Removed),
        (DesiredState::Maintenance { .. }, _) => Some(Exclusion::Maintenance),
        (DesiredState::InService | DesiredState::Draining(_), ObservedState::Inactive { .. }) => {
            Some(Exclusion::Inactive)
        }
        (DesiredState::Draining(_), ObservedState::Active) => Some(Exclusion::Draining),
        (DesiredState::InService, ObservedState::Active) => match node.terms.traffic {
            Traffic::Plenty => None,
            Traffic::Reserve | Traffic::Exhausted { .. } => Some(Exclusion::ShortOfTraffic),
        },
    }
}

/// Converts the reported percentage to permille. NaN becomes 0; the cast saturates.
fn load(stats: &NodeStats) -> u16 {
    ((stats.cpu_usage * 10.0) as u16).min(1_000)
}

#[cfg(test)]
mod tests {
    use super::{Candidate, Exclusion, Purpose};
    use crate::row::capability::DISK_FAULT;
    use crate::row::{Contact, DesiredState, DiskFault, HeartbeatRow, NodeRow, NodeStats, ObservedState};
    use crate::testing::draining;
    use crate::units::{ByteSize, Timestamp};

    fn node(capacity: u64) -> NodeRow {
        NodeRow {
            addresses: Vec::new(),
            capacity: ByteSize::new(capacity),
            capabilities: std::collections::BTreeMap::new(),
            registered_at: Timestamp::EPOCH,
            desired: DesiredState::InService,
            observed: ObservedState::Active,
            contact: Contact::default(),
            ..NodeRow::default()
        }
    }

    /// Returns capacity, used and free space of a node that reported `(used, available)`.
    fn space(capacity: u64, reported: Option<(u64, u64)>, reserved: u64) -> (u64, u64, u64) {
        let beat = reported.map(|(used, available)| HeartbeatRow {
            at: Timestamp::EPOCH,
            stats: NodeStats {
                storage_used: ByteSize::new(used),
                storage_available: ByteSize::new(available),
                uptime_seconds: 1,
                ..NodeStats::default()
            },
        });
        let candidate = Candidate::new(
            "n".into(),
            &node(capacity),
            beat.as_ref(),
            ByteSize::new(reserved),
            Timestamp::EPOCH,
        );
        (
            candidate.capacity.get(),
            candidate.used.get(),
            candidate.free.get(),
        )
    }

    #[test]
    fn free_space_is_limited_by_report_and_capacity() {
        assert_eq!(space(1_000, None, 0), (1_000, 0, 1_000), "never reported");
        assert_eq!(space(1_000, Some((300, 700)), 0), (1_000, 300, 700));
        assert_eq!(
            space(1_000, Some((300, 200)), 0),
            (1_000, 300, 200),
            "other data uses its disk"
        );
        assert_eq!(
            space(1_000, Some((300, 9_999)), 0),
            (1_000, 300, 700),
            "its disk is larger than its capacity"
        );
        assert_eq!(
            space(1_000, Some((0, 0)), 0),
            (1_000, 0, 0),
            "it reported no available space"
        );
        assert_eq!(
            space(0, Some((300, 200)), 0),
            (500, 300, 200),
            "registered without a capacity"
        );
        assert_eq!(
            space(1_000, Some((1_500, 10)), 0),
            (1_000, 1_500, 0),
            "it uses more than its capacity"
        );
    }

    #[test]
    fn reserved_space_counts_as_used() {
        assert_eq!(space(1_000, Some((300, 700)), 100), (1_000, 400, 600));
        assert_eq!(space(1_000, None, 5_000), (1_000, 5_000, 0));
    }

    #[test]
    fn only_nodes_that_take_replicas_are_eligible() {
        let since = Timestamp::EPOCH;
        for desired in [
            DesiredState::InService,
            draining(),
            DesiredState::Maintenance { until: since },
            DesiredState::Removed {
                at: since,
                reason: String::new(),
                drain: None,
            },
        ] {
            for observed in [
                ObservedState::Active,
                ObservedState::Inactive {
                    since,
                    written_off: false,
                },
            ] {
                let node = NodeRow {
                    desired: desired.clone(),
                    observed,
                    ..node(1_000)
                };
                let candidate = Candidate::new("n".into(), &node, None, ByteSize::ZERO, Timestamp::EPOCH);
                assert_eq!(candidate.unfit.is_none(), node.accepts_copies(), "{node:?}");
                assert_eq!(
                    candidate.exclusion(ByteSize::new(1), Purpose::New),
                    candidate.unfit
                );
            }
        }
    }

    #[test]
    fn exclusion_of_a_full_node_states_its_usage() {
        let beat = HeartbeatRow {
            at: Timestamp::EPOCH,
            stats: NodeStats {
                storage_used: ByteSize::new(9_012),
                storage_available: ByteSize::new(988),
                ..NodeStats::default()
            },
        };
        let candidate = Candidate::new(
            "n".into(),
            &node(10_000),
            Some(&beat),
            ByteSize::ZERO,
            Timestamp::EPOCH,
        );
        let reason = candidate.exclusion(ByteSize::new(1), Purpose::New).unwrap();
        assert_eq!(reason.to_string(), "it is too full: 90.1 % used, 988 bytes free");
        let small = Candidate::new("n".into(), &node(10), None, ByteSize::ZERO, Timestamp::EPOCH);
        assert!(matches!(
            small.exclusion(ByteSize::new(11), Purpose::New),
            Some(Exclusion::TooFull { .. })
        ));
    }

    #[test]
    fn node_without_space_is_not_called_full_if_a_disk_is_faulty() {
        let mut faulty = node(10_000);
        faulty.capabilities = [(DISK_FAULT.to_owned(), DiskFault::ReadOnly.as_str().to_owned())].into();
        let exclusion = |reserved| {
            Candidate::new(
                "n".into(),
                &faulty,
                None,
                ByteSize::new(reserved),
                Timestamp::EPOCH,
            )
            .exclusion(ByteSize::new(1), Purpose::New)
        };
        assert_eq!([0, 10_000].map(exclusion), [None, Some(Exclusion::DiskFault)]);
    }

    #[test]
    fn reported_load_is_clamped_to_permille() {
        for (percent, permille) in [
            (0.0, 0),
            (12.34, 123),
            (100.0, 1_000),
            (1e300, 1_000),
            (-5.0, 0),
            (f64::NAN, 0),
        ] {
            let stats = NodeStats {
                cpu_usage: percent,
                ..NodeStats::default()
            };
            assert_eq!(super::load(&stats), permille, "{percent}");
        }
    }
}

//! Finds nodes that are much fuller or emptier than the others, and the moves that even them out.

use std::collections::BTreeMap;

use crate::id::NodeId;
use crate::placement::{Candidate, Purpose};
use crate::units::ByteSize;

/// Rebalancing starts when a node differs from the mean by more than this, in permille of its capacity.
const START_AT: u64 = 100;

/// Rebalancing stops when no node differs by more than this. The lower value prevents an immediate restart.
const STOP_AT: u64 = 50;

/// Fill levels of the nodes, as they will be after the moves so far.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Imbalance {
    /// Nodes above the mean, and those below it. A node leaves its side when it reaches the mean.
    fuller: Side,
    emptier: Side,
    /// The distances are those from the limit for uploads instead, and every one of them matters.
    opens_a_node: bool,
    has_moved: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Side {
    nodes: BTreeMap<NodeId, Distance>,
    /// Number of nodes that are too far from the mean.
    outliers: usize,
}

/// Difference between a node and the mean.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Distance {
    bytes: u64,
    capacity: u64,
}

impl Distance {
    fn exceeds(self, permille: u64) -> bool {
        u128::from(self.bytes) * 1_000 > u128::from(self.capacity) * u128::from(permille)
    }

    /// Returns the share of the capacity that is left after a move; negative beyond the mean.
    fn after(self, size: ByteSize) -> f64 {
        (self.bytes as f64 - size.get() as f64) / self.capacity as f64
    }
}

impl Side {
    fn insert(&mut self, id: &NodeId, distance: Distance) {
        if distance.bytes > 0 {
            self.outliers += usize::from(distance.exceeds(STOP_AT));
            self.nodes.insert(id.clone(), distance);
        }
    }

    fn approach(&mut self, id: &NodeId, size: ByteSize) {
        if let Some(distance) = self.nodes.remove(id) {
            self.outliers -= usize::from(distance.exceeds(STOP_AT));
            self.insert(
                id,
                Distance {
                    bytes: distance.bytes.saturating_sub(size.get()),
                    ..distance
                },
            );
        }
    }

    /// Each move needs a node that is too far off on at least one side.
    fn takes_part(&self, id: &NodeId, is_needed_by_other_side: bool) -> bool {
        self.nodes
            .get(id)
            .is_some_and(|distance| is_needed_by_other_side || distance.exceeds(STOP_AT))
    }
}

/// Returns true if copies may move to and from a node.
fn is_in_service(node: &Candidate) -> bool {
    node.unfit.is_none()
        && !node.is_held
        && !node.is_contested
        && !node.is_foreign
        && node.capacity > ByteSize::ZERO
}

/// Returns the most that a node may use and still take uploads.
fn upload_limit(node: &Candidate) -> u64 {
    let limit = u128::from(node.capacity.get()) * u128::from(Purpose::New.limit_permille());
    // A fraction of a u64 fits into a u64.
    (limit.div_ceil(1_000) as u64).saturating_sub(1)
}

impl Imbalance {
    /// Compares the nodes in service. `rebalances` is true if rebalancing is already in progress.
    pub fn of<'a>(candidates: impl IntoIterator<Item = &'a Candidate>, rebalances: bool) -> Self {
        let fit: Vec<&Candidate> = candidates.into_iter().filter(|one| is_in_service(one)).collect();
        let sum =
            |of: fn(&Candidate) -> ByteSize| -> f64 { fit.iter().map(|one| of(one).get() as f64).sum() };
        let mean = sum(|one| one.used) / sum(|one| one.capacity);
        let (mut imbalance, mut is_due) = (Self::default(), rebalances);
        for candidate in fit {
            let (used, capacity) = (candidate.used.get(), candidate.capacity.get());
            let share = (capacity as f64 * mean).round() as u64;
            let distance = Distance {
                bytes: used.abs_diff(share),
                capacity,
            };
            is_due |= distance.exceeds(START_AT);
            if used > share {
                &mut imbalance.fuller
            } else {
                &mut imbalance.emptier
            }
            .insert(&candidate.id, distance);
        }
        if is_due { imbalance } else { Self::default() }
    }

    /// Returns the moves that let one more node take uploads, if fewer than `copies` do. Nodes near the mean can be on both sides
    /// of that limit, so an even network may refuse uploads although it has room.
    pub fn for_uploads<'a>(candidates: impl IntoIterator<Item = &'a Candidate>, copies: usize) -> Self {
        let (full, open): (Vec<_>, Vec<_>) = candidates
            .into_iter()
            .filter(|one| is_in_service(one))
            .partition(|one| one.used.get() > upload_limit(one));
        let distance = |node: &Candidate| Distance {
            bytes: node.used.get().abs_diff(upload_limit(node)),
            capacity: node.capacity.get(),
        };
        let room = open.iter().map(|one| distance(one).bytes);
        let room = room.fold(0, u64::saturating_add);
        let nearest = full.into_iter().min_by_key(|one| distance(one).bytes);
        let Some(giver) = nearest.filter(|one| open.len() < copies && distance(one).bytes <= room) else {
            return Self::default();
        };
        let mut imbalance = Self {
            opens_a_node: true,
            ..Self::default()
        };
        imbalance.fuller.insert(&giver.id, distance(giver));
        for taker in open {
            imbalance.emptier.insert(&taker.id, distance(taker));
        }
        imbalance
    }

    /// Returns true if no copies should move.
    pub fn is_even(&self) -> bool {
        !self.opens_a_node && self.fuller.outliers + self.emptier.outliers == 0
            || self.fuller.nodes.is_empty()
            || self.emptier.nodes.is_empty()
    }

    /// Returns true if any move was recorded.
    pub const fn has_moved(&self) -> bool {
        self.has_moved
    }

    /// Returns the nodes whose copies may move.
    pub fn givers(&self) -> impl Iterator<Item = &NodeId> {
        self.fuller.nodes.keys().filter(|id| self.can_give(id))
    }

    pub(super) fn can_give(&self, id: &NodeId) -> bool {
        self.fuller
            .takes_part(id, self.opens_a_node || self.emptier.outliers > 0)
    }

    pub(super) fn can_take(&self, id: &NodeId) -> bool {
        self.emptier
            .takes_part(id, self.opens_a_node || self.fuller.outliers > 0)
    }

    /// Returns true if a move is needed, and leaves `from` at least as full as `to`, or `to` open for uploads. So no copy moves back.
    pub(super) fn allows(&self, from: &NodeId, to: &NodeId, size: ByteSize) -> bool {
        let pair = self.fuller.nodes.get(from).zip(self.emptier.nodes.get(to));
        pair.is_some_and(|(from, to)| {
            if self.opens_a_node {
                return size.get() <= to.bytes;
            }
            (from.exceeds(STOP_AT) || to.exceeds(STOP_AT)) && from.after(size) + to.after(size) >= 0.0
        })
    }

    /// Records that a copy of this size moves.
    pub(super) fn record_move(&mut self, from: &NodeId, to: &NodeId, size: ByteSize) {
        self.fuller.approach(from, size);
        self.emptier.approach(to, size);
        self.has_moved = true;
    }
}

#[cfg(test)]
mod tests {
    use super::Imbalance;
    use crate::placement::{Candidate, DomainPath, Exclusion};
    use crate::units::ByteSize;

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
    fn rebalancing_starts_10_percent_above_the_mean_and_stops_at_5() {
        let nodes = |fullest| {
            let rest = (2_000 - fullest) / 4;
            let mut nodes: Vec<_> = (0..4).map(|n| node(&format!("n{n}"), 1_000, rest)).collect();
            nodes.push(node("full", 1_000, fullest));
            nodes
        };
        assert!(Imbalance::of(&nodes(500), false).is_even());
        assert_eq!(moved(&nodes(504), 1), 54);
        assert!(
            !Imbalance::of(&nodes(460), true).is_even(),
            "rebalancing continues"
        );
        assert!(Imbalance::of(&nodes(448), true).is_even());
    }

    #[test]
    fn new_empty_node_is_filled_from_fuller_nodes() {
        let mut nodes: Vec<_> = (0..4).map(|n| node(&format!("n{n}"), 1_000, 800)).collect();
        nodes.push(node("new", 1_000, 0));
        assert_eq!(moved(&nodes, 10), 590);
        nodes.extend((4..100).map(|n| node(&format!("n{n}"), 1_000, 800)));
        assert_eq!(moved(&nodes, 10), 750, "no other node is far from the mean");
        assert_eq!(moved(&nodes, 500), 0, "such a chunk would move back");
    }

    #[test]
    fn nodes_that_take_no_copies_are_ignored() {
        let mut full = node("full", 1_000, 900);
        full.unfit = Some(Exclusion::Draining);
        let nodes = [full, node("a", 1_000, 100), node("b", 0, 0)];
        assert!(Imbalance::of(&nodes, true).is_even());
        assert!(Imbalance::of(&[], true).is_even());
        let mut foreign = node("foreign", 1_000, 0);
        foreign.is_foreign = true;
        assert!(Imbalance::of(&[foreign, node("a", 1_000, 800)], true).is_even());
    }

    #[test]
    fn even_network_opens_the_nearest_full_node_for_uploads() {
        let nodes = [
            node("a", 1_000, 930),
            node("b", 1_000, 905),
            node("c", 1_000, 860),
        ];
        assert!(Imbalance::of(&nodes, false).is_even());
        assert!(
            Imbalance::for_uploads(&nodes, 1).is_even(),
            "one open node is enough"
        );

        let mut imbalance = Imbalance::for_uploads(&nodes, 2);
        let [b, c] = ["b".into(), "c".into()];
        assert_eq!(Vec::from_iter(imbalance.givers()), [&b]);
        assert!(
            !imbalance.allows(&b, &c, ByteSize::new(40)),
            "that would fill the taker"
        );
        assert!(imbalance.allows(&b, &c, ByteSize::new(6)));
        imbalance.record_move(&b, &c, ByteSize::new(6));
        assert!(imbalance.is_even());

        let too_full = [node("a", 1_000, 950), node("c", 1_000, 860)];
        assert!(Imbalance::for_uploads(&too_full, 2).is_even());
    }

    /// Makes all allowed moves of chunks of one size, and returns their bytes.
    fn moved(nodes: &[Candidate], size: u64) -> u64 {
        let (mut imbalance, mut bytes) = (Imbalance::of(nodes, false), 0);
        for (from, to) in nodes
            .iter()
            .flat_map(|from| nodes.iter().map(|to| (&from.id, &to.id)))
        {
            while imbalance.allows(from, to, ByteSize::new(size)) {
                imbalance.record_move(from, to, ByteSize::new(size));
                bytes += size;
            }
        }
        bytes
    }
}

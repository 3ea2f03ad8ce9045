//! Finds nodes that are much fuller than the others, so that copies can move off them.

use std::collections::BTreeMap;

use crate::id::NodeId;
use crate::placement::Candidate;
use crate::units::ByteSize;

/// Rebalancing starts when a node is fuller than the mean by more than this, in permille of its capacity.
const START_ABOVE_MEAN: u64 = 100;

/// Rebalancing stops when no node is fuller than the mean by more than this. The lower value prevents an immediate
/// restart.
const STOP_ABOVE_MEAN: u64 = 50;

/// Bytes to move off full nodes, and bytes that emptier nodes can take.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Imbalance {
    /// Bytes to move off each full node.
    pub excess: BTreeMap<NodeId, ByteSize>,
    /// Bytes that each node below the mean can take until it reaches the mean.
    pub space: BTreeMap<NodeId, ByteSize>,
}

impl Imbalance {
    /// Compares the nodes in service. `rebalances` is true if rebalancing is already in progress.
    pub fn of<'a>(candidates: impl IntoIterator<Item = &'a Candidate>, rebalances: bool) -> Self {
        let fit: Vec<&Candidate> = candidates
            .into_iter()
            .filter(|one| {
                one.unfit.is_none() && !one.is_held && !one.is_foreign && one.capacity > ByteSize::ZERO
            })
            .collect();
        let sum = |of: fn(&Candidate) -> ByteSize| -> u128 {
            fit.iter().map(|candidate| u128::from(of(candidate).get())).sum()
        };
        let (used, capacity) = (sum(|one| one.used), sum(|one| one.capacity));
        let mean = used
            .saturating_mul(1_000)
            .checked_div(capacity)
            .map_or(0, |mean| u64::try_from(mean).unwrap_or(u64::MAX));
        let is_uneven = fit
            .iter()
            .any(|one| one.used_permille() > mean.saturating_add(START_ABOVE_MEAN));
        if !is_uneven && !rebalances {
            return Self::default();
        }
        let mut imbalance = Self::default();
        for candidate in fit {
            let fill = candidate.used_permille();
            let bytes = |permille: u64| {
                let bytes = u128::from(candidate.capacity.get()) * u128::from(permille) / 1_000;
                ByteSize::new(u64::try_from(bytes).unwrap_or(u64::MAX))
            };
            if fill > mean.saturating_add(STOP_ABOVE_MEAN) {
                let excess = bytes(fill - mean - STOP_ABOVE_MEAN);
                imbalance.excess.insert(candidate.id.clone(), excess);
            } else if fill < mean {
                imbalance.space.insert(candidate.id.clone(), bytes(mean - fill));
            }
        }
        imbalance
    }

    /// Returns true if no copies should move.
    pub fn is_even(&self) -> bool {
        self.excess.is_empty() || self.space.is_empty()
    }

    /// Records that a copy of this size moves.
    pub fn record_move(&mut self, from: &NodeId, to: &NodeId, size: ByteSize) {
        for (side, node) in [(&mut self.excess, from), (&mut self.space, to)] {
            if let Some(left) = side.get_mut(node) {
                *left = left.minus(size);
                if *left == ByteSize::ZERO {
                    side.remove(node);
                }
            }
        }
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
            has_disk_fault: false,
            exchanges_over_http: false,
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
        let begun = Imbalance::of(&nodes(504), false);
        assert_eq!(begun.excess[&"full".into()], ByteSize::new(54));
        assert_eq!(begun.space.len(), 4);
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
        let mut imbalance = Imbalance::of(&nodes, false);
        assert_eq!(imbalance.excess.len(), 4);
        assert_eq!(imbalance.space[&"new".into()], ByteSize::new(640));
        imbalance.record_move(&"n0".into(), &"new".into(), ByteSize::new(110));
        assert_eq!(
            (imbalance.excess.len(), imbalance.space[&"new".into()]),
            (3, ByteSize::new(530))
        );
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
}

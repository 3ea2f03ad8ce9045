//! How many failure domains the copies of a chunk cover, and how many they could.

use std::ops::Range;

use super::domain::{LEVEL_NAMES, LEVELS};
use super::plan::PlacementPolicy;
use super::topology::Topology;
use crate::id::NodeId;

/// Numbers of different regions, zones, racks, hosts and nodes, each at most 255.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Spread(pub [u8; Self::LEVELS]);

impl Spread {
    /// Number of levels, including that of nodes.
    pub const LEVELS: usize = LEVELS + 1;
    /// No node.
    pub const NONE: Self = Self([0; Self::LEVELS]);

    /// Returns the number of nodes.
    pub const fn nodes(self) -> u8 {
        self.0[LEVELS]
    }

    /// Returns the lower number of each level.
    #[must_use]
    pub fn narrower(self, other: Self) -> Self {
        Self(std::array::from_fn(|level| self.0[level].min(other.0[level])))
    }

    /// Improves a lower bound: copies in two zones are also in two racks, and on two nodes.
    #[must_use]
    pub fn tightened(self) -> Self {
        let mut most = 0;
        Self(self.0.map(|domains| {
            most = domains.max(most);
            most
        }))
    }

    /// Returns what is left at least if the domains of `other` fail.
    #[must_use]
    pub fn without(self, other: Self) -> Self {
        Self(std::array::from_fn(|level| {
            self.0[level].saturating_sub(other.0[level])
        }))
    }
}

impl Topology {
    /// Returns the spread of copies on these nodes. Unknown ones do not count.
    pub fn spread_of(&self, nodes: &[NodeId]) -> Spread {
        self.spread_of_leaves(&self.leaves_of(nodes))
    }

    pub(super) fn spread_of_leaves(&self, ascending: &[u32]) -> Spread {
        Spread(std::array::from_fn(|level| {
            u8::try_from(self.by_domain(ascending, level).count()).unwrap_or(u8::MAX)
        }))
    }

    pub(super) fn by_domain<'l>(
        &self,
        ascending: &'l [u32],
        level: usize,
    ) -> impl Iterator<Item = &'l [u32]> {
        ascending.chunk_by(move |one, other| self.domain(*one, level).contains(other))
    }

    /// Returns the spread of this many copies if all nodes in service had space.
    pub fn best_spread(&self, copies: usize) -> Spread {
        self.widest
            .narrower(Spread([u8::try_from(copies).unwrap_or(u8::MAX); Spread::LEVELS]))
    }

    /// Returns the widest level, such as `zone`, at which placement would spread these copies further if all nodes in service had
    /// space. `None` also if they are fewer than `wanted`, which is the greater problem.
    pub fn shared_domain(
        &self,
        nodes: &[NodeId],
        wanted: usize,
        policy: PlacementPolicy,
    ) -> Option<&'static str> {
        if !policy.geographic_spread || nodes.len() < wanted {
            return None;
        }
        let (actual, best) = (self.spread_of(nodes), self.best_spread(wanted));
        let level = (0..LEVELS).find(|&level| actual.0[level] < best.0[level])?;
        let has_member = |leaves: &Range<u32>| {
            let first = self.members.partition_point(|leaf| *leaf < leaves.start);
            self.members.get(first).is_some_and(|leaf| leaves.contains(leaf))
        };
        // An even spread over wide domains can take precedence.
        let can_improve = nodes
            .iter()
            .any(|node| self.can_move_to_better_node(nodes, node, has_member));
        can_improve.then_some(LEVEL_NAMES[level])
    }

    /// Returns how many domains may fail without taking all copies with this spread: first nodes, and then each wider level that
    /// divides the network.
    pub fn tolerance(&self, spread: Spread) -> Vec<(&'static str, u8)> {
        let leaves: Vec<_> = self.all_leaves().collect();
        let divides = |&level: &usize| {
            let domains = self.by_domain(&leaves, level).count();
            // Most hosts have one node.
            leaves.iter().any(|leaf| self.leaf(*leaf).is_named[level])
                && domains > 1
                && (level < LEVELS - 1 || domains < leaves.len())
        };
        // Nodes that name no zone, beside others that do, may be in any of those.
        let uncertain = |level: usize| {
            let is_uncertain = |leaf: u32| {
                let parent = level
                    .checked_sub(1)
                    .map_or(self.all_leaves(), |wider| self.domain(leaf, wider));
                level < LEVELS - 1 && !self.leaf(leaf).is_named[level] && self.domain(leaf, level) != parent
            };
            u8::try_from(
                self.by_domain(&leaves, level)
                    .filter(|domain| is_uncertain(domain[0]))
                    .count(),
            )
            .unwrap_or(u8::MAX)
        };
        let wider = (0..LEVELS).rev().filter(divides).map(|level| {
            (
                LEVEL_NAMES[level],
                spread.0[level].saturating_sub(uncertain(level)),
            )
        });
        let all = std::iter::once(("node", spread.nodes())).chain(wider);
        all.map(|(name, domains)| (name, domains.saturating_sub(1)))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    use crate::placement::Candidate;
    use crate::testing::World;
    use crate::units::ByteSize;

    #[test]
    fn forgotten_zone_is_no_further_zone() {
        let world = World::with_nodes(["n"]);
        for (third, zones) in [("c", 2), ("a", 1), ("", 1)] {
            let topology = Topology::new([("1", "a"), ("2", "b"), ("3", third)].map(|(id, zone)| {
                let mut row = world.node("n");
                row.capabilities = [("zone".to_owned(), zone.to_owned())].into();
                Candidate::new(id.into(), &row, None, ByteSize::ZERO, world.now())
            }));
            assert_eq!(
                topology.tolerance(topology.best_spread(3)),
                [("node", 2), ("zone", zones)]
            );
        }
    }
}

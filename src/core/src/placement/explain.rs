//! Explains for each node why a chunk can or cannot be placed on it.

use super::candidate::{Candidate, Exclusion};
use super::domain::{LEVEL_NAMES, LEVELS};
use super::headroom::Purpose;
use super::plan::PlacementPolicy;
use super::spread::group_by_spread;
use super::topology::Topology;
use crate::id::NodeId;
use crate::row::{ChunkRow, CopyState};

/// Returns for each candidate `Ok` if one more copy of the chunk can be placed on it now, or the reason against it.
/// Applies the same filters and the same order of failure domains as the planner.
pub fn explain(
    chunk: &ChunkRow,
    candidates: &[Candidate],
    topology: &Topology,
    policy: PlacementPolicy,
    purpose: Purpose,
) -> Vec<(NodeId, Result<(), Exclusion>)> {
    let kept = chunk.replicas.iter();
    let kept = kept.filter(|replica| !matches!(replica.state, CopyState::Deleting | CopyState::Missing));
    let kept: Vec<NodeId> = kept.map(|replica| replica.node.clone()).collect();
    let over_http = candidates
        .iter()
        .filter(|candidate| kept.contains(&candidate.id))
        .map(|candidate| candidate.kind.serves_only_http())
        .reduce(|one, other| one && other)
        .unwrap_or_default();
    let mut spread = Vec::new();
    group_by_spread(
        topology,
        &topology.leaves_of(&kept),
        policy.geographic_spread,
        &mut spread,
    );
    let shared = |candidate: &Candidate| {
        let leaf = topology.leaf_of(&candidate.id)?;
        let group = spread.iter().find(|group| group.leaves.contains(&leaf))?;
        Some(group.shared)
    };
    let filtered = |candidate: &Candidate| {
        // A missing copy can be fetched again.
        if chunk
            .state_on(&candidate.id)
            .is_some_and(|state| state != CopyState::Missing)
        {
            return Some(Exclusion::AlreadyHolds);
        }
        if over_http && !candidate.kind.fetches_over_http() {
            return Some(Exclusion::OtherProtocol);
        }
        candidate.exclusion(chunk.size, purpose)
    };
    let fits = |candidate: &&Candidate| filtered(candidate).is_none();
    let best = candidates.iter().filter(fits).filter_map(shared).min();
    let check = |candidate: &Candidate| {
        if let Some(exclusion) = filtered(candidate) {
            return Err(exclusion);
        }
        match (shared(candidate), best) {
            (Some(shared), Some(best)) if shared > best => Err(Exclusion::SharesDomain {
                level: LEVEL_NAMES[level_of_difference(shared, best)],
            }),
            _ => Ok(()),
        }
    };
    candidates
        .iter()
        .map(|candidate| (candidate.id.clone(), check(candidate)))
        .collect()
}

/// Returns the widest level at which two different values of `LeafGroup::shared` differ.
fn level_of_difference(one: u32, other: u32) -> usize {
    let from_the_widest = (one ^ other).leading_zeros() / 8;
    (from_the_widest as usize).min(LEVELS - 1)
}

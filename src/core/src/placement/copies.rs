//! Places further copies of existing chunks.

use std::collections::BTreeMap;

use super::choice::Chooser;
use super::headroom::Purpose;
use super::plan::PlacementPolicy;
use super::topology::Topology;
use crate::id::NodeId;
use crate::units::ByteSize;

/// Request for further copies of one chunk.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CopyRequest {
    /// Chunk size.
    pub size: ByteSize,
    /// Nodes whose copies stay: new copies are spread away from these.
    pub kept: Vec<NodeId>,
    /// Other nodes that cannot take a copy, such as those that are deleting one.
    pub excluded: Vec<NodeId>,
    /// Number of copies to place.
    pub missing: usize,
}

impl Topology {
    /// Chooses nodes for each request, among those for which `is_eligible` returns true. Returns fewer nodes than
    /// requested if no more have space. `seed` and `reserved` are as in [`Topology::plan`].
    pub fn plan_copies(
        &self,
        requests: &[CopyRequest],
        purpose: Purpose,
        policy: PlacementPolicy,
        seed: u64,
        reserved: &BTreeMap<NodeId, ByteSize>,
        is_eligible: &dyn Fn(&NodeId) -> bool,
    ) -> Vec<Vec<NodeId>> {
        let mut chooser = Chooser::new(self, reserved, seed, is_eligible).for_purpose(purpose);
        let mut groups = Vec::new();
        let mut plans = Vec::with_capacity(requests.len());
        for request in requests {
            let mut chosen = self.leaves_of(&request.kept);
            chooser.exclude(self.leaves_of(&request.excluded).into_iter());
            let mut targets = Vec::with_capacity(request.missing);
            while targets.len() < request.missing {
                let next = self.choose_one(&mut chooser, &mut chosen, request.size, policy, &mut groups);
                let Some(leaf) = next else { break };
                targets.push(self.leaf(leaf).id.clone());
            }
            plans.push(targets);
        }
        plans
    }
}

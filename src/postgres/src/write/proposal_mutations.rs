//! Input of a write.

use zephyrfs_core::Mutation;
use zephyrfs_core::id::RequestId;

/// Mutations of a proposal.
pub(crate) struct ProposalMutations<'d> {
    pub(crate) id: RequestId,
    pub(crate) mutations: &'d [Mutation],
}

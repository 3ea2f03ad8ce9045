//! Input of a write.

use zephyrfs_core::Mutation;
use zephyrfs_core::encoding::Version;
use zephyrfs_core::id::RequestId;

/// Mutations of a proposal.
pub(crate) struct ProposalMutations<'d> {
    pub(crate) id: RequestId,
    /// Data version of the decision.
    pub(crate) version: Version,
    pub(crate) mutations: &'d [Mutation],
}

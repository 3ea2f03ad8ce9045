//! Sizes the budget that the folders without a quota share for their history.

use zephyrfs_core::command::ChangePolicy;
use zephyrfs_core::placement::shared_history_budget;
use zephyrfs_core::row::Policies;
use zephyrfs_core::units::ByteSize;
use zephyrfs_runtime::settings::kind::EIB;

use super::PolicyKeeper;
use crate::base::ServiceError;

/// The budget while the size of the network is unknown.
pub(super) const UNLIMITED: ByteSize = ByteSize::new(EIB);

/// Smaller changes than this part of the budget are not worth a write.
const TOLERANCE: u64 = 50;

impl PolicyKeeper {
    /// Lets the shared budget follow the size of the network. Creating it starts the counting of all history.
    pub(super) async fn adjust_shared_budget(&self, policies: &Policies) -> Result<(), ServiceError> {
        let nodes = self.placement.cached_node_map(None).await?;
        let copies = policies
            .copies(&"".into())
            .unwrap_or(self.base.settings().replication_factor);
        let wanted = shared_history_budget(&nodes.candidates, copies as usize);
        let known = policies
            .budget(Policies::SHARED_BUDGET)
            .map(|budget| budget.limit);
        let budget = match (known, wanted) {
            (Some(known), Some(wanted)) if known.get().abs_diff(wanted.get()) > known.get() / TOLERANCE => {
                wanted
            }
            (None, Some(wanted)) => wanted,
            // Policies show their history even in a network that takes no uploads.
            (None, None) if !policies.0.is_empty() => UNLIMITED,
            _ => return Ok(()),
        };
        let change = ChangePolicy {
            prefix: Policies::SHARED_BUDGET.to_owned(),
            history_budget: Some(Some(budget)),
            ..ChangePolicy::default()
        };
        self.base.propose_internal(change).await?;
        Ok(())
    }
}

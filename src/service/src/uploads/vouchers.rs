//! Checks the vouchers that a commit brings from storage nodes.

use zephyrfs_core::ReadSet;
use zephyrfs_core::command::{ReportOrder, VouchedCopy};
use zephyrfs_core::id::NodeId;
use zephyrfs_core::units::ByteSize;
use zephyrfs_proto::capability;
use zephyrfs_tls::{SignedVoucher, Voucher};

use super::Uploads;
use crate::base::validate::at_most;
use crate::base::{RequestContext, ServiceError, local};

impl Uploads {
    /// Returns the copies of those vouchers that their nodes have signed. Others are left out, so that a faulty node costs the
    /// commit only its own copy.
    pub(super) async fn vouched_copies(
        &self,
        vouchers: &[String],
        context: &RequestContext,
    ) -> Result<Vec<VouchedCopy>, ServiceError> {
        at_most("vouchers", "vouchers", vouchers.len(), Voucher::MAX_PER_COMMIT)?;
        if vouchers.is_empty() {
            return Ok(Vec::new());
        }
        let mut signed: Vec<_> = vouchers
            .iter()
            .filter_map(|text| SignedVoucher::parse(text))
            .filter(|signed| signed.voucher.size <= self.base.limits.max_chunk_size)
            .collect();
        // Otherwise the caller could also send the node's report itself.
        if context.scope.is_enforced() {
            let node_of = |signed: &SignedVoucher<'_>| NodeId::from(signed.voucher.node.as_str());
            let reads = ReadSet {
                nodes: signed.iter().map(node_of).collect(),
                ..ReadSet::default()
            };
            // This replica may be behind. The rules ignore the vouchers of any process but the registered one.
            let view = self.base.view("the nodes", reads, local(), context.deadline);
            let nodes = view.await?.value.nodes;
            signed.retain(|signed| {
                nodes.get(&node_of(signed)).is_some_and(|row| {
                    let key = row.capabilities.get(capability::VOUCHER_KEY);
                    row.incarnation() == signed.voucher.incarnation.to_string()
                        && key.is_some_and(|key| signed.is_signed_by(key))
                })
            });
        }
        Ok(signed.into_iter().map(|signed| copy_of(signed.voucher)).collect())
    }
}

fn copy_of(voucher: Voucher) -> VouchedCopy {
    VouchedCopy {
        node: voucher.node.into(),
        chunk: voucher.chunk.into(),
        size: ByteSize::new(voucher.size),
        registration: voucher.registration,
        order: ReportOrder {
            incarnation: voucher.incarnation.to_string(),
            sequence: voucher.sequence,
            last_removal: voucher.last_removal,
        },
    }
}

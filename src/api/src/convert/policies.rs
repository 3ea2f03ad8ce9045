//! Converts messages about policies.

use std::time::Duration;

use zephyrfs_core::units::ByteSize;
use zephyrfs_proto::coordinator as wire;
use zephyrfs_runtime::duration;
use zephyrfs_service::{ChangedPolicy, PolicyChange, PolicyDetails};

use crate::convert::Convert;
use crate::response_message::ResponseMessage;
use crate::saturate::to_i64;

copy_fields!(SetPolicyRequest => PolicyChange { prefix, copies, keep_deleted, quota, dry_run });

impl Convert<PolicyDetails> for wire::FilePolicy {
    fn convert(
        PolicyDetails {
            prefix,
            settings,
            usage,
            is_pending,
        }: PolicyDetails,
    ) -> Self {
        let keep_deleted = settings
            .keep_deleted
            .map(|span| duration::to_text(Duration::from_millis(span.get())));
        Self {
            prefix,
            copies: settings.copies.unwrap_or_default(),
            keep_deleted: keep_deleted.unwrap_or_default(),
            quota: settings.quota.map_or(0, ByteSize::to_wire),
            files: to_i64(usage.0),
            used_bytes: usage.1.to_wire(),
            is_pending,
        }
    }
}

impl ResponseMessage<Vec<PolicyDetails>> for wire::ListPoliciesResponse {
    fn success(policies: Vec<PolicyDetails>) -> Self {
        Self {
            items: policies.into_iter().map(Convert::convert).collect(),
        }
    }
}

impl ResponseMessage<ChangedPolicy> for wire::ChangePolicyResponse {
    fn success(ChangedPolicy { policy, effect }: ChangedPolicy) -> Self {
        let message = match (&policy, effect) {
            (_, Some(_)) => "nothing was changed",
            (Some(_), None) => "policy set",
            (None, None) => "policy removed",
        };
        Self {
            success: true,
            message: message.to_owned(),
            policy: policy.map(Convert::convert),
            effect: effect.map(|effect| wire::PolicyEffect {
                bytes_to_copy: effect.to_copy.to_wire(),
                bytes_to_delete: effect.to_delete.to_wire(),
                expiring_files: to_i64(effect.expiring_files),
                is_complete: effect.is_complete,
            }),
        }
    }
}

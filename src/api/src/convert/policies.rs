//! Converts messages about policies.

use std::time::Duration;

use zephyrfs_proto::coordinator as wire;
use zephyrfs_runtime::duration;
use zephyrfs_service::{ChangedPolicy, PolicyDetails};

use crate::convert::Convert;
use crate::saturate::to_i64;

impl Convert<ChangedPolicy> for wire::ChangePolicyResponse {
    fn convert(ChangedPolicy { policy, effect }: ChangedPolicy) -> Self {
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

fields!(policy: PolicyDetails => {
    prefix, is_pending,
    copies: policy.settings.copies,
    keep_deleted: policy.settings.keep_deleted.map(|span| duration::to_text(Duration::from_millis(span.get()))),
    quota: policy.settings.quota,
    files: policy.usage.0,
    used_bytes: policy.usage.1,
} for wire::FilePolicy);

fields!(policies: Vec<PolicyDetails> => { items: policies } for wire::ListPoliciesResponse);

/// Returns the change that removes a policy.
pub(crate) const fn policy_removal(prefix: String, dry_run: bool) -> wire::SetPolicyRequest {
    wire::SetPolicyRequest {
        prefix,
        copies: Some(0),
        keep_deleted: Some(String::new()),
        quota: Some(0),
        dry_run,
    }
}

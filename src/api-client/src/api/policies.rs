//! Routes for the policies of folders.

use zephyrfs_operations as op;
use zephyrfs_proto::coordinator::{ChangePolicyResponse, ListPoliciesResponse, SetPolicyRequest};

use super::{Api, ApiCall};

impl Api {
    /// Returns all policies with their usage.
    pub fn policies(&self) -> ApiCall<'static, ListPoliciesResponse> {
        self.call(op::ListPolicies, [])
    }

    /// Creates or changes a policy.
    pub fn set_policy(&self, policy: &SetPolicyRequest) -> ApiCall<'static, ChangePolicyResponse> {
        self.call_with(op::SetPolicy, [], policy)
    }

    /// Removes the policy of a prefix. A dry run only returns the effect.
    pub fn remove_policy(&self, prefix: &str, dry_run: bool) -> ApiCall<'static, ChangePolicyResponse> {
        self.call(op::RemovePolicy, [])
            .query("prefix", prefix)
            .query("dry_run", dry_run.to_string())
    }
}

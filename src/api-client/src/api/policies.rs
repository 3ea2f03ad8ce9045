//! Routes for the policies of folders.

use zephyrfs_proto::coordinator::{ChangePolicyResponse, ListPoliciesResponse, SetPolicyRequest};

use super::{Api, ApiCall};
use crate::Request;

impl Api {
    /// Returns all policies with their usage.
    pub fn policies(&self) -> ApiCall<'static, ListPoliciesResponse> {
        self.get(&["policies"])
    }

    /// Creates or changes a policy.
    pub fn set_policy(&self, policy: &SetPolicyRequest) -> ApiCall<'static, ChangePolicyResponse> {
        self.post(&["policies"], policy, self.new_key())
    }

    /// Removes the policy of a prefix. A dry run only returns the effect.
    pub fn remove_policy(&self, prefix: &str, dry_run: bool) -> ApiCall<'static, ChangePolicyResponse> {
        let request = Request::delete(["policies"], self.new_key())
            .query("prefix", prefix)
            .query("dry_run", dry_run.to_string());
        self.call(request)
    }
}

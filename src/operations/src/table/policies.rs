//! Operations for policies.

use zephyrfs_proto::coordinator::{ChangePolicyResponse, ListPoliciesResponse, SetPolicyRequest};

routes! {
    /// List all policies with their usage
    ListPolicies {
        route: get "/api/v1/policies",
        tag: "policies",
        permission: Read,
        retry: ReadOnly,
        shared: [FreshnessParams],
        response: 200 ListPoliciesResponse = "The policies",
    }

    /// Create or change a policy
    ///
    /// It applies to existing files too. `copies`, `keep_deleted` and `expire_after` can delete data, so they need a `prefix`.
    /// For all files, send `/` or an empty one.
    SetPolicy {
        route: post "/api/v1/policies",
        tag: "policies",
        permission: Operate,
        retry: Keyed,
        shared: [IdempotencyParams],
        request: SetPolicyRequest,
        response: 200 ChangePolicyResponse = "The policy, and in a dry run its effect",
        errors: [
            404 ChangePolicyResponse = "The request clears all settings of a policy that does not exist.",
            409 ChangePolicyResponse = "There are too many policies.",
        ],
    }

    /// Remove a policy
    RemovePolicy {
        route: delete "/api/v1/policies",
        tag: "policies",
        permission: Operate,
        flags: [StrictQuery],
        retry: Keyed,
        query: [
            "prefix": FilePrefix = "Prefix of the policy",
            "dry_run": Option<bool> = "Change nothing, and return the effect.",
        ],
        shared: [IdempotencyParams],
        response: 200 ChangePolicyResponse = "The policy is removed, or this is a dry run.",
        errors: [404 ChangePolicyResponse = "The policy is unknown."],
    }
}

//! Routes for policies.

use serde::Deserialize;
use serde::de::IgnoredAny;
use zephyrfs_operations as op;
use zephyrfs_proto::coordinator::{ChangePolicyResponse, ListPoliciesResponse};

use crate::convert::{Convert as _, check_policy_prefix, policy_removal};
use crate::rest::handler::Handler;
use crate::rest::request::{Call, peek};
use crate::rest::response::{ApiResult, respond, respond_or_reject};

impl Handler for op::ListPolicies {
    async fn handle(call: Call) -> ApiResult<ListPoliciesResponse> {
        let context = call.read_context()?;
        let result = call.service().policies.list_policies(context).await;
        respond(result, ListPoliciesResponse::convert)
    }
}

/// Returns true if the body has the field `prefix`. The type of the body cannot tell a missing one from an empty one.
fn has_prefix(call: &Call) -> bool {
    #[derive(Deserialize)]
    struct Fields {
        prefix: Option<IgnoredAny>,
    }
    peek::<Fields>(call.parts()).is_some_and(|fields| fields.prefix.is_some())
}

impl Handler for op::SetPolicy {
    async fn handle(mut call: Call) -> ApiResult<ChangePolicyResponse> {
        let context = call.write_context()?;
        let has_prefix = has_prefix(&call);
        let body = call.body(Self)?;
        check_policy_prefix(&body, has_prefix)?;
        let changed = call.service().policies.change_policy(body, context).await;
        respond_or_reject(changed, ChangePolicyResponse::convert)
    }
}

impl Handler for op::RemovePolicy {
    async fn handle(call: Call) -> ApiResult<ChangePolicyResponse> {
        let prefix = call.query().one("prefix")?;
        let has_prefix = prefix.is_some();
        let removal = policy_removal(prefix.unwrap_or_default(), call.query().flag("dry_run")?);
        check_policy_prefix(&removal, has_prefix)?;
        let context = call.write_context()?;
        let changed = call.service().policies.change_policy(removal, context).await;
        respond_or_reject(changed, ChangePolicyResponse::convert)
    }
}

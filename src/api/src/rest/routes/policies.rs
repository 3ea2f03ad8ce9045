//! Routes for policies.

use std::convert::Infallible;

use axum::extract::{FromRequestParts, State};
use axum::http::StatusCode;
use axum::http::request::Parts;
use serde::Deserialize;
use serde::de::IgnoredAny;
use utoipa_axum::{router::OpenApiRouter, routes};
use zephyrfs_proto::coordinator as wire;
use zephyrfs_proto::coordinator::{ChangePolicyResponse, ListPoliciesResponse, SetPolicyRequest};
use zephyrfs_service::Limits;

use crate::convert::{Convert as _, check_policy_prefix, policy_removal};
use crate::rest::api_error::ApiError;
use crate::rest::dto::FilePrefix;
use crate::rest::request::{
    FreshnessParams, FromQuery, IdempotencyParams, JsonBody, Query, QueryPairs, ReadContext, WriteContext,
    peek,
};
use crate::rest::response::{ApiResult, respond, respond_or_reject};
use crate::rest::state::RestState;

pub(in crate::rest) fn routes() -> OpenApiRouter<RestState> {
    OpenApiRouter::default().routes(routes!(list, set, remove))
}

/// List all policies with their usage
#[utoipa::path(
    get, path = "/api/v1/policies", operation_id = "list_policies", tag = "policies", params(FreshnessParams),
    responses((status = 200, description = "The policies", body = ListPoliciesResponse)),
)]
async fn list(
    State(state): State<RestState>,
    ReadContext(context): ReadContext,
) -> ApiResult<ListPoliciesResponse> {
    respond(
        state.service.files.list_policies(context).await,
        ListPoliciesResponse::convert,
    )
}

/// True if the body has the field `prefix`. [`SetPolicyRequest`] cannot tell a missing one from an empty one.
struct HasPrefix(bool);

impl<S: Sync> FromRequestParts<S> for HasPrefix {
    type Rejection = Infallible;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Infallible> {
        #[derive(Deserialize)]
        struct Fields {
            prefix: Option<IgnoredAny>,
        }
        let fields = peek::<Fields>(parts);
        Ok(Self(fields.is_some_and(|fields| fields.prefix.is_some())))
    }
}

/// Create or change a policy
///
/// It applies to existing files too. `copies`, `keep_deleted` and `expire_after` can delete data, so they need a `prefix`.
/// For all files, send `/` or an empty one.
#[utoipa::path(
    post, path = "/api/v1/policies", operation_id = "set_policy", tag = "policies",
    params(IdempotencyParams), request_body = SetPolicyRequest,
    responses(
        (status = 200, description = "The policy, and in a dry run its effect", body = ChangePolicyResponse),
        (status = 404, description = "The request clears all settings of a policy that does not exist.", body = ChangePolicyResponse),
        (status = 409, description = "There are too many policies.", body = ChangePolicyResponse),
    ),
)]
async fn set(
    State(state): State<RestState>,
    WriteContext(context): WriteContext,
    HasPrefix(has_prefix): HasPrefix,
    JsonBody(body): JsonBody<SetPolicyRequest>,
) -> ApiResult<ChangePolicyResponse> {
    check_policy_prefix(&body, has_prefix)?;
    let changed = state.service.files.change_policy(body, context).await;
    respond_or_reject(StatusCode::OK, changed, ChangePolicyResponse::convert)
}

/// The removal of a policy.
struct Removal(wire::SetPolicyRequest);

impl FromQuery for Removal {
    fn from_query(pairs: &QueryPairs<'_>, _: &Limits) -> Result<Self, ApiError> {
        let prefix = pairs.one("prefix")?;
        let has_prefix = prefix.is_some();
        let removal = policy_removal(prefix.unwrap_or_default(), pairs.flag("dry_run")?);
        check_policy_prefix(&removal, has_prefix)?;
        Ok(Self(removal))
    }
}

/// Remove a policy
#[utoipa::path(
    delete, path = "/api/v1/policies", operation_id = "remove_policy", tag = "policies",
    params(
        ("prefix" = FilePrefix, Query, description = "Prefix of the policy"),
        ("dry_run" = Option<bool>, Query, description = "Change nothing, and return the effect."),
        IdempotencyParams,
    ),
    responses(
        (status = 200, description = "The policy is removed, or this is a dry run.", body = ChangePolicyResponse),
        (status = 404, description = "The policy is unknown.", body = ChangePolicyResponse),
    ),
)]
async fn remove(
    State(state): State<RestState>,
    Query(Removal(removal)): Query<Removal>,
    WriteContext(context): WriteContext,
) -> ApiResult<ChangePolicyResponse> {
    let changed = state.service.files.change_policy(removal, context).await;
    respond_or_reject(StatusCode::OK, changed, ChangePolicyResponse::convert)
}

//! Routes for the replicas of the coordinator.

use axum::extract::State;
use utoipa_axum::{router::OpenApiRouter, routes};
use zephyrfs_service::Limits;

use crate::rest::api_error::ApiError;
use crate::rest::dto::{self, ClusterStatus, ErrorBody, Id, ResizeRequest, Success, TransferLeaderRequest};
use crate::rest::request::{
    ClientDeadline, Deadline, FromQuery, JsonBody, OptionalJsonBody, PathId, Query, QueryPairs,
};
use crate::rest::response::{ApiResult, respond};
use crate::rest::state::RestState;

pub(in crate::rest) fn routes() -> OpenApiRouter<RestState> {
    OpenApiRouter::default()
        .routes(routes!(status))
        .routes(routes!(transfer_leader))
        .routes(routes!(remove_member))
        .routes(routes!(resize))
        .routes(routes!(verify))
        .routes(routes!(apply_settings))
}

/// Get the coordinator's replicas, as seen by this replica
#[utoipa::path(
    get, path = "/api/v1/cluster", operation_id = "get_cluster_status", tag = "cluster",
    responses((status = 200, description = "Replicas, leader and replication status", body = ClusterStatus)),
)]
pub(in crate::rest) async fn status(State(state): State<RestState>) -> ApiResult<ClusterStatus> {
    let behind = state.service.directory.nodes_behind().await;
    let status = Ok::<_, ApiError>(state.service.cluster.cluster_status().await);
    respond(status, |status| ClusterStatus {
        auth_is_off: state.gate.is_off(),
        listed_replicas: state.service.directory.listed_replicas(),
        ..dto::cluster_status(status, state.open_addresses.to_vec(), behind)
    })
}

/// Transfer leadership to another replica
#[utoipa::path(
    post, path = "/api/v1/cluster/transfer-leader", operation_id = "transfer_leader", tag = "cluster",
    request_body = Option<TransferLeaderRequest>,
    responses(
        (status = 200, description = "The other replica is the leader.", body = Success),
        (status = 404, description = "The replica is unknown.", body = ErrorBody),
        (status = 409, description = "The change is not safe or not possible. The details contain the next step.", body = ErrorBody),
    ),
)]
pub(in crate::rest) async fn transfer_leader(
    State(state): State<RestState>,
    deadline: Deadline,
    OptionalJsonBody(body): OptionalJsonBody<TransferLeaderRequest>,
) -> ApiResult<Success> {
    let TransferLeaderRequest { to } = body;
    respond(
        state.service.cluster.transfer_leader(to, deadline.into()).await,
        Success::new,
    )
}

/// Remove a replica that will not return
#[utoipa::path(
    delete, path = "/api/v1/cluster/members/{name}", operation_id = "remove_member", tag = "cluster",
    params(("name" = Id, Path, description = "Name of the replica")),
    responses(
        (status = 200, description = "The replica is removed.", body = Success),
        (status = 404, description = "The replica is unknown.", body = ErrorBody),
        (status = 409, description = "The change is not safe or not possible. The details contain the next step.", body = ErrorBody),
    ),
)]
pub(in crate::rest) async fn remove_member(
    State(state): State<RestState>,
    PathId(name): PathId,
    deadline: Deadline,
) -> ApiResult<Success> {
    respond(
        state.service.cluster.remove_member(name, deadline.into()).await,
        Success::new,
    )
}

pub(in crate::rest) struct Force(bool);

impl FromQuery for Force {
    fn from_query(pairs: &QueryPairs<'_>, _: &Limits) -> Result<Self, ApiError> {
        pairs.flag("force").map(Self)
    }
}

/// Apply this replica's settings that control how data is kept
///
/// Otherwise changed settings take effect once all replicas have them. Requests are idempotent without an idempotency key.
#[utoipa::path(
    post, path = "/api/v1/cluster/apply-settings", operation_id = "apply_settings", tag = "cluster",
    params(("force" = Option<bool>, Query, description = "Apply them although existing versions would end earlier.")),
    responses(
        (status = 200, description = "All replicas use the settings of the responding replica.", body = Success),
        (status = 409, description = "The settings shorten the retention of existing versions.", body = ErrorBody),
    ),
)]
pub(in crate::rest) async fn apply_settings(
    State(state): State<RestState>,
    Query(Force(force)): Query<Force>,
    deadline: Deadline,
) -> ApiResult<Success> {
    respond(
        state.service.cluster.apply_settings(force, deadline.into()).await,
        Success::new,
    )
}

/// Read and compare the rows of all replicas
///
/// The `Request-Timeout` header may exceed the limit for other requests.
#[utoipa::path(
    post, path = "/api/v1/cluster/verify", operation_id = "verify_cluster", tag = "cluster",
    responses(
        (status = 200, description = "The responding replicas have identical rows. The message names those that do not answer.", body = Success),
        (status = 409, description = "The rows differ, or cannot be compared.", body = ErrorBody),
    ),
)]
pub(in crate::rest) async fn verify(
    State(state): State<RestState>,
    Deadline(default): Deadline,
    ClientDeadline(chosen): ClientDeadline,
) -> ApiResult<Success> {
    let deadline = Deadline(chosen.unwrap_or(default));
    respond(
        state.service.cluster.verify_cluster(deadline.into()).await,
        Success::new,
    )
}

/// Set the number of voting replicas
#[utoipa::path(
    post, path = "/api/v1/cluster/resize", operation_id = "resize_cluster", tag = "cluster", request_body = ResizeRequest,
    responses(
        (status = 200, description = "The cluster has this number of voters.", body = Success),
        (status = 409, description = "The change is not safe or not possible. The details contain the next step.", body = ErrorBody),
    ),
)]
pub(in crate::rest) async fn resize(
    State(state): State<RestState>,
    deadline: Deadline,
    JsonBody(body): JsonBody<ResizeRequest>,
) -> ApiResult<Success> {
    let ResizeRequest { replicas } = body;
    respond(
        state
            .service
            .cluster
            .resize_cluster(replicas.0, deadline.into())
            .await,
        Success::new,
    )
}

//! Routes for receivers of messages, scheduled mirrors, and mass changes of folders.

use std::time::Duration;

use axum::extract::State;
use utoipa_axum::{router::OpenApiRouter, routes};
use zephyrfs_service::Limits;

use crate::rest::api_error::ApiError;
use crate::rest::dto::{
    AddReceiverRequest, AnnounceMirrorRequest, ErrorBody, FileId, FilePrefix, Id, List, MassChangeRecord,
    MirrorRecord, ReceiverRecord, Success, whole_list,
};
use crate::rest::request::{
    FreshnessParams, FromQuery, JsonBody, PathId, Query, QueryPairs, ReadContext, WriteContext,
};
use crate::rest::response::{ApiResult, respond};
use crate::rest::span::parse_span;
use crate::rest::state::RestState;

pub(in crate::rest) fn routes() -> OpenApiRouter<RestState> {
    OpenApiRouter::default()
        .routes(routes!(list_receivers, add_receiver))
        .routes(routes!(remove_receiver))
        .routes(routes!(test_receiver))
        .routes(routes!(list_mirrors, announce_mirror, forget_mirror))
        .routes(routes!(list_mass_changes))
}

/// The parameter `folder`, or an empty text.
struct Folder(String);

impl FromQuery for Folder {
    fn from_query(pairs: &QueryPairs<'_>, _: &Limits) -> Result<Self, ApiError> {
        Ok(Self(pairs.one("folder")?.unwrap_or_default()))
    }
}

fn span(field: &str, text: &str) -> Result<Duration, ApiError> {
    let invalid = || {
        ApiError::invalid(format!(
            "{field}: must be a duration of up to a year, such as 10m"
        ))
    };
    parse_span(text).ok_or_else(invalid)
}

/// Add a receiver of messages about problems
///
/// If a receiver has this URL already, it gets the new kind and interval. So requests are idempotent without an idempotency key.
#[utoipa::path(
    post, path = "/api/v1/receivers", operation_id = "add_receiver", tag = "monitoring", request_body = AddReceiverRequest,
    responses(
        (status = 200, description = "The receiver", body = ReceiverRecord),
        (status = 409, description = "The cluster has 12 receivers.", body = ErrorBody),
    ),
)]
async fn add_receiver(
    State(state): State<RestState>,
    WriteContext(context): WriteContext,
    JsonBody(body): JsonBody<AddReceiverRequest>,
) -> ApiResult<ReceiverRecord> {
    let interval = body.interval.as_deref().map(|text| span("interval", text));
    let monitoring = &state.service.monitoring;
    let added = monitoring.add_receiver(body, interval.transpose()?, context);
    respond(added.await, |receiver| receiver)
}

/// List the receivers, without their URLs
#[utoipa::path(
    get, path = "/api/v1/receivers", operation_id = "list_receivers", tag = "monitoring", params(FreshnessParams),
    responses((status = 200, description = "All receivers", body = List<ReceiverRecord>)),
)]
async fn list_receivers(
    State(state): State<RestState>,
    ReadContext(context): ReadContext,
) -> ApiResult<List<ReceiverRecord>> {
    respond(state.service.monitoring.list_receivers(context).await, whole_list)
}

/// Remove a receiver
#[utoipa::path(
    delete, path = "/api/v1/receivers/{id}", operation_id = "remove_receiver", tag = "monitoring",
    params(("id" = Id, Path, description = "Id of the receiver")),
    responses(
        (status = 200, description = "It gets no further messages.", body = Success),
        (status = 404, description = "There is no such receiver.", body = ErrorBody),
    ),
)]
async fn remove_receiver(
    State(state): State<RestState>,
    PathId(id): PathId,
    WriteContext(context): WriteContext,
) -> ApiResult<Success> {
    let removed = state.service.monitoring.remove_receiver(&id, context).await;
    respond(removed, |()| Success::new("Receiver removed"))
}

/// Send a test message
#[utoipa::path(
    post, path = "/api/v1/receivers/{id}/test", operation_id = "test_receiver", tag = "monitoring",
    params(("id" = Id, Path, description = "Id of the receiver")),
    responses(
        (status = 200, description = "The receiver has taken the message.", body = Success),
        (status = 404, description = "There is no such receiver.", body = ErrorBody),
        (status = 409, description = "The receiver has not taken it.", body = ErrorBody),
    ),
)]
async fn test_receiver(
    State(state): State<RestState>,
    PathId(id): PathId,
    WriteContext(context): WriteContext,
) -> ApiResult<Success> {
    let sent = state.service.monitoring.test_receiver(&id, context).await;
    respond(sent, |()| Success::new("Test message sent"))
}

/// Announce a scheduled mirror, or its success
///
/// A mirror that has not succeeded for two periods is a problem. Requests are idempotent without an idempotency key.
#[utoipa::path(
    post, path = "/api/v1/mirrors", operation_id = "announce_mirror", tag = "monitoring", request_body = AnnounceMirrorRequest,
    responses(
        (status = 200, description = "The mirror", body = MirrorRecord),
        (status = 409, description = "Its top-level folder has 100 mirrors, or the cluster has 5,000.", body = ErrorBody),
    ),
)]
async fn announce_mirror(
    State(state): State<RestState>,
    WriteContext(context): WriteContext,
    JsonBody(body): JsonBody<AnnounceMirrorRequest>,
) -> ApiResult<MirrorRecord> {
    let period = span("period", &body.period)?;
    let announced = state.service.monitoring.announce_mirror(body, period, context);
    respond(announced.await, |mirror| mirror)
}

/// List the scheduled mirrors
#[utoipa::path(
    get, path = "/api/v1/mirrors", operation_id = "list_mirrors", tag = "monitoring", params(FreshnessParams),
    responses((status = 200, description = "Those of the folders that the caller may read", body = List<MirrorRecord>)),
)]
async fn list_mirrors(
    State(state): State<RestState>,
    ReadContext(context): ReadContext,
) -> ApiResult<List<MirrorRecord>> {
    respond(state.service.monitoring.list_mirrors(context).await, whole_list)
}

/// Stop watching a mirror
#[utoipa::path(
    delete, path = "/api/v1/mirrors", operation_id = "forget_mirror", tag = "monitoring",
    params(("folder" = FileId, Query, description = "Id of the folder or file that it writes")),
    responses(
        (status = 200, description = "It is not watched until it announces itself again.", body = Success),
        (status = 404, description = "The caller has no such mirror.", body = ErrorBody),
    ),
)]
async fn forget_mirror(
    State(state): State<RestState>,
    Query(Folder(folder)): Query<Folder>,
    WriteContext(context): WriteContext,
) -> ApiResult<Success> {
    let forgotten = state.service.monitoring.forget_mirror(folder, context).await;
    respond(forgotten, |()| Success::new("Mirror forgotten"))
}

/// List the moments before a large part of a folder was deleted or replaced
///
/// This reads all versions in the folder.
#[utoipa::path(
    get, path = "/api/v1/mass-changes", operation_id = "list_mass_changes", tag = "files",
    params(
        ("folder" = Option<FilePrefix>, Query, description = "Id of the folder. Without it, all folders that the caller may read."),
        FreshnessParams,
    ),
    responses((status = 200, description = "The changes of the folder and its direct subfolders, the latest first", body = List<MassChangeRecord>)),
)]
async fn list_mass_changes(
    State(state): State<RestState>,
    Query(Folder(folder)): Query<Folder>,
    ReadContext(context): ReadContext,
) -> ApiResult<List<MassChangeRecord>> {
    respond(
        state.service.health.mass_changes(folder, context).await,
        whole_list,
    )
}

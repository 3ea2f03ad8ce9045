//! Routes without the prefix: `/`, `/health` and `/directory`.

use axum::Json;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use zephyrfs_operations as op;
use zephyrfs_proto::coordinator::Directory;

use crate::health::Report;
use crate::rest::api_error::ApiError;
use crate::rest::dto;
use crate::rest::handler::{Handler, RawHandler};
use crate::rest::page;
use crate::rest::request::Call;
use crate::rest::response::{ApiResult, JsonResponse};

impl RawHandler for op::Welcome {
    async fn respond(call: Call) -> Result<Response, ApiError> {
        let headers = call.headers();
        let response = if page::prefers_page(headers) {
            page::start(headers)
        } else {
            Json(dto::welcome()).into_response()
        };
        Ok(([(header::VARY, "accept")], response).into_response())
    }
}

impl Handler for op::Health {
    async fn handle(call: Call) -> ApiResult<Report> {
        let report = call.state().health.all();
        let status = if report.is_healthy() {
            StatusCode::OK
        } else {
            StatusCode::SERVICE_UNAVAILABLE
        };
        Ok(JsonResponse::ok(None, report).with_status(status))
    }
}

impl Handler for op::Directory {
    async fn handle(call: Call) -> ApiResult<Directory> {
        Ok(JsonResponse::ok(None, call.service().directory.current()?))
    }
}

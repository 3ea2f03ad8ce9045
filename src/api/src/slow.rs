//! Reports answered requests: slow ones in the log, all at the debug level, and all as spans if these are exported.

use std::time::Duration;

use axum::http::Method;
use opentelemetry::KeyValue;
use zephyrfs_service::is_own_token;
use zephyrfs_trace::{Stage, StageTimes, Trace};

use crate::spans::{AnsweredRequest, Parent};

/// Responses that take at least this long are slow.
const SLOW: Duration = Duration::from_secs(1);

/// Statuses of gRPC that are errors of the server: unknown, deadline exceeded, unimplemented, internal, unavailable, data loss.
const SERVER_ERRORS: [u16; 6] = [2, 4, 12, 13, 14, 15];

/// A response, with what its API logs about it.
#[derive(Debug, Default)]
pub(crate) struct Answered<'r> {
    pub(crate) api: &'static str,
    pub(crate) method: Option<&'r Method>,
    pub(crate) route: Option<&'r str>,
    pub(crate) path: Option<&'r str>,
    /// Path of a REST request, for the debug level.
    pub(crate) target: Option<&'r str>,
    pub(crate) status: Option<u16>,
    pub(crate) duration: Duration,
}

impl Answered<'_> {
    /// Logs and exports the request.
    pub(crate) fn report(&self, parent: &Parent, trace: &Trace) {
        trace.within(|| {
            self.log();
            self.warn_if_slow(trace.stages());
        });
        parent.export(|| AnsweredRequest {
            name: self.name(),
            attributes: self.attributes(),
            is_failed: self.is_failed(),
            duration: self.duration,
            trace,
        });
    }

    /// Logs the request at the debug level.
    pub(crate) fn log(&self) {
        tracing::debug!(
            api = self.api,
            method = self.method.map(display),
            path = self
                .target
                .filter(|target| !may_name_token(target))
                .or(self.route)
                .or(self.path),
            status = self.status,
            duration_ms = millis(self.duration),
            "Request answered"
        );
    }

    fn name(&self) -> String {
        match (self.method, self.route) {
            (Some(method), Some(route)) => format!("{method} {route}"),
            _ => self.path.unwrap_or_default().trim_start_matches('/').to_owned(),
        }
    }

    fn attributes(&self) -> Vec<KeyValue> {
        let status = i64::from(self.status.unwrap_or_default());
        match (self.method, self.route) {
            (Some(method), Some(route)) => vec![
                KeyValue::new("http.request.method", method.to_string()),
                KeyValue::new("http.route", route.to_owned()),
                KeyValue::new("http.response.status_code", status),
            ],
            _ => vec![
                KeyValue::new("rpc.system", "grpc"),
                KeyValue::new("rpc.grpc.status_code", status),
            ],
        }
    }

    /// Returns true if the coordinator failed, not the client.
    fn is_failed(&self) -> bool {
        let status = self.status.unwrap_or_default();
        status >= 500 || self.route.is_none() && SERVER_ERRORS.contains(&status)
    }

    fn warn_if_slow(&self, times: &StageTimes) {
        // The check of a closed address takes its whole time by design, and each node behind a router asks for some.
        if self.duration < SLOW || self.path.is_some_and(|path| path.ends_with("/CheckAddress")) {
            return;
        }
        let stage_ms = |stage| Some(millis(times.get(stage))).filter(|millis| *millis > 0);
        tracing::warn!(
            api = self.api,
            method = self.method.map(display),
            route = self.route,
            path = self.path,
            status = self.status,
            duration_ms = millis(self.duration),
            slowest_stage = times.slowest(self.duration).map_or("unknown", Stage::name),
            request_body_ms = stage_ms(Stage::RequestBody),
            authentication_ms = stage_ms(Stage::Authentication),
            leader_wait_ms = stage_ms(Stage::LeaderWait),
            forwarding_ms = stage_ms(Stage::Forwarding),
            queue_ms = stage_ms(Stage::Queue),
            log_sync_ms = stage_ms(Stage::LogSync),
            replication_ms = stage_ms(Stage::Replication),
            apply_ms = stage_ms(Stage::Apply),
            read_confirmation_ms = stage_ms(Stage::ReadConfirmation),
            catch_up_ms = stage_ms(Stage::CatchUp),
            reading_ms = stage_ms(Stage::Reading),
            database_queue_ms = stage_ms(Stage::DatabaseQueue),
            database_ms = stage_ms(Stage::Database),
            database_retry_ms = stage_ms(Stage::DatabaseRetry),
            "Slow API response"
        );
    }
}

/// Returns true if a path may contain a token, as after a mistake with its id.
fn may_name_token(path: &str) -> bool {
    path.contains("/tokens/")
        || path
            .match_indices(char::is_alphabetic)
            .any(|(at, _)| is_own_token(&path[at..]))
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

//! Reports answered requests.

use std::time::Instant;

use axum::http::{Request, Response, Uri};
use tonic::Status;
use zephyrfs_runtime::clock;
use zephyrfs_trace::Trace;

use crate::slow::Answered;
use crate::spans::Parent;

/// Measures the duration of one request.
pub(in crate::grpc) struct Stopwatch {
    uri: Uri,
    start: Instant,
    parent: Parent,
}

impl Stopwatch {
    /// Starts to measure a request.
    pub(in crate::grpc) fn start<B>(request: &Request<B>) -> Self {
        Self {
            uri: request.uri().clone(),
            start: clock::now(),
            parent: Parent::of(request.headers()),
        }
    }

    /// Reports the response.
    pub(in crate::grpc) fn stop<B>(&self, trace: &Trace, response: &Response<B>) {
        let answered = Answered {
            duration: clock::since(self.start),
            ..answered(&self.uri, response)
        };
        answered.report(&self.parent, trace);
    }
}

/// Logs a request that is not measured: it was rejected at once, or opens a stream.
pub(in crate::grpc) fn log_unmeasured<B>(uri: &Uri, response: &Response<B>) {
    answered(uri, response).log();
}

fn answered<'r, B>(uri: &'r Uri, response: &Response<B>) -> Answered<'r> {
    // Errors of unary calls have their status in the headers.
    let status = response.headers().get(Status::GRPC_STATUS);
    let status = status.and_then(|status| status.to_str().ok()?.parse().ok());
    Answered {
        api: "grpc",
        path: Some(uri.path()),
        status: Some(status.unwrap_or_default()),
        ..Answered::default()
    }
}

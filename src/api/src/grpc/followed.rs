//! The response to a request whose stages are measured.

use std::convert::Infallible;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use axum::http::Response;
use futures::future::BoxFuture;
use pin_project_lite::pin_project;
use tokio::task::futures::TaskLocalFuture;
use tonic::Status;
use tonic::body::Body;
use zephyrfs_runtime::panics;
use zephyrfs_service::ServiceError;
use zephyrfs_trace::Trace;

use super::status::status;
use crate::request_trace::add_request_id;

pub(super) type ResponseFuture = BoxFuture<'static, Result<Response<Body>, Infallible>>;

pin_project! {
    /// Waits for a response as a part of its request, and adds the request id.
    pub struct Followed {
        #[pin]
        response: TaskLocalFuture<Trace, ResponseFuture>,
        trace: Trace,
    }
}

impl Followed {
    pub(super) fn new(trace: Trace, response: ResponseFuture) -> Self {
        Self {
            response: trace.follow(response),
            trace,
        }
    }
}

impl Future for Followed {
    type Output = Result<Response<Body>, Infallible>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let this = self.project();
        let polled = panics::catch(|| this.response.poll(context));
        let Ok(mut response) =
            ready!(polled.unwrap_or_else(|_| Poll::Ready(Ok(status(ServiceError::Internal).into_http()))));
        // Errors of unary calls have their status in the headers.
        let is_error = response.headers().contains_key(Status::GRPC_STATUS);
        add_request_id(response.headers_mut(), this.trace, is_error);
        Poll::Ready(Ok(response))
    }
}

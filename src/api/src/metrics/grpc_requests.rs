//! Tower layer that counts gRPC requests and measures their duration.
//!
//! The status of an RPC is in the trailers, so a request is counted when its response body has ended or was dropped.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Instant;

use axum::http::{HeaderMap, HeaderValue, Request, Response};
use http_body::{Body, Frame, SizeHint};
use pin_project_lite::pin_project;
use tonic::Code;
use tower::{Layer, Service};
use zephyrfs_runtime::clock;

use super::labels::{Api, HEARTBEAT_STREAM, Rpc, Rpcs};
use super::{Metrics, MetricsError};

/// Counter for the heartbeats of a stream. The layer attaches it to the request, because only the handler sees the
/// single heartbeats.
#[derive(Debug, Clone)]
pub struct HeartbeatStreamCounter(Metrics);

impl HeartbeatStreamCounter {
    /// Adds `beats` received heartbeats.
    pub fn count(&self, beats: usize) {
        self.0.streamed_heartbeats(beats);
    }
}

/// Layer that counts the requests of a gRPC server and measures their duration.
#[derive(Debug, Clone)]
pub struct GrpcRequestsLayer {
    metrics: Metrics,
    rpcs: Arc<Rpcs>,
}

impl GrpcRequestsLayer {
    /// Creates a layer that updates `metrics`.
    ///
    /// # Errors
    /// [`MetricsError::Descriptors`].
    pub fn new(metrics: Metrics) -> Result<Self, MetricsError> {
        Ok(Self {
            metrics,
            rpcs: Arc::new(Rpcs::from_descriptors()?),
        })
    }
}

impl<S> Layer<S> for GrpcRequestsLayer {
    type Service = CountGrpcRequests<S>;

    fn layer(&self, service: S) -> CountGrpcRequests<S> {
        CountGrpcRequests {
            service,
            layer: self.clone(),
        }
    }
}

/// Service that counts its requests.
#[derive(Debug, Clone)]
pub struct CountGrpcRequests<S> {
    service: S,
    layer: GrpcRequestsLayer,
}

impl<S, A, B> Service<Request<A>> for CountGrpcRequests<S>
where
    S: Service<Request<A>, Response = Response<B>>,
    B: Body,
{
    type Response = Response<CountedBody<B>>;
    type Error = S::Error;
    type Future = CountedCall<S::Future>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.service.poll_ready(context)
    }

    fn call(&mut self, mut request: Request<A>) -> Self::Future {
        let Rpc { name: rpc, is_stream } = self.layer.rpcs.find(request.uri().path()).clone();
        if &*rpc == HEARTBEAT_STREAM {
            let beats = HeartbeatStreamCounter(self.layer.metrics.clone());
            request.extensions_mut().insert(beats);
        }
        let count = RequestRecord {
            metrics: self.layer.metrics.clone(),
            rpc,
            start: (!is_stream).then(clock::now),
        };
        CountedCall {
            call: self.service.call(request),
            pending: PendingRequest(Some(count)),
        }
    }
}

pin_project! {
    /// Call that waits for its response.
    #[must_use]
    pub struct CountedCall<F> {
        #[pin]
        call: F,
        pending: PendingRequest,
    }
}

impl<F, B, E> Future for CountedCall<F>
where
    F: Future<Output = Result<Response<B>, E>>,
    B: Body,
{
    type Output = Result<Response<CountedBody<B>>, E>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let this = self.project();
        let response = match ready!(this.call.poll(context)) {
            Ok(response) => response,
            Err(error) => {
                this.pending.finish(Code::Unknown);
                return Poll::Ready(Err(error));
            }
        };
        // A response without a message has its status in the headers.
        if let Some(code) = status_in(response.headers()) {
            this.pending.finish(code);
        } else if response.body().is_end_stream() {
            this.pending.finish(Code::Unknown);
        }
        let pending = PendingRequest(this.pending.0.take());
        Poll::Ready(Ok(response.map(|body| CountedBody { body, pending })))
    }
}

pin_project! {
    /// Response body that reads the status from the trailers.
    pub struct CountedBody<B> {
        #[pin]
        body: B,
        pending: PendingRequest,
    }
}

impl<B: Body> Body for CountedBody<B> {
    type Data = B::Data;
    type Error = B::Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<B::Data>, B::Error>>> {
        let this = self.project();
        let frame = ready!(this.body.poll_frame(context));
        match &frame {
            Some(Ok(frame)) => {
                if let Some(trailers) = frame.trailers_ref() {
                    this.pending.finish(status_in(trailers).unwrap_or(Code::Unknown));
                }
            }
            Some(Err(_)) | None => this.pending.finish(Code::Unknown),
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

fn status_in(headers: &HeaderMap) -> Option<Code> {
    headers
        .get("grpc-status")
        .map(HeaderValue::as_bytes)
        .map(Code::from_bytes)
}

/// Request data that is needed when the response is complete.
struct RequestRecord {
    metrics: Metrics,
    rpc: Arc<str>,
    /// `None` for streams, whose duration is not measured.
    start: Option<Instant>,
}

/// Request that has not been counted yet. It is counted as cancelled when dropped, for example after a disconnect.
struct PendingRequest(Option<RequestRecord>);

impl PendingRequest {
    fn finish(&mut self, code: Code) {
        if let Some(RequestRecord { metrics, rpc, start }) = self.0.take() {
            let took = start.map(clock::since);
            match code {
                Code::Ok => metrics.request(Api::Grpc, &rpc, "Ok", took),
                _ => metrics.request(Api::Grpc, &rpc, &format!("{code:?}"), took),
            }
        }
    }
}

impl Drop for PendingRequest {
    fn drop(&mut self) {
        self.finish(Code::Cancelled);
    }
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use axum::http::{HeaderMap, HeaderValue, Request, Response};
    use http_body::Frame;
    use http_body_util::{BodyExt as _, Empty, StreamBody};
    use tower::{Layer as _, ServiceExt as _, service_fn};

    use super::{GrpcRequestsLayer, HeartbeatStreamCounter};
    use crate::metrics::Metrics;

    const PATH: &str = "/zephyrfs.coordinator.CoordinatorService/NodeHeartbeat";

    fn request() -> Request<()> {
        Request::builder().uri(PATH).body(()).unwrap()
    }

    fn counted(metrics: &Metrics, code: &str) -> bool {
        let line = format!(
            "coordinator_api_requests_total{{api=\"grpc\",code=\"{code}\",method=\"NodeHeartbeat\"}} 1"
        );
        metrics.render().unwrap().contains(&line)
    }

    #[tokio::test]
    async fn response_is_counted_after_its_trailers() {
        let metrics = Metrics::new().unwrap();
        let layer = GrpcRequestsLayer::new(metrics.clone()).unwrap();
        let service = layer.layer(service_fn(|_: Request<()>| async {
            let trailers = HeaderMap::from_iter([("grpc-status".parse().unwrap(), HeaderValue::from(0))]);
            let frames = [
                Ok::<_, Infallible>(Frame::data(&b"message"[..])),
                Ok(Frame::trailers(trailers)),
            ];
            Ok::<_, Infallible>(Response::new(StreamBody::new(futures::stream::iter(frames))))
        }));
        let response = service.oneshot(request()).await.unwrap();
        assert!(!metrics.render().unwrap().contains("api_requests_total{"));
        response.into_body().collect().await.unwrap();
        assert!(counted(&metrics, "Ok"));
        assert!(
            metrics
                .render()
                .unwrap()
                .contains("coordinator_heartbeats_received_total 1\n")
        );
    }

    #[tokio::test]
    async fn stream_counts_heartbeats_without_duration() {
        let metrics = Metrics::new().unwrap();
        let layer = GrpcRequestsLayer::new(metrics.clone()).unwrap();
        let service = layer.layer(service_fn(|request: Request<()>| async move {
            request
                .extensions()
                .get::<HeartbeatStreamCounter>()
                .unwrap()
                .count(1_000);
            let response = Response::builder().header("grpc-status", 14);
            Ok::<_, Infallible>(response.body(Empty::<&[u8]>::new()).unwrap())
        }));
        let path = "/zephyrfs.coordinator.CoordinatorService/HeartbeatStream";
        let request = Request::builder().uri(path).body(()).unwrap();
        service.oneshot(request).await.unwrap();
        let shown = metrics.render().unwrap();
        for line in [
            "coordinator_heartbeats_received_total 1000\n",
            "coordinator_api_requests_total{api=\"grpc\",code=\"Unavailable\",method=\"HeartbeatStream\"} 1\n",
        ] {
            assert!(shown.contains(line), "{line} is missing in\n{shown}");
        }
        assert!(!shown.contains("duration_seconds_count"), "{shown}");
    }

    #[tokio::test]
    async fn status_in_headers_is_counted_immediately() {
        let metrics = Metrics::new().unwrap();
        let layer = GrpcRequestsLayer::new(metrics.clone()).unwrap();
        let service = layer.layer(service_fn(|_: Request<()>| async {
            let response = Response::builder().header("grpc-status", 3);
            Ok::<_, Infallible>(response.body(Empty::<&[u8]>::new()).unwrap())
        }));
        service.oneshot(request()).await.unwrap();
        assert!(counted(&metrics, "InvalidArgument"));
    }

    #[tokio::test]
    async fn dropped_request_is_counted_as_cancelled() {
        let metrics = Metrics::new().unwrap();
        let layer = GrpcRequestsLayer::new(metrics.clone()).unwrap();
        let service = layer.layer(service_fn(|_: Request<()>| {
            std::future::pending::<Result<Response<Empty<&[u8]>>, Infallible>>()
        }));
        drop(service.oneshot(request()));
        assert!(!counted(&metrics, "Cancelled"), "the request was never polled");
        let mut call = Box::pin(
            layer
                .layer(service_fn(|_: Request<()>| {
                    std::future::pending::<Result<Response<Empty<&[u8]>>, Infallible>>()
                }))
                .oneshot(request()),
        );
        assert!(futures::poll!(&mut call).is_pending());
        drop(call);
        assert!(counted(&metrics, "Cancelled"));
    }
}

//! Passes every request through the middleware and on to its service.
//!
//! This is a single service with a single future. As layers of a router, each middleware would box and clone all layers
//! below it for every request, which costs more than the middleware itself.

use std::borrow::Cow;
use std::convert::Infallible;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use axum::http::{HeaderMap, HeaderName, HeaderValue, Request, Response, header};
use futures::FutureExt as _;
use futures::future::{Either, OptionFuture, ready};
use tonic::Status;
use tonic::body::Body;
use tonic::server::NamedService;
use tonic::service::Routes;
use tower::Service;
use zephyrfs_operations::{Flag, Health, Operation, Resources};
use zephyrfs_proto::coordinator::coordinator_service_server::CoordinatorServiceServer;
use zephyrfs_runtime::panics;
use zephyrfs_service::{self as service, ServiceError};
use zephyrfs_tls::ClientInfo;
use zephyrfs_trace::Trace;

use super::followed::{Followed, ResponseFuture};
use super::handlers::Handlers;
use super::middleware::{
    CheckedBody, Deadline, RequestDeadlines, RequestMemory, RequestSlot, RequestSlots, RpcSchemas, Stopwatch,
    WholeMessages, correct_decoding_errors, inflate, log_unmeasured,
};
use super::status::status;
use crate::auth::{CheckedToken, Denied, Doubt, Gate, Lapse, RequestToken, UntilLapse};
use crate::leader::add_leader;
use crate::memory::BodyMemory;
use crate::request_trace::start_trace;

/// Metadata key of the leader's address. Errors of unary calls carry it too, because their status is sent in the headers.
const LEADER: HeaderName = HeaderName::from_static("leader");

/// Prefix of the RPCs of the standard health service.
const HEALTH: &str = "/grpc.health.v1.Health/";

/// Applies the middleware to requests and dispatches them to the gRPC services.
#[derive(Clone)]
pub struct Dispatcher(Arc<Parts>);

/// Shared, because the server clones the dispatcher for each request.
struct Parts {
    service: Arc<service::Service>,
    gate: Gate,
    coordinator: CoordinatorServiceServer<Handlers>,
    others: Routes,
    slots: RequestSlots,
    schemas: RpcSchemas,
    body_memory: BodyMemory,
    max_message_size: usize,
    default_deadline: Duration,
    message_timeout: Duration,
}

/// Limits on requests.
pub(super) struct RequestLimits {
    /// Request schemas, to limit the number of fields.
    pub(super) schemas: RpcSchemas,
    /// Maximum number of concurrent requests.
    pub(super) max_requests: usize,
    /// Memory for all bodies together.
    pub(super) body_memory: BodyMemory,
    /// Maximum size of a message in bytes, without compression.
    pub(super) max_message_size: usize,
    /// Timeout of requests without a client deadline.
    pub(super) default_deadline: Duration,
    /// Maximum time from the first to the last byte of a message.
    pub(super) message_timeout: Duration,
}

impl Dispatcher {
    /// `coordinator` has the RPCs of `service`; `others` are the standard services.
    pub(super) fn new(
        service: Arc<service::Service>,
        gate: Gate,
        coordinator: CoordinatorServiceServer<Handlers>,
        others: Routes,
        limits: RequestLimits,
    ) -> Self {
        let RequestLimits {
            schemas,
            max_requests,
            body_memory,
            max_message_size,
            default_deadline,
            message_timeout,
        } = limits;
        Self(Arc::new(Parts {
            service,
            gate,
            coordinator,
            others: others.prepare(),
            slots: RequestSlots::new(max_requests),
            schemas,
            body_memory,
            max_message_size,
            default_deadline,
            message_timeout,
        }))
    }
}

impl Parts {
    fn reject(&self, request: &Request<Body>, status: Status) -> ResponseFuture {
        let response = add_leader(status.into_http(), LEADER, &self.service);
        log_unmeasured(request.uri(), &response);
        ready(Ok(response)).boxed()
    }

    fn dispatch(
        &self,
        request: Request<CheckedBody>,
        doubt: Option<Doubt>,
    ) -> impl Future<Output = Result<Response<Body>, Infallible>> + use<> {
        let doubt = doubt.map(|doubt| (doubt, request.extensions().get().map(|Deadline(at)| *at)));
        let request = request.map(|body| WholeMessages::new(body, self.max_message_size));
        // A handler does nothing until it is polled.
        let handler = if is_coordinator_path(request.uri().path()) {
            Either::Left(self.coordinator.clone().call(request))
        } else {
            Either::Right(self.others.clone().call(request))
        };
        let Some((doubt, deadline)) = doubt else {
            return Either::Left(handler);
        };
        let guarded = doubt.guard(deadline, handler).boxed();
        Either::Right(guarded.map(|result| result.unwrap_or_else(|denied| Ok(denial(&denied).into_http()))))
    }
}

/// Returns the operation of a path.
fn operation(path: &str) -> Operation {
    match coordinator_rpc(path) {
        Some(name) => Operation::of_rpc(name),
        // Load balancers have no credentials.
        _ if path.starts_with(HEALTH) => Health::OPERATION,
        _ => Resources::OPERATION,
    }
}

/// With TLS, a browser speaks HTTP/2, and a page can send a message as plain text. For the type of gRPC it needs a permission,
/// which only a proxy for gRPC-Web gives.
fn is_from_web_page(headers: &HeaderMap) -> bool {
    let is_grpc = |stated: &HeaderValue| stated.as_bytes().starts_with(b"application/grpc");
    headers.contains_key(header::ORIGIN) && !headers.get(header::CONTENT_TYPE).is_some_and(is_grpc)
}

fn denial(denied: &Denied) -> Status {
    match denied {
        Denied::Unknown | Denied::InvalidToken(_) | Denied::RevokedCertificate => {
            Status::unauthenticated(denied.to_string())
        }
        Denied::TooOld(_) => Status::failed_precondition(denied.to_string()),
        Denied::Forbidden { .. } | Denied::PublicAddress(_) => Status::permission_denied(denied.to_string()),
        Denied::TooManyFailures => Status::resource_exhausted(denied.to_string()),
        Denied::Unavailable | Denied::NoKeys(_) | Denied::Unconfirmed(_) => {
            Status::unavailable(denied.to_string())
        }
    }
}

/// Ends the body of a stream when its credential lapses.
fn until(lapse: Option<Lapse>, body: Body) -> Body {
    let Some(lapse) = lapse else { return body };
    Body::new(UntilLapse::new(body, lapse, |denied| {
        let mut trailers = HeaderMap::new();
        denial(denied).add_header(&mut trailers).ok().map(|()| trailers)
    }))
}

/// Returns the status of a response in words. Errors of unary calls have it in the headers.
fn result_of(response: &Response<Body>) -> Cow<'static, str> {
    let status = Status::from_header_map(response.headers());
    status.map_or("ok".into(), |status| format!("{:?}", status.code()).into())
}

/// Returns the name of the RPC if a path belongs to `CoordinatorService`.
fn coordinator_rpc(path: &str) -> Option<&str> {
    path.strip_prefix('/')?
        .strip_prefix(CoordinatorServiceServer::<Handlers>::NAME)?
        .strip_prefix('/')
}

fn is_coordinator_path(path: &str) -> bool {
    coordinator_rpc(path).is_some()
}

impl Service<Request<Body>> for Dispatcher {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = Followed;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Followed {
        let trace = start_trace(request.headers());
        let response = trace.within(|| panics::catch(|| self.0.accept(request, trace.clone())));
        let response =
            response.unwrap_or_else(|_| ready(Ok(status(ServiceError::Internal).into_http())).boxed());
        Followed::new(trace, response)
    }
}

impl Parts {
    fn accept(self: &Arc<Self>, request: Request<Body>, trace: Trace) -> ResponseFuture {
        let slot = match self.slots.acquire() {
            Ok(slot) => slot,
            Err(status) => return self.reject(&request, status),
        };
        if is_from_web_page(request.headers()) {
            return self.reject(
                &request,
                Status::permission_denied("web pages must use the REST API"),
            );
        }
        let client = request.extensions().get::<ClientInfo>();
        let needs_nodes = self.gate.needs_nodes(client, request.headers());
        match self.gate.token(request.headers()) {
            None if !needs_nodes => self.serve(request, slot, None, trace),
            Some(RequestToken::Checked(token)) if !needs_nodes => {
                self.serve(request, slot, Some(token), trace)
            }
            _ => {
                let checking = self.gate.checked_token(client, request.headers());
                let dispatcher = Arc::clone(self);
                async move {
                    let token = checking.await;
                    dispatcher.serve(request, slot, token, trace).await
                }
                .boxed()
            }
        }
    }

    fn serve(
        &self,
        mut request: Request<Body>,
        slot: RequestSlot,
        token: Option<CheckedToken>,
        trace: Trace,
    ) -> ResponseFuture {
        let client = request.extensions().get::<ClientInfo>();
        let operation = operation(request.uri().path());
        let admitted = self.gate.admit(operation, client, request.headers(), token);
        let admitted = match admitted {
            Ok(admitted) => admitted,
            Err(denied) => return self.reject(&request, denial(&denied)),
        };
        request.extensions_mut().insert(admitted.scope());
        let (lapse, doubt) = (admitted.lapse(request.headers()), admitted.doubt());
        if self.schemas.is_stream(request.uri().path()) {
            return self.open_stream(request, slot, lapse, doubt);
        }
        let stopwatch = Stopwatch::start(&request);
        let deadlines = match RequestDeadlines::from_headers(request.headers(), self.default_deadline) {
            Ok(deadlines) => deadlines,
            Err(field) => {
                admitted.finish("InvalidArgument");
                return self.reject(&request, status(ServiceError::Invalid(field)));
            }
        };
        request.extensions_mut().insert(deadlines.service);
        request.extensions_mut().insert(deadlines.client);
        let body_memory = self
            .body_memory
            .of(request.extensions().get().map_or(0, service::Scope::party));
        let request_memory = RequestMemory::new(&body_memory);
        let request = inflate(
            request,
            &request_memory,
            self.max_message_size,
            self.message_timeout,
        );
        let (memory, schemas, uri) = (
            request_memory.clone(),
            self.schemas.clone(),
            request.uri().clone(),
        );
        let (service, timeout) = (Arc::clone(&self.service), self.message_timeout);
        let is_unary = is_coordinator_path(uri.path()) && !operation.has(Flag::Stream);
        let body_memory = is_unary.then_some(body_memory);
        let future = self.dispatch(
            request.map(|body| schemas.check(uri, memory.track_body(body), timeout, None)),
            doubt,
        );
        async move {
            let future = future.map(|Ok(response)| correct_decoding_errors(response));
            let response = deadlines.enforce(future).await;
            drop(request_memory);
            stopwatch.stop(&trace, &response);
            admitted.finish(&result_of(&response));
            let (head, body) = response.into_parts();
            let body = match body_memory {
                Some(memory) => slot.hold_message(body, &memory, operation.is_read()),
                None => Ok(slot.hold_until_sent(until(lapse, body))),
            };
            let response = body.map_or_else(Status::into_http, |body| Response::from_parts(head, body));
            // Looked up last: the request may have waited for a new leader.
            Ok(add_leader(response, LEADER, &service))
        }
        .boxed()
    }

    /// Opens a client stream. Only the client's deadline applies to it. It reserves memory only for messages that are
    /// being processed, and it is never reported as slow. Its handler ends it.
    fn open_stream(
        &self,
        mut request: Request<Body>,
        slot: RequestSlot,
        mut lapse: Option<Lapse>,
        doubt: Option<Doubt>,
    ) -> ResponseFuture {
        match Deadline::of_stream(request.headers()) {
            Ok(Some(deadline)) => {
                request.extensions_mut().insert(deadline);
            }
            Ok(None) => {}
            Err(field) => return self.reject(&request, status(ServiceError::Invalid(field))),
        }
        let body_memory = self
            .body_memory
            .of(request.extensions().get().map_or(0, service::Scope::party));
        let request_memory = RequestMemory::new(&body_memory);
        let messages = request_memory.track_messages();
        let mut request = inflate(
            request,
            &request_memory,
            self.max_message_size,
            self.message_timeout,
        );
        request.extensions_mut().insert(messages.clone());
        let (schemas, uri) = (self.schemas.clone(), request.uri().clone());
        let (service, timeout) = (Arc::clone(&self.service), self.message_timeout);
        let check = |body| {
            schemas.check(
                uri.clone(),
                request_memory.track_body(body),
                timeout,
                Some(messages),
            )
        };
        let future = self.dispatch(request.map(check), doubt);
        async move {
            let Ok(response) = tokio::select! {
                biased;
                response = future => response,
                Some(denied) = OptionFuture::from(lapse.as_mut()) => return Ok(denial(&denied).into_http()),
            };
            log_unmeasured(&uri, &response);
            let response = add_leader(response, LEADER, &service);
            Ok(response.map(|body| slot.hold_until_sent(until(lapse, body))))
        }
        .boxed()
    }
}

#[cfg(test)]
mod tests {
    use super::{HeaderMap, header, is_coordinator_path, is_from_web_page};

    #[test]
    fn simple_request_of_a_page_is_no_call() {
        let mut headers = HeaderMap::new();
        headers.insert(header::CONTENT_TYPE, "text/plain".parse().unwrap());
        assert!(!is_from_web_page(&headers));
        headers.insert(header::ORIGIN, "https://other.example".parse().unwrap());
        assert!(is_from_web_page(&headers));
        headers.insert(header::CONTENT_TYPE, "application/grpc+proto".parse().unwrap());
        assert!(!is_from_web_page(&headers));
    }

    #[test]
    fn only_paths_of_the_coordinator_service_match() {
        assert!(is_coordinator_path(
            "/zephyrfs.coordinator.CoordinatorService/GetNode"
        ));
        for path in [
            "",
            "/",
            "/zephyrfs.coordinator.CoordinatorService",
            "/zephyrfs.coordinator.CoordinatorServices/GetNode",
            "zephyrfs.coordinator.CoordinatorService/GetNode",
            "/grpc.health.v1.Health/Check",
        ] {
            assert!(!is_coordinator_path(path), "{path}");
        }
    }
}

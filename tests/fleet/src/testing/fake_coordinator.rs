//! Serves the in-memory coordinator over gRPC on a free port until it is dropped.

use std::convert::Infallible;
use std::future::ready;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use futures::stream::{BoxStream, StreamExt as _};
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio_util::sync::{CancellationToken, DropGuard};
use tonic::body::Body;
use tonic::codegen::http;
use tonic::server::Grpc;
use tonic::transport::Server;
use tonic::transport::server::TcpIncoming;
use tonic::{Request, Response, Status, Streaming};
use tonic_prost::ProstCodec;
use tower::service_fn;
use zephyrfs_proto::coordinator as proto;

use crate::operation::Operation;
use crate::testing::state::{CallRecord, State};

/// Timeout for conditions that should become true immediately.
const CONDITION_TIMEOUT: Duration = Duration::from_secs(60);

/// A running in-memory coordinator.
pub(crate) struct FakeCoordinator {
    state: Arc<Mutex<State>>,
    changes: watch::Sender<u64>,
    endpoint: String,
    _stop: DropGuard,
}

#[derive(Clone)]
struct Service {
    state: Arc<Mutex<State>>,
    changes: watch::Sender<u64>,
}

impl FakeCoordinator {
    pub(crate) async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let endpoint = format!("http://{}", listener.local_addr().unwrap());
        let state = Arc::new(Mutex::new(State::default()));
        let changes = watch::Sender::new(0);
        let service = Service {
            state: Arc::clone(&state),
            changes: changes.clone(),
        };
        let stop = CancellationToken::new();
        let stopped = stop.clone().cancelled_owned();
        tokio::spawn(Server::builder().serve_with_incoming_shutdown(
            service_fn(move |request| service.clone().serve(request)),
            TcpIncoming::from(listener).with_nodelay(Some(true)),
            stopped,
        ));
        FakeCoordinator {
            state,
            changes,
            endpoint,
            _stop: stop.drop_guard(),
        }
    }

    pub(crate) fn endpoint(&self) -> &str {
        &self.endpoint
    }

    /// Locks the state to read or change it.
    pub(crate) fn with<R>(&self, act: impl FnOnce(&mut State) -> R) -> R {
        act(&mut self.state.lock().unwrap())
    }

    /// Waits until the condition is true. It is checked after every call.
    pub(crate) async fn until(&self, what: &str, condition: impl Fn(&State) -> bool) {
        let mut changes = self.changes.subscribe();
        let wait = async {
            while !self.with(|state| condition(state)) {
                changes.changed().await.unwrap();
            }
        };
        if tokio::time::timeout(CONDITION_TIMEOUT, wait).await.is_err() {
            let calls = self.with(|state| state.calls.len());
            panic!("timed out after {calls} calls, waiting until {what}");
        }
    }
}

impl Service {
    fn answer<M, R>(
        &self,
        request: Request<M>,
        operation: Operation,
        subject: fn(&M) -> &str,
        act: impl FnOnce(&mut State, M) -> R,
    ) -> Result<Response<R>, Status> {
        let key = request
            .metadata()
            .get("idempotency-key")
            .map(|key| key.to_str().unwrap().to_owned());
        assert!(
            request.metadata().contains_key("grpc-timeout"),
            "{operation} has no deadline"
        );
        let message = request.into_inner();
        let call = CallRecord {
            operation,
            subject: subject(&message).to_owned(),
            idempotency_key: key,
            at: Instant::now(),
        };
        let reply = {
            let mut state = self.state.lock().unwrap();
            state.record_call(call).map(|()| act(&mut state, message))
        };
        self.changes.send_modify(|version| *version += 1);
        reply.map(Response::new)
    }

    fn open_stream(
        &self,
        windows: Streaming<proto::HeartbeatWindow>,
    ) -> Result<Response<BoxStream<'static, Result<proto::HeartbeatWindowAck, Status>>>, Status> {
        self.state.lock().unwrap().open_stream()?;
        let (state, changes) = (Arc::clone(&self.state), self.changes.clone());
        let acks = windows.map(move |window| {
            let ack = state.lock().unwrap().window(window?);
            changes.send_modify(|version| *version += 1);
            ack
        });
        Ok(Response::new(acks.boxed()))
    }

    /// Serves the RPCs that the fleet calls. It does not implement the generated trait, which needs every RPC.
    async fn serve(self, request: http::Request<Body>) -> Result<http::Response<Body>, Infallible> {
        macro_rules! unary {
            ($operation:ident($message:ident, $($subject:tt)+), $act:expr) => {{
                let answer = |call: Request<proto::$message>| {
                    ready(self.answer(call, Operation::$operation, |message| &message.$($subject)+, $act))
                };
                Grpc::new(ProstCodec::default()).unary(service_fn(answer), request).await
            }};
        }
        let method = request.uri().path().rsplit('/').next().unwrap().to_owned();
        Ok(match method.as_str() {
            "RegisterNode" => unary!(RegisterNode(RegisterNodeRequest, node_id), State::register_node),
            "NodeHeartbeat" => unary!(NodeHeartbeat(NodeHeartbeatRequest, node_id), |state, beat| state
                .heartbeat(&beat)),
            "RegisterFile" => unary!(RegisterFile(RegisterFileRequest, file_id), State::register_file),
            "RegisterFiles" => unary!(
                RegisterFiles(RegisterFilesRequest, files[0].file_id),
                State::register_files
            ),
            "UpdateChunkLocations" => unary!(
                UpdateChunkLocations(UpdateChunkLocationsRequest, chunk_id),
                |state, update| state.update_locations(&update)
            ),
            "FindChunkLocations" => unary!(
                FindChunkLocations(FindChunkLocationsRequest, chunk_id),
                |state, lookup| state.find_locations(&lookup)
            ),
            "HeartbeatStream" => {
                let open = |call: Request<_>| ready(self.open_stream(call.into_inner()));
                Grpc::new(ProstCodec::default())
                    .streaming(service_fn(open), request)
                    .await
            }
            _ => Status::unimplemented("not used by the fleet").into_http(),
        })
    }
}

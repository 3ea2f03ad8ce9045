//! A client for scenarios that run over both REST and gRPC.

use std::time::Duration;

use futures::FutureExt as _;
use reqwest::{Method, RequestBuilder};
use serde_json::{Value, json};
use tokio::time::advance;
use tonic::metadata::MetadataMap;
use tonic::{Code, Request, Status};

use crate::harness::calls::Call;
use crate::harness::clock::StoppedClock;
use crate::harness::rest::{assert_error_body, send, text};
use crate::harness::{Replica, TIMEOUT};

#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum Transport {
    Rest,
    Grpc,
}

impl Transport {
    /// Selects the expected value where the APIs differ.
    pub(crate) fn pick<T>(self, rest: T, grpc: T) -> T {
        if self == Self::Rest { rest } else { grpc }
    }
}

/// Defines the tests `scenario::rest` and `scenario::grpc`.
macro_rules! over_both {
    ($scenario:ident) => {
        mod $scenario {
            #[tokio::test]
            async fn rest() {
                super::$scenario(super::Transport::Rest).await;
            }

            #[tokio::test]
            async fn grpc() {
                super::$scenario(super::Transport::Grpc).await;
            }
        }
    };
}
pub(crate) use over_both;

#[derive(Clone)]
pub(crate) struct Client<'r> {
    pub(super) replica: &'r Replica,
    pub(super) transport: Transport,
    options: Vec<(&'static str, String)>,
    timeout: Option<Duration>,
}

impl Replica {
    pub(crate) fn client(&self, transport: Transport) -> Client<'_> {
        Client {
            replica: self,
            transport,
            options: Vec::new(),
            timeout: None,
        }
    }
}

impl Client<'_> {
    /// Adds gRPC metadata to all calls, or the REST header or query parameter with the same meaning.
    pub(crate) fn with(&self, name: &'static str, value: &str) -> Self {
        let mut client = self.clone();
        client.options.push((name, value.to_owned()));
        client
    }

    /// Sends a deadline with all calls.
    pub(crate) fn with_timeout(&self, timeout: Duration) -> Self {
        Self {
            timeout: Some(timeout),
            ..self.clone()
        }
    }

    pub(crate) async fn call(&self, call: Call<'_>) -> Reply {
        if self.transport == Transport::Grpc {
            return Box::pin(call.over_grpc(self)).await;
        }
        let response = send(call.rest_request(self)).await;
        Reply {
            status: ReplyStatus::Http(response.status.as_u16()),
            index: response.index,
            leader: response.leader,
            body: response.body,
        }
    }

    /// Makes a call that must succeed, and returns its body.
    pub(crate) async fn ok(&self, call: Call<'_>) -> Value {
        let reply = self.call(call).await;
        reply.assert_status(200, Code::Ok);
        assert_ne!(reply.body["success"], false, "{reply:?}");
        reply.body
    }

    /// Makes a call that blocks in the scripted engine. Only `time` passes on the clock; then the reply must arrive.
    pub(crate) async fn call_blocked(&self, call: Call<'_>, time: Duration) -> Reply {
        const STEPS: u32 = 100;
        let _clock = StoppedClock::new();
        let started = tokio::time::Instant::now();
        let engine = self.replica.scripted_engine();
        // Discards the notification of an earlier call.
        engine.wait_until_blocked().now_or_never();
        let passing = async {
            engine.wait_until_blocked().await;
            for _ in 0..STEPS {
                advance(time / STEPS).await;
            }
        };
        let (reply, passed) = tokio::join!(self.call(call), tokio::time::timeout(TIMEOUT, passing));
        assert!(passed.is_ok(), "the call must block: {reply:?}");
        assert!(started.elapsed() <= time, "late reply: {reply:?}");
        reply
    }

    /// Makes a call that blocks until the service gives up. The reply must arrive before the client's deadline.
    pub(crate) async fn call_until_deadline(&self, call: Call<'_>) -> Reply {
        let client = self.with_timeout(Duration::from_secs(1));
        client.call_blocked(call, Duration::from_millis(940)).await
    }

    pub(super) fn rest_request(&self, method: Method, path: &str) -> RequestBuilder {
        let mut request = self.replica.request(method, &format!("/api/v1{path}"));
        for (name, value) in &self.options {
            request = match *name {
                "idempotency-key" => request.header(*name, value),
                _ => request.query(&[(name.replace('-', "_"), value)]),
            };
        }
        match self.timeout {
            Some(timeout) => request.header("request-timeout", format!("{}ms", timeout.as_millis())),
            None => request,
        }
    }

    pub(super) fn grpc_request<M>(&self, message: M) -> Request<M> {
        let mut request = Request::new(message);
        for (name, value) in &self.options {
            request.metadata_mut().insert(*name, value.parse().unwrap());
        }
        if let Some(timeout) = self.timeout {
            request.set_timeout(timeout);
        }
        request
    }
}

#[derive(Debug)]
enum ReplyStatus {
    Http(u16),
    Grpc(Code),
}

/// Response of either API.
#[derive(Debug)]
pub(crate) struct Reply {
    status: ReplyStatus,
    pub(crate) index: Option<u64>,
    pub(crate) leader: Option<String>,
    /// The REST body, or the fields of the gRPC message.
    pub(crate) body: Value,
}

impl Reply {
    pub(super) fn from_grpc(code: Code, metadata: &MetadataMap, body: Value) -> Self {
        let text = |name: &str| Some(metadata.get(name)?.to_str().unwrap().to_owned());
        Self {
            status: ReplyStatus::Grpc(code),
            index: text("applied-index").map(|index| index.parse().unwrap()),
            leader: text("leader"),
            body,
        }
    }

    pub(super) fn from_status(status: &Status) -> Self {
        let oldest = status.metadata().get("oldest-index");
        let oldest: Option<u64> = oldest.map(|index| index.to_str().unwrap().parse().unwrap());
        let body = json!({"details": status.message(), "oldest_index": oldest});
        Self::from_grpc(status.code(), status.metadata(), body)
    }

    /// Returns the details of an error, or the message of a normal response.
    pub(crate) fn message(&self) -> &str {
        text(self.body.get("details").unwrap_or(&self.body["message"]))
    }

    #[track_caller]
    pub(crate) fn assert_status(&self, http: u16, grpc: Code) {
        match self.status {
            ReplyStatus::Http(status) => assert_eq!(status, http, "{self:?}"),
            ReplyStatus::Grpc(code) => assert_eq!(code, grpc, "{self:?}"),
        }
    }

    /// Asserts an error and the beginning of its details. `Code::Ok` means a gRPC response with `success = false`.
    #[track_caller]
    pub(crate) fn assert_error(&self, http: u16, grpc: Code, details: &str) {
        self.assert_status(http, grpc);
        match self.status {
            ReplyStatus::Http(_) => assert_error_body(&self.body, details),
            ReplyStatus::Grpc(Code::Ok) => self.assert_rejected(http, details),
            ReplyStatus::Grpc(_) => assert!(self.message().starts_with(details), "{self:?}"),
        }
    }

    #[track_caller]
    pub(crate) fn assert_invalid(&self, details: &str) {
        self.assert_error(400, Code::InvalidArgument, details);
    }

    /// Asserts a normal response with `success = false`, and the beginning of its message.
    #[track_caller]
    pub(crate) fn assert_rejected(&self, http: u16, message: &str) {
        self.assert_status(http, Code::Ok);
        assert_eq!(self.body["success"], false, "{self:?}");
        assert!(text(&self.body["message"]).starts_with(message), "{self:?}");
    }
}

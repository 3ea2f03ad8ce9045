//! Clients of watches.

use futures::StreamExt as _;
use reqwest::{Method, RequestBuilder};
use serde_json::Value;
use tonic::{Code, Streaming};
use zephyrfs_proto::coordinator as wire;

use crate::harness::client::{Client, Reply, Transport};
use crate::harness::requests::watch_request;
use crate::harness::rest::text;
use crate::harness::{Replica, TIMEOUT};

/// Server-sent event as a browser sees it.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Event {
    pub(crate) id: Option<u64>,
    pub(crate) name: String,
    pub(crate) data: Value,
}

/// Stream of server-sent events.
pub(crate) struct Events {
    pub(crate) response: reqwest::Response,
    text: String,
    id: Option<u64>,
}

impl Events {
    pub(crate) async fn of(replica: &Replica, query: &str, last_event_id: Option<u64>) -> Self {
        let mut request = replica.request(Method::GET, &format!("/api/v1/watch{query}"));
        if let Some(id) = last_event_id {
            request = request.header("Last-Event-ID", id);
        }
        Self::open(request).await
    }

    async fn open(request: RequestBuilder) -> Self {
        let response = request.send().await.unwrap();
        assert_eq!(response.status(), 200);
        assert_eq!(response.headers()["content-type"], "text/event-stream");
        Self {
            response,
            text: String::new(),
            id: None,
        }
    }

    /// Returns the next event with data, or `None` at the end.
    pub(crate) async fn next(&mut self) -> Option<Event> {
        loop {
            let Some((block, rest)) = self.text.split_once("\n\n") else {
                let part = tokio::time::timeout(TIMEOUT, self.response.chunk())
                    .await
                    .unwrap();
                let part = part.unwrap()?;
                self.text.push_str(std::str::from_utf8(&part).unwrap());
                continue;
            };
            let (block, rest) = (block.to_owned(), rest.to_owned());
            self.text = rest;
            let field = |name: &str| {
                let mut lines = block.lines();
                lines.find_map(|line| line.strip_prefix(name)?.strip_prefix(": "))
            };
            self.id = field("id").map(|id| id.parse().unwrap()).or(self.id);
            if let Some(data) = field("data") {
                return Some(Event {
                    id: self.id,
                    name: field("event").unwrap().to_owned(),
                    data: serde_json::from_str(data).unwrap(),
                });
            }
        }
    }

    pub(crate) async fn take(&mut self, count: usize) -> Vec<Event> {
        let mut events = Vec::new();
        while events.len() < count {
            events.push(self.next().await.expect("the stream must continue"));
        }
        events
    }
}

/// A watch over either API.
pub(crate) enum Watcher {
    Rest(Box<Events>),
    Grpc(Box<Streaming<wire::WatchEvent>>),
}

impl Client<'_> {
    pub(crate) async fn watch(&self, after: Option<u64>) -> Watcher {
        if self.transport == Transport::Rest {
            let request = self
                .rest_request(Method::GET, "/watch")
                .query(&[("after", after)]);
            return Watcher::Rest(Box::new(Events::open(request).await));
        }
        let request = self.grpc_request(watch_request(after));
        let response = self.replica.grpc().watch(request).await.unwrap();
        Watcher::Grpc(Box::new(response.into_inner()))
    }
}

impl Watcher {
    /// Reads all changes up to an index.
    pub(crate) async fn read_through(&mut self, index: u64) {
        match self {
            Self::Rest(events) => while events.next().await.unwrap().id < Some(index) {},
            Self::Grpc(stream) => while stream.message().await.unwrap().unwrap().resume_after < index {},
        }
    }

    /// Asserts that the watch ends with this error and without further changes. Returns the fields of the error.
    pub(crate) async fn expect_end(self, error: &str, code: Code) -> Value {
        match self {
            Self::Rest(mut events) => {
                let last = events.next().await.unwrap();
                assert_eq!((last.name.as_str(), text(&last.data["error"])), ("error", error));
                assert_eq!(events.next().await, None);
                last.data
            }
            Self::Grpc(stream) => {
                let mut items: Vec<_> = tokio::time::timeout(TIMEOUT, stream.collect()).await.unwrap();
                let status = items.pop().unwrap().unwrap_err();
                assert_eq!(status.code(), code, "{status}");
                assert!(items.into_iter().all(|item| item.unwrap().kind.is_empty()));
                Reply::from_status(&status).body
            }
        }
    }
}

//! A network in memory that delays, repeats and loses requests.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use axum::Router;
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{StreamExt as _, stream};
use http::header::AUTHORIZATION;
use http::{HeaderMap, Request, Response};
use http_body_util::{BodyExt as _, BodyStream, Full, StreamBody};
use parking_lot::Mutex;
use rand::RngExt as _;
use tokio::time::sleep;
use tokio_util::sync::{CancellationToken, DropGuard};
use tonic::Status;
use tonic::body::Body;
use tower::ServiceExt as _;
use zephyrfs_api_client::proofs::CHALLENGE;
use zephyrfs_client::{Transport, TransportError};
use zephyrfs_runtime::Random;
use zephyrfs_tls::Dialed;

use crate::story::Kind;

#[derive(Debug)]
pub(super) struct Network {
    random: Random,
    hosts: Mutex<BTreeMap<String, (Router, CancellationToken)>>,
    /// Faults in progress with their hosts. The host is empty for those of all messages.
    faults: Mutex<BTreeSet<(Kind, String)>>,
    /// Bytes that each host has sent: targets, headers and bodies, without any framing.
    sent: Mutex<BTreeMap<String, u64>>,
    /// Number of challenges that honest nodes have answered for cheaters.
    pub(super) forwarded_challenges: AtomicUsize,
    /// The home of each node that has one.
    pub(super) homes: Mutex<BTreeMap<String, String>>,
    /// The tokens that hosts send to coordinators.
    pub(super) tokens: Mutex<BTreeMap<String, String>>,
}

/// A running program. Dropping it kills the program.
pub(super) type Process = DropGuard;

/// The connection of one host.
#[derive(Debug, Clone)]
struct Link {
    network: Arc<Network>,
    from: String,
}

/// Messages of this host are never disturbed.
pub(super) const OPERATOR: &str = "operator";

impl Network {
    pub(super) fn new(random: Random) -> Arc<Self> {
        Arc::new(Self {
            random,
            hosts: Mutex::default(),
            faults: Mutex::default(),
            sent: Mutex::default(),
            forwarded_challenges: AtomicUsize::new(0),
            tokens: Mutex::default(),
            homes: Mutex::default(),
        })
    }

    pub(super) fn link(self: &Arc<Self>, from: &str) -> Arc<dyn Transport> {
        Arc::new(Link {
            network: Arc::clone(self),
            from: from.to_owned(),
        })
    }

    /// Starts a program that answers at `host` until its work ends.
    pub(super) fn run(
        &self,
        host: &str,
        routes: Router,
        work: impl Future<Output = ()> + Send + 'static,
    ) -> Process {
        let killed = CancellationToken::new();
        self.hosts
            .lock()
            .insert(host.to_owned(), (routes, killed.clone()));
        let process = killed.clone().drop_guard();
        tokio::spawn(async move {
            unless(&killed, work).await;
            killed.cancel();
        });
        process
    }

    /// Frees the programs, which refer to this network in turn.
    pub(super) fn clear(&self) {
        self.hosts.lock().clear();
    }

    pub(super) fn set(&self, kind: Kind, host: &str, is_on: bool) {
        let (mut faults, fault) = (self.faults.lock(), (kind, host.to_owned()));
        if is_on {
            faults.insert(fault);
        } else {
            faults.remove(&fault);
        }
    }

    fn has(&self, kind: Kind, host: &str) -> bool {
        self.faults
            .lock()
            .iter()
            .any(|fault| fault.0 == kind && fault.1 == host)
    }

    pub(super) fn is_behind_closed_router(&self, host: &str) -> bool {
        self.homes
            .lock()
            .get(host)
            .is_some_and(|home| self.has(Kind::ClosedHome, home))
    }

    /// Returns true if a client outside all homes reaches a host.
    pub(super) fn reaches(&self, host: &str) -> bool {
        let runs = self
            .hosts
            .lock()
            .get(host)
            .is_some_and(|(_, killed)| !killed.is_cancelled());
        runs && !self.is_behind_closed_router(host)
            && !self.has(Kind::Unreachable, host)
            && !self.has(Kind::Pause, host)
    }

    pub(super) fn sent_by(&self, host: &str) -> u64 {
        self.sent.lock().get(host).copied().unwrap_or_default()
    }

    fn count(&self, host: &str, bytes: usize) {
        *self.sent.lock().entry(host.to_owned()).or_default() += bytes as u64;
    }

    /// Counts the headers of a message now, and its body while it is read.
    fn counted(self: &Arc<Self>, host: &str, headers: &HeaderMap, body: Body) -> Body {
        let sizes = headers
            .iter()
            .map(|(name, value)| name.as_str().len() + value.len());
        self.count(host, sizes.sum());
        let (network, host) = (Arc::clone(self), host.to_owned());
        Body::new(body.map_frame(move |frame| {
            network.count(&host, frame.data_ref().map_or(0, Bytes::len));
            frame
        }))
    }

    /// Returns the answer of another holder to a challenge for a cheater; `None` if the request is no such challenge, or no other node has the chunk.
    async fn forward_challenge(
        &self,
        cheater: &str,
        request: &http::request::Parts,
    ) -> Option<axum::response::Response> {
        if !self.has(Kind::Cheater, cheater) || !request.headers.contains_key(CHALLENGE) {
            return None;
        }
        let hosts = self.hosts.lock().clone();
        for (host, (routes, killed)) in hosts {
            if !is_node(&host) || self.has(Kind::Cheater, &host) {
                continue;
            }
            let mut forwarded = Request::from_parts(request.clone(), Body::empty());
            *forwarded.uri_mut() = format!("{}?node={host}", request.uri.path()).parse().unwrap();
            if let Some(Ok(answer)) = unless(&killed, routes.oneshot(forwarded)).await
                && answer.headers().contains_key(CHALLENGE)
            {
                self.forwarded_challenges.fetch_add(1, Ordering::Relaxed);
                return Some(answer);
            }
        }
        None
    }

    async fn sleep_up_to(&self, millis: u64) {
        sleep(Duration::from_millis(
            self.random.draw(|random| random.random_range(1..=millis)),
        ))
        .await;
    }
}

async fn unless<T>(killed: &CancellationToken, work: impl Future<Output = T>) -> Option<T> {
    tokio::select! {
        biased;
        () = killed.cancelled() => None,
        result = work => Some(result),
    }
}

/// Returns the host at which the neighbours of a node reach it.
pub(super) fn private_host(node: &str) -> String {
    format!("192.168.0.{}", node.trim_start_matches('n'))
}

fn is_node(host: &str) -> bool {
    host.starts_with('n')
}

fn is_inventory(path: &str) -> bool {
    path.ends_with("/ReportInventory") || path.ends_with("/CompareInventory")
}

fn reset() -> TransportError {
    TransportError::NoResponse("connection reset".to_owned())
}

impl Link {
    fn is_neighbour_of(&self, host: &str) -> bool {
        let homes = self.network.homes.lock();
        homes.contains_key(host) && homes.get(host) == homes.get(&self.from)
    }

    fn is_cut_off(&self, host: &str) -> bool {
        if self.network.is_behind_closed_router(host) && !self.is_neighbour_of(host) {
            return true;
        }
        let side = |host| self.network.has(Kind::Partition, host);
        is_node(host)
            && is_node(&self.from)
            && (side(host) != side(&self.from) || self.network.has(Kind::BlindNode, &self.from))
    }

    fn suffers(&self, kind: Kind) -> bool {
        self.from != OPERATOR
            && self.network.has(kind, "")
            && self.network.random.draw(|random| random.random_ratio(1, 6))
    }

    /// Carries one message between this host and another one.
    async fn travel(&self, host: &str) -> Result<(), TransportError> {
        self.network
            .sleep_up_to(if self.suffers(Kind::DelayedMessages) {
                12_000
            } else {
                10
            })
            .await;
        if [host, &self.from]
            .iter()
            .any(|end| self.network.has(Kind::SlowLink, end))
        {
            self.network.sleep_up_to(2_000).await;
        }
        while self.network.has(Kind::Pause, host) || self.network.has(Kind::Pause, &self.from) {
            self.network.sleep_up_to(4_000).await;
        }
        if self.suffers(Kind::LostMessages) {
            Err(reset())
        } else {
            Ok(())
        }
    }

    /// Delivers a request after `delay` milliseconds at most, even if its sender is gone by then.
    fn deliver(
        &self,
        request: Request<Body>,
        delay: u64,
    ) -> tokio::task::JoinHandle<Result<Response<Body>, TransportError>> {
        let (link, host) = (self.clone(), request.uri().host().unwrap().to_owned());
        // A connection leads to one process, not to its successor.
        let found = self.network.hosts.lock().get(&host).cloned();
        let found = found.filter(|(_, killed)| {
            !killed.is_cancelled() && !self.network.has(Kind::Unreachable, &host) && !self.is_cut_off(&host)
        });
        tokio::spawn(async move {
            link.network.sleep_up_to(delay).await;
            let (routes, killed) =
                found.ok_or_else(|| TransportError::NotSent("connection refused".to_owned()))?;
            link.travel(&host).await?;
            if link.network.has(Kind::SlowDisk, &host) {
                link.network.sleep_up_to(8_000).await;
            }
            let (head, body) = request.into_parts();
            let is_stream = is_inventory(head.uri.path()) || head.uri.path().ends_with("/FollowChanges");
            link.network.count(&link.from, head.uri.to_string().len());
            let body = link.network.counted(&link.from, &head.headers, body);
            let response = if let Some(answer) = link.network.forward_challenge(&host, &head).await {
                answer
            } else {
                let answering = routes.oneshot(Request::from_parts(head, body));
                let Ok(answer) = unless(&killed, answering).await.ok_or_else(reset)?;
                answer
            };
            let (head, body) = response.into_parts();
            let body = link.network.counted(&host, &head.headers, Body::new(body));
            let mut response = Response::from_parts(head, body);
            if link.network.homes.lock().contains_key(&host) {
                let dialed = if link.is_neighbour_of(&host) {
                    private_host(&host)
                } else {
                    host.clone()
                };
                response.extensions_mut().insert(Dialed(dialed));
            }
            link.travel(&host).await?;
            if is_stream {
                return Ok(response.map(|body| link.answers(body, host, killed)));
            }
            if is_node(&host) && link.network.has(Kind::BadMemory, &link.from) {
                let flip = |part: Bytes| part.iter().map(|byte| byte ^ 1).collect::<Bytes>();
                return Ok(response.map(|body| Body::new(body.map_frame(move |frame| frame.map_data(flip)))));
            }
            Ok(response)
        })
    }

    /// Passes on a stream of answers. Producing them is the work of the host, so it ends with that program.
    fn answers(self, body: Body, host: String, killed: CancellationToken) -> Body {
        let state = (BodyStream::new(body), self, host, killed);
        let frames = stream::unfold(state, async |(mut body, link, host, killed)| {
            let frame = match unless(&killed, body.next()).await {
                Some(frame) => frame?.ok(),
                None => None,
            };
            let has_arrived = link.travel(&host).await.is_ok();
            let frame = frame
                .filter(|_| has_arrived)
                .ok_or_else(|| Status::unavailable("connection reset"));
            Some((frame, (body, link, host, killed)))
        });
        Body::new(StreamBody::new(frames.fuse()))
    }

    /// Passes on the pages of an inventory. The stream breaks if its sender is gone.
    fn stream(self, body: Body, gone: CancellationToken) -> Body {
        let frames = stream::unfold(
            (BodyStream::new(body), self, gone),
            async |(mut body, link, gone)| {
                let frame = body.next().await;
                link.network
                    .sleep_up_to(if link.network.has(Kind::SlowInventories, "") {
                        40_000
                    } else {
                        10
                    })
                    .await;
                let frame = if gone.is_cancelled() {
                    Err(Status::unavailable("connection reset"))
                } else {
                    frame?
                };
                Some((frame, (body, link, gone)))
            },
        );
        Body::new(StreamBody::new(frames.fuse()))
    }
}

impl Transport for Link {
    fn send(&self, request: Request<Body>) -> BoxFuture<'static, Result<Response<Body>, TransportError>> {
        let link = self.clone();
        Box::pin(async move {
            // A frozen program sends nothing new.
            while link.network.has(Kind::Pause, &link.from) {
                link.network.sleep_up_to(4_000).await;
            }
            let ((mut head, body), gone) = (request.into_parts(), CancellationToken::new());
            if let Some(token) = link.network.tokens.lock().get(&link.from)
                && !head.uri.path().starts_with("/chunks/")
            {
                head.headers
                    .insert(AUTHORIZATION, format!("Bearer {token}").parse().unwrap());
            }
            let waiting = gone.clone().drop_guard();
            let body = if is_inventory(head.uri.path()) {
                link.clone().stream(body, gone)
            } else {
                let body = Full::new(body.collect().await.map_err(|_| reset())?.to_bytes());
                if link.suffers(Kind::DuplicatedMessages) {
                    link.deliver(Request::from_parts(head.clone(), Body::new(body.clone())), 12_000);
                }
                Body::new(body)
            };
            let response = link.deliver(Request::from_parts(head, body), 1).await.unwrap()?;
            // The sender of a stream is there until it drops the answers.
            let keep_waiting = move |frame| {
                let _ = &waiting;
                frame
            };
            Ok(response.map(|body| Body::new(body.map_frame(keep_waiting))))
        })
    }
}

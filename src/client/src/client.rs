//! Failover between endpoints, and retries.
//!
//! If an endpoint is unreachable or responds with 503 (nothing was changed), the client tries the next one. After the
//! last endpoint it starts over, until the timeout expires. The next request starts at the endpoint that responded
//! last. A [stale](crate::stale) response is used only if no other endpoint has a better one.
//!
//! A write that may have arrived is retried only if it has an idempotency key or is idempotent by itself. If no attempt
//! gets a definite response, the outcome is reported as unknown.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::future::select_ok;
use parking_lot::Mutex;
use reqwest::header::{HeaderMap, HeaderValue};
use reqwest::{StatusCode, Url};
use serde_json::Value;
use tokio::time::{Instant, sleep};
use zephyrfs_tls::{ClientFiles, Token, unverified};

use crate::access::Access;
use crate::api::{ApiError, Cause};
use crate::attempt::{AttemptResult, http_client, send_once};
use crate::endpoint::{Endpoint, Endpoints};
use crate::error::{CERTIFICATE_EXPIRED, ClientError};
use crate::line::Line;
use crate::request::{Request, RetrySafety};
use crate::response::{ApiResponse, explain, is_busy, retryable};
use crate::stale::Staleness;
use crate::transport::{CONNECT_TIMED_OUT, Http, Transport};

/// A running host accepts connections much faster, unless the [`Line`] is slow.
const MAX_CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
const INITIAL_BACKOFF: Duration = Duration::from_millis(100);
const MAX_BACKOFF: Duration = Duration::from_millis(500);
/// Delay before the caller is told why there is no response yet.
const NOTICE_AFTER: Duration = Duration::from_secs(1);
/// Time without a response after which an endpoint is probed, and the least time that it gets for the probe.
const PROBE_TIME: Duration = Duration::from_secs(2);

/// The requests that share connections, and the time for which they do.
#[derive(Debug, Clone, Copy)]
struct Reuse {
    /// A connection keeps the client certificate of its start, so a new one is shown only after this time.
    time: Duration,
    /// Also the writes that can be repeated. If the server has just closed the connection, they need a second attempt to learn
    /// their outcome.
    has_writes: bool,
}

impl Reuse {
    const SINGLE_CALLS: Self = Self {
        time: Duration::from_millis(500),
        has_writes: false,
    };

    /// Lasts from the begin to the commit of a small file, also on a slow line.
    const TRANSFERS: Self = Self {
        time: Duration::from_secs(5),
        has_writes: true,
    };

    /// The connections of a proxy have no credentials.
    const PROXY: Self = Self {
        time: Duration::from_secs(30),
        has_writes: true,
    };

    fn applies_to(self, retry_safety: &RetrySafety) -> bool {
        match retry_safety {
            RetrySafety::ReadOnly => true,
            RetrySafety::Keyed(_) | RetrySafety::Idempotent => self.has_writes,
            RetrySafety::Unsafe => false,
        }
    }
}

/// REST client of a coordinator with one or more endpoints. Tasks can share it.
#[derive(Debug)]
pub struct Client {
    endpoints: Endpoints,
    user_agent: &'static str,
    /// Set before the first request.
    access: Arc<OnceLock<Access>>,
    /// Position of the endpoint that is tried first: the one that responded last.
    preferred: Arc<AtomicUsize>,
    transport: Option<Arc<dyn Transport>>,
    connections: Arc<Mutex<Option<SharedConnections>>>,
    reuse: Reuse,
    line: Arc<Line>,
    /// Headers that identify the caller of a proxy.
    caller: Option<HeaderMap>,
}

#[derive(Debug)]
struct SharedConnections {
    client: reqwest::Client,
    connect_timeout: Duration,
    /// The client sends it with each request, but its file may have another one by now.
    token: Option<HeaderValue>,
    since: Instant,
}

/// One request with its deadline and its failed attempts.
struct Exchange<'r> {
    request: &'r Request<'r>,
    http: Http,
    /// `http` may have connections of earlier requests.
    is_shared: bool,
    /// A connection has broken, so those beside it are suspect too.
    has_broken: bool,
    timeout: Duration,
    connect_timeout: Duration,
    deadline: Instant,
    /// Start of the exchange, or the last response of a busy server.
    failing_since: Instant,
    /// Last error of each endpoint.
    reasons: Vec<String>,
    /// At least one attempt of a write may have been applied.
    may_have_taken_effect: bool,
    /// The best of the stale responses so far.
    fallback: Option<Fallback>,
}

/// A stale response, with the position of its endpoint.
struct Fallback {
    position: usize,
    response: ApiResponse,
    staleness: Staleness,
}

impl Client {
    /// Creates a client. `user_agent` identifies the program to the coordinator, such as `name/1.0`.
    #[must_use]
    pub fn new(endpoints: Endpoints, user_agent: &'static str) -> Self {
        Self {
            endpoints,
            user_agent,
            access: Arc::default(),
            preferred: Arc::default(),
            transport: None,
            connections: Arc::default(),
            reuse: Reuse::SINGLE_CALLS,
            line: Arc::default(),
            caller: None,
        }
    }

    /// Creates a client with credentials.
    #[must_use]
    pub fn with_access(endpoints: Endpoints, user_agent: &'static str, access: Access) -> Self {
        Self {
            access: Arc::new(OnceLock::from(access)),
            ..Self::new(endpoints, user_agent)
        }
    }

    /// Returns a client that adds headers to each request. It shares connections with its siblings, also for writes that can be repeated.
    pub(crate) fn for_caller(&self, headers: HeaderMap) -> Self {
        Self {
            caller: Some(headers),
            reuse: Reuse::PROXY,
            ..self.share()
        }
    }

    /// Returns a client with connections of its own, which the steps of transfers share.
    pub(crate) fn for_transfers(&self) -> Self {
        Self {
            connections: Arc::default(),
            reuse: Reuse::TRANSFERS,
            ..self.share()
        }
    }

    /// Returns a client with the same credentials, connections and preferred endpoint.
    pub(crate) fn share(&self) -> Self {
        Self {
            endpoints: self.endpoints.clone(),
            user_agent: self.user_agent,
            access: Arc::clone(&self.access),
            preferred: Arc::clone(&self.preferred),
            transport: self.transport.clone(),
            connections: Arc::clone(&self.connections),
            reuse: self.reuse,
            line: Arc::clone(&self.line),
            caller: self.caller.clone(),
        }
    }

    /// Sends all requests through `transport` instead of the network.
    #[must_use]
    pub fn over(mut self, transport: Arc<dyn Transport>) -> Self {
        self.transport = Some(transport);
        self
    }

    /// Sends `request` and returns the response. `timeout` includes failover and retries.
    ///
    /// # Errors
    /// `Rejected` and `InvalidResponse` depending on the response. Without a definite response, `UnknownOutcome` if a
    /// write may have been applied, otherwise `Unavailable`.
    pub async fn send(&self, request: &Request<'_>, timeout: Duration) -> Result<ApiResponse, ClientError> {
        self.send_with_notice(request, timeout, |_| {}).await
    }

    /// Like [`Self::send`], but calls `notify` once with the reason if that takes long, or if a stale response was ignored.
    ///
    /// # Errors
    /// As [`Self::send`].
    pub async fn send_with_notice(
        &self,
        request: &Request<'_>,
        timeout: Duration,
        notify: impl FnMut(&str),
    ) -> Result<ApiResponse, ClientError> {
        Ok(self.exchange(request, timeout, notify).await?)
    }

    /// Like [`Self::send_with_notice`], but a refusal keeps its cause.
    pub(crate) async fn exchange(
        &self,
        request: &Request<'_>,
        timeout: Duration,
        mut notify: impl FnMut(&str),
    ) -> Result<ApiResponse, ApiError> {
        // A URL cannot contain these, so the request would reach another route.
        if let Some(id) = request.path.iter().find(|id| matches!(**id, "" | "." | "..")) {
            return Err(ClientError::Rejected {
                status: StatusCode::BAD_REQUEST,
                reason: format!("{id:?} cannot be used as an id"),
                url: "this client".to_owned(),
            }
            .into());
        }
        let proxied = self.caller.clone().map(|headers| {
            let mut request = request.clone();
            request.headers.extend(headers);
            request
        });
        let request = proxied.as_ref().unwrap_or(request);
        let is_shared = self.reuse.applies_to(&request.retry_safety);
        let (http, connect_timeout) = self.http_client(timeout, is_shared)?;
        let mut exchange = Exchange {
            request,
            http,
            is_shared,
            has_broken: false,
            timeout,
            connect_timeout,
            deadline: Instant::now() + timeout,
            failing_since: Instant::now(),
            reasons: Vec::new(),
            may_have_taken_effect: false,
            fallback: None,
        };
        let mut pause = INITIAL_BACKOFF;
        let mut is_notified = false;
        loop {
            if let Some(result) = self.try_endpoints(&mut exchange).await {
                if !is_notified && let Some(ignored) = &exchange.fallback {
                    notify(&format!(
                        "ignored the response of {}: {}",
                        ignored.response.url, ignored.staleness.reason
                    ));
                }
                return result;
            }
            if let Some(fallback) = exchange.fallback.take() {
                self.prefer(fallback.position);
                return Ok(fallback.response);
            }
            let retry_time = request
                .retry_time
                .saturating_sub(exchange.failing_since.elapsed());
            let left = exchange.time_left();
            // With less time, a slow connection could not be distinguished from a slow response.
            if left <= pause + connect_timeout || retry_time <= pause {
                return Err(exchange.failure().into());
            }
            if !is_notified && timeout - left >= NOTICE_AFTER {
                is_notified = true;
                notify(&format!(
                    "no response yet: {}; retrying for another {} s",
                    exchange.reasons.join(", "),
                    left.min(retry_time).as_secs()
                ));
            }
            sleep(pause).await;
            pause = (pause * 2).min(MAX_BACKOFF);
        }
    }

    /// Checks that any replica is healthy. This needs no permission.
    pub(crate) async fn probe(&self, timeout: Duration) -> Result<(), ClientError> {
        let (http, _) = &self.http_client(timeout, false)?;
        let check = |url: String| async move {
            let reason = match http
                .send(http.client.get(format!("{url}/health")).timeout(timeout))
                .await
            {
                Ok(response) if response.status().is_success() => return Ok(()),
                Ok(response) => response.status().to_string(),
                Err(error) => error.to_string(),
            };
            Err(ClientError::Unavailable {
                attempts: format!("{url} ({reason})"),
            })
        };
        select_ok(self.endpoints.urls().map(check).map(Box::pin))
            .await
            .map(drop)
    }

    /// Makes the next request start at the next endpoint.
    pub fn prefer_next_endpoint(&self) {
        let next = self.ordered_endpoints().nth(1);
        self.prefer(next.map_or(0, |(position, _)| position));
    }

    /// Tries each endpoint once, until one gives a definite response that is not stale.
    async fn try_endpoints(&self, exchange: &mut Exchange<'_>) -> Option<Result<ApiResponse, ApiError>> {
        let mut reasons = Vec::new();
        let mut expiry_refusals = 0;
        let mut untried = self.endpoints.count();
        for (position, endpoint) in self.ordered_endpoints() {
            // Divide the remaining time, so that a replica that hangs leaves time for the others.
            let share = exchange.time_left() / untried;
            let mut limit = share.max(self.line.connect_time() * 2).min(exchange.time_left());
            if exchange.fallback.is_some() {
                // During an outage, replicas that hang must not hold back the only response for long.
                limit = limit.min(exchange.connect_timeout + PROBE_TIME);
            }
            untried -= 1;
            if limit <= exchange.connect_timeout {
                break;
            }
            let others: Vec<_> = self
                .ordered_endpoints()
                .map(|(_, other)| other)
                .filter(|other| untried > 0 && !std::ptr::eq(*other, endpoint))
                .collect();
            let mut is_line_slower = false;
            match exchange.attempt(endpoint, &others, limit).await {
                // A wrong address later in the list must not hide the status of an outage.
                Ok(Err(error)) if exchange.fallback.is_some() => {
                    tracing::debug!(%endpoint, %error, "Cannot get a more current response");
                }
                Ok(Err(error)) => {
                    self.prefer(position);
                    return Some(Err(error));
                }
                Ok(Ok(response)) => {
                    if let Some(staleness) = (exchange.request.staleness)(&response.body) {
                        exchange.keep_if_fresher(Fallback {
                            position,
                            response,
                            staleness,
                        });
                        continue;
                    }
                    self.prefer(position);
                    return Some(Ok(ApiResponse {
                        follows_unknown_outcome: exchange.may_have_taken_effect,
                        ..response
                    }));
                }
                Err(reason) => {
                    if reason == CERTIFICATE_EXPIRED {
                        expiry_refusals += 1;
                    }
                    reasons.push(format!("{endpoint} ({reason})"));
                    is_line_slower = exchange.fallback.is_none()
                        && self
                            .finds_slower_line(&reason, exchange.connect_timeout, exchange.time_left())
                            .await;
                }
            }
            // One replica may have a wrong clock. If all refuse the certificate, a retry cannot help.
            if expiry_refusals == self.endpoints.count() {
                exchange.reasons = reasons;
                return Some(Err(ApiError::new(
                    exchange.failure(),
                    Some(Cause::CertificateExpired),
                )));
            }
            if exchange.may_have_taken_effect && exchange.request.retry_safety == RetrySafety::Unsafe {
                exchange.reasons = reasons;
                return Some(Err(exchange.failure().into()));
            }
            if is_line_slower || exchange.is_shared && exchange.has_broken {
                *self.connections.lock() = None;
                exchange.is_shared = false;
                (exchange.http, exchange.connect_timeout) = match self.http_client(exchange.timeout, false) {
                    Ok(renewed) => renewed,
                    Err(error) => return Some(Err(error.into())),
                };
            }
            if is_line_slower {
                break;
            }
        }
        if !reasons.is_empty() {
            exchange.reasons = reasons;
        }
        None
    }

    /// Returns true if an attempt has failed only because its time for the connection was too short. The next one gets more,
    /// and starts at an endpoint that answers.
    pub(crate) async fn finds_slower_line(
        &self,
        failure: &str,
        connect_timeout: Duration,
        time_left: Duration,
    ) -> bool {
        if failure != CONNECT_TIMED_OUT || self.transport.is_some() {
            return false;
        }
        // A request takes three more round trips.
        let nearest = Box::pin(self.line.measure(&self.endpoints, time_left / 4)).await;
        let nearest = nearest.filter(|_| self.line.connect_time() > connect_timeout);
        nearest.map(|position| self.prefer(position)).is_some()
    }

    /// Returns each endpoint with its position, in the order in which they are tried.
    pub(crate) fn ordered_endpoints(&self) -> impl Iterator<Item = (usize, &Endpoint)> {
        let endpoints = self.endpoints.as_slice();
        let (before, from_first) = endpoints.split_at(self.preferred.load(Ordering::Relaxed));
        let positions = (before.len()..endpoints.len()).chain(0..before.len());
        positions.zip(from_first.iter().chain(before))
    }

    /// Makes the next request start at the endpoint at `position`.
    pub(crate) fn prefer(&self, position: usize) {
        self.preferred.store(position, Ordering::Relaxed);
    }

    /// Returns the credentials, by default none. Reading the certificates of the system takes time, so it is done only for
    /// encrypted endpoints.
    fn access(&self) -> Result<&Access, ClientError> {
        if let Some(access) = self.access.get() {
            return Ok(access);
        }
        let access = if self.endpoints.need_tls() {
            Access::new(&ClientFiles::default(), None)
        } else {
            unverified().map(|tls| Access { tls, token: None })
        };
        let access = access.map_err(ClientError::Tls)?;
        Ok(self.access.get_or_init(|| access))
    }

    /// Returns the HTTP client for a request with this timeout, and its timeout for connections.
    pub(crate) fn http_client(
        &self,
        timeout: Duration,
        is_shared: bool,
    ) -> Result<(Http, Duration), ClientError> {
        let usual = (timeout / self.endpoints.count() / 4).min(MAX_CONNECT_TIMEOUT);
        let connect_timeout = usual.max(self.line.connect_time().min(timeout / 2));
        let access = self.access()?;
        let create = |reuse_for| {
            http_client(self.user_agent, connect_timeout, reuse_for, access).map_err(ClientError::HttpClient)
        };
        let client = if is_shared {
            let reuse_for = self.reuse.time;
            let token = access.token.as_ref().map(Token::header);
            let mut shared = self.connections.lock();
            let current = shared.take().filter(|shared| {
                shared.connect_timeout == connect_timeout
                    && shared.token == token
                    && shared.since.elapsed() < reuse_for
            });
            let current = match current {
                Some(current) => current,
                None => SharedConnections {
                    client: create(reuse_for)?,
                    connect_timeout,
                    token,
                    since: Instant::now(),
                },
            };
            shared.insert(current).client.clone()
        } else {
            create(Duration::ZERO)?
        };
        Ok((
            Http {
                client,
                transport: self.transport.clone(),
            },
            connect_timeout,
        ))
    }
}

impl Exchange<'_> {
    /// Sends the request to one endpoint. Returns the result if the response is definite.
    ///
    /// # Errors
    /// The reason why another attempt is necessary.
    async fn attempt(
        &mut self,
        endpoint: &Endpoint,
        others: &[&Endpoint],
        limit: Duration,
    ) -> Result<Result<ApiResponse, ApiError>, String> {
        let url = endpoint.resource(&self.request.path, &self.request.query);
        let may_leave = !others.is_empty() && self.request.retry_safety != RetrySafety::Unsafe;
        let result = tokio::select! {
            biased;
            result = send_once(&self.http, url, self.request, limit) => result,
            () = hangs(&self.http, endpoint, others), if may_leave => AttemptResult::NoResponse("it hangs".to_owned()),
        };
        let (reason, may_have_taken_effect) = match result {
            // Every response of the REST API is JSON.
            AttemptResult::Response { status, body }
                if status == StatusCode::NOT_FOUND && serde_json::from_slice::<Value>(&body).is_err() =>
            {
                let attempts =
                    format!("{endpoint} (there is no REST API at this address; it has port 8090 by default)");
                return Ok(Err(ClientError::Unavailable { attempts }.into()));
            }
            AttemptResult::Response { status, body } => match retryable(status) {
                Some(may_have_taken_effect) => {
                    if is_busy(status, &body) {
                        self.failing_since = Instant::now();
                    }
                    (explain(status, &body), may_have_taken_effect)
                }
                None if self.request.is_list && status.is_success() => {
                    return Ok(Ok(ApiResponse::undecoded(endpoint.to_string(), body)));
                }
                None => return Ok(ApiResponse::new(endpoint.to_string(), status, &body)),
            },
            AttemptResult::NotSent(reason) | AttemptResult::NoResponse(reason)
                if Cause::of_connection(&reason) == Some(Cause::CertificateRevoked) =>
            {
                let error = ClientError::revoked(endpoint.to_string());
                return Ok(Err(ApiError::new(error, Some(Cause::CertificateRevoked))));
            }
            AttemptResult::NotSent(reason) => (reason, false),
            AttemptResult::OtherService(reason) => {
                let attempts = format!("{endpoint} ({reason})");
                return Ok(Err(ClientError::Unavailable { attempts }.into()));
            }
            AttemptResult::NoResponse(reason) => {
                self.has_broken = true;
                (reason, true)
            }
        };
        if self.request.retry_safety != RetrySafety::ReadOnly {
            self.may_have_taken_effect |= may_have_taken_effect;
        }
        Err(reason)
    }

    fn keep_if_fresher(&mut self, candidate: Fallback) {
        let best = self.fallback.as_ref();
        if best.is_none_or(|best| candidate.staleness.is_fresher_than(&best.staleness)) {
            self.fallback = Some(candidate);
        }
    }

    fn time_left(&self) -> Duration {
        self.deadline.saturating_duration_since(Instant::now())
    }

    fn failure(&self) -> ClientError {
        let attempts = if self.reasons.is_empty() {
            "the timeout expired before a request was sent".to_owned()
        } else {
            self.reasons.join(", ")
        };
        if self.may_have_taken_effect {
            ClientError::UnknownOutcome {
                attempts,
                retry_safety: self.request.retry_safety.clone(),
            }
        } else {
            ClientError::Unavailable { attempts }
        }
    }
}

/// Completes once an endpoint ignores a probe that another one answers. A slow request or a slow link does not look like that.
async fn hangs(http: &Http, endpoint: &Endpoint, others: &[&Endpoint]) {
    let probe = |endpoint: &Endpoint| Box::pin(http.send(http.client.get(format!("{endpoint}/live"))));
    loop {
        sleep(PROBE_TIME).await;
        let overtaken = async {
            let began = Instant::now();
            select_ok(others.iter().copied().map(probe)).await.ok()?;
            sleep(PROBE_TIME + began.elapsed() * 4).await;
            Some(())
        };
        tokio::select! {
            biased;
            _ = probe(endpoint) => {}
            Some(()) = overtaken => return,
        }
    }
}

/// Sends one GET request to `url`, without retries, and returns the status and body of the response. The certificate of the
/// server is not checked.
///
/// # Errors
/// The reason why there is no response.
pub async fn get_once(
    url: Url,
    user_agent: &str,
    timeout: Duration,
) -> Result<(StatusCode, Vec<u8>), String> {
    let tls = unverified().map_err(|error| error.to_string())?;
    let access = Access { tls, token: None };
    let http = http_client(
        user_agent,
        timeout.min(MAX_CONNECT_TIMEOUT),
        Duration::ZERO,
        &access,
    )
    .map_err(|error| error.to_string())?;
    let http = Http {
        client: http,
        transport: None,
    };
    match send_once(&http, url, &Request::get([]), timeout).await {
        AttemptResult::Response { status, body } => Ok((status, body)),
        AttemptResult::NotSent(reason)
        | AttemptResult::OtherService(reason)
        | AttemptResult::NoResponse(reason) => Err(reason),
    }
}

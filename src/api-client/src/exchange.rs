//! One REST request under the [failover policy](crate::failover).
//!
//! A write that may have arrived is retried only if it has an idempotency key or is idempotent by itself. If no attempt gets a
//! definite response, its outcome is unknown. A [stale](crate::stale) response is used only if no other endpoint has a better one.

use std::time::Duration;

use futures::future::select_ok;
use reqwest::StatusCode;
use serde_json::Value;
use tokio::time::{Instant, sleep};
use zephyrfs_proto::following::UNCONFIRMED_HEADER;

use crate::attempt::{Failure, FailureKind, begin, finish};
use crate::cause::Cause;
use crate::client::{Client, Connections};
use crate::endpoint::Endpoint;
use crate::error::ClientError;
use crate::failover::{Failover, Setback};
use crate::overtaking::{self, overtake};
use crate::request::{Request, RetrySafety};
use crate::response::ApiResponse;
use crate::stale::Staleness;
use crate::transport::Http;

const UNCONFIRMED: &str = "warning: no storage node answers, so this change exists only on the server. If that is lost before \
    a node is back, repeat the change after the recovery";

/// Delay before the caller is told why there is no response yet.
const NOTICE_AFTER: Duration = Duration::from_secs(1);
/// Time without a response after which an endpoint is probed, and the least time that it gets for the probe.
const PROBE_TIME: Duration = Duration::from_secs(2);

type Answer = Result<ApiResponse, ClientError>;

/// One request with its deadline and its failed attempts.
pub(crate) struct Exchange<'r> {
    client: &'r Client,
    request: &'r Request<'r>,
    timeout: Duration,
    failover: Failover<'r>,
    connections: Connections,
    /// Start of the exchange, or the last response of a busy server.
    failing_since: Instant,
    /// Last failure of each endpoint, with its position.
    failures: Vec<(usize, Failure)>,
    /// At least one attempt of a write may have been applied.
    may_have_taken_effect: bool,
    /// The last response says that no storage node has the change.
    is_unconfirmed: bool,
    /// The best of the stale responses so far.
    fallback: Option<Fallback>,
}

/// A stale response, with the position of its endpoint.
struct Fallback {
    position: usize,
    response: ApiResponse,
    staleness: Staleness,
}

impl<'r> Exchange<'r> {
    pub(crate) fn new(
        client: &'r Client,
        request: &'r Request<'r>,
        timeout: Duration,
    ) -> Result<Self, ClientError> {
        Ok(Self {
            client,
            request,
            timeout,
            connections: client.connections_for(&request.retry_safety, timeout)?,
            failover: Failover::new(&client.rotation, timeout),
            failing_since: Instant::now(),
            failures: Vec::new(),
            may_have_taken_effect: false,
            is_unconfirmed: false,
            fallback: None,
        })
    }

    /// Calls `notify` once with the reason if the request takes long, or if a stale response was ignored. Also calls it
    /// if the change exists only on the server.
    pub(crate) async fn run(mut self, mut notify: impl FnMut(&str)) -> Answer {
        let mut is_notified = false;
        loop {
            if let Some(answer) = self.run_round().await {
                if !is_notified && let Some(ignored) = &self.fallback {
                    notify(&format!(
                        "ignored the response of {}: {}",
                        ignored.response.url, ignored.staleness.reason
                    ));
                }
                if self.is_unconfirmed {
                    notify(UNCONFIRMED);
                }
                return answer;
            }
            if let Some(fallback) = self.fallback.take() {
                self.client.rotation.stay(fallback.position);
                return Ok(fallback.response);
            }

            let retry_time = self
                .request
                .retry_time
                .saturating_sub(self.failing_since.elapsed());
            // With less time, a slow connection could not be distinguished from a slow response.
            let pause = self.failover.next_round(self.connections.connect_timeout);
            let Some(pause) = pause.filter(|pause| *pause < retry_time) else {
                return Err(self.error());
            };
            let left = self.failover.time_left();
            if !is_notified && self.timeout - left >= NOTICE_AFTER {
                is_notified = true;
                notify(&format!(
                    "no response yet: {}; retrying for another {} s",
                    self.describe_failures(),
                    left.min(retry_time).as_secs()
                ));
            }
            sleep(pause).await;
        }
    }

    /// Tries each endpoint once. Returns the result of the exchange if it is over.
    async fn run_round(&mut self) -> Option<Answer> {
        while let Some(position) = self.failover.next_replica() {
            let limit = self.attempt_limit()?;
            let failure = match self.attempt(position, limit).await {
                Ok(answer) => match self.unless_stale(position, answer) {
                    Some(answer) => return Some(answer),
                    None => continue,
                },
                Err(failure) => failure,
            };

            let setback = failure.setback();
            let may_be_slow_line = failure.kind == FailureKind::ConnectTimedOut && self.fallback.is_none();
            self.record(position, failure);
            self.client.rotation.leave(position);
            self.connections.report(setback);
            if self.is_hopeless() {
                return Some(Err(self.error()));
            }
            let is_line_slower = may_be_slow_line
                && self
                    .client
                    .finds_slower_line(self.connections.connect_timeout, self.failover.time_left())
                    .await;
            if is_line_slower || setback == Setback::Unusable && self.connections.is_shared() {
                match self.client.own_connections(self.timeout) {
                    Ok(connections) => self.connections = connections,
                    Err(error) => return Some(Err(error)),
                }
            }
            if is_line_slower {
                // The next round starts at the endpoint that has answered the measurement.
                break;
            }
        }
        None
    }

    /// Returns the time for the next attempt; `None` if too little is left.
    fn attempt_limit(&self) -> Option<Duration> {
        let connect_timeout = self.connections.connect_timeout;
        let left = self.failover.time_left();
        // Divide the remaining time, so that a replica that hangs leaves time for the others.
        let share = left / u32::try_from(self.failover.untried() + 1).unwrap_or(u32::MAX);
        let mut limit = share.max(self.client.line.connect_time() * 2).min(left);
        if self.fallback.is_some() {
            // During an outage, replicas that hang must not hold back the only response for long.
            limit = limit.min(connect_timeout + PROBE_TIME);
        }
        (limit > connect_timeout).then_some(limit)
    }

    /// Sends the request to one endpoint. Returns the answer if it is definite.
    async fn attempt(&mut self, position: usize, limit: Duration) -> Result<Answer, Failure> {
        let client = self.client;
        let http = &self.connections.http.clone();
        let endpoint = client.endpoint(position);
        let others = client.rotation.order().filter(|other| *other != position);
        let others: Vec<_> = others.map(|other| client.endpoint(other)).collect();
        let may_leave = self.failover.untried() > 0 && self.request.retry_safety != RetrySafety::Unsafe;
        let sent = tokio::select! {
            biased;
            sent = self.send(endpoint, limit) => sent,
            () = hangs(http, endpoint, &others), if may_leave => Err(Failure::no_response("it hangs".to_owned())),
        };
        let (status, body) = match sent {
            Ok(response) => response,
            Err(failure) => return failure.as_final(endpoint).map(Err).ok_or(failure),
        };
        if let Some(failure) = Failure::of_response(status, &body) {
            return Err(failure);
        }
        // Every response of the REST API is JSON.
        if status == StatusCode::NOT_FOUND && serde_json::from_slice::<Value>(&body).is_err() {
            let attempts =
                format!("{endpoint} (there is no REST API at this address; it has port 8090 by default)");
            return Ok(Err(ClientError::unavailable(attempts)));
        }
        if self.request.is_list && status.is_success() {
            return Ok(Ok(ApiResponse::undecoded(endpoint.to_string(), body)));
        }
        Ok(ApiResponse::new(endpoint.to_string(), status, &body))
    }

    /// Sends the request, and lets a second one [overtake](crate::overtaking) it if the address may be that of a load balancer.
    async fn send(&mut self, endpoint: &Endpoint, limit: Duration) -> Result<(StatusCode, Vec<u8>), Failure> {
        let request = self.request;
        let url = endpoint.resource(&request.path, &request.query);
        let may_overtake = self.client.may_be_balanced() && overtaking::is_allowed(request);
        let mut is_sent_twice = false;
        let second = Box::pin(overtake(
            self.client,
            endpoint,
            request,
            limit,
            &mut is_sent_twice,
        ));
        let begun = tokio::select! {
            biased;
            begun = begin(&self.connections.http, url, request, limit) => begun,
            Some(response) = second, if may_overtake => {
                self.connections.report(Setback::Unusable);
                Ok(response)
            }
        };
        self.may_have_taken_effect |= is_sent_twice && request.retry_safety != RetrySafety::ReadOnly;
        let response = begun?;
        self.is_unconfirmed = response.headers().contains_key(UNCONFIRMED_HEADER);
        finish(response, limit).await
    }

    /// Returns an answer that ends the exchange. A stale one is only kept, in case that no other is better.
    fn unless_stale(&mut self, position: usize, answer: Answer) -> Option<Answer> {
        let response = match answer {
            Ok(response) => response,
            // A wrong address later in the list must not hide the status of an outage.
            Err(error) if self.fallback.is_some() => {
                tracing::debug!(%error, "Cannot get a more current response");
                return None;
            }
            Err(error) => {
                self.client.rotation.stay(position);
                return Some(Err(error));
            }
        };
        let Some(staleness) = (self.request.staleness)(&response.body) else {
            self.client.rotation.stay(position);
            return Some(Ok(ApiResponse {
                follows_unknown_outcome: self.may_have_taken_effect,
                ..response
            }));
        };
        self.connections.report(Setback::Unusable);
        let best = self.fallback.as_ref();
        if best.is_none_or(|best| staleness.is_fresher_than(&best.staleness)) {
            self.fallback = Some(Fallback {
                position,
                response,
                staleness,
            });
        }
        None
    }

    fn record(&mut self, position: usize, failure: Failure) {
        if failure.setback() == Setback::Busy {
            self.failing_since = Instant::now();
        }
        if failure.kind == FailureKind::NoResponse && self.request.retry_safety != RetrySafety::ReadOnly {
            self.may_have_taken_effect = true;
        }
        self.failures.retain(|(earlier, _)| *earlier != position);
        self.failures.push((position, failure));
    }

    /// Returns true if a further attempt cannot help, or could apply the request twice.
    fn is_hopeless(&self) -> bool {
        // One replica may have a wrong clock, so all must refuse the certificate.
        let is_expired = self.expiry_refusals() == self.client.endpoints.as_slice().len();
        is_expired || self.may_have_taken_effect && self.request.retry_safety == RetrySafety::Unsafe
    }

    fn expiry_refusals(&self) -> usize {
        let kinds = self.failures.iter().map(|(_, failure)| failure.kind);
        kinds
            .filter(|kind| *kind == FailureKind::CertificateExpired)
            .count()
    }

    fn describe_failures(&self) -> String {
        if self.failures.is_empty() {
            return "the timeout expired before a request was sent".to_owned();
        }
        let describe =
            |(position, failure): &(usize, Failure)| failure.describe(self.client.endpoint(*position));
        Vec::from_iter(self.failures.iter().map(describe)).join(", ")
    }

    fn error(&self) -> ClientError {
        let attempts = self.describe_failures();
        if self.may_have_taken_effect {
            return ClientError::UnknownOutcome {
                attempts,
                retry_safety: self.request.retry_safety.clone(),
            };
        }
        ClientError::Unavailable {
            attempts,
            cause: (self.expiry_refusals() > 0).then_some(Cause::CertificateExpired),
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

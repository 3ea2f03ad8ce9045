//! The REST client: its endpoints, credentials and connections. [`Exchange`] carries each request.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::future::select_ok;
use reqwest::header::{HeaderMap, HeaderValue};
use reqwest::{StatusCode, Url};
use tokio::time::{Instant, sleep};
use zephyrfs_tls::{ClientFiles, Token, unverified};

use crate::access::Access;
use crate::attempt::{http_client, send_once};
use crate::endpoint::{Endpoint, Endpoints};
use crate::error::ClientError;
use crate::exchange::Exchange;
use crate::failover::{Connection, Lease, Rotation, Setback};
use crate::line::Line;
use crate::overtaking::{Turns, connect_to_healthy_replica};
use crate::request::{Request, RetrySafety};
use crate::response::ApiResponse;
use crate::transport::{Http, Transport};

/// A running host accepts connections much faster, unless the [`Line`] is slow.
const MAX_CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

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

/// REST client of a coordinator with one or more endpoints. Clones share its credentials, connections and preferred endpoint.
#[derive(Debug, Clone)]
pub struct Client {
    pub(crate) endpoints: Endpoints,
    user_agent: &'static str,
    /// Set before the first request.
    access: Arc<OnceLock<Access>>,
    pub(crate) rotation: Arc<Rotation>,
    transport: Option<Arc<dyn Transport>>,
    pool: Connection<Pool>,
    reuse: Reuse,
    pub(crate) line: Arc<Line>,
    pub(crate) turns: Arc<Turns>,
    /// Headers that identify the caller of a proxy.
    caller: Option<HeaderMap>,
}

/// Connections that requests share.
#[derive(Debug)]
struct Pool {
    client: reqwest::Client,
    connect_timeout: Duration,
    /// The client sends it with each request, but its file may have another one by now.
    token: Option<HeaderValue>,
    since: Instant,
}

/// The connections that one request uses.
pub(crate) struct Connections {
    pub(crate) http: Http,
    pub(crate) connect_timeout: Duration,
    /// `None` if each attempt opens a new connection.
    pool: Option<Lease<Pool>>,
}

impl Connections {
    pub(crate) const fn is_shared(&self) -> bool {
        self.pool.is_some()
    }

    /// The other connections of a pool may lead to the same replica, so they are dropped together.
    pub(crate) fn report(&self, setback: Setback) {
        if let Some(pool) = &self.pool {
            pool.report(setback);
        }
    }
}

impl Client {
    /// Creates a client. `user_agent` identifies the program to the coordinator, such as `name/1.0`.
    #[must_use]
    pub fn new(endpoints: Endpoints, user_agent: &'static str) -> Self {
        Self {
            rotation: Arc::new(Rotation::new(endpoints.as_slice().len())),
            endpoints,
            user_agent,
            access: Arc::default(),
            transport: None,
            pool: Connection::default(),
            reuse: Reuse::SINGLE_CALLS,
            line: Arc::default(),
            turns: Arc::default(),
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
    #[doc(hidden)]
    pub fn for_caller(&self, headers: HeaderMap) -> Self {
        Self {
            caller: Some(headers),
            reuse: Reuse::PROXY,
            ..self.clone()
        }
    }

    /// Returns a client with connections of its own, which the steps of transfers share.
    #[doc(hidden)]
    pub fn for_transfers(&self) -> Self {
        Self {
            pool: Connection::default(),
            reuse: Reuse::TRANSFERS,
            ..self.clone()
        }
    }

    /// Returns false if the coordinator cannot tell who this client is, because it has neither a token nor TLS.
    #[doc(hidden)]
    pub fn may_have_credentials(&self) -> bool {
        let has_token = self.access.get().is_some_and(|access| access.token.is_some());
        has_token || self.endpoints.urls().any(|url| url.starts_with("https:"))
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
        // A URL cannot contain these, so the request would reach another route.
        if let Some(id) = request.path.iter().find(|id| matches!(**id, "" | "." | "..")) {
            return Err(ClientError::Rejected {
                status: StatusCode::BAD_REQUEST,
                reason: format!("{id:?} cannot be used as an id"),
                url: "this client".to_owned(),
                cause: None,
            });
        }
        let proxied = self.caller.clone().map(|headers| {
            let mut request = request.clone();
            request.headers.extend(headers);
            request
        });
        let request = proxied.as_ref().unwrap_or(request);
        Exchange::new(self, request, timeout)?.run(notify).await
    }

    /// Checks that any replica is healthy. This needs no permission.
    #[doc(hidden)]
    pub async fn probe(&self, timeout: Duration) -> Result<(), ClientError> {
        let http = &self.own_connections(timeout)?.http;
        let check = |url: String| async move {
            let reason = match http
                .send(http.client.get(format!("{url}/health")).timeout(timeout))
                .await
            {
                Ok(response) if response.status().is_success() => return Ok(()),
                Ok(response) => response.status().to_string(),
                Err(error) => error.to_string(),
            };
            Err(ClientError::unavailable(format!("{url} ({reason})")))
        };
        let behind_balancer = async {
            sleep(timeout / 4).await;
            connect_to_healthy_replica(self, self.endpoint(0)).await
        };
        tokio::select! {
            biased;
            checked = select_ok(self.endpoints.urls().map(check).map(Box::pin)) => checked.map(drop),
            Some(_) = behind_balancer, if self.may_be_balanced() => Ok(()),
        }
    }

    /// Returns true if the only way to another replica is a new connection to the same address.
    pub(crate) fn may_be_balanced(&self) -> bool {
        self.endpoints.count() == 1 && self.transport.is_none()
    }

    /// Makes the next request start at the next endpoint.
    pub fn prefer_next_endpoint(&self) {
        self.rotation.leave(self.rotation.preferred());
    }

    /// Returns true if a connection has timed out only because its time was too short. The next one gets more, and goes to an
    /// endpoint that answers.
    pub(crate) async fn finds_slower_line(&self, connect_timeout: Duration, time_left: Duration) -> bool {
        if self.transport.is_some() {
            return false;
        }
        // A request takes three more round trips.
        let nearest = Box::pin(self.line.measure(&self.endpoints, time_left / 4)).await;
        let Some(nearest) = nearest.filter(|_| self.line.connect_time() > connect_timeout) else {
            return false;
        };
        self.rotation.stay(nearest);
        true
    }

    pub(crate) fn endpoint(&self, position: usize) -> &Endpoint {
        &self.endpoints.as_slice()[position]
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

    /// Returns the connections for a request with this timeout: the shared ones, if it may use them.
    pub(crate) fn connections_for(
        &self,
        retry_safety: &RetrySafety,
        timeout: Duration,
    ) -> Result<Connections, ClientError> {
        if !self.reuse.applies_to(retry_safety) {
            return self.own_connections(timeout);
        }
        let connect_timeout = self.connect_timeout(timeout);
        let token = self.access()?.token.as_ref().map(Token::header);
        let is_usable = |pool: &Pool| {
            pool.connect_timeout == connect_timeout
                && pool.token == token
                && pool.since.elapsed() < self.reuse.time
        };
        let open = || {
            let client = self.http_client(connect_timeout, self.reuse.time);
            client.map(|client| Pool {
                client,
                connect_timeout,
                token: token.clone(),
                since: Instant::now(),
            })
        };
        let pool = self.pool.try_lease(is_usable, open)?;
        Ok(Connections {
            http: self.http(pool.client.clone()),
            connect_timeout,
            pool: Some(pool),
        })
    }

    /// Like [`Self::connections_for`], with a new connection for each attempt.
    pub(crate) fn own_connections(&self, timeout: Duration) -> Result<Connections, ClientError> {
        let connect_timeout = self.connect_timeout(timeout);
        Ok(Connections {
            http: self.http(self.http_client(connect_timeout, Duration::ZERO)?),
            connect_timeout,
            pool: None,
        })
    }

    /// Returns connections that no other request uses, and that stay open between requests.
    pub(crate) fn separate_pool(&self, connect_timeout: Duration) -> Result<Http, ClientError> {
        Ok(self.http(self.http_client(connect_timeout, Reuse::TRANSFERS.time)?))
    }

    fn connect_timeout(&self, timeout: Duration) -> Duration {
        let usual = (timeout / self.endpoints.count() / 4).min(MAX_CONNECT_TIMEOUT);
        usual.max(self.line.connect_time().min(timeout / 2))
    }

    fn http_client(
        &self,
        connect_timeout: Duration,
        reuse_for: Duration,
    ) -> Result<reqwest::Client, ClientError> {
        http_client(self.user_agent, connect_timeout, reuse_for, self.access()?)
            .map_err(ClientError::HttpClient)
    }

    fn http(&self, client: reqwest::Client) -> Http {
        Http {
            client,
            transport: self.transport.clone(),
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
    let sent = send_once(&http, url, &Request::get([]), timeout).await;
    sent.map_err(|failure| failure.reason)
}

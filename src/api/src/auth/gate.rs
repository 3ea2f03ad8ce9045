//! Decides about every request, before it is decoded.

use std::net::IpAddr;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant, UNIX_EPOCH};

use axum::http::{HeaderMap, StatusCode, header};
use futures::FutureExt as _;
use parking_lot::Mutex;
use zephyrfs_core::window::{TooOld, check_client};
use zephyrfs_operations::{Flag, Operation};
use zephyrfs_runtime::clock;
use zephyrfs_runtime::networks::Networks;
use zephyrfs_service::{Caller, Identity, Reach, Scope, Service, is_own_token};
use zephyrfs_tls::{ClientInfo, Subject};
use zephyrfs_trace::{Stage, StageTimer, Trace};

use super::audit::Origin;
use super::doubt::{CATCH_UP_TIMEOUT, Doubt};
use super::forwarded::TrustedProxies;
use super::lapse::{Lapse, wait_for_lapse};
use super::outsiders::Outsiders;
use super::provider::Provider;
use super::tokens::{TokenResult, Tokens, token_in};
use crate::metrics::AccessMetrics;
use crate::request_trace::start_trace;

/// Time for which a replica relies on the revocations that it has confirmed. An election usually takes less.
const MAX_REVOCATIONS_AGE: Duration = Duration::from_secs(5);

/// Effect of missing permissions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AuthMode {
    /// None: everybody may do everything.
    Off,
    /// They are logged.
    Log,
    /// Requests are denied.
    Enforce,
}

/// Decides about requests. Clones share everything.
#[derive(Clone)]
pub struct Gate(Arc<Rules>);

struct Rules {
    mode: AuthMode,
    proxies: TrustedProxies,
    metrics: Option<AccessMetrics>,
    tokens: Tokens,
    /// Set if callers with public addresses are refused.
    outsiders: OnceLock<Outsiders>,
    revocations_confirmed_at: Mutex<Option<Instant>>,
}

/// The token of a request.
pub enum RequestToken {
    /// It was checked recently.
    Checked(CheckedToken),
    /// [`Gate::check`] must check it.
    Unchecked(UncheckedToken),
}

/// A token that was not checked recently.
pub struct UncheckedToken(String);

/// A token whose validity is known.
pub struct CheckedToken(TokenResult);

/// A request that may be executed.
pub struct Admitted {
    origin: Arc<Origin>,
    /// An administrative change that is not in the audit log yet.
    is_unrecorded: bool,
}

impl Gate {
    /// Creates a gate.
    pub fn new(
        mode: AuthMode,
        proxies: TrustedProxies,
        metrics: Option<AccessMetrics>,
        provider: Option<Provider>,
    ) -> Self {
        Self(Arc::new(Rules {
            mode,
            proxies,
            metrics,
            tokens: Tokens::new(provider),
            outsiders: OnceLock::new(),
            revocations_confirmed_at: Mutex::default(),
        }))
    }

    /// Creates a gate that is open for everybody.
    pub fn open() -> Self {
        Self::new(AuthMode::Off, TrustedProxies::default(), None, None)
    }

    /// Refuses callers that have no credentials and a public address outside these networks, unless they are registered nodes.
    pub fn refuse_outsiders(&self, trusted: Networks) {
        self.0.outsiders.get_or_init(|| Outsiders::new(trusted));
    }

    pub(super) fn outsiders(&self) -> Option<&Outsiders> {
        self.0.outsiders.get()
    }

    /// Returns true if [`Self::look_up_nodes`] must run before a request can be decided.
    pub(crate) fn needs_nodes(&self, client: Option<&ClientInfo>, headers: &HeaderMap) -> bool {
        let (Some(outsiders), Some(sender)) = (self.outsiders(), client.and_then(|client| client.address))
        else {
            return false;
        };
        let mut path = self.0.proxies.path(sender.ip(), headers);
        path.any(|address| outsiders.is_outside(address)) && outsiders.is_stale()
    }

    /// Reads the addresses of the registered nodes.
    pub(crate) async fn look_up_nodes(&self) {
        if let (Some(outsiders), Some(service)) = (self.outsiders(), self.0.tokens.service()) {
            outsiders.refresh(service).boxed().await;
        }
    }

    /// Checks the addresses of a caller without credentials. Returns one that is admitted only for a registered node.
    fn check_addresses(
        &self,
        operation: Operation,
        client: Option<&ClientInfo>,
        headers: &HeaderMap,
    ) -> Result<Option<IpAddr>, Denied> {
        let (Some(outsiders), Some(sender)) = (self.outsiders(), client.and_then(|client| client.address))
        else {
            return Ok(None);
        };
        let path = self.0.proxies.path(sender.ip(), headers);
        let mut unknown =
            path.filter(|address| outsiders.is_outside(*address) && !outsiders.is_of_node(*address));
        let Some(address) = unknown.next() else {
            return Ok(None);
        };
        if !outsiders.knows_nodes() {
            let reason =
                "this replica cannot check the caller's public address now; retry, or use another replica";
            return Err(Denied::Unconfirmed(reason.to_owned()));
        }
        if operation.has(Flag::IntroducesNode) && unknown.all(|other| other == address) {
            return Ok(Some(address));
        }
        Err(outsiders.refuse(address))
    }

    /// Returns true if missing permissions lead to denials.
    pub fn is_enforced(&self) -> bool {
        self.0.mode == AuthMode::Enforce
    }

    pub(crate) fn is_off(&self) -> bool {
        self.0.mode == AuthMode::Off
    }

    /// Enables tokens, once the replica can read them.
    pub fn read_tokens_from(&self, service: Arc<Service>) {
        self.0.tokens.read_from(service);
    }

    /// Makes a change of tokens take effect at once on this replica.
    pub fn forget_tokens(&self) {
        self.0.tokens.forget();
    }

    /// Notes that the state and the ports of this replica reflect all revocations before `at`. Unless that is recent, each request
    /// needs a check of its own.
    pub fn confirm_revocations(&self, at: Instant) {
        if self.is_in_doubt() {
            self.forget_tokens();
        }
        *self.0.revocations_confirmed_at.lock() = Some(at);
    }

    pub(super) fn tokens(&self) -> &Tokens {
        &self.0.tokens
    }

    pub(super) fn is_in_doubt(&self) -> bool {
        let is_old = |at| clock::since(at) >= MAX_REVOCATIONS_AGE;
        self.is_enforced() && self.0.revocations_confirmed_at.lock().is_none_or(is_old)
    }

    /// Returns the token of a request; `None` if it has none. Most tokens need no check. While nothing depends on
    /// permissions, other values of the header do no harm.
    pub fn token(&self, headers: &HeaderMap) -> Option<RequestToken> {
        let token = token_in(headers).filter(|_| self.0.mode != AuthMode::Off)?;
        let known = self.0.tokens.known(token);
        Some(
            match known.filter(|result| result.is_ok() || !self.is_in_doubt()) {
                Some(result) => RequestToken::Checked(CheckedToken(result)),
                None => RequestToken::Unchecked(UncheckedToken(token.to_owned())),
            },
        )
    }

    /// Checks a token.
    pub async fn check(&self, token: UncheckedToken, address: Option<IpAddr>) -> CheckedToken {
        let _checking = StageTimer::start(Stage::Authentication);
        let tokens = &self.0.tokens;
        CheckedToken(match (tokens.check(&token.0, address).await, tokens.service()) {
            // The token may be newer than this replica's state.
            (Err(Denied::InvalidToken(_)), Some(service)) if is_own_token(&token.0) && self.is_in_doubt() => {
                match service
                    .access
                    .learn_revocations(clock::now() + CATCH_UP_TIMEOUT)
                    .await
                {
                    Ok(()) => tokens.check(&token.0, None).await,
                    Err(error) => Err(Denied::Unconfirmed(error.to_string())),
                }
            }
            (result, _) => result,
        })
    }

    /// Returns the checked token of a request, and looks up what else [`Self::admit`] needs. The future does not borrow the request.
    pub fn checked_token(
        &self,
        client: Option<&ClientInfo>,
        headers: &HeaderMap,
    ) -> impl Future<Output = Option<CheckedToken>> + Send + use<> {
        let token = self.token(headers);
        let address = match token {
            Some(RequestToken::Unchecked(_)) => self.address(client, headers),
            Some(RequestToken::Checked(_)) | None => None,
        };
        let needs_nodes = self.needs_nodes(client, headers);
        let gate = self.clone();
        async move {
            if needs_nodes {
                gate.look_up_nodes().await;
            }
            match token? {
                RequestToken::Checked(token) => Some(token),
                RequestToken::Unchecked(token) => Some(gate.check(token, address).await),
            }
        }
    }

    /// Returns the address of a client.
    pub fn address(&self, client: Option<&ClientInfo>, headers: &HeaderMap) -> Option<IpAddr> {
        let sender = client?.address?;
        Some(self.0.proxies.client(sender.ip(), headers))
    }

    /// Decides about a request for `operation`. `token` is that of the request.
    ///
    /// # Errors
    /// [`Denied`].
    pub fn admit(
        &self,
        operation: Operation,
        client: Option<&ClientInfo>,
        headers: &HeaderMap,
        token: Option<CheckedToken>,
    ) -> Result<Admitted, Denied> {
        // Probes and an old relay's checks of its nodes need no permission, and keep working.
        if !operation.permission.is_nothing()
            && let Some(Ok(user_agent)) = headers.get(header::USER_AGENT).map(|value| value.to_str())
        {
            check_client(user_agent)?;
        }
        let identity = if operation.has(Flag::Anonymous) {
            Err(Denied::Unknown)
        } else {
            identify(client, token)
        };
        let outsider = if identity.is_ok() || operation.has(Flag::OpenToOutsiders) {
            None
        } else {
            self.check_addresses(operation, client, headers)?
        };
        let reach = match &identity {
            _ if operation.permission.is_nothing() || self.0.mode == AuthMode::Off => Ok(Reach::All),
            Ok(identity) => identity
                .reach(operation.permission)
                .ok_or_else(|| forbidden(identity, operation)),
            Err(denied) => Err(denied.clone()),
        };
        let denied = reach.as_ref().err().cloned();
        let origin = Arc::new(Origin {
            gate: self.clone(),
            operation,
            identity: identity.ok(),
            reach: reach.unwrap_or(Reach::All),
            address: self.address(client, headers),
            outsider,
            // The health port does not follow its requests.
            trace: Trace::current().unwrap_or_else(|| start_trace(headers)),
            detail: Mutex::default(),
        });
        if let Some(denied) = denied {
            origin.report_refusal(&denied);
            if self.is_enforced() {
                return Err(denied);
            }
        }
        if let Some(client) = client.filter(|_| !operation.permission.is_nothing() && outsider.is_none()) {
            client.note_admission();
        }
        Ok(Admitted {
            origin,
            is_unrecorded: operation.is_administrative(),
        })
    }

    /// Counts a missing permission, and returns its result for the audit log; `None` if nothing depends on permissions.
    pub(super) fn count_refusal(&self) -> Option<&'static str> {
        let result = match self.0.mode {
            AuthMode::Off => return None,
            AuthMode::Log => "would be denied",
            AuthMode::Enforce => "denied",
        };
        if let Some(metrics) = &self.0.metrics {
            metrics.denied(result);
        }
        Some(result)
    }

    /// Keeps the keys of the provider current. Never completes.
    pub async fn refresh_keys(self) {
        self.0.tokens.refresh_keys().await;
    }
}

/// Returns who a client is. A token counts more than a certificate.
fn identify(client: Option<&ClientInfo>, token: Option<CheckedToken>) -> Result<Arc<Identity>, Denied> {
    if let Some(CheckedToken(result)) = token {
        return result;
    }
    let Subject {
        name,
        roles,
        serial,
        end,
    } = client.and_then(ClientInfo::certificate).ok_or(Denied::Unknown)?;
    let expires_at = end.duration_since(UNIX_EPOCH).ok().map(|since| since.as_secs());
    Ok(Arc::new(Identity::of_certificate(
        name, roles, serial, expires_at,
    )))
}

fn forbidden(identity: &Identity, operation: Operation) -> Denied {
    let has_role = identity
        .grants
        .iter()
        .any(|grant| grant.role.extent(operation.permission).is_some());
    Denied::Forbidden {
        caller: identity.name.clone(),
        operation: operation.name,
        needed: if has_role {
            "viewer without prefixes"
        } else {
            operation.permission.lowest_role().as_str()
        },
    }
}

impl Admitted {
    /// Returns the targets that the request may touch.
    pub fn scope(&self) -> Scope {
        Scope::of(Arc::clone(&self.origin) as Arc<dyn Caller>)
    }

    /// Returns what must guard the request, if this replica may have missed the revocation of its credential.
    pub(crate) fn doubt(&self) -> Option<Doubt> {
        Doubt::about(&self.origin)
    }

    /// Returns what ends the request, if it is a stream with a credential.
    pub(crate) fn lapse(&self, headers: &HeaderMap) -> Option<Lapse> {
        let origin = &self.origin;
        let is_checked =
            origin.operation.has(Flag::Stream) && origin.identity.is_some() && !origin.gate.is_off();
        is_checked.then(|| wait_for_lapse(Arc::clone(origin), token_in(headers).map(str::to_owned)).boxed())
    }

    /// Records the result of an administrative change.
    pub fn finish(mut self, result: &str) {
        self.record(result);
    }

    fn record(&mut self, result: &str) {
        if std::mem::take(&mut self.is_unrecorded) {
            self.origin.write(&self.origin.detail.lock(), result);
        }
    }
}

impl Drop for Admitted {
    /// The client has disconnected. Its change may still take effect.
    fn drop(&mut self) {
        self.record("unknown");
    }
}

/// Reason why a request is not executed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Denied {
    /// The client did not say who it is.
    #[error(
        "this request needs credentials: a client certificate (`coordinator cert client`), or a token (`coordinator token \
         create`) in the header Authorization"
    )]
    Unknown,
    /// The token is not accepted, for this reason.
    #[error("the token {0}")]
    InvalidToken(String),
    /// The certificate was revoked, which this replica did not know during the handshake.
    #[error("the client certificate was revoked; ask an operator for a new one")]
    RevokedCertificate,
    /// The replica cannot learn the latest revocations, for this reason.
    #[error("{0}")]
    Unconfirmed(String),
    /// The address has sent many invalid tokens.
    #[error("too many invalid tokens came from this address; retry in a few seconds")]
    TooManyFailures,
    /// The replica cannot check tokens now.
    #[error("this replica cannot check the token now; retry, or use another replica")]
    Unavailable,
    /// The keys of the provider cannot be read, for this reason.
    #[error("this replica cannot check the token now: {0}")]
    NoKeys(String),
    /// Authentication is off, and the caller comes from the internet.
    #[error(
        "this coordinator has no authentication, so it refuses the public address {0}; enable TLS and auth.mode: enforce, \
         or add the address to auth.trusted_networks (AUTH_TRUSTED_NETWORKS) on all replicas"
    )]
    PublicAddress(IpAddr),
    /// The caller is one of our programs from before the previous release.
    #[error(transparent)]
    TooOld(#[from] TooOld),
    /// The client lacks a permission.
    #[error("{caller} must not call {operation}: it needs the role {needed}")]
    Forbidden {
        /// Name of the client.
        caller: String,
        /// Name of the operation.
        operation: &'static str,
        /// Lowest role that may call it.
        needed: &'static str,
    },
}

impl Denied {
    /// Returns the HTTP status, and the name of the error in the REST API.
    pub(crate) const fn http_error(&self) -> (StatusCode, &'static str) {
        match self {
            Self::Unknown | Self::InvalidToken(_) | Self::RevokedCertificate => {
                (StatusCode::UNAUTHORIZED, "unauthenticated")
            }
            Self::Forbidden { .. } | Self::PublicAddress(_) => (StatusCode::FORBIDDEN, "forbidden"),
            // Old programs would take 403 for a missing permission, and hide the reason.
            Self::TooOld(_) => (StatusCode::BAD_REQUEST, "program too old"),
            Self::TooManyFailures => (StatusCode::TOO_MANY_REQUESTS, "too many failures"),
            Self::Unavailable | Self::NoKeys(_) | Self::Unconfirmed(_) => {
                (StatusCode::SERVICE_UNAVAILABLE, "unavailable")
            }
        }
    }

    /// Returns the denial of a token that tells a guesser nothing.
    pub(crate) fn invalid_token() -> Self {
        Self::InvalidToken("is invalid, expired or revoked".to_owned())
    }

    /// Returns the same with the id of the token, so that the audit log shows which one is still in use.
    pub(super) fn invalid_token_with(id: &str) -> Self {
        Self::InvalidToken(format!("is invalid, expired or revoked (id {id})"))
    }
}

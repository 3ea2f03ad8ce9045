//! Decides about every request, before it is decoded.

use std::net::IpAddr;
use std::sync::Arc;

use axum::http::HeaderMap;
use zephyrfs_service::{Scope, Service};
use zephyrfs_tls::{ClientInfo, Permission};
use zephyrfs_trace::{Stage, StageTimer, Trace};

use super::audit::{self, AuditDetail, AuditEvent};
use super::credentials::Credentials;
use super::forwarded::TrustedProxies;
use super::operations::Operation;
use super::provider::Provider;
use super::tokens::{TokenResult, Tokens, token_in};
use crate::metrics::AccessMetrics;
use crate::request_trace::start_trace;

/// Name of clients without credentials.
const ANONYMOUS: &str = "anonymous";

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
}

/// Where a request comes from.
struct Origin {
    caller: String,
    address: Option<IpAddr>,
    trace: Trace,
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
    /// Storage nodes that it may act for.
    pub scope: Scope,
    /// Receives the request for the audit log; `None` if it needs none.
    pub detail: Option<AuditDetail>,
    operation: Operation,
    origin: Origin,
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
        }))
    }

    /// Creates a gate that is open for everybody.
    pub fn open() -> Self {
        Self::new(AuthMode::Off, TrustedProxies::default(), None, None)
    }

    /// Returns true if missing permissions lead to denials.
    pub fn is_enforced(&self) -> bool {
        self.0.mode == AuthMode::Enforce
    }

    /// Enables tokens, once the replica can read them.
    pub fn read_tokens_from(&self, service: Arc<Service>) {
        self.0.tokens.read_from(service);
    }

    /// Makes a change of tokens take effect at once on this replica.
    pub fn forget_tokens(&self) {
        self.0.tokens.forget();
    }

    /// Returns the token of a request; `None` if it has none. Most tokens need no check. While nothing depends on
    /// permissions, other values of the header do no harm.
    pub fn token(&self, headers: &HeaderMap) -> Option<RequestToken> {
        let token = token_in(headers).filter(|_| self.0.mode != AuthMode::Off)?;
        Some(match self.0.tokens.known(token) {
            Some(result) => RequestToken::Checked(CheckedToken(result)),
            None => RequestToken::Unchecked(UncheckedToken(token.to_owned())),
        })
    }

    /// Checks a token.
    pub async fn check(&self, token: UncheckedToken, address: Option<IpAddr>) -> CheckedToken {
        let _checking = StageTimer::start(Stage::Authentication);
        CheckedToken(self.0.tokens.check(&token.0, address).await)
    }

    /// Returns the checked token of a request. The future does not borrow the request.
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
        let gate = self.clone();
        async move {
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
        let (caller, credentials) = credentials(client, token);
        let origin = Origin {
            caller,
            address: self.address(client, headers),
            // The health port does not follow its requests.
            trace: Trace::current().unwrap_or_else(|| start_trace(headers)),
        };
        let scope = match (credentials.scope(operation, &origin.caller), self.0.mode) {
            (Ok(scope), AuthMode::Enforce) => scope,
            // Without enforcement, nodes whose names are wrong work as before.
            (Ok(_), AuthMode::Off | AuthMode::Log) | (Err(_), AuthMode::Off) => Scope::All,
            (Err(denied), AuthMode::Log) => {
                self.report(operation, &origin, &denied, "would be denied");
                Scope::All
            }
            (Err(denied), AuthMode::Enforce) => {
                self.report(operation, &origin, &denied, "denied");
                return Err(denied);
            }
        };
        Ok(Admitted {
            scope,
            detail: (operation.permission == Permission::Operate).then(AuditDetail::default),
            operation,
            origin,
        })
    }

    fn report(&self, operation: Operation, origin: &Origin, denied: &Denied, result: &str) {
        if let Some(metrics) = &self.0.metrics {
            metrics.denied(result);
        }
        origin.write(operation, &denied.to_string(), result);
    }
}

/// Returns the name and the credentials of a client. A token counts more than a certificate.
fn credentials(client: Option<&ClientInfo>, token: Option<CheckedToken>) -> (String, Credentials) {
    let denied = match token {
        None => {
            return match client.and_then(ClientInfo::certificate) {
                Some(subject) => (subject.name.clone(), Credentials::of_certificate(subject)),
                None => (ANONYMOUS.to_owned(), Credentials::None),
            };
        }
        Some(CheckedToken(TokenResult::Holder(holder))) => {
            return (holder.name.clone(), Credentials::of_token(&holder));
        }
        Some(CheckedToken(TokenResult::Invalid)) => Denied::InvalidToken,
        Some(CheckedToken(TokenResult::TooManyFailures)) => Denied::TooManyFailures,
        Some(CheckedToken(TokenResult::Unavailable)) => Denied::Unavailable,
    };
    (ANONYMOUS.to_owned(), Credentials::Refused(denied))
}

impl Origin {
    fn write(&self, operation: Operation, detail: &str, result: &str) {
        audit::write(&AuditEvent {
            operation,
            caller: &self.caller,
            address: self.address,
            detail,
            result,
            request_id: self.trace.id().as_str(),
        });
    }
}

impl Admitted {
    /// Records the result of an administrative change.
    pub fn finish(self, result: &str) {
        if let Some(detail) = &self.detail {
            self.origin.write(self.operation, detail.as_str(), result);
        }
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
    /// The token is unknown, revoked or expired.
    #[error("the token is invalid, expired or revoked")]
    InvalidToken,
    /// The address has sent many invalid tokens.
    #[error("too many invalid tokens came from this address; retry in a few seconds")]
    TooManyFailures,
    /// The replica cannot check tokens now.
    #[error("this replica cannot check the token now; retry, or use another replica")]
    Unavailable,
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

//! Checks tokens, and remembers the results for a moment, so that most requests need no lookup.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use axum::http::HeaderMap;
use axum::http::header::AUTHORIZATION;
use parking_lot::{Mutex, MutexGuard};
use zephyrfs_runtime::clock;
use zephyrfs_service::{Identity, Service, id_in_token, is_own_token};
use zephyrfs_tls::{Failures, Role};

use super::gate::Denied;
use super::provider::Provider;

/// Time for which a result is used. A revoked token is accepted for this long.
const MAX_AGE: Duration = Duration::from_secs(1);

/// Number of invalid tokens after which an address gets no answer for a moment.
const MAX_FAILURES: u32 = 20;

/// Maximum number of remembered results.
const MAX_RESULTS: usize = 10_000;

/// Digest of a token. The tokens themselves are not kept.
type Digest = [u8; 32];

/// Checks tokens.
pub(super) struct Tokens {
    /// Set when the replica can read its state.
    service: OnceLock<Arc<Service>>,
    /// Accepts tokens of others too.
    provider: Option<Provider>,
    results: Mutex<HashMap<Digest, Checked>>,
    failures: Failures,
}

/// Result of a check, and its time.
struct Checked {
    /// `None` if the result is outdated.
    at: Option<Instant>,
    result: TokenResult,
}

/// The holder of a token, or the reason why it is not accepted.
pub(super) type TokenResult = Result<Arc<Identity>, Denied>;

impl Checked {
    fn is_recent(&self) -> bool {
        self.at.is_some_and(|at| clock::since(at) < MAX_AGE)
    }
}

impl Tokens {
    pub(super) fn new(provider: Option<Provider>) -> Self {
        Self {
            service: OnceLock::new(),
            provider,
            results: Mutex::default(),
            failures: Failures::at_most(MAX_FAILURES),
        }
    }

    /// Enables the checks.
    pub(super) fn read_from(&self, service: Arc<Service>) {
        // Called once per process.
        let _is_first = self.service.set(service);
    }

    pub(super) fn service(&self) -> Option<&Arc<Service>> {
        self.service.get()
    }

    /// Makes a change take effect at once. Clients stay known, so that a guesser at their address does not lock them out.
    pub(super) fn forget(&self) {
        for checked in self.results().values_mut() {
            checked.at = None;
        }
    }

    /// Keeps the keys of the provider current. Never completes.
    pub(super) async fn refresh_keys(&self) {
        match &self.provider {
            Some(provider) => provider.refresh_keys().await,
            None => std::future::pending().await,
        }
    }

    /// Returns the result of a recent check of the token.
    pub(super) fn known(&self, token: &str) -> Option<TokenResult> {
        let results = self.results();
        let checked = results.get(&digest(token));
        let recent = checked.filter(|checked| checked.is_recent())?;
        Some(recent.result.clone())
    }

    /// Checks a token and remembers the result.
    pub(super) async fn check(&self, token: &str, address: Option<IpAddr>) -> TokenResult {
        let digest = digest(token);
        let was_valid = {
            let results = self.results();
            let last = results.get(&digest).map(|checked| &checked.result);
            matches!(last, Some(Ok(_)))
        };
        // Clients that share the address with a guesser keep their access.
        let address = address.filter(|_| !was_valid);
        let result = self.look_up(token, address).await;
        match &result {
            Err(Denied::InvalidToken(_)) | Ok(_) => self.remember(digest, result.clone()),
            Err(_) => {}
        }
        result
    }

    fn remember(&self, digest: Digest, result: TokenResult) {
        let mut results = self.results();
        if results.len() >= MAX_RESULTS {
            results.retain(|_, checked| checked.result.is_ok());
            if results.len() >= MAX_RESULTS / 2 {
                results.retain(|_, checked| checked.is_recent());
            }
            if results.len() >= MAX_RESULTS {
                results.clear();
            }
        }
        // The first registration of a storage node changes what its token may do, so that is always looked up.
        let is_final = !result
            .as_ref()
            .is_ok_and(|holder| holder.node.is_none() && holder.grants == [Role::Node.into()]);
        let at = is_final.then(clock::now);
        results.insert(digest, Checked { at, result });
    }

    async fn look_up(&self, token: &str, address: Option<IpAddr>) -> TokenResult {
        if address.is_some_and(|address| self.failures.are_too_many(address)) {
            return Err(Denied::TooManyFailures);
        }
        let holder = match (&self.provider, self.service.get()) {
            (Some(provider), _) if !is_own_token(token) => provider.holder_of(token).await,
            (_, Some(service)) => match service.access.holder_of(token).await {
                Ok(holder) => holder.ok_or_else(|| {
                    id_in_token(token).map_or_else(Denied::invalid_token, Denied::invalid_token_with)
                }),
                Err(error) => {
                    tracing::debug!(%error, "Cannot check a token");
                    Err(Denied::Unavailable)
                }
            },
            (_, None) => Err(Denied::Unavailable),
        };
        if let (Err(Denied::InvalidToken(_)), Some(address)) = (&holder, address) {
            self.failures.note(address);
        }
        holder.map(Arc::new)
    }

    fn results(&self) -> MutexGuard<'_, HashMap<Digest, Checked>> {
        self.results.lock()
    }
}

fn digest(token: &str) -> Digest {
    *blake3::hash(token.as_bytes()).as_bytes()
}

/// Returns the token of a request; an empty text if the header has another form.
pub(super) fn token_in(headers: &HeaderMap) -> Option<&str> {
    let header = headers.get(AUTHORIZATION)?;
    let text = header.to_str().unwrap_or_default();
    let (scheme, token) = text.split_once(' ').unwrap_or_default();
    Some(if scheme.eq_ignore_ascii_case("bearer") {
        token.trim()
    } else {
        ""
    })
}

//! Tokens of an OpenID Connect provider, such as the login service of a company.
//!
//! They are signed, so the coordinator only needs the public keys of the provider. It fetches them regularly, and when none of them
//! verifies a token. It keeps them while the provider is unreachable.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use jsonwebtoken::jwk::Jwk;
use jsonwebtoken::{Algorithm, get_current_timestamp};
use parking_lot::RwLock;
use reqwest::redirect::Policy;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::sync::Mutex;
use zephyrfs_core::units::Timestamp;
use zephyrfs_runtime::clock;
use zephyrfs_runtime::errors::root_cause;
use zephyrfs_service::{Credential, Identity};
use zephyrfs_tls::{ClientFiles, Grant, TlsError};

use super::gate::Denied;
use super::signatures;

/// Interval between requests for keys. A key that the provider withdraws is accepted for this long.
const REFRESH_INTERVAL: Duration = Duration::from_secs(15);

/// Seconds by which the clock of the provider may be ahead, and by which it may be behind.
const MAX_AHEAD: f64 = 60.0;
const MAX_BEHIND: f64 = 5.0;

/// Minimum time before a token causes another request for keys. Anyone can send tokens with unknown keys.
const FETCH_INTERVAL: Duration = Duration::from_secs(10);

/// Timeout of a request to the provider.
const FETCH_TIMEOUT: Duration = Duration::from_secs(5);

/// Maximum size of a response of the provider, in bytes.
const MAX_RESPONSE: usize = 1 << 20;

/// Path of the description of a provider, below its issuer URL.
const DISCOVERY: &str = "/.well-known/openid-configuration";

/// Claims that contain a readable name, the best one first.
const NAMES: [&str; 3] = ["preferred_username", "email", "sub"];

/// The provider whose tokens are accepted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProviderOptions {
    /// URL of the provider, exactly as in its tokens.
    pub issuer: String,
    /// Audience that tokens must be meant for.
    pub audience: String,
    /// Claim with the role, or a list of roles. Dots lead into nested claims.
    pub role_claim: String,
    /// Authorities that the provider has its certificate from; `None` for those of this system.
    pub ca_file: Option<PathBuf>,
}

/// Checks the tokens of a provider.
pub struct Provider {
    options: ProviderOptions,
    keys: RwLock<Vec<Jwk>>,
    /// Held during a request for keys, which must not delay tokens with a known one.
    last_fetch: Mutex<Fetch>,
}

/// The last request for keys.
#[derive(Default)]
struct Fetch {
    at: Option<Instant>,
    error: Option<String>,
}

/// The fields of a token's header that matter. Providers add others of any type.
#[derive(Deserialize)]
struct Header {
    alg: Algorithm,
    kid: Option<String>,
    /// Extensions that must be understood.
    crit: Option<Value>,
}

/// The provider cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum ProviderError {
    /// TLS cannot be set up.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// A request failed.
    #[error("cannot read the keys of {issuer}: {}", causes(source))]
    Http {
        /// The provider.
        issuer: String,
        /// The reason.
        source: reqwest::Error,
    },
    /// A response has no keys.
    #[error("cannot read the keys of {issuer}: {problem}")]
    Response {
        /// The provider.
        issuer: String,
        /// The reason.
        problem: String,
    },
}

#[derive(Deserialize)]
struct Discovery {
    issuer: String,
    jwks_uri: String,
}

#[derive(Deserialize)]
struct KeySet {
    /// Not decoded yet: the provider may also have keys of other kinds.
    keys: Vec<Value>,
}

impl Provider {
    /// Creates a check. The provider may be unreachable.
    ///
    /// # Errors
    /// [`ProviderError`].
    pub fn new(options: ProviderOptions) -> Result<Self, ProviderError> {
        http_client(&options)?;
        Ok(Self {
            options,
            keys: RwLock::default(),
            last_fetch: Mutex::default(),
        })
    }

    /// Returns the holder of a token.
    pub(super) async fn holder_of(&self, token: &str) -> Result<Identity, Denied> {
        let (signed, signature) = token.rsplit_once('.').ok_or_else(Denied::invalid_token)?;
        let (header, claims) = signed.split_once('.').ok_or_else(Denied::invalid_token)?;
        let header: Header = decode(header)?;
        // With these, a public key could be used as the secret of a forged signature.
        if matches!(header.alg, Algorithm::HS256 | Algorithm::HS384 | Algorithm::HS512)
            || header.crit.is_some()
        {
            return Err(Denied::invalid_token());
        }
        if !self.is_signed(&header, signed, signature) {
            let failure = self.update_keys(FETCH_INTERVAL).await;
            if !self.is_signed(&header, signed, signature) {
                return Err(failure.map_or_else(Denied::invalid_token, Denied::NoKeys));
            }
        }
        self.identity(&decode(claims)?).map_err(Denied::InvalidToken)
    }

    fn is_signed(&self, header: &Header, signed: &str, signature: &str) -> bool {
        let keys = self.keys.read();
        // Providers with a single key may omit its id.
        let is_named = |key: &&Jwk| {
            header
                .kid
                .as_ref()
                .map_or(keys.len() == 1, |id| key.common.key_id.as_ref() == Some(id))
        };
        keys.iter()
            .filter(is_named)
            .any(|key| signatures::is_valid(key, header.alg, signed, signature))
    }

    /// Fetches the keys regularly. Never completes.
    pub(super) async fn refresh_keys(&self) {
        loop {
            self.update_keys(FETCH_INTERVAL).await;
            tokio::time::sleep(REFRESH_INTERVAL).await;
        }
    }

    /// Fetches the keys unless that was tried within `max_age`. Returns the error of the last attempt.
    async fn update_keys(&self, max_age: Duration) -> Option<String> {
        let mut last = self.last_fetch.lock().await;
        if last.at.is_none_or(|at| clock::since(at) >= max_age) {
            last.at = Some(clock::now());
            let fetched = self.fetch().await.map(|keys| *self.keys.write() = keys);
            let error = fetched.err().map(|error| error.to_string());
            if let Some(error) = error.as_ref().filter(|_| error != last.error) {
                tracing::warn!(
                    error,
                    "Cannot refresh the OIDC provider's keys; still using the cached keys"
                );
            }
            *last = Fetch {
                at: Some(clock::now()),
                error,
            };
        }
        last.error.clone()
    }

    async fn fetch(&self) -> Result<Vec<Jwk>, ProviderError> {
        // The file with the authorities may have changed.
        let (issuer, http) = (&self.options.issuer, &http_client(&self.options)?);
        let discovery: Discovery = self
            .get(http, &format!("{}{DISCOVERY}", issuer.trim_end_matches('/')))
            .await?;
        if discovery.issuer != *issuer {
            return Err(self.unusable(format!("it calls itself {}", discovery.issuer)));
        }
        if issuer.starts_with("https://") && !discovery.jwks_uri.starts_with("https://") {
            return Err(self.unusable("its keys are not protected by TLS".to_owned()));
        }
        let set: KeySet = self.get(http, &discovery.jwks_uri).await?;
        let keys = set
            .keys
            .into_iter()
            .filter_map(|key| serde_json::from_value(key).ok());
        Ok(keys.collect())
    }

    async fn get<T: DeserializeOwned>(
        &self,
        client: &reqwest::Client,
        url: &str,
    ) -> Result<T, ProviderError> {
        let http = |source| failed(&self.options, source);
        let response = client.get(url).send().await.map_err(http)?;
        let mut response = response.error_for_status().map_err(http)?;
        let mut body = Vec::new();
        while let Some(part) = response.chunk().await.map_err(http)? {
            if body.len() + part.len() > MAX_RESPONSE {
                return Err(self.unusable(format!("{url} is too large")));
            }
            body.extend_from_slice(&part);
        }
        serde_json::from_slice(&body).map_err(|error| self.unusable(format!("{url}: {error}")))
    }

    fn unusable(&self, problem: String) -> ProviderError {
        ProviderError::Response {
            issuer: self.options.issuer.clone(),
            problem,
        }
    }

    /// Returns the holder of signed claims, or what is wrong with the token.
    #[expect(
        clippy::cast_precision_loss,
        clippy::cast_sign_loss,
        reason = "times in tokens may have fractions"
    )]
    fn identity(&self, claims: &Value) -> Result<Identity, String> {
        let ProviderOptions {
            issuer,
            audience,
            role_claim,
            ..
        } = &self.options;
        let text = |name: &str| claims[name].as_str().filter(|text| !text.is_empty());
        let now = get_current_timestamp() as f64;
        let end = claims["exp"].as_f64().ok_or("has no exp claim")? + MAX_BEHIND;
        if end <= now {
            return Err("has expired".to_owned());
        }
        if !claims["nbf"].is_null() && claims["nbf"].as_f64().is_none_or(|start| start > now + MAX_AHEAD) {
            return Err("is not valid yet; check the clocks".to_owned());
        }
        if text("iss") != Some(issuer) {
            return Err(format!(
                "has the issuer {}, but auth.oidc_issuer is {issuer}",
                claims["iss"]
            ));
        }
        if !texts(&claims["aud"]).any(|named| named == audience) {
            return Err(format!(
                "has the audience {}, but auth.oidc_audience is {audience}",
                claims["aud"]
            ));
        }
        let subject = text("sub")
            .filter(|text| !text.contains(char::is_control))
            .ok_or("has no usable sub claim")?;
        Ok(Identity {
            name: NAMES
                .iter()
                .find_map(|name| text(name))
                .unwrap_or(subject)
                .to_owned(),
            credential: Credential::Provider(subject.to_owned()),
            grants: find_claim(claims, role_claim)
                .into_iter()
                .flat_map(texts)
                .filter_map(Grant::parse)
                .collect(),
            node: Some(subject.into()),
            owns_since: Timestamp::default(),
            ownership: None,
            expires_at: Some(end as u64),
        })
    }
}

fn http_client(options: &ProviderOptions) -> Result<reqwest::Client, ProviderError> {
    let files = ClientFiles {
        ca: options.ca_file.clone(),
        identity: None,
    };
    let builder = reqwest::Client::builder().tls_backend_preconfigured(files.config("http/1.1")?);
    let http = builder.redirect(Policy::none()).timeout(FETCH_TIMEOUT).build();
    http.map_err(|source| failed(options, source))
}

fn decode<T: DeserializeOwned>(part: &str) -> Result<T, Denied> {
    let json = URL_SAFE_NO_PAD.decode(part).ok();
    json.and_then(|json| serde_json::from_slice(&json).ok())
        .ok_or_else(Denied::invalid_token)
}

/// Returns the innermost cause of a failed request, with advice if that is the certificate.
fn causes(error: &reqwest::Error) -> String {
    let cause = root_cause(error);
    let advice = if cause.contains("UnknownIssuer") {
        "; set auth.oidc_ca_file to its CA certificate"
    } else {
        ""
    };
    cause + advice
}

fn failed(options: &ProviderOptions, source: reqwest::Error) -> ProviderError {
    ProviderError::Http {
        issuer: options.issuer.clone(),
        source,
    }
}

/// Returns the claim at a path. Names may contain dots themselves, as in `kubernetes.io.namespace`.
fn find_claim<'c>(claims: &'c Value, path: &str) -> Option<&'c Value> {
    let nested = |(at, _)| find_claim(claims.get(&path[..at])?, &path[at + 1..]);
    claims
        .get(path)
        .or_else(|| path.match_indices('.').find_map(nested))
}

/// Returns the texts in a claim, which is a text or a list.
fn texts(claim: &Value) -> impl Iterator<Item = &str> {
    let list = claim
        .as_array()
        .map_or(std::slice::from_ref(claim), Vec::as_slice);
    list.iter().filter_map(Value::as_str)
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Mutex};

    use axum::extract::State;
    use axum::routing::get;
    use axum::{Json, Router};
    use jsonwebtoken::get_current_timestamp;
    use ring::hmac;
    use serde_json::{Value, json};
    use tokio::net::TcpListener;
    use zephyrfs_fixtures::jwt::{Key, token};
    use zephyrfs_tls::Role;

    use super::{Denied, FETCH_INTERVAL, Provider, ProviderOptions, find_claim};

    /// A provider on this host, with keys that can change.
    struct TestProvider {
        issuer: String,
        keys: Arc<Mutex<Vec<Value>>>,
    }

    impl TestProvider {
        async fn start(key: &Key) -> Self {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let issuer = format!("http://{}", listener.local_addr().unwrap());
            // A key of a kind that is not supported.
            let keys = Arc::new(Mutex::new(vec![json!({"kty": "new"}), key.public()]));
            let description = json!({"issuer": issuer, "jwks_uri": format!("{issuer}/keys")});
            let app = Router::new()
                .route(super::DISCOVERY, get(async || Json(description)))
                .route("/keys", get(serve_keys))
                .with_state(Arc::clone(&keys));
            tokio::spawn(async { axum::serve(listener, app).await });
            Self { issuer, keys }
        }

        fn check(&self) -> Provider {
            Provider::new(ProviderOptions {
                issuer: self.issuer.clone(),
                audience: "coordinator".to_owned(),
                role_claim: "roles".to_owned(),
                ca_file: None,
            })
            .unwrap()
        }

        fn claims(&self) -> Value {
            json!({"iss": self.issuer, "aud": "coordinator", "sub": "1", "email": "a@b.example",
                "exp": get_current_timestamp() + 600, "roles": ["other", "viewer", "operator"]})
        }
    }

    async fn serve_keys(State(keys): State<Arc<Mutex<Vec<Value>>>>) -> Json<Value> {
        Json(json!({"keys": *keys.lock().unwrap()}))
    }

    #[tokio::test]
    async fn only_valid_tokens_for_this_audience_are_accepted() {
        let key = Key::new("a");
        let provider = TestProvider::start(&key).await;
        let check = provider.check();
        let holder = check.holder_of(&key.sign(&provider.claims())).await.unwrap();
        assert_eq!(holder.name, "a@b.example");
        assert_eq!(holder.grants, [Role::Viewer.into(), Role::Operator.into()]);

        let now = get_current_timestamp();
        for (claim, value) in [
            ("aud", json!("another")),
            ("aud", Value::Null),
            ("iss", json!("https://other.example")),
            ("exp", json!(now - 10)),
            ("exp", Value::Null),
            ("nbf", json!(now + 600)),
            ("sub", Value::Null),
        ] {
            let mut claims = provider.claims();
            let fields = claims.as_object_mut().unwrap();
            match &value {
                Value::Null => drop(fields.remove(claim)),
                value => drop(fields.insert(claim.to_owned(), value.clone())),
            }
            let found = check.holder_of(&key.sign(&claims)).await;
            let Err(Denied::InvalidToken(reason)) = found else {
                panic!("{claim} {value}: {found:?}")
            };
            assert_eq!(reason.contains("auth.oidc_audience"), claim == "aud", "{reason}");
        }
        let mut claims = provider.claims();
        claims["roles"] = json!("unknown");
        let holder = check.holder_of(&key.sign(&claims)).await.unwrap();
        assert_eq!(holder.grants, [], "no permissions");
    }

    #[tokio::test]
    async fn forged_signatures_are_refused() {
        let key = Key::new("a");
        let provider = TestProvider::start(&key).await;
        let check = provider.check();
        let forged = Key::new("a").sign(&provider.claims());
        assert_eq!(check.holder_of(&forged).await, Err(Denied::invalid_token()));
        // The public key as the secret of a symmetric signature.
        let secret = hmac::Key::new(hmac::HMAC_SHA256, key.public().to_string().as_bytes());
        let header = json!({"alg": "HS256", "kid": "a"});
        let forged = token(&header, &provider.claims(), |signed| hmac::sign(&secret, signed));
        assert_eq!(check.holder_of(&forged).await, Err(Denied::invalid_token()));
        for text in ["", "a.b.c", "..", "zfs_1_2"] {
            assert_eq!(
                check.holder_of(text).await,
                Err(Denied::invalid_token()),
                "{text}"
            );
        }
    }

    #[tokio::test]
    async fn new_keys_of_the_provider_are_fetched_but_not_too_often() {
        let (old, new) = (Key::new("old"), Key::new("new"));
        let provider = TestProvider::start(&old).await;
        let check = provider.check();
        let withdrawn = old.sign(&provider.claims());
        check.holder_of(&withdrawn).await.unwrap();
        *provider.keys.lock().unwrap() = vec![new.public()];
        let token = new.sign(&provider.claims());
        assert_eq!(check.holder_of(&token).await, Err(Denied::invalid_token()));
        check.last_fetch.lock().await.at = std::time::Instant::now().checked_sub(FETCH_INTERVAL);
        check.holder_of(&token).await.unwrap();
        assert_eq!(check.holder_of(&withdrawn).await, Err(Denied::invalid_token()));
    }

    #[tokio::test]
    async fn withdrawn_key_is_noticed_without_a_token_that_has_another() {
        let key = Key::new("a");
        let provider = TestProvider::start(&key).await;
        let (check, token) = (provider.check(), key.sign(&provider.claims()));
        check.holder_of(&token).await.unwrap();
        provider.keys.lock().unwrap().clear();
        check.last_fetch.lock().await.at = None;
        let refused = async {
            while check.holder_of(&token).await.is_ok() {
                tokio::task::yield_now().await;
            }
        };
        tokio::select! {
            () = check.refresh_keys() => unreachable!(),
            refused = tokio::time::timeout(FETCH_INTERVAL, refused) => refused.unwrap(),
        }
    }

    #[tokio::test]
    async fn header_may_contain_lists() {
        let key = Key::new("a");
        let provider = TestProvider::start(&key).await;
        let header = json!({"alg": "ES256", "kid": "a", "gty": ["x"]});
        let token = key.sign_with_header(&header, &provider.claims());
        provider.check().holder_of(&token).await.unwrap();
    }

    #[test]
    fn role_claim_may_be_nested() {
        let claims = json!({"realm_access": {"roles": 1}, "kubernetes.io": {"serviceaccount": {"name": 2}}, "https://a.b/c": 3});
        let paths = [
            "realm_access.roles",
            "kubernetes.io.serviceaccount.name",
            "https://a.b/c",
            "realm_access.x",
        ];
        assert_eq!(
            paths.map(|path| find_claim(&claims, path).and_then(Value::as_u64)),
            [Some(1), Some(2), Some(3), None]
        );
    }
}

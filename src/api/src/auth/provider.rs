//! Tokens of an OpenID Connect provider, such as the login service of a company.
//!
//! They are signed, so the coordinator only needs the public keys of the provider. It fetches them when a token has an unknown
//! key, and keeps them while the provider is unreachable.

use std::time::{Duration, Instant};

use jsonwebtoken::jwk::Jwk;
use jsonwebtoken::{Algorithm, DecodingKey, Validation, decode, decode_header};
use reqwest::redirect::Policy;
use serde::Deserialize;
use serde_json::{Map, Value};
use tokio::sync::Mutex;
use zephyrfs_runtime::clock;
use zephyrfs_service::TokenHolder;
use zephyrfs_tls::Role;
use zephyrfs_tls::{ClientFiles, TlsError};

/// Minimum time between two requests for keys. Anyone can send tokens with unknown keys.
const FETCH_INTERVAL: Duration = Duration::from_secs(10);

/// Timeout of a request to the provider.
const FETCH_TIMEOUT: Duration = Duration::from_secs(5);

/// Maximum size of a response of the provider, in bytes.
const MAX_RESPONSE: usize = 1 << 20;

/// Path of the description of a provider, below its issuer URL.
const DISCOVERY: &str = "/.well-known/openid-configuration";

/// Claims that contain a readable name, the best one first.
const NAMES: [&str; 3] = ["preferred_username", "email", "sub"];

/// Roles from the highest to the lowest.
const ROLES: [Role; 4] = [Role::Operator, Role::Client, Role::Node, Role::Viewer];

/// The provider whose tokens are accepted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProviderOptions {
    /// URL of the provider, exactly as in its tokens.
    pub issuer: String,
    /// Audience that tokens must be meant for.
    pub audience: String,
    /// Claim with the role, or a list of roles.
    pub role_claim: String,
}

/// Checks the tokens of a provider.
pub struct Provider {
    options: ProviderOptions,
    http: reqwest::Client,
    keys: Mutex<Keys>,
}

/// Public keys of the provider.
#[derive(Default)]
struct Keys {
    keys: Vec<Jwk>,
    fetched_at: Option<Instant>,
}

/// The provider cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum ProviderError {
    /// TLS cannot be set up.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// A request failed.
    #[error("cannot read the keys of {issuer}: {source}")]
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
        let http = reqwest::Client::builder()
            .tls_backend_preconfigured(ClientFiles::default().config("http/1.1")?)
            .redirect(Policy::none())
            .timeout(FETCH_TIMEOUT)
            .build();
        Ok(Self {
            http: http.map_err(|source| failed(&options, source))?,
            options,
            keys: Mutex::default(),
        })
    }

    /// Returns the holder of a token; `None` if it is invalid.
    ///
    /// # Errors
    /// [`ProviderError`] if the keys cannot be read.
    pub(super) async fn holder_of(&self, token: &str) -> Result<Option<TokenHolder>, ProviderError> {
        let Ok(header) = decode_header(token) else {
            return Ok(None);
        };
        // With these, a public key could be used as the secret of a forged signature.
        if matches!(header.alg, Algorithm::HS256 | Algorithm::HS384 | Algorithm::HS512) {
            return Ok(None);
        }
        let key = self.key(header.kid.as_deref()).await?;
        Ok(key.and_then(|key| self.verify(token, header.alg, &key)))
    }

    /// Returns the key with an id, and fetches the keys if it is unknown.
    async fn key(&self, id: Option<&str>) -> Result<Option<Jwk>, ProviderError> {
        let mut known = self.keys.lock().await;
        let may_fetch = known
            .fetched_at
            .is_none_or(|at| clock::since(at) >= FETCH_INTERVAL);
        if known.find(id).is_none() && may_fetch {
            known.fetched_at = Some(clock::now());
            match self.fetch().await {
                Ok(keys) => known.keys = keys,
                Err(error) => {
                    tracing::warn!(%error, "Tokens with a new key of the provider are refused");
                    return Err(error);
                }
            }
        }
        Ok(known.find(id).cloned())
    }

    async fn fetch(&self) -> Result<Vec<Jwk>, ProviderError> {
        let issuer = &self.options.issuer;
        let discovery: Discovery = self
            .get(&format!("{}{DISCOVERY}", issuer.trim_end_matches('/')))
            .await?;
        if discovery.issuer != *issuer {
            return Err(self.unusable(format!("it calls itself {}", discovery.issuer)));
        }
        if issuer.starts_with("https://") && !discovery.jwks_uri.starts_with("https://") {
            return Err(self.unusable("its keys are not protected by TLS".to_owned()));
        }
        let set: KeySet = self.get(&discovery.jwks_uri).await?;
        let keys = set
            .keys
            .into_iter()
            .filter_map(|key| serde_json::from_value(key).ok());
        Ok(keys.collect())
    }

    async fn get<T: for<'de> Deserialize<'de>>(&self, url: &str) -> Result<T, ProviderError> {
        let http = |source| failed(&self.options, source);
        let response = self.http.get(url).send().await.map_err(http)?;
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

    fn verify(&self, token: &str, algorithm: Algorithm, key: &Jwk) -> Option<TokenHolder> {
        let ProviderOptions {
            issuer,
            audience,
            role_claim,
        } = &self.options;
        let mut validation = Validation::new(algorithm);
        validation.set_issuer(&[issuer]);
        validation.set_audience(&[audience]);
        validation.set_required_spec_claims(&["exp", "iss", "aud", "sub"]);
        validation.validate_nbf = true;
        let key = DecodingKey::from_jwk(key).ok()?;
        let claims = decode::<Map<String, Value>>(token, &key, &validation)
            .ok()?
            .claims;
        let text = |name: &str| {
            claims
                .get(name)
                .and_then(Value::as_str)
                .filter(|text| !text.is_empty())
        };
        Some(TokenHolder {
            id: String::new(),
            name: NAMES.iter().find_map(|name| text(name))?.to_owned(),
            role: claims
                .get(role_claim)
                .and_then(highest_role)
                .map_or("", Role::as_str)
                .to_owned(),
            node: text("sub").map(Into::into),
        })
    }
}

impl Keys {
    /// Returns the key with an id. Providers with a single key may omit it.
    fn find(&self, id: Option<&str>) -> Option<&Jwk> {
        match (id, &*self.keys) {
            (None, [only]) => Some(only),
            (None, _) => None,
            (Some(_), keys) => keys.iter().find(|key| key.common.key_id.as_deref() == id),
        }
    }
}

fn failed(options: &ProviderOptions, source: reqwest::Error) -> ProviderError {
    ProviderError::Http {
        issuer: options.issuer.clone(),
        source,
    }
}

/// Returns the highest role in a claim, which is a name or a list of names.
fn highest_role(claim: &Value) -> Option<Role> {
    let names: Vec<&str> = match claim {
        Value::Array(names) => names.iter().filter_map(Value::as_str).collect(),
        name => name.as_str().into_iter().collect(),
    };
    ROLES.into_iter().find(|role| names.contains(&role.as_str()))
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Mutex};

    use axum::extract::State;
    use axum::routing::get;
    use axum::{Json, Router};
    use jsonwebtoken::jwk::Jwk;
    use jsonwebtoken::{Algorithm, EncodingKey, Header, encode, get_current_timestamp};
    use rcgen::{KeyPair, PKCS_ECDSA_P256_SHA256};
    use serde_json::{Value, json};
    use tokio::net::TcpListener;

    use super::{FETCH_INTERVAL, Provider, ProviderOptions};

    /// A provider on this host, with keys that can change.
    struct TestProvider {
        issuer: String,
        keys: Arc<Mutex<Vec<Value>>>,
    }

    struct Key(EncodingKey, &'static str);

    impl Key {
        fn new(id: &'static str) -> Self {
            let pair = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).unwrap();
            Self(EncodingKey::from_ec_der(&pair.serialize_der()), id)
        }

        fn public(&self) -> Value {
            let mut key = Jwk::from_encoding_key(&self.0, Algorithm::ES256).unwrap();
            key.common.key_id = Some(self.1.to_owned());
            serde_json::to_value(key).unwrap()
        }

        fn sign(&self, claims: &Value) -> String {
            let header = Header {
                kid: Some(self.1.to_owned()),
                ..Header::new(Algorithm::ES256)
            };
            encode(&header, claims, &self.0).unwrap()
        }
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
        let holder = check
            .holder_of(&key.sign(&provider.claims()))
            .await
            .unwrap()
            .unwrap();
        assert_eq!((&*holder.name, &*holder.role), ("a@b.example", "operator"));

        let now = get_current_timestamp();
        for (claim, value) in [
            ("aud", json!("another")),
            ("aud", Value::Null),
            ("iss", json!("https://other.example")),
            ("exp", json!(now - 600)),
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
            let found = check.holder_of(&key.sign(&claims)).await.unwrap();
            assert_eq!(found, None, "{claim} {value}");
        }
        let mut claims = provider.claims();
        claims["roles"] = json!("unknown");
        let holder = check.holder_of(&key.sign(&claims)).await.unwrap().unwrap();
        assert_eq!(holder.role, "", "no permissions");
    }

    #[tokio::test]
    async fn forged_signatures_are_refused() {
        let key = Key::new("a");
        let provider = TestProvider::start(&key).await;
        let check = provider.check();
        let forged = Key::new("a").sign(&provider.claims());
        assert_eq!(check.holder_of(&forged).await.unwrap(), None);
        // The public key as the secret of a symmetric signature.
        let secret = EncodingKey::from_secret(key.public().to_string().as_bytes());
        let header = Header {
            kid: Some("a".to_owned()),
            ..Header::new(Algorithm::HS256)
        };
        let forged = encode(&header, &provider.claims(), &secret).unwrap();
        assert_eq!(check.holder_of(&forged).await.unwrap(), None);
        for text in ["", "a.b.c", "..", "zfs_1_2"] {
            assert_eq!(check.holder_of(text).await.unwrap(), None, "{text}");
        }
    }

    #[tokio::test]
    async fn new_keys_of_the_provider_are_fetched_but_not_too_often() {
        let (old, new) = (Key::new("old"), Key::new("new"));
        let provider = TestProvider::start(&old).await;
        let check = provider.check();
        assert!(
            check
                .holder_of(&old.sign(&provider.claims()))
                .await
                .unwrap()
                .is_some()
        );
        provider.keys.lock().unwrap().push(new.public());
        let token = new.sign(&provider.claims());
        assert_eq!(check.holder_of(&token).await.unwrap(), None);
        let long_ago = std::time::Instant::now().checked_sub(FETCH_INTERVAL);
        check.keys.lock().await.fetched_at = long_ago;
        assert!(check.holder_of(&token).await.unwrap().is_some());
    }
}

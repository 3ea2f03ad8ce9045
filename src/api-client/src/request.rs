//! Requests to the REST API, and the rules for retrying them.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use rand::RngExt as _;
use reqwest::Method;
use reqwest::header::{HeaderMap, HeaderName, HeaderValue};
use serde::Serialize;
use serde_json::Value;
use zephyrfs_runtime::Random;

use crate::stale::Staleness;

/// The default limit of the coordinator (`limits.max_id_length`).
const MAX_KEY_BYTES: usize = 256;

/// Request to the REST API.
#[derive(Debug, Clone)]
pub struct Request<'r> {
    pub(crate) method: Method,
    /// Segments of the path below `/api/v1`.
    pub(crate) path: Vec<&'r str>,
    pub(crate) query: Vec<(&'static str, String)>,
    pub(crate) headers: HeaderMap,
    /// JSON.
    pub(crate) body: Option<Vec<u8>>,
    pub(crate) retry_safety: RetrySafety,
    pub(crate) retry_time: Duration,
    /// The response is only decoded to its type, by `read_list`. For long lists, a JSON tree in between costs most of the time.
    pub(crate) is_list: bool,
    /// Recognizes a successful response that is used only if no other endpoint has a better one. Only for reads.
    pub(crate) staleness: fn(&Value) -> Option<Staleness>,
}

/// Effect of sending a request again after the first attempt got no response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RetrySafety {
    /// Safe: the request only reads.
    ReadOnly,
    /// Safe: the coordinator stores the response with the key and returns it again.
    Keyed(IdempotencyKey),
    /// Safe without a key: applying the request twice has the same effect as once.
    Idempotent,
    /// The request may be applied twice.
    Unsafe,
}

impl<'r> Request<'r> {
    /// Creates a GET request.
    pub fn get(path: impl Into<Vec<&'r str>>) -> Self {
        Self {
            method: Method::GET,
            path: path.into(),
            query: Vec::new(),
            headers: HeaderMap::new(),
            body: None,
            retry_safety: RetrySafety::ReadOnly,
            retry_time: Duration::MAX,
            is_list: false,
            staleness: |_| None,
        }
    }

    /// Creates a DELETE request.
    pub fn delete(path: impl Into<Vec<&'r str>>, retry_safety: RetrySafety) -> Self {
        Self {
            method: Method::DELETE,
            retry_safety,
            ..Self::get(path)
        }
    }

    /// Creates a POST request with `body` as JSON.
    ///
    /// # Errors
    /// If the body cannot be encoded as JSON, such as a map whose keys are not strings.
    pub fn post(
        path: impl Into<Vec<&'r str>>,
        body: &impl Serialize,
        retry_safety: RetrySafety,
    ) -> Result<Self, serde_json::Error> {
        Ok(Self {
            method: Method::POST,
            body: Some(serde_json::to_vec(body)?),
            retry_safety,
            ..Self::get(path)
        })
    }

    /// Creates a PUT request with `body` as JSON.
    ///
    /// # Errors
    /// As [`Self::post`].
    pub fn put(
        path: impl Into<Vec<&'r str>>,
        body: &impl Serialize,
        retry_safety: RetrySafety,
    ) -> Result<Self, serde_json::Error> {
        Ok(Self {
            method: Method::PUT,
            ..Self::post(path, body, retry_safety)?
        })
    }

    /// Limits the time in which failures are retried, for a request with a long timeout. It waits longer for a busy server.
    #[must_use]
    pub const fn retry_for(mut self, time: Duration) -> Self {
        self.retry_time = time;
        self
    }

    /// Adds a header, such as `If-Match`.
    #[must_use]
    pub fn header(mut self, name: HeaderName, value: HeaderValue) -> Self {
        self.headers.insert(name, value);
        self
    }

    /// Adds a query parameter.
    pub fn query(mut self, name: &'static str, value: impl Into<String>) -> Self {
        self.query.push((name, value.into()));
        self
    }

    /// Adds a query parameter if it has a value.
    pub(crate) fn optional_query(self, name: &'static str, value: Option<impl Into<String>>) -> Self {
        match value {
            Some(value) => self.query(name, value),
            None => self,
        }
    }

    /// Adds a boolean query parameter if it is true. The coordinator's default is false.
    pub(crate) fn flag(self, name: &'static str, is_set: bool) -> Self {
        if is_set { self.query(name, "true") } else { self }
    }
}

/// Key that makes a retried write take effect only once. Consists of visible ASCII characters.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IdempotencyKey(String);

/// Error for text that is not a valid key.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("a key must consist of 1 to {MAX_KEY_BYTES} visible ASCII characters without spaces")]
pub struct InvalidKey;

impl IdempotencyKey {
    /// Creates a new unique key.
    pub fn random() -> Self {
        Self::draw(&Random::default())
    }

    #[doc(hidden)]
    pub fn draw(random: &Random) -> Self {
        Self(format!("{:032x}", random.draw(|rng| rng.random::<u128>())))
    }

    pub(crate) fn as_str(&self) -> &str {
        &self.0
    }
}

impl FromStr for IdempotencyKey {
    type Err = InvalidKey;

    fn from_str(text: &str) -> Result<Self, InvalidKey> {
        let is_valid_length = (1..=MAX_KEY_BYTES).contains(&text.len());
        if is_valid_length && text.bytes().all(|byte| byte.is_ascii_graphic()) {
            Ok(Self(text.to_owned()))
        } else {
            Err(InvalidKey)
        }
    }
}

impl fmt::Display for IdempotencyKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::{IdempotencyKey, InvalidKey};

    #[test]
    fn keys_that_do_not_fit_a_header_are_rejected() {
        assert_eq!(
            "a-1".parse::<IdempotencyKey>().map(|key| key.to_string()),
            Ok("a-1".to_owned())
        );
        for text in ["", "a b", "ü", "a\n", &"x".repeat(257)] {
            assert_eq!(text.parse::<IdempotencyKey>(), Err(InvalidKey), "{text:?}");
        }
    }

    #[test]
    fn random_keys_differ() {
        assert_ne!(IdempotencyKey::random(), IdempotencyKey::random());
    }
}

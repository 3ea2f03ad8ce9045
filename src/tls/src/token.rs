//! Tokens, with which clients without a certificate identify themselves.

use std::fmt;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use hyper::header::HeaderValue;
use parking_lot::Mutex;

use crate::error::TlsError;
use crate::files;

/// Time after which the file of a token is read again.
const MAX_AGE: Duration = Duration::from_secs(1);

/// Start of the tokens that coordinators create: `zfs_ID_SECRET`. It distinguishes them from other secrets, for programs that
/// search for leaked ones.
pub const PREFIX: &str = "zfs_";

/// The end of the name of a token from `coordinator token sign-in`. The status page has this text too.
pub const SIGN_IN_SUFFIX: &str = " in a browser";

/// A secret that identifies a client. It is never shown.
#[derive(Clone)]
pub struct Token(Arc<Source>);

enum Source {
    Fixed(HeaderValue),
    /// A file, its last usable content, and the time at which it was read.
    File(PathBuf, Mutex<(HeaderValue, Instant)>),
}

/// Error for text that is no token. It does not contain the text.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("a token must consist of visible ASCII characters without spaces")]
pub struct InvalidToken;

impl Token {
    /// Uses the token that is in a file, also after the file has changed.
    ///
    /// # Errors
    /// If there is no token in the file now.
    pub fn in_file(path: &Path) -> Result<Self, TlsError> {
        let last = Mutex::new((read(path)?, Instant::now()));
        Ok(Self(Arc::new(Source::File(path.to_owned(), last))))
    }

    /// Returns the value of the header `authorization`.
    pub fn header(&self) -> HeaderValue {
        let (path, mut last) = match &*self.0 {
            Source::Fixed(header) => return header.clone(),
            Source::File(path, last) => (path, last.lock()),
        };
        if last.1.elapsed() >= MAX_AGE {
            last.1 = Instant::now();
            match read(path) {
                Ok(header) => last.0 = header,
                // The file is empty for a moment while it is written.
                Err(error) => tracing::debug!(%error, "The previous token stays in use"),
            }
        }
        last.0.clone()
    }

    /// Returns proof that the owner of a certificate has this token. It is useless without the certificate's key, and ends with the token.
    /// `None` if no coordinator created the token.
    pub fn relay_pass(&self, certificate: &[u8]) -> Option<String> {
        let header = self.header();
        let text = header.to_str().ok()?.strip_prefix("Bearer ")?;
        let (_, secret) = text.strip_prefix(PREFIX)?.split_once('_')?;
        Some(crate::joined::relay_pass(&secret_digest(secret), certificate).to_string())
    }
}

/// Returns the digest of the secret part of a token, which coordinators store.
pub fn secret_digest(secret: &str) -> [u8; 32] {
    *blake3::hash(secret.as_bytes()).as_bytes()
}

fn read(path: &Path) -> Result<HeaderValue, TlsError> {
    let token = String::from_utf8_lossy(&files::read(path)?).parse::<Token>();
    token
        .map(|token| token.header())
        .map_err(|reason| TlsError::Token {
            origin: path.display().to_string(),
            reason,
        })
}

/// Returns the id in a whole token. Any other text is returned as it is.
pub fn token_id(text: &str) -> &str {
    let parts = text
        .trim()
        .strip_prefix(PREFIX)
        .and_then(|rest| rest.split_once('_'));
    parts.map_or(text, |(id, _)| id)
}

impl PartialEq for Token {
    fn eq(&self, other: &Self) -> bool {
        self.header() == other.header()
    }
}

impl Eq for Token {}

impl FromStr for Token {
    type Err = InvalidToken;

    /// Spaces and line ends around the token are ignored: they are usual in files.
    fn from_str(text: &str) -> Result<Self, InvalidToken> {
        // `$(cat FILE)` keeps a byte-order mark.
        let text = text.trim_start_matches('\u{feff}').trim();
        // `token create` prints JSON when its output goes to a file.
        let created: serde_json::Value = serde_json::from_str(text).unwrap_or_default();
        let text = created["token"].as_str().unwrap_or(text);
        if text.is_empty() || !text.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err(InvalidToken);
        }
        let mut value = HeaderValue::try_from(format!("Bearer {text}")).map_err(|_| InvalidToken)?;
        value.set_sensitive(true);
        Ok(Self(Arc::new(Source::Fixed(value))))
    }
}

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Token(***)")
    }
}

#[cfg(test)]
mod tests {
    use super::{InvalidToken, Token};

    #[test]
    fn token_is_read_from_files_and_never_shown() {
        for text in ["zt_1", "zt_1\r\n", "\u{feff}zt_1\n"] {
            let token: Token = text.parse().unwrap();
            assert_eq!(token.header().to_str().unwrap(), "Bearer zt_1");
            assert!(!format!("{token:?} {:?}", token.header()).contains("zt_1"));
        }
        for text in ["", "a b", "\u{e9}"] {
            assert_eq!(text.parse::<Token>(), Err(InvalidToken));
        }
    }

    #[test]
    fn output_of_token_create_is_a_token() {
        assert_eq!(
            "{\r\n  \"id\": \"1\", \"token\": \"zfs_1_2\"\n}\n"
                .parse::<Token>()
                .unwrap()
                .header(),
            "Bearer zfs_1_2"
        );
    }
}

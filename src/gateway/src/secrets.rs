//! Links and S3 keys. Both contain their owner's token, encrypted with the key of the gateways, so nothing is stored.

#[cfg(test)]
mod tests;

use data_encoding::{BASE32_NOPAD, BASE64URL_NOPAD};
use zephyrfs_client::{CipherError, EncryptionKey, Token};

use crate::failure::{Code, Result};

/// Longest life of a link in seconds, as in S3.
pub(crate) const MAX_LINK_SECONDS: i64 = 7 * 86_400;

/// The first byte keeps one kind of secret from passing as the other.
const ACCESS_KEY: &[u8] = b"a";
const LINK: &[u8] = b"l";

pub(crate) struct Secrets(EncryptionKey);

/// What a link permits.
pub(crate) struct Grant<'g> {
    pub(crate) method: &'g str,
    pub(crate) id: &'g str,
    pub(crate) version: &'g str,
}

impl Grant<'_> {
    fn label(&self) -> Vec<u8> {
        let mut hasher = blake3::Hasher::new();
        for text in [self.method, self.id, self.version] {
            hasher
                .update(&(text.len() as u64).to_be_bytes())
                .update(text.as_bytes());
        }
        [LINK, hasher.finalize().as_bytes()].concat()
    }
}

fn bytes_of(token: &Token) -> Vec<u8> {
    token
        .header()
        .as_bytes()
        .strip_prefix(b"Bearer ")
        .unwrap_or_default()
        .to_vec()
}

fn token_of(bytes: &[u8]) -> Option<Token> {
    str::from_utf8(bytes).ok()?.parse().ok()
}

impl Secrets {
    pub(crate) const fn new(key: EncryptionKey) -> Self {
        Self(key)
    }

    fn open(&self, mut bytes: Vec<u8>, label: &[u8]) -> Option<Vec<u8>> {
        self.0.decrypt(&mut bytes).ok()?;
        Some(bytes.strip_prefix(label)?.to_vec())
    }

    /// Returns the id and the secret of a token's access key.
    pub(crate) fn access_key(&self, token: &Token) -> Result<(String, String), CipherError> {
        let id = BASE32_NOPAD.encode(&self.0.encrypt(&[ACCESS_KEY, &bytes_of(token)].concat())?);
        let secret = self.secret_of(&id);
        Ok((id, secret))
    }

    fn secret_of(&self, id: &str) -> String {
        let mut mac = self.0.seal([(blake3::hash(id.as_bytes()).into(), 0)]);
        mac.split_off(mac.len() - 40)
    }

    /// Returns the token and the secret of an access key.
    pub(crate) fn open_access_key(&self, id: &str) -> Option<(Token, String)> {
        Some((
            token_of(&self.open(BASE32_NOPAD.decode(id.as_bytes()).ok()?, ACCESS_KEY)?)?,
            self.secret_of(id),
        ))
    }

    pub(crate) fn link(
        &self,
        grant: &Grant<'_>,
        token: Option<&Token>,
        expires_at: i64,
    ) -> Result<String, CipherError> {
        let text = [
            grant.label(),
            expires_at.to_be_bytes().to_vec(),
            token.map(bytes_of).unwrap_or_default(),
        ]
        .concat();
        Ok(BASE64URL_NOPAD.encode(&self.0.encrypt(&text)?))
    }

    /// Returns the token of the link's author, if that had one.
    pub(crate) fn open_link(&self, link: &str, grant: &Grant<'_>, now: i64) -> Result<Option<Token>> {
        let text = BASE64URL_NOPAD
            .decode(link.as_bytes())
            .ok()
            .and_then(|bytes| self.open(bytes, &grant.label()))
            .unwrap_or_default();
        match text.split_first_chunk() {
            Some((end, token)) if now < i64::from_be_bytes(*end) => Ok(token_of(token)),
            Some(_) => Code::AccessDenied.fail("the link has expired; ask for a new one"),
            None => Code::AccessDenied
                .fail("the link is incomplete, or was made for another file, method or gateway key"),
        }
    }
}

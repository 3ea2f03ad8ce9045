//! Links and S3 access keys. Both contain a token, encrypted with the gateway key: one of their own if they belong to a user, and
//! otherwise that of their author.
//!
//! | secret | encrypted bytes | encoding |
//! | --- | --- | --- |
//! | id of an access key | `a`, token | Base32 |
//! | unlisted link | `l`, hash of the [`Grant`], expiry (Unix time, 8 bytes), token if there is one | Base64 for URLs |
//! | listed link | `s`, expiry, id of its record, space, token if there is one | Base64 for URLs |
//! | upload through a link | `u`, id of the link's record, space, name of the upload | Base64 for URLs |
//!
//! The encryption is authenticated, so only a holder of the gateway key can make or change them.

#[cfg(test)]
mod tests;

use data_encoding::{BASE32_NOPAD, BASE64URL_NOPAD, Encoding};
use zephyrfs_client::{CipherError, EncryptionKey, Token};
use zephyrfs_proto::rest::{LinkRecord, LinkToken};
use zephyrfs_tls::{TOKEN_PREFIX, secret_digest};

use crate::failure::{Code, Failure, Result};

/// Longest life of a link in seconds, as in S3.
pub(crate) const MAX_LINK_SECONDS: i64 = 7 * 86_400;

/// The first byte keeps one kind of secret from passing as the other.
const ACCESS_KEY: &[u8] = b"a";
const LINK: &[u8] = b"l";
const LISTED_LINK: &[u8] = b"s";
const UPLOAD: &[u8] = b"u";

/// The length of a secret in AWS.
const SECRET_LENGTH: usize = 40;

/// Makes and opens links and access keys.
pub(crate) struct Secrets {
    gateway_key: EncryptionKey,
}

/// The content of an access key's id.
pub(crate) struct OpenedAccessKey {
    pub(crate) token: Token,
    pub(crate) secret: String,
}

/// The content of a link that the coordinator has a record of.
pub(crate) struct ListedLink {
    pub(crate) id: String,
    pub(crate) token: Option<Token>,
}

/// The one request that an unlisted link permits.
pub(crate) struct Grant<'g> {
    pub(crate) method: &'g str,
    pub(crate) id: &'g str,
    pub(crate) version: &'g str,
}

impl Grant<'_> {
    /// Returns the bytes that a link for this grant starts with.
    fn link_prefix(&self) -> Vec<u8> {
        let mut hasher = blake3::Hasher::new();
        for field in [self.method, self.id, self.version] {
            // With the length, no text can move from one field to the next.
            let length = field.len() as u64;
            hasher.update(&length.to_be_bytes());
            hasher.update(field.as_bytes());
        }
        [LINK, hasher.finalize().as_bytes()].concat()
    }
}

pub(crate) fn invalid_link() -> Failure {
    Code::AccessDenied.tell(
        "This link is incomplete, or was made for another file or site. Check that you have copied all of it.",
    )
}

/// Checks the expiry at the start of these bytes, and returns the rest.
fn after_expiry(bytes: &[u8], now: i64) -> Result<&[u8]> {
    let (expires_at, rest) = bytes.split_first_chunk().ok_or_else(invalid_link)?;
    if now >= i64::from_be_bytes(*expires_at) {
        return Err(Code::AccessDenied.tell("This link has expired. Ask for a new one."));
    }
    Ok(rest)
}

fn bytes_of(token: &Token) -> Vec<u8> {
    let header = token.header();
    let bytes = header.as_bytes().strip_prefix(b"Bearer ");
    bytes.unwrap_or_default().to_vec()
}

/// Reverses [`bytes_of`]. Returns `None` for no bytes.
fn token_of(bytes: &[u8]) -> Option<Token> {
    str::from_utf8(bytes).ok()?.parse().ok()
}

impl Secrets {
    pub(crate) const fn new(gateway_key: EncryptionKey) -> Self {
        Self { gateway_key }
    }

    /// Returns the id and the secret of a token's access key.
    pub(crate) fn access_key(&self, token: &Token) -> Result<(String, String), CipherError> {
        let plain = [ACCESS_KEY, &bytes_of(token)].concat();
        let id = self.encrypt(&plain, &BASE32_NOPAD)?;
        let secret = self.secret_of(&id);
        Ok((id, secret))
    }

    /// Returns `None` if the id was not made with this gateway key.
    pub(crate) fn open_access_key(&self, id: &str) -> Option<OpenedAccessKey> {
        let plain = self.decrypt(id, &BASE32_NOPAD)?;
        let token = token_of(plain.strip_prefix(ACCESS_KEY)?)?;
        let secret = self.secret_of(id);
        Some(OpenedAccessKey { token, secret })
    }

    /// The secret is a MAC of the id. A key's only MAC is the seal of a list of chunks, so the id poses as one chunk.
    fn secret_of(&self, id: &str) -> String {
        let id_hash = blake3::hash(id.as_bytes());
        let seal = self.gateway_key.seal([(id_hash.into(), 0)]);
        // A seal starts with the key's public id, and ends with the MAC.
        seal[seal.len() - SECRET_LENGTH..].to_owned()
    }

    /// Returns the mark of an unlisted link that is valid only in requests from these addresses.
    pub(crate) fn own_use_mark(&self, link: &str, addresses: &str) -> String {
        // No id of an access key has a space.
        self.secret_of(&format!("{link} {addresses}"))
    }

    /// Returns the secret part of a link's own token. It is derived, so that every list of links can show their addresses.
    fn token_secret_of(&self, link_id: &str) -> String {
        // Neither the id of an access key nor a link starts with a space.
        let mac = self.secret_of(&format!(" token {link_id}"));
        blake3::hash(mac.as_bytes()).to_hex()[..32].to_owned()
    }

    /// Chooses the id of a new link, and with it the link's own token.
    pub(crate) fn new_link_token(&self) -> LinkToken {
        let link_id = format!("{:016x}", rand::random::<u64>());
        let digest = secret_digest(&self.token_secret_of(&link_id));
        LinkToken {
            link_id,
            digest: blake3::Hash::from_bytes(digest).to_string(),
        }
    }

    /// Returns the link's own token, if it has one.
    pub(crate) fn token_of_link(&self, link: &LinkRecord) -> Option<Token> {
        if link.token_id.is_empty() {
            return None;
        }
        let secret = self.token_secret_of(&link.id);
        format!("{TOKEN_PREFIX}{}_{secret}", link.token_id).parse().ok()
    }

    pub(crate) fn has_own_token(&self, link: &ListedLink) -> bool {
        let token = link.token.as_ref().map(bytes_of).unwrap_or_default();
        token.ends_with(self.token_secret_of(&link.id).as_bytes())
    }

    /// Returns the secret part of a link.
    pub(crate) fn link(
        &self,
        grant: &Grant<'_>,
        token: Option<&Token>,
        expires_at: i64,
    ) -> Result<String, CipherError> {
        let mut plain = grant.link_prefix();
        plain.extend(expires_at.to_be_bytes());
        if let Some(token) = token {
            plain.extend(bytes_of(token));
        }
        self.encrypt(&plain, &BASE64URL_NOPAD)
    }

    /// Checks that a link permits a request. Returns the token of the link's author, if the author had one.
    pub(crate) fn open_link(&self, link: &str, grant: &Grant<'_>, now: i64) -> Result<Option<Token>> {
        let plain = self.decrypt(link, &BASE64URL_NOPAD).ok_or_else(invalid_link)?;
        let after_prefix = plain
            .strip_prefix(grant.link_prefix().as_slice())
            .ok_or_else(invalid_link)?;
        after_expiry(after_prefix, now).map(token_of)
    }

    /// Returns the secret part of a link that has a record with this id.
    pub(crate) fn listed_link(
        &self,
        id: &str,
        token: Option<&Token>,
        expires_at: i64,
    ) -> Result<String, CipherError> {
        let token = token.map(bytes_of).unwrap_or_default();
        let plain = [
            LISTED_LINK,
            &expires_at.to_be_bytes(),
            id.as_bytes(),
            b" ",
            &token,
        ]
        .concat();
        self.encrypt(&plain, &BASE64URL_NOPAD)
    }

    /// Returns `None` for any text that [`Self::listed_link`] has not made.
    pub(crate) fn open_listed_link(&self, link: &str, now: i64) -> Result<Option<ListedLink>> {
        let plain = self.decrypt(link, &BASE64URL_NOPAD).unwrap_or_default();
        let Some(after_kind) = plain.strip_prefix(LISTED_LINK) else {
            return Ok(None);
        };
        let text = str::from_utf8(after_expiry(after_kind, now)?).ok();
        let (id, token) = text
            .and_then(|text| text.split_once(' '))
            .ok_or_else(invalid_link)?;
        Ok(Some(ListedLink {
            id: id.to_owned(),
            token: token_of(token.as_bytes()),
        }))
    }

    /// Hides the name of an upload from the holder of a link, who can then use no other upload.
    pub(crate) fn seal_upload(&self, link_id: &str, name: &[u8]) -> Result<String, CipherError> {
        self.encrypt(
            &[UPLOAD, link_id.as_bytes(), b" ", name].concat(),
            &BASE64URL_NOPAD,
        )
    }

    /// Reverses [`Self::seal_upload`]. Returns `None` for the uploads of other links.
    pub(crate) fn open_upload(&self, link_id: &str, sealed: &str) -> Option<Vec<u8>> {
        let plain = self.decrypt(sealed, &BASE64URL_NOPAD)?;
        let start = [UPLOAD, link_id.as_bytes(), b" "].concat();
        plain.strip_prefix(start.as_slice()).map(<[u8]>::to_vec)
    }

    fn encrypt(&self, plain: &[u8], encoding: &Encoding) -> Result<String, CipherError> {
        let encrypted = self.gateway_key.encrypt(plain)?;
        Ok(encoding.encode(&encrypted))
    }

    fn decrypt(&self, text: &str, encoding: &Encoding) -> Option<Vec<u8>> {
        let mut bytes = encoding.decode(text.as_bytes()).ok()?;
        self.gateway_key.decrypt(&mut bytes).ok()?;
        Some(bytes)
    }
}

//! The secret from which a cluster derives its keys, and the keys that wrap it.

use std::fmt;

use ring::hmac;
use ring::rand::SystemRandom;

use crate::{CipherError, EncryptionKey};

/// The secret from which a cluster derives the keys of its folders. It leaves memory only [wrapped](WrappingKey::wrap).
#[derive(Clone)]
pub struct MasterSecret {
    id: String,
    secret: [u8; 32],
}

/// Encrypts a [`MasterSecret`]. It is derived from a key that has another purpose, and reveals nothing about that one.
#[derive(Debug, Clone)]
pub struct WrappingKey {
    id: String,
    key: EncryptionKey,
}

fn mac(secret: &[u8], message: &[u8]) -> [u8; 32] {
    let mut digest = [0; 32];
    digest.copy_from_slice(hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, secret), message).as_ref());
    digest
}

impl MasterSecret {
    /// Returns a new secret.
    ///
    /// # Errors
    /// [`CipherError::NoRandomness`].
    pub fn generate() -> Result<Self, CipherError> {
        let secret = ring::rand::generate(&SystemRandom::new()).map_err(|_| CipherError::NoRandomness)?;
        Ok(Self::new(secret.expose()))
    }

    fn new(secret: [u8; 32]) -> Self {
        // Seeds have 32 bytes, so this text is none of them.
        let id = EncryptionKey::derive(&mac(&secret, b"zephyrfs master id"), "")
            .id()
            .to_owned();
        Self { id, secret }
    }

    /// Returns its id, which is not secret.
    pub fn id(&self) -> &str {
        &self.id
    }

    /// Returns the key with this seed.
    pub fn key(&self, seed: &[u8; 32]) -> EncryptionKey {
        EncryptionKey::of_cluster(&mac(&self.secret, seed))
    }
}

impl fmt::Debug for MasterSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("MasterSecret").field(&self.id).finish()
    }
}

impl WrappingKey {
    /// Derives it from a recovery key, whose id it keeps.
    pub fn of_recovery_key(key: &EncryptionKey) -> Self {
        Self {
            id: key.id().to_owned(),
            ..Self::of_secret(&key.0.secret)
        }
    }

    /// Derives it from any secret, such as a private key in DER.
    pub fn of_secret(secret: &[u8]) -> Self {
        let key = EncryptionKey::derive(&mac(secret, b"zephyrfs master wrap"), "");
        let id = key.id().to_owned();
        Self { id, key }
    }

    /// Returns its id, which is not secret.
    pub fn id(&self) -> &str {
        &self.id
    }

    /// Encrypts the secret. The result is always the same.
    ///
    /// # Errors
    /// As [`EncryptionKey::encrypt`].
    pub fn wrap(&self, master: &MasterSecret) -> Result<Vec<u8>, CipherError> {
        self.key.encrypt(&master.secret)
    }

    /// Reverses [`Self::wrap`].
    ///
    /// # Errors
    /// [`CipherError::Forged`], also for another key.
    pub fn open(&self, wrapped: &[u8]) -> Result<MasterSecret, CipherError> {
        let mut secret = wrapped.to_vec();
        self.key.decrypt(&mut secret)?;
        let secret = secret.try_into().map_err(|_| CipherError::Forged)?;
        Ok(MasterSecret::new(secret))
    }
}

#[cfg(test)]
mod tests {
    use data_encoding::HEXLOWER;

    use super::{MasterSecret, WrappingKey};

    #[test]
    fn wrap_hides_the_secret_and_opens_only_with_its_key() {
        let master = MasterSecret::generate().unwrap();
        let key = WrappingKey::of_secret(b"one");
        let wrapped = key.wrap(&master).unwrap();
        assert!(!wrapped.windows(8).any(|part| part == &master.secret[..8]));
        assert_eq!(key.open(&wrapped).unwrap().secret, master.secret);
        assert!(WrappingKey::of_secret(b"other").open(&wrapped).is_err());
        assert!(key.open(&[]).is_err());
        assert_eq!(format!("{master:?}"), format!("MasterSecret({:?})", master.id()));
    }

    /// Stored files and wraps depend on these derivations.
    #[test]
    fn derivations_never_change() {
        let master = MasterSecret::new([1; 32]);
        assert_eq!(master.id(), "6e870d02bc52d87a");
        assert_eq!(master.key(&[2; 32]).id(), "k8d03b425690baf50");
        assert_eq!(WrappingKey::of_secret(b"one").id(), "2fd1992668fccf98");
        assert_eq!(
            HEXLOWER.encode(&master.key(&[2; 32]).0.secret),
            "7321406e0c880fd92597898beb393af2aebed51ab5cdf1d52e5991f9afadd2de"
        );
    }
}

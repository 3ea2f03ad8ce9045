//! Keys, and the format of encrypted files: AES-GCM-SIV on frames, and a MAC of the list of chunks. `docs/development/clients.md` specifies it.
//!
//! It is deterministic, so uploads can be resumed and compared, and a file that changes between two reads reuses no key stream.
//! This is a crate of its own so that the generic cipher is optimized in every build.
//!
//! Internal: any release may change this crate, except for what `zephyrfs-client` exposes.

mod master;

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use aes_gcm_siv::{AeadInOut as _, Aes256GcmSiv, KeyInit as _};
use data_encoding::HEXLOWER_PERMISSIVE as HEX;
use ring::hmac;
use ring::rand::{SecureRandom as _, SystemRandom};

pub use master::{MasterSecret, WrappingKey};

/// Bytes of content in a frame. The last frame of a chunk may have fewer.
pub const FRAME: usize = 1 << 20;
/// Bytes that a frame adds.
pub const TAG: usize = 16;
/// Start of the hash of an encrypted file.
pub const SEAL_PREFIX: &str = "enc1-";
const KEY_PREFIX: &str = "zfk1_";
/// Start of the id of a key that the cluster keeps. It is no hex digit, so no own key has it.
const CLUSTER_MARK: &str = "k";

/// With a fixed nonce, this mode reveals only which frames are equal. AES-SIV does the same at a quarter of the speed.
const NONCE: [u8; 12] = [0; 12];

/// Returns the stored size of a chunk with this much content.
pub const fn stored_size(content: u64) -> u64 {
    content.saturating_add(content.div_ceil(FRAME as u64) * TAG as u64)
}

/// Reverses [`stored_size`].
pub const fn content_size(stored: u64) -> u64 {
    stored.saturating_sub(stored.div_ceil((FRAME + TAG) as u64) * TAG as u64)
}

/// Returns the id of the key of a file with this hash; `None` if it is not encrypted.
pub fn key_id_of(file_hash: &str) -> Option<&str> {
    file_hash.strip_prefix(SEAL_PREFIX)?.split('-').next()
}

/// Like [`key_id_of`], if the key is a user's own.
pub fn own_key_id_of(file_hash: &str) -> Option<&str> {
    key_id_of(file_hash).filter(|id| !id.starts_with(CLUSTER_MARK))
}

/// Like [`key_id_of`], if the cluster keeps the key.
pub fn cluster_key_id_of(file_hash: &str) -> Option<&str> {
    key_id_of(file_hash).filter(|id| id.starts_with(CLUSTER_MARK))
}

/// Returns the top-level name whose key the cluster issues for a file: `photos` for `photos/a/b`, and for the file `photos`.
///
/// A leading slash belongs to the name. Files without a name, whose id is their hash, share the name [`SEAL_PREFIX`].
pub fn key_folder_of(file_id: &str) -> &str {
    match file_id.match_indices('/').find(|(at, _)| *at > 0) {
        Some((at, _)) => &file_id[..at],
        None if file_id.starts_with(SEAL_PREFIX) => SEAL_PREFIX,
        None => file_id,
    }
}

/// A secret with which a client encrypts files. It is never shown.
#[derive(Clone)]
pub struct EncryptionKey(Arc<Derived>);

struct Derived {
    id: String,
    secret: [u8; 32],
    cipher: [u8; 32],
    mac: hmac::Key,
    boundaries: [u8; 32],
}

/// A problem with a key or with encrypted content. The texts contain no secret.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CipherError {
    /// The text is no key, or its checksum is wrong.
    #[error(
        "this is no complete encryption key; `coordinator key create` writes one line that starts with zfk1_"
    )]
    InvalidKey,
    /// The system has no random numbers.
    #[error("the system supplies no random numbers")]
    NoRandomness,
    /// The content was not encrypted with the key.
    #[error("the encrypted content was changed or cut")]
    Forged,
}

/// Returns bytes for a new secret.
///
/// # Errors
/// [`CipherError::NoRandomness`].
pub fn random_bytes<const N: usize>() -> Result<[u8; N], CipherError> {
    let mut bytes = [0; N];
    let filled = SystemRandom::new().fill(&mut bytes);
    filled.map(|()| bytes).map_err(|_| CipherError::NoRandomness)
}

impl EncryptionKey {
    /// Returns the text of a new key.
    ///
    /// # Errors
    /// [`CipherError::NoRandomness`].
    pub fn generate() -> Result<String, CipherError> {
        Ok(Self::from_secret(&random_bytes()?).expose_text())
    }

    /// Returns the key with this secret.
    #[doc(hidden)]
    pub fn from_secret(secret: &[u8; 32]) -> Self {
        Self::derive(secret, "")
    }

    /// Returns the key with this secret, marked as one that the cluster keeps.
    pub fn of_cluster(secret: &[u8; 32]) -> Self {
        Self::derive(secret, CLUSTER_MARK)
    }

    /// Returns true if the cluster keeps the key, and false if it is a user's own.
    pub fn is_of_cluster(&self) -> bool {
        self.id().starts_with(CLUSTER_MARK)
    }

    /// Returns the text of the key, which contains its secret.
    #[doc(hidden)]
    pub fn expose_text(&self) -> String {
        format!("{KEY_PREFIX}{}_{}", self.id(), HEX.encode(&self.0.secret))
    }

    fn derive(secret: &[u8; 32], mark: &str) -> Self {
        // HKDF-Expand for one block.
        let expand = |label: &str| {
            hmac::sign(
                &hmac::Key::new(hmac::HMAC_SHA256, secret),
                format!("zephyrfs enc1 {label}\u{1}").as_bytes(),
            )
        };
        let mut cipher = [0; 32];
        cipher.copy_from_slice(expand("cipher").as_ref());
        let mut boundaries = [0; 32];
        boundaries.copy_from_slice(expand("boundaries").as_ref());
        Self(Arc::new(Derived {
            boundaries,
            id: format!("{mark}{}", HEX.encode(&expand("id").as_ref()[..8])),
            secret: *secret,
            cipher,
            mac: hmac::Key::new(hmac::HMAC_SHA256, expand("mac").as_ref()),
        }))
    }

    /// Returns the id of the key, which is not secret.
    pub fn id(&self) -> &str {
        &self.0.id
    }

    /// Returns the secret that decides where content-defined chunks end. It reveals nothing about the other derived keys.
    #[doc(hidden)]
    pub fn boundary_secret(&self) -> &[u8; 32] {
        &self.0.boundaries
    }

    /// Encrypts a chunk, or a part of one that begins with a frame.
    ///
    /// # Errors
    /// None that content can cause.
    pub fn encrypt(&self, content: &[u8]) -> Result<Vec<u8>, CipherError> {
        let (siv, mut stored) = (
            Aes256GcmSiv::new(&self.0.cipher.into()),
            Vec::with_capacity(stored_size(content.len() as u64) as usize),
        );
        for frame in content.chunks(FRAME) {
            let start = stored.len();
            stored.extend([0; TAG]);
            stored.extend_from_slice(frame);
            let (tag, text) = stored[start..].split_at_mut(TAG);
            tag.copy_from_slice(
                &siv.encrypt_inout_detached(&NONCE.into(), &[], text.into())
                    .map_err(|_| CipherError::Forged)?,
            );
        }
        Ok(stored)
    }

    /// Replaces whole frames by their content.
    ///
    /// # Errors
    /// [`CipherError::Forged`].
    pub fn decrypt(&self, bytes: &mut Vec<u8>) -> Result<(), CipherError> {
        let (siv, mut length) = (Aes256GcmSiv::new(&self.0.cipher.into()), 0);
        for start in (0..bytes.len()).step_by(FRAME + TAG) {
            let end = bytes.len().min(start + FRAME + TAG);
            let (tag, text) = bytes[start..end]
                .split_first_chunk_mut::<TAG>()
                .ok_or(CipherError::Forged)?;
            siv.decrypt_inout_detached(&NONCE.into(), &[], text.into(), &(*tag).into())
                .map_err(|_| CipherError::Forged)?;
            bytes.copy_within(start + TAG..end, length);
            length += end - start - TAG;
        }
        bytes.truncate(length);
        Ok(())
    }

    /// Returns the hash of a file whose chunks have these hashes and stored sizes.
    pub fn seal(&self, chunks: impl IntoIterator<Item = ([u8; 32], u64)>) -> String {
        format!(
            "{SEAL_PREFIX}{}-{}",
            self.id(),
            HEX.encode(hmac::sign(&self.0.mac, &listed(chunks)).as_ref())
        )
    }

    /// Checks a [seal](Self::seal).
    ///
    /// # Errors
    /// [`CipherError::Forged`].
    pub fn check(
        &self,
        seal: &str,
        chunks: impl IntoIterator<Item = ([u8; 32], u64)>,
    ) -> Result<(), CipherError> {
        let digits = seal.rsplit('-').next().unwrap_or_default();
        let mac = HEX.decode(digits.as_bytes()).unwrap_or_default();
        hmac::verify(&self.0.mac, &listed(chunks), &mac).map_err(|_| CipherError::Forged)
    }
}

fn listed(chunks: impl IntoIterator<Item = ([u8; 32], u64)>) -> Vec<u8> {
    chunks
        .into_iter()
        .flat_map(|(hash, size)| hash.into_iter().chain(size.to_be_bytes()))
        .collect()
}

impl FromStr for EncryptionKey {
    type Err = CipherError;

    fn from_str(text: &str) -> Result<Self, CipherError> {
        let parse = |(id, secret): (&str, &str)| {
            let secret = HEX.decode(secret.as_bytes()).ok()?.try_into().ok()?;
            let mark = if id.starts_with(CLUSTER_MARK) {
                CLUSTER_MARK
            } else {
                ""
            };
            Some(Self::derive(&secret, mark)).filter(|key| key.id() == id)
        };
        text.trim()
            .strip_prefix(KEY_PREFIX)
            .and_then(|rest| rest.split_once('_'))
            .and_then(parse)
            .ok_or(CipherError::InvalidKey)
    }
}

impl fmt::Debug for EncryptionKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("EncryptionKey").field(&self.id()).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::{
        EncryptionKey, FRAME, cluster_key_id_of, content_size, key_folder_of, own_key_id_of, stored_size,
    };

    fn key() -> EncryptionKey {
        EncryptionKey::generate().unwrap().parse().unwrap()
    }

    #[test]
    #[ignore = "scripts/test slow"]
    fn only_intact_frames_open_and_only_with_their_key() {
        let (key, other) = (key(), key());
        for length in [1, FRAME - 1, FRAME, FRAME + 1, 2 * FRAME + 20] {
            let content: Vec<u8> = (0..length).map(|at| (at % 251) as u8).collect();
            let mut stored = key.encrypt(&content).unwrap();
            assert_eq!(
                (stored_size(length as u64), content_size(stored.len() as u64)),
                (stored.len() as u64, length as u64)
            );
            let mut flipped = stored.clone();
            flipped[length / 2] ^= 1;
            for mut wrong in [
                flipped,
                stored[..stored.len() - 2].to_vec(),
                other.encrypt(&content).unwrap(),
            ] {
                assert!(key.decrypt(&mut wrong).is_err());
            }
            key.decrypt(&mut stored).unwrap();
            assert!(stored == content);
        }
    }

    #[test]
    fn seal_fixes_order_number_and_sizes_of_chunks() {
        let (key, one, two) = (key(), ([1; 32], 20), ([2; 32], 30));
        let seal = key.seal([one, two]);
        key.check(&seal, [one, two]).unwrap();
        for wrong in [vec![two, one], vec![one], vec![], vec![(one.0, 30), (two.0, 20)]] {
            assert!(key.check(&seal, wrong).is_err());
        }
    }

    #[test]
    fn hash_and_text_tell_a_cluster_key_from_an_own_one() {
        let (own, kept) = (key(), EncryptionKey::of_cluster(&[7; 32]));
        let parsed: EncryptionKey = kept.expose_text().parse().unwrap();
        assert!(parsed.is_of_cluster() && !own.is_of_cluster());
        assert_eq!(parsed.seal([]), kept.seal([]));
        assert_eq!(cluster_key_id_of(&kept.seal([])), Some(kept.id()));
        assert_eq!(own_key_id_of(&kept.seal([])), None);
        assert_eq!(cluster_key_id_of(&own.seal([])), None);
        assert_eq!(own_key_id_of(&own.seal([])), Some(own.id()));
    }

    #[test]
    fn key_belongs_to_the_top_level_name() {
        for (id, name) in [
            ("photos/a/b", "photos"),
            ("photos/", "photos"),
            ("photos", "photos"),
            ("/photos/a", "/photos"),
            ("ä/b", "ä"),
            ("enc1-k12-34", "enc1-"),
            ("enc1-notes/a", "enc1-notes"),
        ] {
            assert_eq!(key_folder_of(id), name);
        }
    }

    #[test]
    fn mistyped_key_is_refused() {
        let text = EncryptionKey::generate().unwrap();
        let cut = &text[..text.len() - 16];
        for wrong in [cut, &format!("{cut}{:016}", 0), "", "zfk1_ä_ä€"] {
            assert!(wrong.parse::<EncryptionKey>().is_err());
        }
    }
}

//! An id of 64 hex digits is the hash of its file's content, so that no other writer can substitute that.

use blake3::{Hash, Hasher};
use ring::digest::{Context, SHA256};
use zephyrfs_api_client::ClientError;

/// Compares a whole file with the BLAKE3 or SHA-256 hash that its id names.
pub struct IdCheck {
    expected: Hash,
    /// Boxed, because it has about 2 KiB and lives in futures.
    blake3: Box<Hasher>,
    sha256: Option<Context>,
}

impl IdCheck {
    /// Returns `None` if the id is no hash.
    pub fn of(id: &str) -> Option<Self> {
        Hash::from_hex(id).ok().map(Self::new)
    }

    pub(crate) fn new(expected: Hash) -> Self {
        Self {
            sha256: Some(Context::new(&SHA256)),
            ..Self::only_blake3(expected)
        }
    }

    pub(crate) fn only_blake3(expected: Hash) -> Self {
        Self {
            expected,
            blake3: Box::default(),
            sha256: None,
        }
    }

    /// Adds content.
    pub fn update(&mut self, bytes: &[u8]) {
        self.blake3.update(bytes);
        if let Some(sha256) = &mut self.sha256 {
            sha256.update(bytes);
        }
    }

    /// Compares the content with the id.
    ///
    /// # Errors
    /// `IdMismatch`.
    pub fn finish(self) -> Result<(), ClientError> {
        let blake3 = self.blake3.finalize();
        let sha256 = self.sha256.map(Context::finish);
        if self.expected == blake3 || sha256.is_some_and(|sha256| self.expected == *sha256.as_ref()) {
            return Ok(());
        }
        Err(ClientError::IdMismatch(blake3))
    }
}

//! The value of the metadata in which a gateway keeps the ETag. It would confirm a guess of the content, so it is encrypted with the
//! file's key, and encoded in Base64.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use zephyrfs_api_client::ClientError;
use zephyrfs_cipher::EncryptionKey;

/// Name of the value.
pub(crate) const DIGESTS: &str = "digests";

/// Returns the value to store with a file that has this key.
pub(crate) fn seal(digests: &str, key: Option<&EncryptionKey>) -> Result<String, ClientError> {
    let Some(key) = key else {
        return Ok(digests.to_owned());
    };
    let encrypted = key
        .encrypt(digests.as_bytes())
        .map_err(|error| ClientError::Unsupported(error.to_string()))?;
    Ok(BASE64_STANDARD.encode(encrypted))
}

/// Reverses [`seal`]. Returns `None` for any other text, which other clients can store under this name.
pub(crate) fn open(stored: &str, key: Option<&EncryptionKey>) -> Option<String> {
    let Some(key) = key else {
        return Some(stored.to_owned());
    };
    let mut digests = BASE64_STANDARD.decode(stored).ok()?;
    key.decrypt(&mut digests).ok()?;
    String::from_utf8(digests).ok()
}

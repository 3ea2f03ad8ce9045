//! The value of the metadata in which a gateway keeps the ETag. It would confirm a guess of the content, so it is encrypted with the
//! file's key, and encoded in Base64.
//!
//! Its text is `SIZE ETAG`, perhaps a checksum, and after an encryption in place also `was HASH`.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use zephyrfs_api_client::ClientError;
use zephyrfs_cipher::EncryptionKey;
use zephyrfs_proto::coordinator::FileRecord;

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

const FIRST_HASH: &str = " was ";

/// Returns the ETag of a file that has no digests.
///
/// It has the form of a multipart upload's ETag, so S3 clients do not take it for an MD5 hash.
pub fn derived_etag(file_hash: &str) -> String {
    format!("{}-1", &blake3::hash(file_hash.as_bytes()).to_hex()[..32])
}

/// Returns the hash of a file, or the one that it had before it was encrypted in place. `key` is the file's.
pub fn first_hash(file: &FileRecord, key: Option<&EncryptionKey>) -> String {
    let digests = own_digests(file, key);
    let recorded = digests.as_deref().and_then(|text| text.split_once(FIRST_HASH));
    recorded.map_or(&*file.file_hash, |(_, hash)| hash).to_owned()
}

/// Returns the digests with which a file keeps its ETag and its unlisted links when it gets another hash.
pub(crate) fn for_other_hash(file: &FileRecord, key: Option<&EncryptionKey>) -> String {
    let derived = || format!("{} {}", file.file_size, derived_etag(&file.file_hash));
    let text = own_digests(file, key).unwrap_or_else(derived);
    if text.contains(FIRST_HASH) {
        return text;
    }
    format!("{text}{FIRST_HASH}{}", file.file_hash)
}

/// A joined file inherits the digests of its first source. The size shows that they are not its own.
fn own_digests(file: &FileRecord, key: Option<&EncryptionKey>) -> Option<String> {
    let text = open(file.metadata.get(DIGESTS)?, key)?;
    text.starts_with(&format!("{} ", file.file_size)).then_some(text)
}

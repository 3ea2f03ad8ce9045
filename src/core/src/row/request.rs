//! Stored responses: a retried request takes effect only once.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::encoding::{self, DecodeError, Mark, Version};
use crate::response::Response;
use crate::units::Timestamp;

/// Response to a request with an idempotency key. It is stored together with the effect of the request.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(
    test,
    serde(
        from = "crate::next_version::RequestForms",
        into = "crate::next_version::RequestForms"
    )
)]
pub struct RequestRow {
    /// Digest of the request, to detect a key that is reused for another request.
    pub fingerprint: Fingerprint,
    /// Response to return for a retry.
    pub response: Response,
    /// Time after which the row may be deleted.
    pub expires_at: Timestamp,
    /// Text that came with the request.
    #[cfg(test)]
    pub note: Option<String>,
}

impl RequestRow {
    /// Creates the row of a request.
    pub const fn new(fingerprint: Fingerprint, response: Response, expires_at: Timestamp) -> Self {
        Self {
            fingerprint,
            response,
            expires_at,
            #[cfg(test)]
            note: None,
        }
    }

    /// Reads the expiry time of an encoded row. A large response would take milliseconds and megabytes to decode.
    ///
    /// # Errors
    /// [`DecodeError`].
    pub fn decode_expiry(bytes: &[u8], mark: Mark) -> Result<Timestamp, DecodeError> {
        /// Up to this version, the time is known to be the last field.
        const ENDS_WITH_EXPIRY: Version = Version(6);
        let (version, bytes) = encoding::split_mark(bytes, mark)?;
        match encoding::last_number(bytes).filter(|_| version <= ENDS_WITH_EXPIRY) {
            Some(millis) => Ok(Timestamp::from_millis(millis)),
            None => encoding::decode(bytes, version).map(|row: Self| row.expires_at),
        }
    }
}

/// Digest of a client's request, without anything that the coordinator chose.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fingerprint([u8; 32]);

impl Fingerprint {
    /// Creates a fingerprint from a cryptographic digest of the request.
    pub const fn from_bytes(bytes: [u8; 32]) -> Self {
        Self(bytes)
    }

    /// Returns the digest.
    pub const fn as_bytes(&self) -> &[u8; 32] {
        &self.0
    }
}

impl fmt::Debug for Fingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{:02x}{:02x}{:02x}{:02x}",
            self.0[0], self.0[1], self.0[2], self.0[3]
        )
    }
}

#[cfg(test)]
mod tests {
    use super::{Fingerprint, Mark, RequestRow, Response, Timestamp, encoding};

    fn encoded(millis: u64) -> Vec<u8> {
        // The response ends like a time.
        let response = Response::Forgotten { requests: 1 << 40 };
        let row = RequestRow::new(Fingerprint([1; 32]), response, Timestamp::from_millis(millis));
        encoding::encode_marked(&row, Mark::Block).unwrap()
    }

    #[test]
    fn expiry_of_any_size_is_read() {
        for millis in (0..64).flat_map(|bit| [1 << bit, u64::MAX >> bit]) {
            let expiry = RequestRow::decode_expiry(&encoded(millis), Mark::Block);
            assert_eq!(expiry.unwrap(), Timestamp::from_millis(millis));
        }
    }

    #[test]
    fn expiry_is_read_without_decoding_the_response() {
        let mut bytes = encoded(1_800_000_000_000);
        bytes[32] = 200;
        assert!(encoding::decode_marked::<RequestRow>(&bytes, Mark::Block).is_err());
        let expiry = RequestRow::decode_expiry(&bytes, Mark::Block);
        assert_eq!(expiry.unwrap(), Timestamp::from_millis(1_800_000_000_000));
    }
}

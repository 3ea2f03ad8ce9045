//! Binary encoding of everything that is stored or sent between replicas.
//!
//! Values are encoded by position, without names, so that they are small. Each value belongs to a [`Version`], and is
//! encoded in the oldest one that can represent it. Older programs can therefore read it unless it really contains
//! something new. The definition of a type says what is new:
//!
//! - A new field goes last, with `#[serde(default, rename = "zone@2")]`: it exists since version 2. Its default must be
//!   a value that is encoded as zeros, such as `None`, 0, `false` or an empty list.
//! - A new variant goes last, with `#[serde(rename = "Zone@2")]`.
//! - A type that changes incompatibly becomes an enum of its forms with `#[serde(rename = "Forms@2")]`. Before version 2,
//!   values contain only the content of the first variant. `#[serde(from = "Forms", into = "Forms")]` converts them, and
//!   chooses the first form as long as it can represent the value.
//!
//! This module is the only one that uses bincode, so that it can be replaced.

mod deserializer;
mod serializer;
mod since;
#[cfg(test)]
mod tests;
mod version;

use bincode::de::{BorrowDecoder, DecoderImpl};
use serde::{Deserialize, Serialize};

use deserializer::{Decoder, Input};
use serializer::{CONFIGURATION, Encoder};
pub use version::Version;

/// Enough for the row of a chunk. Growing a buffer to that size in steps takes longer than the encoding.
const USUAL_BYTES: usize = 192;

/// Beginning of a value that is not in the first version. The version follows. The first version never begins like this.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mark {
    /// For values that begin with a number, a text, an id of a client, or an enum: their first byte is never 0xff.
    Byte,
    /// For values that begin with 16 random bytes: these are never all 0xff.
    Block,
}

impl Mark {
    const fn bytes(self) -> &'static [u8] {
        match self {
            Self::Byte => &[0xff],
            Self::Block => &[0xff; 16],
        }
    }
}

/// An encoded value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Encoded {
    /// Oldest version that can represent the value.
    pub version: Version,
    /// The value in this version.
    pub bytes: Vec<u8>,
}

/// The value cannot be encoded. This is a mistake in the definition of its type.
#[derive(Debug, thiserror::Error)]
#[error("a value cannot be encoded: {0}")]
pub struct EncodeError(#[source] bincode::error::EncodeError);

/// The bytes cannot be decoded.
#[derive(Debug, thiserror::Error)]
pub enum DecodeError {
    /// The bytes are not a value of this type and version.
    #[error("invalid encoding: {0}")]
    Invalid(#[source] bincode::error::DecodeError),
    /// Further bytes follow the value.
    #[error("{0} unexpected bytes after the value")]
    TrailingBytes(usize),
    /// A newer program wrote the value.
    #[error("it has data version {0}, but this binary reads only versions up to {newest}; use a newer release", newest = Version::NEWEST)]
    TooNew(Version),
}

/// Encodes a value in the oldest version that can represent it.
///
/// # Errors
/// [`EncodeError`].
pub fn encode<T: Serialize + ?Sized>(value: &T) -> Result<Encoded, EncodeError> {
    let mut encoder = Encoder::new(Vec::with_capacity(USUAL_BYTES));
    value.serialize(&mut encoder).map_err(EncodeError)?;
    let (version, bytes) = encoder.finish();
    Ok(Encoded { version, bytes })
}

/// Decodes a value of a known version.
///
/// # Errors
/// [`DecodeError`].
pub fn decode<'a, T: Deserialize<'a>>(bytes: &'a [u8], version: Version) -> Result<T, DecodeError> {
    match decode_prefix(bytes, version)? {
        (value, []) => Ok(value),
        (_, rest) => Err(DecodeError::TrailingBytes(rest.len())),
    }
}

/// Decodes a value at the beginning of `bytes`. Returns the remaining bytes too.
///
/// # Errors
/// [`DecodeError`].
pub fn decode_prefix<'a, T: Deserialize<'a>>(
    bytes: &'a [u8],
    version: Version,
) -> Result<(T, &'a [u8]), DecodeError> {
    if version > Version::NEWEST_DEFINED {
        return Err(DecodeError::TooNew(version));
    }
    let mut inner = DecoderImpl::new(Input(bytes), CONFIGURATION, ());
    let value = T::deserialize(Decoder::new(&mut inner, version)).map_err(DecodeError::Invalid)?;
    Ok((value, inner.borrow_reader().0))
}

/// Encodes a value together with its version, which takes no space in the first one.
///
/// # Errors
/// [`EncodeError`].
pub fn encode_marked<T: Serialize + ?Sized>(value: &T, mark: Mark) -> Result<Vec<u8>, EncodeError> {
    append_marked(Vec::with_capacity(USUAL_BYTES), value, mark)
}

/// Like [`encode_marked`], at the end of a buffer.
pub(crate) fn append_marked<T: Serialize + ?Sized>(
    buffer: Vec<u8>,
    value: &T,
    mark: Mark,
) -> Result<Vec<u8>, EncodeError> {
    let (start, mut encoder) = (buffer.len(), Encoder::new(buffer));
    value.serialize(&mut encoder).map_err(EncodeError)?;
    let (version, bytes) = encoder.finish();
    insert_mark(bytes, start, mark, version)
}

fn insert_mark(
    mut bytes: Vec<u8>,
    start: usize,
    mark: Mark,
    version: Version,
) -> Result<Vec<u8>, EncodeError> {
    if version == Version::FIRST {
        return Ok(bytes);
    }
    let end = bytes.len();
    bytes.extend_from_slice(mark.bytes());
    let mut bytes = append_marked(bytes, &version, mark)?;
    bytes[start..].rotate_left(end - start);
    Ok(bytes)
}

/// Decodes a value that [`encode_marked`] encoded.
///
/// # Errors
/// [`DecodeError`].
pub fn decode_marked<'a, T: Deserialize<'a>>(bytes: &'a [u8], mark: Mark) -> Result<T, DecodeError> {
    let (version, bytes) = split_mark(bytes, mark)?;
    decode(bytes, version)
}

/// Splits the result of [`encode_marked`] into the version and the value.
pub(crate) fn split_mark(bytes: &[u8], mark: Mark) -> Result<(Version, &[u8]), DecodeError> {
    match bytes.strip_prefix(mark.bytes()) {
        Some(rest) => decode_prefix(rest, Version::FIRST),
        None => Ok((Version::FIRST, bytes)),
    }
}

/// Reads the positive number that a value ends with, if it is between 2^32 and 2^48, as times are. Numbers have variable
/// length, but only these end with two zero bytes.
pub(crate) fn last_number(bytes: &[u8]) -> Option<u64> {
    let last = bytes.last_chunk::<9>().filter(|last| last.ends_with(&[0, 0]))?;
    decode(last, Version::FIRST).ok()
}

//! Packed form of text ids in the log and in stored rows.
//!
//! Most ids are hashes or UUIDs in hex. Packing stores two digits per byte, which halves the largest part of a chunk's
//! row. Other text is stored unchanged. Every text has exactly one packed form and unpacks to itself.

use std::fmt;
use std::sync::Arc;

use serde::de::Visitor;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use smallvec::SmallVec;

/// First byte of a packed id: the encoding of the rest. Stored data depends on these numbers.
const TEXT: u8 = 0;
const HEX: u8 = 1;
const UUID: u8 = 2;

/// Positions of the hyphens in the 36 characters of a UUID.
const UUID_HYPHENS: [usize; 4] = [8, 13, 18, 23];

/// Length of the most common hashes.
const HASH_BYTES: usize = 32;

/// Pairs of digits that are packed at once.
const BLOCK: usize = 16;

/// The bytes are not a packed id.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("invalid packed id")]
pub struct PackError;

/// An id that stays packed. It is encoded like its text, but a hash is decoded and compared without an allocation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PackedId(SmallVec<[u8; 36]>);

impl PackedId {
    /// Packs a text id.
    pub fn new(text: &str) -> Self {
        with_packed(text, |packed| Self(SmallVec::from_slice(packed)))
    }

    /// Returns the text.
    ///
    /// # Errors
    /// As [`unpack`].
    pub fn unpack(&self) -> Result<Arc<str>, PackError> {
        unpack(&self.0)
    }

    /// Checks that the id can be unpacked. Decoding accepts any bytes.
    ///
    /// # Errors
    /// As [`unpack`].
    pub fn check(&self) -> Result<(), PackError> {
        match self.0.first() {
            Some(&HEX) => Ok(()),
            _ => self.unpack().map(drop),
        }
    }
}

impl Serialize for PackedId {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(&self.0)
    }
}

impl<'de> Deserialize<'de> for PackedId {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        <&[u8]>::deserialize(deserializer).map(|packed| Self(SmallVec::from_slice(packed)))
    }
}

/// Hashes and the ids of nodes need no allocation.
fn with_packed<T>(text: &str, take: impl FnOnce(&[u8]) -> T) -> T {
    if text.len() > 2 * HASH_BYTES {
        return take(&pack(text));
    }
    let mut packed = [0; 1 + 2 * HASH_BYTES];
    let length = pack_into(text.as_bytes(), &mut packed);
    take(&packed[..length])
}

/// Packs a text id.
pub fn pack(text: &str) -> Vec<u8> {
    let mut packed = vec![0; 1 + text.len()];
    let length = pack_into(text.as_bytes(), &mut packed);
    packed.truncate(length);
    packed
}

/// Returns the length of the packed id. The buffer must be longer than the text.
#[inline]
fn pack_into(text: &[u8], packed: &mut [u8]) -> usize {
    if let Some(length) = pack_digits(HEX, text, packed) {
        return length;
    }
    if text.len() == 36 && UUID_HYPHENS.iter().all(|&at| text[at] == b'-') {
        let digits = [
            &text[..8],
            &text[9..13],
            &text[14..18],
            &text[19..23],
            &text[24..],
        ]
        .concat();
        if let Some(length) = pack_digits(UUID, &digits, packed) {
            return length;
        }
    }
    packed[0] = TEXT;
    packed[1..=text.len()].copy_from_slice(text);
    1 + text.len()
}

/// Packs digits, if all of them are lower-case hex digits and their number is even and not zero.
#[inline]
fn pack_digits(tag: u8, digits: &[u8], packed: &mut [u8]) -> Option<usize> {
    let (pairs @ [_, ..], []) = digits.as_chunks::<2>() else {
        return None;
    };
    let ((blocks, rest), (places, last_places)) = (
        pairs.as_chunks::<BLOCK>(),
        packed[1..=pairs.len()].as_chunks_mut::<BLOCK>(),
    );
    for (place, block) in places.iter_mut().zip(blocks) {
        *place = pack_block(block)?;
    }
    if !rest.is_empty() {
        let mut block = [[b'0'; 2]; BLOCK];
        block[..rest.len()].copy_from_slice(rest);
        last_places.copy_from_slice(&pack_block(&block)?[..rest.len()]);
    }
    packed[0] = tag;
    Some(1 + pairs.len())
}

/// These loops have a fixed length and no branches, so they compile to vector instructions.
#[inline]
fn pack_block(pairs: &[[u8; 2]; BLOCK]) -> Option<[u8; BLOCK]> {
    let is_other = |digit: &u8| u8::from((digit.wrapping_sub(b'0') >= 10) & (digit.wrapping_sub(b'a') >= 6));
    let others = pairs
        .as_flattened()
        .iter()
        .fold(0, |any, digit| any | is_other(digit));
    let mut bytes = [0; BLOCK];
    for (byte, pair) in bytes.iter_mut().zip(pairs) {
        let digits = u16::from_le_bytes(*pair);
        let values = (digits & 0x0f0f) + 9 * ((digits >> 6) & 0x0101);
        *byte = (values << 4 | values >> 8) as u8;
    }
    (others == 0).then_some(bytes)
}

/// Unpacks a text id.
///
/// # Errors
/// [`PackError`] if the first byte is no known encoding or the rest does not match it.
pub fn unpack(packed: &[u8]) -> Result<Arc<str>, PackError> {
    let (&tag, rest) = packed.split_first().ok_or(PackError)?;
    let text = |bytes: &[u8]| Ok(str::from_utf8(bytes).map_err(|_| PackError)?.into());
    let digit = |value: u8| value + if value < 10 { b'0' } else { b'a' - 10 };
    let pairs = || rest.iter().map(|byte| [digit(byte >> 4), digit(byte & 15)]);
    match tag {
        TEXT => text(rest),
        // The usual hashes need no temporary allocation.
        HEX if rest.len() <= HASH_BYTES => {
            let mut digits = [[0; 2]; HASH_BYTES];
            digits
                .iter_mut()
                .zip(pairs())
                .for_each(|(place, pair)| *place = pair);
            text(digits[..rest.len()].as_flattened())
        }
        HEX => text(pairs().collect::<Vec<_>>().as_flattened()),
        UUID if rest.len() == 16 => {
            let mut digits: Vec<u8> = pairs().flatten().collect();
            UUID_HYPHENS.into_iter().for_each(|at| digits.insert(at, b'-'));
            text(&digits)
        }
        _ => Err(PackError),
    }
}

pub(super) fn serialize<S: Serializer>(text: &str, serializer: S) -> Result<S::Ok, S::Error> {
    if serializer.is_human_readable() {
        serializer.serialize_str(text)
    } else {
        with_packed(text, |packed| serializer.serialize_bytes(packed))
    }
}

pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Arc<str>, D::Error> {
    if deserializer.is_human_readable() {
        deserializer.deserialize_str(TextVisitor)
    } else {
        deserializer.deserialize_bytes(PackedVisitor)
    }
}

struct TextVisitor;

impl Visitor<'_> for TextVisitor {
    type Value = Arc<str>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an id as text")
    }

    fn visit_str<E: serde::de::Error>(self, text: &str) -> Result<Arc<str>, E> {
        Ok(text.into())
    }
}

struct PackedVisitor;

impl Visitor<'_> for PackedVisitor {
    type Value = Arc<str>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a packed id")
    }

    fn visit_bytes<E: serde::de::Error>(self, packed: &[u8]) -> Result<Arc<str>, E> {
        unpack(packed).map_err(E::custom)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{any, prop_assert_eq, proptest};

    use super::{PackError, PackedId, pack, unpack};
    use crate::encoding::encode;
    use crate::id::NodeId;

    #[test]
    fn hashes_pack_to_half_their_length_and_uuids_to_16_bytes() {
        assert_eq!(pack(&"ab".repeat(32)).len(), 33);
        assert_eq!(pack("0190b3a0-7c1e-7d4a-8f00-0123456789ab").len(), 17);
        assert_eq!(pack("node-1"), b"\0node-1");
        assert_eq!(pack("ABCD"), b"\0ABCD", "upper-case text must stay upper-case");
        assert_eq!(pack("abc"), b"\0abc", "an odd number of digits stays text");
        assert_eq!(pack(""), b"\0");
    }

    #[test]
    fn unpacking_invalid_bytes_fails() {
        for bytes in [&b""[..], b"\x02abc", b"\x03", b"\0\xff"] {
            assert_eq!(unpack(bytes), Err(PackError), "{bytes:?}");
            assert_eq!(PackedId(bytes.into()).check(), Err(PackError), "{bytes:?}");
        }
    }

    proptest! {
        #[test]
        fn any_text_round_trips(text in any::<String>()) {
            prop_assert_eq!(&*unpack(&pack(&text)).unwrap(), text.as_str());
        }

        #[test]
        fn short_ids_are_packed_like_other_text(text in "[0-9a-f]{63}[0-9a-gA]|[0-9a-g-]{0,70}") {
            let encoded = encode(&NodeId::from(text.as_str())).unwrap();
            prop_assert_eq!(encoded, encode(&pack(&text)).unwrap());
        }

        #[test]
        fn hex_text_round_trips(text in "[0-9a-f-]{0,80}") {
            prop_assert_eq!(&*unpack(&pack(&text)).unwrap(), text.as_str());
        }
    }
}

//! Ids. Each kind has its own type, so that a chunk id cannot be passed as a node id.
//!
//! Ids that clients choose are text. Clones share one allocation in memory; the log and stored rows contain a packed
//! form (see `packed`). The service, not the rules, limits the length of ids.

pub(crate) mod form;
mod packed;
mod positions;
mod previous;
mod stage;

use std::cmp::Ordering;
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

pub use packed::{PackError, PackedId, pack, unpack};
pub use positions::NodePositions;
pub use stage::Stage;

/// Compares ids or keys in the order of their bytes. Most are short, differ in their first word or share their memory, so a call
/// of `memcmp` would cost more than the comparison.
#[inline]
pub fn compare(mut one: &[u8], mut other: &[u8]) -> Ordering {
    if std::ptr::eq(one, other) {
        return Ordering::Equal;
    }
    while let Some(((word, rest), (other_word, other_rest))) =
        one.split_first_chunk().zip(other.split_first_chunk())
    {
        if word != other_word {
            return u64::from_be_bytes(*word).cmp(&u64::from_be_bytes(*other_word));
        }
        (one, other) = (rest, other_rest);
    }
    one.iter().cmp(other)
}

/// Declares a text id with cheap clones. Binary formats contain it packed, JSON contains it as plain text.
macro_rules! text_id {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, PartialEq, Eq, Hash)]
        pub struct $name(Arc<str>);

        impl Ord for $name {
            #[inline]
            fn cmp(&self, other: &Self) -> Ordering {
                compare(self.0.as_bytes(), other.0.as_bytes())
            }
        }

        impl PartialOrd for $name {
            #[inline]
            fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
                Some(self.cmp(other))
            }
        }

        impl $name {
            /// Creates an id from text of any length.
            pub fn new(text: impl Into<Arc<str>>) -> Self {
                Self(text.into())
            }

            /// Returns the text.
            pub fn as_str(&self) -> &str {
                &self.0
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{:?}", &self.0)
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(&self.0)
            }
        }

        impl From<&str> for $name {
            fn from(text: &str) -> Self {
                Self(text.into())
            }
        }

        impl From<String> for $name {
            fn from(text: String) -> Self {
                Self(text.into())
            }
        }

        impl From<$name> for String {
            fn from(id: $name) -> Self {
                id.0.as_ref().to_owned()
            }
        }

        impl Serialize for $name {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                packed::serialize(&self.0, serializer)
            }
        }

        impl<'de> Deserialize<'de> for $name {
            fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                packed::deserialize(deserializer).map(Self)
            }
        }
    };
}

text_id!(
    /// Id of a storage node, chosen by the node, or assigned when it registers without one.
    NodeId
);
text_id!(
    /// Id of a file, chosen by the client that registers it.
    FileId
);
text_id!(
    /// Id of a chunk, chosen by the client that registers the file; often the hash of its content.
    ChunkId
);
text_id!(
    /// Hash of the content of a chunk or file, as computed by the client. The coordinator only compares hashes, so
    /// clients may use any algorithm and encoding.
    ContentHash
);

impl From<&ChunkId> for ContentHash {
    /// Shares the text of an id that is a hash.
    fn from(id: &ChunkId) -> Self {
        Self(Arc::clone(&id.0))
    }
}

/// Declares a 128-bit id that the proposer of a command generates. Its text has 32 hex digits.
macro_rules! generated_id {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        pub struct $name([u8; 16]);

        impl $name {
            /// Creates an id from 16 bytes, which the caller draws at random or derives from a number.
            pub const fn from_bytes(bytes: [u8; 16]) -> Self {
                Self(bytes)
            }

            /// Returns the 16 bytes.
            pub const fn as_bytes(&self) -> &[u8; 16] {
                &self.0
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{:032x}", u128::from_be_bytes(self.0))
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{self}")
            }
        }

        impl FromStr for $name {
            type Err = ParseIdError;

            fn from_str(text: &str) -> Result<Self, ParseIdError> {
                if text.len() != 32 || !text.bytes().all(|byte| byte.is_ascii_hexdigit()) {
                    return Err(ParseIdError);
                }
                let number = u128::from_str_radix(text, 16).map_err(|_| ParseIdError)?;
                Ok(Self(number.to_be_bytes()))
            }
        }
    };
}

generated_id!(
    /// Id of a proposal. It also identifies unfinished work of the proposal.
    RequestId
);
generated_id!(
    /// Id of a task of a storage node.
    TaskId
);

/// The text is not an id of 32 hex digits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("expected 32 hex digits")]
pub struct ParseIdError;

/// Returns an 8-byte digest of a chunk's id. Collisions are very unlikely but possible, so callers may only use it
/// where a collision does no harm.
pub fn digest(chunk: &ChunkId) -> u64 {
    let mut bytes = [0; 8];
    blake3::Hasher::new()
        .update(chunk.as_str().as_bytes())
        .finalize_xof()
        .fill(&mut bytes);
    u64::from_le_bytes(bytes)
}

/// Returns true if a text has the form of the chunk ids that uploads derive from their content: 64 lowercase hex digits.
pub fn is_hash(text: &str) -> bool {
    text.len() == 64
        && text
            .bytes()
            .all(|digit| matches!(digit, b'0'..=b'9' | b'a'..=b'f'))
}

#[cfg(test)]
mod tests {
    use super::{ChunkId, TaskId};

    #[test]
    fn generated_ids_round_trip_as_text() {
        let id = TaskId::from_bytes(*b"0123456789abcdef");
        assert_eq!(id.to_string().parse(), Ok(id));
        assert!("12".parse::<TaskId>().is_err());
        assert!("+123456789012345678901234567890a".parse::<TaskId>().is_err());
    }

    #[test]
    fn text_ids_are_plain_strings_in_json() {
        let id = ChunkId::from("deadbeefdeadbeef");
        let json = serde_json::to_string(&id).unwrap();
        assert_eq!(json, "\"deadbeefdeadbeef\"");
        assert_eq!(serde_json::from_str::<ChunkId>(&json).unwrap(), id);
    }

    proptest::proptest! {
        #[test]
        fn ids_are_ordered_like_their_text(start in "[aü]{0,20}", one in "[\0abü]{0,12}", other in "[\0abü]{0,12}") {
            let (one, other) = (format!("{start}{one}"), format!("{start}{other}"));
            let id = ChunkId::from(one.as_str());
            proptest::prop_assert_eq!(id.cmp(&other.as_str().into()), one.cmp(&other));
            proptest::prop_assert!(id.cmp(&id).is_eq());
        }
    }
}
